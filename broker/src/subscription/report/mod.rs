//! What a subscription tells `status`, `explain`, `attempts`, the metrics and the log.
//!
//! Each call leaves one entry, however many messages it carried. Only `history` is stored. `Calls` reads it together with two caches:
//!
//! | Place | Has | Lasts |
//! |---|---|---|
//! | `history` | Unsuccessful calls, and every entry of a subscriber with `--history ttl` | As long as their messages |
//! | `recent` | Every entry of this broker | Until it is evicted, or the subscription stops |
//! | `failures` | Unsuccessful calls, for delivery, which cannot wait for the store | The same |

mod attempt;
mod call;
mod call_log;
mod counters;
mod entry;
mod failures;
mod fair_log;
mod history;
mod job_watch;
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
pub use failures::HeldTrace;
pub use history::{Journal, StoredPast, SubscriberId, Trace, Traces, Unstored};
pub use job_watch::JobWatch;
pub use jobs::{FoundJobs, Job, Jobs, Stage};
pub use reporter::{LOSS_SHOWN_MS, LastError, Reporter};
pub use standing::{InFlightCall, Standing, StandingDoubt};
pub use task_figures::{CallTally, TaskFigures};
pub use task_table::{MAX_TASK_ROWS, TaskRow};
pub use trouble::Observed;
pub use watchlist::{SubscriberKey, Watchlist, Watchlists};
