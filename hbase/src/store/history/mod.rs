//! A queue's history, in a table of its own that the first append creates. HBase expires its rows, as it does the messages.
//!
//! ```text
//! table    hqueue.history.<incarnation of the queue's table>, in the same namespace
//! row      partition (2), key        s:v  the value
//! ```
//!
//! The rows are not in the queue's table, because batch jobs take each row of that for a message, and its quota limits puts.

mod rows;
mod table;

pub(super) use rows::HBaseHistory;
pub(super) use table::{follow_ttl, remove, remove_orphans, truncate};
