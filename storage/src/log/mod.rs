//! Messages in segment files: the store that a broker has by default.
//!
//! An open queue (`queue`) consists of a `committer`, which batches appends and drives the `writer` and `retention`, and a `reader`.
//! They share only `state`, the in-memory view of what is committed. `recovery` builds that view from the files.
//! When many queues commit at once, their small groups share a sync through the `lane` and its `journal`.

mod buffers;
mod committer;
mod counters;
mod delayed;
mod directory;
mod downgrade;
mod files;
mod folder;
mod format;
mod health;
mod index;
mod indexing;
mod intake;
mod journal;
mod lane;
mod manifest;
mod options;
mod partition;
mod pipeline;
mod pool;
mod queue;
mod queue_dirs;
mod read_behind;
mod read_cache;
mod read_history;
mod reader;
mod receipts;
mod recovery;
mod replay;
mod restore_guard;
mod retention;
mod scan;
mod screen;
mod segment;
mod segments;
mod shared;
mod source;
mod state;
mod store;
mod verify;
mod writer;

pub use options::{BadOption, StoreOptions};
pub use store::SegmentStore;
pub use verify::{Finding, Report, VerifiedQueue, verify};

#[cfg(test)]
mod tests;
