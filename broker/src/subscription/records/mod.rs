//! The table in which a queue's subscribers keep their records of waiting messages.

mod handle;
mod janitor;
mod table;

pub use handle::{RecordError, RecordHandle};
pub use janitor::Janitor;
pub use table::RecordTable;
