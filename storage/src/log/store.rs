//! The store: all queues of one data folder.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Instant;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use uuid::Uuid;

use super::layout::folder;
use super::layout::manifest::Expected;
use super::layout::table_kind::TableKind;
use super::options::StoreOptions;
use super::queue::QueueHandle;
use super::recover::queue_dirs::{QueueDir, QueueDirs};
use super::recover::restore_guard::RestoreGuard;
use super::shared::{DataDir, Shared};
use super::write::indexing;
use super::write::intake::Command;
use crate::admin::StoreAdmin;
use crate::budgets::StoreBudgets;
use crate::clock::Clock;
use crate::data_format;
use crate::disk::{Disk, create_dir_durably};
use crate::expiry::GuardedClock;
use crate::log::layout::ending::Ending;
use crate::store::{CommitListener, Leftover, MessageStore, QueueSpec, QueueStore, StoreCounters, StoreError, StoredQueue};

/// The queues of one data folder, in segment files with a group commit.
#[derive(Debug)]
pub struct SegmentStore {
    core: Arc<Core>,
}

#[derive(Debug)]
struct Core {
    shared: Arc<Shared>,
    /// By lowercase name. The lock of a slot is held while its queue is opened or removed, by a thread of the store.
    slots: Mutex<HashMap<String, Arc<Mutex<Slot>>>>,
    restores: RestoreGuard,
    closed: AtomicBool,
    closing: tokio::sync::Mutex<()>,
}

/// The open queues whose names differ only in case, and so may compete for one directory.
type Slot = HashMap<String, Arc<QueueHandle>>;

impl SegmentStore {
    /// Opens the store in `options.data`, which this process must have for itself. Blocks, but not for long: queues are opened by
    /// themselves.
    ///
    /// # Errors
    /// Options outside their limits, a folder that cannot be made, threads that cannot be started.
    pub fn open(options: StoreOptions, clock: Arc<dyn Clock>, disk: Arc<dyn Disk>) -> Result<Self, StoreError> {
        let path = options.data.clone();
        let failed = |what, reason: String| StoreError::Io { what, path: path.clone(), reason };
        options.check().map_err(|bad| failed("open the store in", bad.to_string()))?;
        let queues = folder::queues_dir(&options.data);
        data_format::check(&*disk, &path)
            .and_then(|_| create_dir_durably(&*disk, &queues))
            .and_then(|()| folder::delete_removed(&*disk, &queues))
            .map_err(|error| failed("open the store in", error.to_string()))?;
        let shared = Shared::start(options, clock, disk).map_err(|error| failed("open the store in", error.to_string()))?;
        let core = Arc::new(Core {
            shared: Arc::new(shared),
            slots: Mutex::default(),
            restores: RestoreGuard::default(),
            closed: AtomicBool::new(false),
            closing: tokio::sync::Mutex::default(),
        });
        core.sweep_later();
        Ok(Self { core })
    }

    #[cfg(test)]
    pub(super) fn index(&self) -> &super::index::Index {
        &self.core.shared.data.index
    }

    #[cfg(test)]
    pub(super) fn indexed_epoch(&self, uid: Uuid) -> u64 {
        self.core.shared.data.index.indexed_epoch(uid)
    }

    /// Looks for expired messages now, as happens every `options.sweep`, and gives back their files. Also reopens failed logs.
    pub fn sweep(&self) {
        self.core.sweep();
    }

    pub(super) fn open_handle(
        &self,
        spec: QueueSpec,
        listener: Arc<dyn CommitListener>,
    ) -> BoxFuture<'_, Result<Arc<QueueHandle>, StoreError>> {
        self.run_blocking(move |core| core.open_queue(spec, listener))
    }

    fn run_blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Core) -> Result<T, StoreError> + Send + 'static,
    ) -> BoxFuture<'_, Result<T, StoreError>> {
        let core = Arc::clone(&self.core);
        Box::pin(async move { self.core.shared.threads.readers.run(move || job(&core)).await.unwrap_or(Err(StoreError::Closed)) })
    }
}

impl StoreAdmin for SegmentStore {
    fn expect_queue(&self, name: &str, uid: Uuid) -> BoxFuture<'_, Result<(), StoreError>> {
        let name = name.to_owned();
        self.run_blocking(move |core| {
            core.shared.data.manifest.record(&name, uid, Expected::default());
            Ok(())
        })
    }

    fn stored_queues_named<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Vec<StoredQueue>, StoreError>> {
        let name = name.to_owned();
        self.run_blocking(move |core| core.describe_all(core.dirs().list_named(&name)))
    }
}

impl Drop for SegmentStore {
    /// What waits is still committed; what was not closed is found by the next start.
    fn drop(&mut self) {
        if !self.core.closed.swap(true, SeqCst) {
            self.core.shared.threads.stop();
            self.core.shared.data.index.abandon();
        }
    }
}

impl Core {
    fn slots(&self) -> Vec<Arc<Mutex<Slot>>> {
        self.slots.lock().values().cloned().collect()
    }

    fn slot(&self, name: &str) -> Arc<Mutex<Slot>> {
        Arc::clone(self.slots.lock().entry(name.to_ascii_lowercase()).or_default())
    }

    fn dirs(&self) -> QueueDirs<'_> {
        QueueDirs::new(&*self.shared.data.disk, &self.shared.options.data)
    }

    fn check_open(&self) -> Result<(), StoreError> {
        if self.closed.load(SeqCst) { Err(StoreError::Closed) } else { Ok(()) }
    }

    fn sweep(&self) {
        // Before the reserve is refilled, which would take the space.
        if let Err(error) = self.shared.data.migration.finish() {
            tracing::debug!(%error, "the format version still cannot be raised");
        }
        let index_is_new = self.shared.data.index.renew();
        let mut has_queues = false;
        for slot in self.slots() {
            // A queue that is being opened has just been checked.
            let Some(slot) = slot.try_lock() else { continue };
            for (name, queue) in slot.iter() {
                has_queues = true;
                if let Err(error) = queue.heal() {
                    tracing::warn!(queue = name, %error, "the log still cannot be written");
                }
                queue.sweep_history();
                queue.committer().sweep();
                if index_is_new {
                    indexing::index_sealed(&queue.state());
                }
            }
        }
        self.shared.shared_sync.sweep();
        if has_queues {
            self.shared.data.reserve.refill();
        }
    }

    fn sweep_later(self: &Arc<Self>) {
        let core: Weak<Self> = Arc::downgrade(self);
        self.shared.threads.upkeep.submit_at(Instant::now() + self.shared.options.sweep, move || {
            if let Some(core) = core.upgrade() {
                core.sweep();
                core.sweep_later();
            }
        });
    }

    fn open_queue(&self, spec: QueueSpec, listener: Arc<dyn CommitListener>) -> Result<Arc<QueueHandle>, StoreError> {
        self.check_open()?;
        let queues = folder::queues_dir(&self.shared.options.data);
        if !folder::is_queue_name(&spec.name) {
            let reason = format!("invalid queue name {:?}", spec.name);
            return Err(StoreError::Io { what: "open a queue in", path: queues, reason });
        }
        let slot = self.slot(&spec.name);
        let mut slot = slot.lock();
        // A close that began meanwhile does not see this queue.
        self.check_open()?;
        let mut ending = self.shared.data.index.ending_of(spec.uid);
        if let Some(queue) = slot.remove(&spec.name) {
            let state = queue.state();
            if state.spec.snapshot() == spec && !state.health.is_poisoned() {
                queue.committer().set_listener(listener);
                slot.insert(spec.name, Arc::clone(&queue));
                return Ok(queue);
            }
            queue.close();
            if state.spec.uid == spec.uid {
                ending = Ending::Killed;
            }
        }
        let name = spec.name.clone();
        let dir = queues.join(&name);
        let opened = self.restores.open(&self.shared, &dir, || QueueHandle::open(&self.shared, spec, listener, ending));
        let queue = Arc::new(opened.map_err(|error| self.shared.data.error("open", &dir, &error))?);
        // Not earlier, because nothing is written to what may be the mount point of a missing volume.
        self.shared.data.reserve.refill();
        slot.insert(name, Arc::clone(&queue));
        Ok(queue)
    }

    fn stored_queues(&self) -> Result<Vec<StoredQueue>, StoreError> {
        self.describe_all(self.dirs().list())
    }

    fn describe_all(&self, dirs: std::io::Result<Vec<QueueDir>>) -> Result<Vec<StoredQueue>, StoreError> {
        let dirs = dirs.map_err(|error| self.shared.data.error("list", &self.shared.options.data, &error))?;
        Ok(dirs.into_iter().filter_map(|dir| self.describe(dir)).collect())
    }

    /// An open queue is described from memory, and an unreadable directory with a nil uid.
    fn describe(&self, dir: QueueDir) -> Option<StoredQueue> {
        let quarantined = dir.quarantine_number.is_some();
        let slot = self.slot(&dir.name);
        let slot = slot.try_lock();
        let (uid, bytes) = match slot.as_ref().and_then(|slot| slot.get(&dir.name)).filter(|_| !quarantined) {
            Some(queue) => (queue.state().spec.uid, queue.disk_bytes().filter(|bytes| *bytes > 0)?),
            None => match self.dirs().describe(&dir) {
                Ok(stored) => return stored,
                // Removed since it was listed.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
                Err(_) => (Uuid::nil(), 0),
            },
        };
        Some(StoredQueue { name: dir.name, uid, path: dir.path, bytes, quarantined })
    }

    fn leftover(&self, name: &str) -> Result<Option<Leftover>, StoreError> {
        if !folder::is_queue_name(name) {
            return Ok(None);
        }
        let (slot, dirs) = (self.slot(name), self.dirs());
        let _slot = slot.lock();
        let leftover = self.complete_copy(name).and_then(|()| dirs.leftover(name));
        leftover.map_err(|error| self.shared.data.error("read", &dirs.path(name), &error))
    }

    fn forget_waiting(&self, name: &str, uid: Uuid) -> Result<(), StoreError> {
        let (slot, dirs) = (self.slot(name), self.dirs());
        let slot = slot.lock();
        if slot.get(name).is_some_and(|queue| queue.state().spec.uid == uid) {
            return Ok(());
        }
        let removed =
            self.shared.data.manifest.remove_table(uid, TableKind::Waiting).and_then(|()| dirs.delete_waiting(name, uid));
        removed.map_err(|error| self.shared.data.error("remove", &TableKind::Waiting.dir(&dirs.path(name)), &error))
    }

    /// A directory that was copied from another broker may have its last messages only in the journal that came with it.
    fn complete_copy(&self, name: &str) -> std::io::Result<()> {
        let DataDir { disk, manifest, journal, .. } = &self.shared.data;
        let owner = folder::contents(&**disk, &self.dirs().path(name)).ok().flatten().and_then(|contents| contents.owner());
        let unknown = owner.filter(|owner| manifest.entries().iter().all(|((uid, _), _)| uid != owner));
        unknown.map_or(Ok(()), |uid| journal.redo(uid, name))
    }

    fn remove_queue(&self, name: &str, uid: Uuid) -> Result<(), StoreError> {
        self.check_open()?;
        if !folder::is_queue_name(name) {
            return Ok(());
        }
        let slot = self.slot(name);
        let mut slot = slot.lock();
        self.check_open()?;
        if slot.get(name).is_some_and(|queue| queue.state().spec.uid == uid)
            && let Some(queue) = slot.remove(name)
        {
            queue.close();
            queue.pins.open_all();
        }
        let shared = Arc::clone(&self.shared);
        self.shared.threads.upkeep.submit(move || shared.data.index.remove_queue(uid));
        let dirs = self.dirs();
        let removed = self.shared.data.manifest.remove(name, uid).and_then(|()| dirs.delete(name, uid));
        let removed = removed.map(|()| self.shared.data.journal.release(uid));
        removed.map_err(|error| self.shared.data.error("remove", &dirs.path(name), &error))
    }

    /// Has everything committed and ends the threads. Blocks.
    fn close(&self) {
        let mut closed = Vec::new();
        for slot in self.slots() {
            for queue in slot.lock().values() {
                // A failure shows in what the close returns.
                drop(queue.committer().submit(Command::SaveTrims));
                if queue.close() {
                    closed.push(queue.state().spec.uid);
                }
            }
        }
        self.shared.threads.stop();
        self.shared.data.journal.close();
        self.shared.data.index.close(&closed);
    }
}

impl MessageStore for SegmentStore {
    fn open_queue(
        &self,
        spec: QueueSpec,
        listener: Arc<dyn CommitListener>,
    ) -> BoxFuture<'_, Result<Arc<dyn QueueStore>, StoreError>> {
        self.run_blocking(move |core| Ok(core.open_queue(spec, listener)? as Arc<dyn QueueStore>))
    }

    fn remove_queue(&self, name: &str, uid: Uuid) -> BoxFuture<'_, Result<(), StoreError>> {
        let name = name.to_owned();
        self.run_blocking(move |core| core.remove_queue(&name, uid))
    }

    fn stored_queues(&self) -> BoxFuture<'_, Result<Vec<StoredQueue>, StoreError>> {
        self.run_blocking(Core::stored_queues)
    }

    fn leftover(&self, name: &str) -> BoxFuture<'_, Result<Option<Leftover>, StoreError>> {
        let name = name.to_owned();
        self.run_blocking(move |core| core.leftover(&name))
    }

    fn forget_waiting<'a>(&'a self, name: &'a str, uid: Uuid) -> BoxFuture<'a, Result<(), StoreError>> {
        let name = name.to_owned();
        self.run_blocking(move |core| core.forget_waiting(&name, uid))
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // Whoever comes second waits for the first.
            let _first = self.core.closing.lock().await;
            if self.core.closed.swap(true, SeqCst) {
                return;
            }
            let core = Arc::clone(&self.core);
            let (ended, end) = tokio::sync::oneshot::channel();
            let closer = std::thread::Builder::new().name("hqueue-close".to_owned()).spawn(move || {
                core.close();
                // Nobody may be waiting any more.
                let _ = ended.send(());
            });
            match closer {
                Ok(_) => drop(end.await),
                Err(error) => {
                    tracing::error!(
                        %error, event = "store_close_failed",
                        "the store cannot be closed cleanly: the next start recovers it"
                    )
                }
            }
        })
    }

    fn clock(&self) -> Option<Arc<GuardedClock>> {
        Some(Arc::clone(&self.core.shared.clock))
    }

    fn use_budgets(&self, budgets: StoreBudgets) {
        self.core.shared.use_budgets(budgets);
    }

    fn scale_caches(&self, percent: u8) {
        self.core.shared.caches.tails.scale(percent);
        self.core.shared.caches.reads.scale(percent);
    }

    fn counters(&self) -> StoreCounters {
        self.core.shared.counters.snapshot(self.core.shared.caches.tails.bytes())
    }
}
