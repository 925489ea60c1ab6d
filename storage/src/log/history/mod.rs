//! A queue's history on the local disk: a log-structured merge tree whose rows never change, created by its first append.
//!
//! ```text
//! <data>/queues/<name>/history/<id>.journal    the latest appends, which are also in memory
//! <data>/queues/<name>/history/<id>.run        rows sorted by partition and key, with their index
//! ```
//!
//! It shares its encoding of rows, its merge and its memory budget with the tables in `delayed`. Unlike them it has no list of files:
//! the table is the union of the intact rows in the directory. So a crash can at most leave a row in two files, a lost file takes only its
//! own rows with it, and deleting a file needs no free space. Expiry deletes whole files.
//!
//! A row can be about a message that is months ahead. Such rows do not count for a run's age, and move to a new run when it expires.

mod compaction;
mod file;
mod inspect;
mod journal;
mod recent;
mod row;
mod run;
mod run_writer;
mod table;
mod tree;

pub(super) use inspect::damage;
pub(super) use table::LocalHistory;
