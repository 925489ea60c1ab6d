//! What all queues of a store share.

mod caches;
pub(super) mod compressor;
mod data_dir;
pub(super) mod drain_room;
pub(super) mod expendable;
pub(super) mod table_memory;
mod threads;

use std::io;
use std::sync::{Arc, OnceLock};

use hqueue_budget::{Budget, Share};

use self::caches::Caches;
pub(super) use self::caches::LogTail;
pub(super) use self::data_dir::DataDir;
use self::threads::Threads;
use super::counters::Counters;
use super::options::StoreOptions;
use super::shared_sync::SharedSync;
use crate::budgets::StoreBudgets;
use crate::clock::Clock;
use crate::dedup::ReceiptMemory;
use crate::disk::Disk;
use crate::expiry::{GuardedClock, GuardedTime};

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: StoreOptions,
    pub(super) clock: Arc<GuardedClock>,
    pub(super) threads: Threads,
    pub(super) shared_sync: Arc<SharedSync>,
    pub(super) caches: Caches,
    pub(super) data: DataDir,
    pub(super) counters: Arc<Counters>,
    budgets: OnceLock<StoreBudgets>,
}

impl Shared {
    pub(super) fn start(options: StoreOptions, clock: Arc<dyn Clock>, disk: Arc<dyn Disk>) -> io::Result<Self> {
        let counters = Arc::new(Counters::default());
        let data = DataDir::open(disk, &options)?;
        let threads = Threads::start(&options)?;
        let shared_sync = Arc::new(SharedSync::new(Arc::clone(&data.journal), Arc::clone(&threads.syncs), Arc::clone(&counters)));
        let caches = Caches::new(&options, Arc::clone(&counters));
        Ok(Self {
            options,
            clock: GuardedClock::start(clock),
            threads,
            shared_sync,
            caches,
            data,
            counters,
            budgets: OnceLock::new(),
        })
    }

    pub(super) fn use_budgets(&self, budgets: StoreBudgets) {
        self.budgets.get_or_init(|| budgets);
    }

    /// The broker's budgets, or those of a store that runs without one.
    pub(super) fn budgets(&self) -> &StoreBudgets {
        self.budgets.get_or_init(|| StoreBudgets {
            puts: Vec::new(),
            receipts: ReceiptMemory::default(),
            journals: Budget::new(self.options.window_cache_bytes / 2, Share::All),
            compression: Budget::new(usize::MAX, Share::All),
        })
    }

    /// Reads the guarded clock.
    pub(super) fn now(&self) -> GuardedTime {
        self.clock.read()
    }
}
