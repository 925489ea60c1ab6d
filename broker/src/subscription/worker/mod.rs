//! Connects each partition's `Delivery` state machine to the store, the endpoints, timers and the checkpoint updater.

mod adoption;
mod ahead;
mod buffer;
mod cell;
mod commands;
mod context;
mod dead_letter;
mod expiry;
mod hold;
mod jobs;
mod keeper;
mod lag;
mod letter_gate;
mod letters;
mod missing;
mod pull_cursor;
mod pulls;
mod reader;
mod reading;
mod skipping;
mod source;
mod state;
mod subscription_worker;
mod timers;

pub use commands::{KeyUnskippable, NO_ANSWER, REDELIVERY_PATIENCE, SkippedKey, Unskippable};
pub use context::{Retention, WorkerContext};
pub use letter_gate::LetterGate;
pub use state::Summary;
pub use subscription_worker::SubscriptionWorker;
