//! Connects each partition's `Delivery` state machine to the store, the endpoints, timers and the checkpoint updater.
//!
//! | Action | Carried out by |
//! |---|---|
//! | `Read`, `Reload`, `Regroup` | `reader`, in a sender's turn or in the task of `ahead` or `give_up` |
//! | `Send` | The endpoint's sender, which reports back through `source` |
//! | `Recover` | `recovery` |
//! | The reads of a claim | `claims` |
//! | `Scan`, `Write` | `keeper` |
//! | `Swept` | `sweeper` |
//! | `StoreLetters` | `dead_letter` |
//! | `RemoveLetters` | `removal` |
//!
//! Whatever ends a message, `account` counts it and notes it in the history.

mod account;
mod backlog;
mod cell;
#[cfg(test)]
mod checks;
mod commands;
mod context;
mod dead_letters;
mod expiry;
mod progress;
mod read;
mod source;
mod state;
mod subscription_worker;
mod takeover;
mod timers;
mod turn;

pub use backlog::forecast;
pub use backlog::lag;
pub use backlog::task_load::TaskWorkload;
pub use backlog::workload::{Workload, prepare_workload};
pub use commands::by_message::{Commands, KeyUnskippable, NO_ANSWER, REDELIVERY_PATIENCE, SkippedKey, Unskippable};
pub use commands::by_task::Selected;
pub use commands::interrupt::{Interrupted, Uninterrupted};
pub use commands::jobs::list_jobs;
pub use commands::unfinished::{SeekPlan, Unfinished};
pub use context::{Retention, WorkerContext};
pub use dead_letters::gate::LetterGate;
pub use expiry::losses as expiry_losses;
pub use progress::RecordDamage;
pub use progress::pull_cursor::PullCursor;
pub use read::skipped::apply_filter;
pub use state::Summary;
pub use subscription_worker::{SubscriptionWorker, Unreplayable};
