//! Reads the bytes of files through caches that all queues share.

mod buffers;
pub(super) mod directory;
pub(super) mod open_files;
mod read_behind;
pub(super) mod read_cache;
mod read_history;
pub(super) mod source;
