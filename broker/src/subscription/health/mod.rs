//! Decides whether an endpoint works, and whether a failure counts against its message. There is no I/O or clock in here.

mod guard;
mod judge;
mod state;
#[cfg(test)]
mod tests;

pub use guard::{Guard, Place, Refunds};
pub use judge::{Case, judge};
pub use state::{Health, State, Trial};
