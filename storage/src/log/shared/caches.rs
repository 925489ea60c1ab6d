//! The memory and open files of a store. Each has one limit for all queues together.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::table_memory::TableMemory;
use crate::log::cache::open_files::OpenFiles;
use crate::log::cache::read_cache::ReadCache;
use crate::log::counters::Counters;
use crate::log::options::StoreOptions;
use crate::tails::{Tail, Tails};

/// An open log, as the tail cache sees it.
pub(crate) trait LogTail: Tail + Debug + Send + Sync {}

#[derive(Debug)]
pub(crate) struct Caches {
    pub(crate) tails: Tails<dyn LogTail>,
    pub(crate) reads: ReadCache,
    pub(crate) delayed: TableMemory,
    pub(crate) files: OpenFiles,
    /// Numbers the logs, so that a reopened one does not find the entries of its predecessor.
    pub(crate) logs_opened: AtomicU64,
}

impl Caches {
    pub(super) fn new(options: &StoreOptions, counters: Arc<Counters>) -> Self {
        Self {
            tails: Tails::new(options.tail_cache_bytes),
            reads: ReadCache::new(options.window_cache_bytes, counters),
            delayed: TableMemory::default(),
            files: OpenFiles::new(options.open_files),
            logs_opened: AtomicU64::new(0),
        }
    }
}
