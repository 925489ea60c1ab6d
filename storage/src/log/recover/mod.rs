//! Reads logs that are not open, in order to recover, adopt or verify them.

pub(super) mod queue_dirs;
pub(super) mod recovery;
pub(super) mod replay;
pub(super) mod restore_guard;
pub(super) mod verify;
