//! Decides whether an endpoint works, and keeps the facts by which a failure is judged. There is no I/O or clock in here.

mod calls;
mod policy;
mod state;
mod streak;
mod tasks;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod verdict_tests;

pub use calls::{Case, reply_to, strongest_cause};
pub use policy::HealthPolicy;
pub use state::{Health, State, Trial};
pub use streak::{Evidence, FailureStreak, Place};
pub use tasks::{TaskHealth, TaskHealths};
