//! Wakes the readers that want a commit.
//!
//! The other readers still have to get past it, or their checkpoints would hold back retention and count its expiry as a loss. A sweep
//! tells each of them which range it can skip without reading. Sweeps become rarer as readers are added, which bounds their cost.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_storage::per_partition::PerPartition;
use hqueue_storage::store::{Block, CommitListener};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::filter::TopicFilter;
use super::interests::Interests;
use crate::tasks::TaskScope;

/// The delay of a sweep for each reader with a filter, over all partitions of the queue.
const SWEEP_DELAY: Duration = Duration::from_millis(1);
const MIN_SWEEP_DELAY: Duration = Duration::from_millis(20);
const MAX_SWEEP_DELAY: Duration = Duration::from_secs(10);

/// A reader of a partition. These methods are called under the partition's lock, often on the committing thread, and must not block.
pub trait Wake: std::fmt::Debug + Send + Sync {
    /// There may be new messages for the reader.
    fn on_commit(self: Arc<Self>);

    fn on_unwanted(self: Arc<Self>, _: Unwanted) {
        self.on_commit();
    }

    /// A subscriber's position has changed, or the queue is closed.
    fn on_interrupt(&self) {}
}

/// Consecutive messages of which a reader wants none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unwanted {
    /// The id of the message before them.
    pub after: MessageId,
    pub last: MessageId,
    /// The running number of the message after them.
    pub next_number: u64,
}

/// The workers and waiting fetches of each partition of a queue. A worker that has caught up is only an entry here.
#[derive(Debug)]
pub struct CommitWaiters {
    /// Allocated for the first reader.
    partitions: PerPartition<Mutex<Option<Box<Readers>>>>,
    selective_readers: AtomicU32,
    scope: TaskScope,
    this: Weak<Self>,
}

#[derive(Debug, Default)]
struct Readers {
    /// By the reader's address. Ids keep the order of wakeups reproducible.
    ids: HashMap<usize, u64>,
    last_id: u64,
    unfiltered: BTreeMap<u64, Arc<dyn Wake>>,
    selective: BTreeMap<u64, Selective>,
    interests: Interests,
    /// The last id of the latest block, and the running number after it.
    end: Option<(MessageId, u64)>,
    is_sweep_pending: bool,
}

#[derive(Debug)]
struct Selective {
    reader: Arc<dyn Wake>,
    /// The reader has been told of everything up to this id, and wants nothing after it.
    told: MessageId,
}

impl Selective {
    fn catch_up(&mut self, end: Option<(MessageId, u64)>) {
        if let Some((last, next_number)) = end.filter(|(last, _)| *last > self.told) {
            let after = std::mem::replace(&mut self.told, last);
            Arc::clone(&self.reader).on_unwanted(Unwanted { after, last, next_number });
        }
    }

    fn wake(&mut self, end: Option<(MessageId, u64)>, told: MessageId) {
        self.catch_up(end);
        self.told = told;
        Arc::clone(&self.reader).on_commit();
    }
}

impl Readers {
    /// Wakes the selective readers that want the block. Returns true if there are others.
    fn offer(&mut self, block: &Block) -> bool {
        let end = self.end.replace((block.last, block.number + u64::from(block.count)));
        // Unless this block follows the previous one, there may be wanted messages between them.
        let is_next = end.is_some_and(|(last, number)| last < block.first && number == block.number);
        let Some(wanted) = (is_next && !self.selective.is_empty()).then(|| self.interests.of(block)).flatten() else {
            self.selective.values_mut().for_each(|entry| entry.wake(end, block.last));
            return false;
        };
        for id in &wanted {
            self.selective.get_mut(id).into_iter().for_each(|entry| entry.wake(end, block.last));
        }
        wanted.len() < self.selective.len()
    }

    fn sweep(&mut self) {
        self.is_sweep_pending = false;
        self.selective.values_mut().for_each(|entry| entry.catch_up(self.end));
    }

    fn all(&self) -> impl Iterator<Item = &Arc<dyn Wake>> {
        self.unfiltered.values().chain(self.selective.values().map(|entry| &entry.reader))
    }
}

impl CommitWaiters {
    #[must_use]
    pub fn new(partitions: i16, scope: TaskScope) -> Arc<Self> {
        let partitions = (0..partitions).map(|_| Mutex::default()).collect();
        Arc::new_cyclic(|this| Self { partitions, selective_readers: 0.into(), scope, this: Weak::clone(this) })
    }

    pub fn grow(&self, partitions: i16) {
        self.partitions.grow(partitions, Mutex::default);
    }

    fn with<T>(&self, partition: i16, action: impl FnOnce(&mut Readers) -> T) -> Option<T> {
        self.partitions.get(partition)?.lock().as_deref_mut().map(action)
    }

    /// Adds a reader, or changes its filter. The reader has to look for earlier commits afterwards.
    pub fn add(&self, partition: i16, reader: &Arc<impl Wake + 'static>, filter: &TopicFilter) {
        self.remove(partition, reader);
        let Some(mut readers) = self.partitions.get(partition).map(Mutex::lock) else { return };
        let readers = &mut **readers.get_or_insert_default();
        readers.last_id += 1;
        let (id, told) = (readers.last_id, readers.end.map_or(MessageId::MIN, |(last, _)| last));
        readers.ids.insert(Arc::as_ptr(reader).addr(), id);
        if filter.is_selective() {
            self.selective_readers.fetch_add(1, Relaxed);
            readers.interests.insert(id, filter.clone());
            readers.selective.insert(id, Selective { reader: Arc::clone(reader) as _, told });
        } else {
            readers.unfiltered.insert(id, Arc::clone(reader) as _);
        }
    }

    /// Removes a reader, after telling it what it can skip.
    pub fn remove(&self, partition: i16, reader: &Arc<impl Wake>) {
        self.with(partition, |readers| {
            let Some(id) = readers.ids.remove(&Arc::as_ptr(reader).addr()) else { return };
            readers.unfiltered.remove(&id);
            if let Some(mut entry) = readers.selective.remove(&id) {
                self.selective_readers.fetch_sub(1, Relaxed);
                readers.interests.remove(id);
                entry.catch_up(readers.end);
            }
        });
    }

    /// Tells one reader what it can skip, without waiting for the sweep.
    pub fn catch_up(&self, partition: i16, reader: &Arc<impl Wake>) {
        self.with(partition, |readers| {
            let entry = readers.ids.get(&Arc::as_ptr(reader).addr()).and_then(|id| readers.selective.get_mut(id));
            entry.into_iter().for_each(|entry| entry.catch_up(readers.end));
        });
    }

    /// Starts watching partitions for a fetch. Call it before the read, so that no commit is missed.
    pub fn watch(&self, partitions: Vec<i16>, filter: &TopicFilter) -> Watch {
        let notify = Arc::new(Notify::new());
        partitions.iter().for_each(|partition| self.add(*partition, &notify, filter));
        Watch { waiters: Weak::clone(&self.this), partitions, notify }
    }

    /// Makes the partition's waiting fetches read again.
    pub fn wake_fetches(&self, partition: i16) {
        self.with(partition, |readers| readers.all().for_each(|reader| reader.on_interrupt()));
    }

    fn sweep_later(&self, partition: i16) {
        let delay = (SWEEP_DELAY * self.selective_readers.load(Relaxed)).clamp(MIN_SWEEP_DELAY, MAX_SWEEP_DELAY);
        let this = Weak::clone(&self.this);
        self.scope.spawn_until_stop(async move {
            tokio::time::sleep(delay).await;
            if let Some(waiters) = this.upgrade() {
                waiters.with(partition, Readers::sweep);
            }
        });
    }
}

impl CommitListener for CommitWaiters {
    fn committed(&self, partition: i16) {
        self.with(partition, |readers| {
            readers.end = None;
            readers.all().for_each(|reader| Arc::clone(reader).on_commit());
        });
    }

    fn published(&self, partition: i16, blocks: &[Arc<Block>]) {
        self.with(partition, |readers| {
            readers.unfiltered.values().for_each(|reader| Arc::clone(reader).on_commit());
            for block in blocks {
                if readers.offer(block) && !std::mem::replace(&mut readers.is_sweep_pending, true) {
                    self.sweep_later(partition);
                }
            }
        });
    }
}

impl Drop for CommitWaiters {
    /// The queue is dropped or reopened, so waiting fetches have to look it up again.
    fn drop(&mut self) {
        for readers in self.partitions.iter().filter_map(|readers| readers.lock().take()) {
            readers.all().for_each(|reader| reader.on_interrupt());
        }
    }
}

/// The registration of a waiting fetch. It does not keep the queue alive.
#[derive(Debug)]
pub struct Watch {
    waiters: Weak<CommitWaiters>,
    partitions: Vec<i16>,
    notify: Arc<Notify>,
}

impl Watch {
    /// Waits until there is a reason to read again, counting from the start of the watch.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Some(waiters) = self.waiters.upgrade() {
            self.partitions.iter().for_each(|partition| waiters.remove(*partition, &self.notify));
        }
    }
}

impl Wake for Notify {
    fn on_commit(self: Arc<Self>) {
        self.notify_one();
    }

    fn on_interrupt(&self) {
        self.notify_one();
    }
}
