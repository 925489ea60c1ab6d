//! What the broker does with one partition: reading it from a position on, and telling those that wait for its commits.
//!
//! Stores filter only by exact topic. `TopicFilter` joins those topics with a reader's other conditions.
//!
//! A store passes each committed block to `CommitWaiters`, which looks up its topics and headers in an index of the readers'
//! filters (`interests`). A reader that is not woken is later given the range of ids that it does not want: before its next
//! wakeup, by a delayed sweep, or when its status is read. An idle worker moves past that range without reading it.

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
