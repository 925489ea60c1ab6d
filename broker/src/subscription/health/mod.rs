//! Decides whether an endpoint works, and whether a failure counts against its message. There is no I/O or clock in here.

mod judge;
mod policy;
mod state;
mod streak;
mod tasks;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod verdict_tests;

pub use judge::{Case, judge};
pub use policy::HealthPolicy;
pub use state::{Health, State, Trial};
pub use streak::{Evidence, FailureStreak, Place};
pub use tasks::TaskHealths;
