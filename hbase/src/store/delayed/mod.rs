//! Delayed and waiting messages in HBase. All queues share one table, by default `hqueue:delayed`, which its first use creates.
//!
//! ```text
//! row key                                        columns
//! incarnation (16)  h  partition (2)             s:v  version (8), floor (8), nonce (16)     s:w  the changes of the last write
//! incarnation (16)  r  partition (2)  key        s:v  the value
//! incarnation (16)  ff fe  partition (2)         s:v  empty; in `hqueue:partitions`, to detect that the rows above are lost
//! ```
//!
//! The record of waiting messages has the same rows with `H` and `R`. Its marker is that of the partition, followed by `w` and the
//! partition again. It thus lies among the queue's other markers, and is deleted with them.
//!
//! HBase changes only single rows atomically. A write therefore commits by a compare-and-set on the partition's head row, which also
//! fences former owners. Its changes are then applied with the version as their timestamp, so applying them late or twice is harmless,
//! and each new owner applies the last write again. Rows older than the floor are truncated.
//!
//! Retracting a failed append is such a write too. A new owner thus either fences it or completes it before it reads the partition,
//! and never counts a message as released that a late delete then removes.

mod head;
mod rows;
mod table;
mod waiting;

pub(super) use rows::{DelayedRows, scan_values, value_cell};
pub(super) use table::HBaseDelayTable;
pub(super) use waiting::{HBaseWaitingTable, forget_waiting};
