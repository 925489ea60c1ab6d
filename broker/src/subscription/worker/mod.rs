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
mod adoption;
mod age_limit;
mod ahead;
mod buffer;
mod call_results;
mod cancellation;
mod cell;
mod checkpointed;
#[cfg(test)]
mod checks;
mod claims;
mod commands;
mod commits;
mod context;
mod dead_letter;
pub mod expiry;
mod filter_changes;
pub mod forecast;
mod former_calls;
mod give_up;
mod host;
mod interrupt;
mod inventory;
mod jobs;
mod keeper;
mod keeping;
pub mod lag;
mod letter_gate;
mod letters;
mod log_start;
mod pull_cursor;
mod pulls;
mod reader;
mod reading;
mod record_loss;
mod recovery;
mod removal;
mod replayed;
mod selected;
mod selection;
mod skipped;
mod source;
mod stale;
mod state;
mod subscription_worker;
mod suspension;
mod sweeper;
mod task_counts;
mod task_load;
mod timers;
mod truncation;
mod turn;
mod uncounted;
mod unfinished;
mod workload;

pub use commands::{Commands, KeyUnskippable, NO_ANSWER, REDELIVERY_PATIENCE, SkippedKey, Unskippable};
pub use context::{Retention, WorkerContext};
pub use interrupt::{Interrupted, Uninterrupted};
pub use jobs::list_jobs;
pub use keeping::RecordDamage;
pub use letter_gate::LetterGate;
pub use pull_cursor::PullCursor;
pub use selected::Selected;
pub use skipped::apply_filter;
pub use state::Summary;
pub use subscription_worker::{SubscriptionWorker, Unreplayable};
pub use task_load::TaskWorkload;
pub use unfinished::{SeekPlan, Unfinished};
pub use workload::{Workload, prepare_workload};
