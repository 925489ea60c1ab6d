//! The `SubscriptionWorker`, which delivers one partition to one subscriber.
//!
//! The state machine `Delivery` decides what to send, retry or give up. The worker connects it to the store, the endpoints and time.
//! The lock of its state is never held across I/O. A change that can create work has to end in `SubscriptionWorker::update`, which starts
//! whatever the new state calls for, so no wakeup is lost. A worker that has nothing to do has no task.
//!
//! For example, a put wakes the worker, and `schedule` adds it to an endpoint's ready queue. A sender with a free slot takes its `turn`,
//! which reads the message and starts a call. The reply comes back through `source`. `account` counts the message and notes it in the
//! history, and the checkpoint moves past it.
//!
//! | Folder | Subject |
//! |---|---|
//! | `read` | Reading messages from the store, and changing the filter |
//! | `progress` | Storing the checkpoint and the *record*, which lists the waiting messages after it; seeks and pull consumers |
//! | `takeover` | Jobs and results from the partition's former owner |
//! | `dead_letters` | Storing and removing dead letters |
//! | `expiry` | Messages that are too old or have been deleted |
//! | `commands` | Skipping, resuming, redriving and listing messages |
//! | `backlog` | The lag, and its ready, running and waiting parts |
//!
//! Each folder's `mod.rs` has its part of the `state`, whose fields are private to that folder. Others call its methods.
//! `cell` frees the state of an idle worker, `context` is what the workers of a subscription share, and `summary` describes a worker for
//! `status` and `explain`.

mod account;
mod backlog;
mod cell;
#[cfg(test)]
mod checks;
mod commands;
mod context;
mod dead_letters;
mod expiry;
mod job_wakers;
mod progress;
mod read;
mod schedule;
mod source;
mod state;
mod subscription_worker;
mod summary;
mod takeover;
mod turn;

pub use backlog::lag::{LagDetail, MeasuredLag};
pub use backlog::task_load::TaskWorkload;
pub use backlog::workload::Workload;
#[cfg(test)]
pub use checks::STATES_BUILT;
pub use commands::Commands;
#[cfg(test)]
pub use commands::by_id::CANCELS_WITHOUT_STORING;
pub use commands::by_id::{Cancelled, Unstopped};
pub use commands::by_message::Unskippable;
pub use commands::by_task::{Selected, SelectedCount, SkippedJobs};
pub use commands::jobs::list_jobs;
pub use commands::redrive::{NO_ANSWER, REDELIVERY_PATIENCE};
pub use commands::unfinished::{SeekPlan, Unfinished};
pub use context::{Retention, WorkerContext};
pub use dead_letters::gate::LetterGate;
pub use progress::RecordDamage;
pub use progress::pull_cursor::PullCursor;
pub use progress::seek::Unreplayable;
pub use read::filter_change::apply_filter;
pub use subscription_worker::SubscriptionWorker;
pub use summary::Summary;
