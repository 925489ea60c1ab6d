//! What a consumer's reply does to its messages: they finish, wait for another call, or are given up as poison.

pub mod poison;
mod replies;
mod retry;
pub mod single;
mod wake;

pub use poison::{Letter, Poison};
pub use replies::Replies;
pub use retry::{MAX_OUTAGE_DELAY, RetryState};
pub use wake::{wake, wake_all};
