//! Decides whether an endpoint works, and whether a failure counts against its message. There is no I/O or clock in here.

mod judge;
mod ledger;
mod state;
#[cfg(test)]
mod tests;

pub use judge::{Case, judge};
pub use ledger::{Evidence, Ledger, Place};
pub use state::{Health, State, Trial};
