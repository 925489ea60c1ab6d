//! What a subscription tells `status`, `explain`, `attempts`, the metrics and the log.
//!
//! Each call leaves one entry in the `CallLog`, and one that did not succeed is also kept in `Failures`. Both are bounded, and
//! evict from the subscriber with the most entries. `attempts` asks every broker, because a partition may have had several
//! owners.

mod attempt;
mod call;
mod call_log;
mod counters;
mod failure_file;
mod failures;
mod fair_log;
mod jobs;
mod reporter;
mod standing;
mod task_figures;
mod task_table;
mod trouble;
mod watchlist;

pub use attempt::{Attempt, AttemptFilter, AttemptOutcome, listed_topic};
pub use call::{Call, CallResult, IdRanges};
pub use call_log::{CallLog, Calls, LogEntry, Mover, What};
pub use failure_file::FailureFile;
pub use failures::{FailedCall, Failures, HeldTrace, Kept};
pub use jobs::{Job, Jobs, Stage};
pub use reporter::{LOSS_SHOWN_MS, LastError, Reporter};
pub use standing::{InFlightCall, Standing};
pub use task_figures::{CallTally, TaskFigures};
pub use task_table::{MAX_TASK_ROWS, TaskRow};
pub use trouble::Observed;
pub use watchlist::{SubscriberKey, Watchlist, Watchlists};
