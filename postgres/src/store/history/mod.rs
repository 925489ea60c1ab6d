//! A queue's history, in a table `history_<uid>` that its first append creates.
//!
//! Its statements have roles of their own in the pool. So they never share a transaction with puts, and a scan never waits behind an append.

mod retention;
mod rows;
mod table;

pub(super) use retention::{Appended, HistorySweep};
pub(super) use rows::PostgresHistory;
pub(super) use table::{Columns, definition, drop_orphans, insert_statement, truncate};
