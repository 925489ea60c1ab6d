//! Decides whether an endpoint works, and whether a failure counts against its message. There is no I/O or clock in here.

mod judge;
mod ledger;
mod state;
#[cfg(test)]
mod tests;

pub use judge::judge;
pub use ledger::{Evidence, Ledger, Place};
pub use state::{Case, Health, State, Trial};
