//! The threads of a store. Their number does not depend on the number of queues.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use super::compressor::CompressorThreads;
use crate::log::options::StoreOptions;
use crate::log::thread_pool::ThreadPool;

#[derive(Debug)]
pub(crate) struct Threads {
    /// Writes and syncs groups.
    pub(crate) io: ThreadPool,
    /// Runs the background syncs of `Durability::Async`, or else the shared sync.
    pub(crate) syncs: Arc<ThreadPool>,
    /// Opens queues, and reads what is not cached.
    pub(crate) readers: ThreadPool,
    /// Runs the sweep and updates the index.
    pub(crate) upkeep: ThreadPool,
    /// Compacts the tables of all queues. Its size bounds the memory of their buffers.
    pub(crate) merges: ThreadPool,
    history: OnceLock<ThreadPool>,
    pub(crate) compressor: CompressorThreads,
    /// The number of queues that `io` is committing, or that wait for it.
    pub(crate) committing_alone: AtomicUsize,
    /// Whether the appending thread may commit a small group itself. That needs another core for its other work.
    pub(crate) commits_at_once: bool,
    /// Set while an appending thread commits a group itself.
    pub(crate) is_committing_at_once: AtomicBool,
    /// Once this is set, jobs skip the work that the next start can do.
    pub(crate) stopping: AtomicBool,
}

impl Threads {
    pub(super) fn start(options: &StoreOptions) -> io::Result<Self> {
        Ok(Self {
            syncs: Arc::new(ThreadPool::start("hqueue-sync", 2)?),
            io: ThreadPool::start("hqueue-io", options.io_threads)?,
            readers: ThreadPool::start("hqueue-read", options.read_threads)?,
            upkeep: ThreadPool::start("hqueue-upkeep", 1)?,
            merges: ThreadPool::start("hqueue-merge", 3)?,
            history: OnceLock::new(),
            compressor: CompressorThreads::new(options.io_threads),
            committing_alone: AtomicUsize::new(0),
            commits_at_once: std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 1),
            is_committing_at_once: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
        })
    }

    /// Appends history, so that a slow append never takes a thread from puts. The first call starts it.
    pub(crate) fn history(&self) -> io::Result<&ThreadPool> {
        if let Some(pool) = self.history.get() {
            return Ok(pool);
        }
        let pool = ThreadPool::start("hqueue-history", 2)?;
        Ok(self.history.get_or_init(|| pool))
    }

    /// Waits for the queued jobs, and ends all threads.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Relaxed);
        self.readers.stop();
        if let Some(pool) = self.history.get() {
            pool.stop();
        }
        self.merges.stop();
        self.upkeep.stop();
        self.io.stop();
        self.syncs.stop();
        self.compressor.stop();
    }
}
