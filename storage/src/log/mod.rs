//! Messages in segment files: the store that a broker has by default.
//!
//! An open `queue` consists of a committer (`write`) and a reader (`read`). They share only `state`, the in-memory view of what is
//! committed, which `recover` builds from the files. `ARCHITECTURE.md` lists all modules and their layering.

mod cache;
mod counters;
mod delayed;
mod export;
mod format;
mod history;
mod index;
mod layout;
mod options;
mod pins;
mod queue;
mod read;
mod recover;
mod shared;
mod shared_sync;
mod state;
mod store;
mod thread_pool;
mod write;

pub use export::{Export, ExportedQueue, ExportedRows};
pub use options::{BadOption, StoreOptions};
pub use pins::pin_skipped_queue;
pub use recover::verify::{Finding, Report, VerifiedQueue, verify};
pub use store::SegmentStore;

#[cfg(test)]
mod tests;
