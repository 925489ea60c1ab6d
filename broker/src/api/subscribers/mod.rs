//! A subscriber's record and positions, which both commands and consumers change.

pub mod defaults;
pub mod deletion;
pub mod filters;
pub mod narrowing;
pub mod notify_target;
pub mod positions;
mod skipped;
pub mod subscriber_records;
pub mod unfinished;
pub mod widening;
