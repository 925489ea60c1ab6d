//! Stores each partition's progress, and tells retention what is still unread.

mod pacing;
mod state;
mod unread;
mod updater;

pub use pacing::Urgency;
pub use state::{CheckpointState, Commit, Past};
pub use unread::{Readers, Unread};
pub use updater::{CheckpointUpdater, Checkpointed, Write};
