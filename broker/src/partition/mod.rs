//! What the broker does with one partition: reading it from a position on, and telling those that wait for its commits.

mod filter;
mod interests;
mod scanner;
#[cfg(test)]
mod scanner_tests;
mod tally;
mod waiters;
#[cfg(test)]
mod waiters_tests;

pub use filter::{HiddenMessages, TopicFilter};
pub use scanner::{Fill, Hole, MessageScanner, MissingCounts};
pub use tally::{Tally, count_between};
pub use waiters::{CommitWaiters, Unwanted, Wake};
