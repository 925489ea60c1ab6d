//! Wakes the readers that want a commit.
//!
//! The other readers still have to get past it, or their checkpoints would hold back retention and count its expiry as a loss. A sweep
//! tells each of them which range it can skip without reading. Sweeps become rarer as readers are added, which bounds their cost.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_storage::per_partition::PerPartition;
use hqueue_storage::store::{Block, CommitListener, QueueStore};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::filter::TopicFilter;
use super::readers::{Address, Readers, Wake};
use crate::tasks::TaskScope;

/// The delay of a sweep for each reader with a filter, over all partitions of the queue.
const SWEEP_DELAY: Duration = Duration::from_millis(1);
const MIN_SWEEP_DELAY: Duration = Duration::from_millis(20);
const MAX_SWEEP_DELAY: Duration = Duration::from_secs(10);
/// How many readers are visited under one hold of a partition's lock, which keeps commits waiting for less than a millisecond.
pub(super) const READERS_PER_LOCK: usize = 128;

/// The workers and waiting fetches of each partition of a queue. A worker that has caught up is only an entry here.
#[derive(Debug)]
pub struct CommitWaiters {
    /// Allocated for the first reader.
    partitions: PerPartition<Mutex<Option<Box<Readers>>>>,
    selective_readers: AtomicU32,
    /// Workers that start now wait for a survey.
    pub(super) holds_new_workers: AtomicBool,
    pub(super) scope: TaskScope,
    this: Weak<Self>,
}

impl CommitWaiters {
    #[must_use]
    pub fn new(partitions: i16, scope: TaskScope) -> Arc<Self> {
        let partitions = (0..partitions).map(|_| Mutex::default()).collect();
        Arc::new_cyclic(|this| Self {
            partitions,
            selective_readers: 0.into(),
            holds_new_workers: false.into(),
            scope,
            this: Weak::clone(this),
        })
    }

    pub fn grow(&self, partitions: i16) {
        self.partitions.grow(partitions, Mutex::default);
    }

    pub(super) fn with<T>(&self, partition: i16, action: impl FnOnce(&mut Readers) -> T) -> Option<T> {
        self.partitions.get(partition)?.lock().as_deref_mut().map(action)
    }

    /// Adds a reader, or changes its filter. The reader has to look for earlier commits afterwards.
    pub fn add(&self, partition: i16, reader: &Arc<impl Wake + 'static>, filter: &TopicFilter) {
        self.remove(partition, reader);
        let Some(mut readers) = self.partitions.get(partition).map(Mutex::lock) else { return };
        readers.get_or_insert_default().add(Address::of(&**reader), Arc::clone(reader) as _, filter);
        self.selective_readers.fetch_add(filter.is_selective().into(), Relaxed);
    }

    /// Adds a subscriber's worker. While many start together, those with a filter are [held](Self::is_held) for a survey.
    pub fn add_worker(&self, partition: i16, worker: &Arc<impl Wake + 'static>, filter: &TopicFilter, store: &dyn QueueStore) {
        self.add(partition, worker, filter);
        // Without this, the first commit would have to wake every worker. A new subscriber gets its filter only after it has started.
        let end = store.committed(partition).ok().map(|end| (end.last.unwrap_or(MessageId::MIN), end.next_number));
        self.with(partition, |readers| {
            if readers.end().is_none() && end.is_some() {
                readers.restart(end);
            }
            if self.holds_new_workers.load(Relaxed) {
                readers.hold(Address::of(&**worker));
            }
        });
    }

    /// Removes a reader, after telling it what it can skip.
    pub fn remove(&self, partition: i16, reader: &Arc<impl Wake>) {
        if self.with(partition, |readers| readers.remove(Address::of(&**reader))) == Some(true) {
            self.selective_readers.fetch_sub(1, Relaxed);
        }
    }

    /// Tells one reader what it can skip, without waiting for the sweep.
    pub fn catch_up(&self, partition: i16, reader: &impl Wake) {
        self.with(partition, |readers| readers.catch_up(Address::of(reader)));
    }

    /// Whether a survey is finding the reader's messages. Counting them meanwhile would repeat that work for each reader.
    pub fn is_surveyed(&self, partition: i16, reader: &impl Wake) -> bool {
        self.with(partition, |readers| readers.is_surveyed(Address::of(reader))) == Some(true)
    }

    /// Whether the reader should wait for its survey, which will wake it.
    pub fn is_held(&self, partition: i16, reader: &impl Wake) -> bool {
        self.with(partition, |readers| readers.is_held(Address::of(reader))) == Some(true)
    }

    /// Starts watching partitions for a fetch. Call it before the read, so that no commit is missed.
    pub fn watch(&self, partitions: Vec<i16>, filter: &TopicFilter) -> Watch {
        let notify = Arc::new(Notify::new());
        partitions.iter().for_each(|partition| self.add(*partition, &notify, filter));
        Watch { waiters: Weak::clone(&self.this), partitions, notify }
    }

    /// Makes the partition's waiting fetches read again.
    pub fn wake_fetches(&self, partition: i16) {
        self.with(partition, |readers| readers.interrupt());
    }

    fn sweep_later(&self, partition: i16) {
        let delay = (SWEEP_DELAY * self.selective_readers.load(Relaxed)).clamp(MIN_SWEEP_DELAY, MAX_SWEEP_DELAY);
        let this = Weak::clone(&self.this);
        self.scope.spawn_until_stop(async move {
            tokio::time::sleep(delay).await;
            this.upgrade().inspect(|waiters| _ = waiters.with(partition, |readers| readers.is_sweep_pending = false));
            let sweep = |from| this.upgrade()?.with(partition, |readers| readers.sweep(from, READERS_PER_LOCK))?;
            let mut from = 0;
            while let Some(next) = sweep(from) {
                from = next;
                tokio::task::yield_now().await;
            }
        });
    }
}

impl CommitListener for CommitWaiters {
    fn committed(&self, partition: i16) {
        self.with(partition, |readers| {
            readers.wake_unfiltered();
            readers.restart(None);
        });
    }

    fn published(&self, partition: i16, blocks: &[Arc<Block>]) {
        self.with(partition, |readers| {
            readers.wake_unfiltered();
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
            readers.interrupt();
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
