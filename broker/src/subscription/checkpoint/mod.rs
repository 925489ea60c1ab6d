//! Stores each partition's progress, and tells retention what is still unread.

mod pacing;
mod state;
mod unread;
mod updater;

pub use pacing::Urgency;
pub use state::{CheckpointState, Commit, Past};
#[cfg(test)]
pub use unread::RELEASES_UNKNOWN_PARTITIONS;
pub use unread::{KeepRules, Subscribed, Unread, WORKER_SUBSCRIBERS, always_holds};
pub use updater::{CheckpointUpdater, Checkpointed, Write};
