//! The stored history of a queue's deliveries, which lasts as long as its messages.
//!
//! ```text
//! Calls::note --> Journal --at least once a second--> rows --> HistoryTable
//!                    |                                             |
//!                    +----------------> lookup, listing <----------+
//! ```
//!
//! An entry says that something has happened to exactly these messages, and never changes. A missing entry means only that the broker
//! cannot tell, so the history can be dropped whenever keeping it would hold up delivery.
//!
//! | Module | Job |
//! |---|---|
//! | `lookup` | Finds the entries of one message |
//! | `traces` | Tells roughly what has happened to many messages |
//! | `listing` | Lists a subscriber's calls, newest first |
//! | `journal` | Holds new entries until they are stored, and writes them |
//! | `import` | Adds failures that were stored elsewhere |
//! | `run_times` | Keeps how long each task usually takes across restarts |
//! | `thinning` | Bounds the entries of a message that keeps failing |
//! | `rows` | Divides entries into rows |
//! | `keys`, `codec` | The stored format |

mod codec;
mod import;
mod journal;
mod keys;
mod listing;
mod lookup;
mod rows;
mod run_times;
mod scan;
#[cfg(test)]
mod tests;
mod thinning;
mod traces;

pub use journal::{Journal, Unstored};
pub use keys::SubscriberId;
pub(super) use listing::list_calls;
pub use lookup::StoredPast;
pub(super) use rows::Noted;
pub(super) use run_times::StoredRunTimes;
pub(super) use thinning::Thinning;
pub use traces::{Trace, Traces};
