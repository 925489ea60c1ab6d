//! The table in which a queue's subscribers keep their records of waiting messages, and in a shared store their failed attempts.

mod failure_rows;
mod handle;
mod janitor;
mod table;

pub use failure_rows::FailureRows;
pub use handle::{RecordError, RecordHandle};
pub use janitor::Janitor;
pub use table::RecordTable;
