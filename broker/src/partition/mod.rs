//! What the broker does with one partition: reading it from a position on, and telling those that wait for its commits.
//!
//! Stores filter only by exact topic. `TopicFilter` joins those topics with a reader's other conditions.
//!
//! A store passes each committed block to `CommitWaiters`, which looks up its topics and headers in an index of the readers'
//! filters (`interests`), and adds it to the map of each reader that wants it (`wanted`). Reading and counting follow that map, so they
//! cost nothing for the messages of others. A reader that is not woken is later given the range of ids that it can skip: before its
//! next wakeup, by a delayed sweep, or when its status is read. The maps are in memory only, and a `survey` rebuilds them at a start.
//!
//! A survey cannot see what has expired, so a worker that is behind stores the start of its map with its checkpoint, as a
//! `Selection` that is used only for counting. A worker that has nothing but its checkpoint frees the rest of its state until its
//! next message.

mod filter;
mod guide;
mod interests;
mod lookup;
mod readers;
mod scanner;
#[cfg(test)]
mod scanner_tests;
mod survey;
#[cfg(test)]
mod survey_tests;
mod tally;
mod waiters;
#[cfg(test)]
mod waiters_tests;
mod walk;
mod wanted;

pub use filter::{HiddenMessages, TopicFilter};
pub use guide::Guide;
pub use lookup::{Found, look_up};
pub use readers::{Finished, Unwanted, Wake};
pub use scanner::{Fill, MessageScanner, MissingCounts};
pub use survey::JointStart;
pub use tally::{Shortcut, Tally, count_between, number_after};
pub use waiters::CommitWaiters;
pub use walk::{Walked, walk};
