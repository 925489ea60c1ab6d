//! What all queues of a store share.

pub(super) mod table_memory;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};

use self::table_memory::TableMemory;
use super::cache::open_files::OpenFiles;
use super::cache::read_cache::ReadCache;
use super::counters::Counters;
use super::format::header::{MAX_LEN, PAGE};
use super::index::Index;
use super::layout::downgrade::DowngradeGuard;
use super::layout::folder;
use super::layout::manifest::Manifest;
use super::options::StoreOptions;
use super::shared_sync::SharedSync;
use super::shared_sync::journal::SyncJournal;
use super::thread_pool::ThreadPool;
use crate::clock::Clock;
use crate::disk::{Disk, Reserve, is_no_space};
use crate::expiry::{GuardedClock, GuardedTime};
use crate::store::StoreError;
use crate::tails::{Tail, Tails};

/// An open log, as the tail cache sees it.
pub(crate) trait LogTail: Tail + std::fmt::Debug + Send + Sync {}

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: StoreOptions,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) clock: Arc<GuardedClock>,
    /// Writes and syncs.
    pub(super) io: ThreadPool,
    /// How many queues are being committed by `io`, or wait for it.
    pub(super) committing_alone: AtomicUsize,
    /// The background syncs of `Durability::Async`, or else the work of `shared_sync`.
    pub(super) syncs: Arc<ThreadPool>,
    pub(super) shared_sync: Arc<SharedSync>,
    pub(super) journal: Arc<SyncJournal>,
    /// Reads of what memory does not hold, and opening queues.
    pub(super) readers: ThreadPool,
    /// The sweep and the index.
    pub(super) upkeep: ThreadPool,
    /// Compacts the delayed messages of all queues. Its size bounds the memory of their buffers.
    pub(super) merges: ThreadPool,
    pub(super) tails: Tails<dyn LogTail>,
    pub(super) cache: ReadCache,
    pub(super) delayed: TableMemory,
    pub(super) files: OpenFiles,
    pub(super) index: Index,
    pub(super) manifest: Manifest,
    pub(super) downgrade: Arc<DowngradeGuard>,
    /// Room for the header of the segment that replaces all others.
    pub(super) reserve: Reserve,
    pub(super) logs_opened: AtomicU64,
    pub(super) counters: Arc<Counters>,
    /// A small group may be committed by who appends it, without harm to what else that thread does.
    pub(super) commits_at_once: bool,
    /// Somebody does so.
    pub(super) is_committing_at_once: AtomicBool,
    /// Work that can be left to the next start is left to it.
    pub(super) stopping: AtomicBool,
}

impl Shared {
    pub(super) fn start(options: StoreOptions, clock: Arc<dyn Clock>, disk: Arc<dyn Disk>) -> io::Result<Self> {
        let counters = Arc::new(Counters::default());
        let index = Index::open(Arc::clone(&disk), &options.data, options.index_cache_bytes)?;
        let manifest = Manifest::load(Arc::clone(&disk), &options.data)?;
        manifest.seed(index.queues())?;
        let reserve_bytes = (options.segment_bytes / 64).clamp(4 * PAGE, MAX_LEN);
        let downgrade = Arc::new(DowngradeGuard::new(Arc::clone(&disk), &options.data)?);
        let journal = Arc::new(SyncJournal::open(Arc::clone(&disk), &options, &manifest, Arc::clone(&downgrade))?);
        let syncs = Arc::new(ThreadPool::start("hqueue-sync", 2)?);
        Ok(Self {
            clock: GuardedClock::start(clock),
            io: ThreadPool::start("hqueue-io", options.io_threads)?,
            committing_alone: AtomicUsize::new(0),
            shared_sync: Arc::new(SharedSync::new(Arc::clone(&journal), Arc::clone(&syncs), Arc::clone(&counters))),
            syncs,
            journal,
            readers: ThreadPool::start("hqueue-read", options.read_threads)?,
            upkeep: ThreadPool::start("hqueue-upkeep", 1)?,
            merges: ThreadPool::start("hqueue-merge", 3)?,
            tails: Tails::new(options.tail_cache_bytes),
            cache: ReadCache::new(options.window_cache_bytes, Arc::clone(&counters)),
            delayed: TableMemory::new(options.window_cache_bytes / 2),
            files: OpenFiles::new(options.open_files),
            index,
            manifest,
            downgrade,
            reserve: Reserve::new(Arc::clone(&disk), folder::reserve_path(&options.data), reserve_bytes),
            logs_opened: AtomicU64::new(0),
            counters,
            commits_at_once: std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 1),
            is_committing_at_once: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            options,
            disk,
        })
    }

    /// Reads the guarded clock.
    pub(super) fn now(&self) -> GuardedTime {
        self.clock.read()
    }

    /// Ends all threads when what they were given is done.
    pub(super) fn stop(&self) {
        self.stopping.store(true, Relaxed);
        self.readers.stop();
        self.merges.stop();
        self.upkeep.stop();
        self.io.stop();
        self.syncs.stop();
    }

    /// An error of the file system, told by kind.
    pub(super) fn error(&self, what: &'static str, path: &Path, error: &io::Error) -> StoreError {
        if is_no_space(error) {
            let free_bytes = self.disk.free_bytes(path.parent().unwrap_or(path)).unwrap_or(0);
            return StoreError::NoSpace { path: path.to_owned(), free_bytes };
        }
        if error.kind() == io::ErrorKind::InvalidData {
            return StoreError::Damaged { path: path.to_owned(), reason: error.to_string() };
        }
        StoreError::Io { what, path: path.to_owned(), reason: error.to_string() }
    }
}
