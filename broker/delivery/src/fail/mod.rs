//! What a consumer's reply does to its messages: they finish, wait for another call, or are given up as poison.
//!
//! `replies` blames a failure on the call's first message, and `retry` chooses its backoff. `judge` has already decided whether the
//! failure counts as an attempt. A message is *poison* once it is rejected, or fails its last attempt alone in a call. `poison` then
//! blocks its lane, or keeps it unfinished until its dead letter is stored. `wake` and `single` end a wait early.
//! `outage` throttles the resends while many messages fail.

mod judge;
mod outage;
pub mod poison;
mod replies;
mod retry;
pub mod single;
pub mod skips;
mod wake;

#[cfg(any(test, feature = "checks"))]
pub use judge::FORGIVES_LAST_ATTEMPTS;
pub use judge::{AttemptLimit, FailureCause, FailureFacts, FailureOrigin, Grounds, Verdict, judge};
pub use poison::{Letter, Poison, SKIPPED};
pub use replies::Replies;
pub use retry::{MAX_OUTAGE_DELAY, RetryState};
pub use wake::{wake, wake_all};
