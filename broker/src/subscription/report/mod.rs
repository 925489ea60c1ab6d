//! What a subscription tells `status`, `explain`, `attempts`, the metrics and the log.
//!
//! Each call leaves one entry, however many messages it carried. `Calls` keeps it in up to three places, and reads them together:
//!
//! | Place | Has | Lasts |
//! |---|---|---|
//! | `recent` | Every entry of this broker | Until it is evicted, or the broker stops |
//! | `failures` | Unsuccessful calls, with their stack traces and the responses of webhooks | Until they are evicted |
//! | `history` | The entries of subscribers with `--history ttl` | As long as their messages |

mod attempt;
mod call;
mod call_log;
mod counters;
mod entry;
mod failure_file;
mod failures;
mod fair_log;
mod history;
mod jobs;
mod recent;
mod reporter;
mod standing;
mod task_figures;
mod task_table;
mod trouble;
mod watchlist;

pub use attempt::{Attempt, AttemptCursor, AttemptFilter, AttemptOutcome, keep_newest, listed_topic};
pub use call::{Call, CallResult};
pub use call_log::{CallLog, Calls};
pub use entry::{LogEntry, Mover, What};
pub use failure_file::FailureFile;
pub use failures::{FailedCall, Failures, HeldTrace, Kept};
pub use history::{Journal, StoredPast, Trace, Traces, Unstored};
pub use jobs::{FoundJobs, Job, Jobs, Stage};
pub use reporter::{LOSS_SHOWN_MS, LastError, Reporter};
pub use standing::{InFlightCall, Standing, StandingDoubt};
pub use task_figures::{CallTally, TaskFigures};
pub use task_table::{MAX_TASK_ROWS, TaskRow};
pub use trouble::Observed;
pub use watchlist::{SubscriberKey, Watchlist, Watchlists};
