//! The engine of stores that brokers share.
//!
//! The engine does what does not depend on the database: it tracks which partitions this broker owns, assigns ids and running
//! numbers, deduplicates, groups appends into writes, publishes them in order, caches the tail and hides expired messages. A store
//! implements [`Backend`] for one queue, and opens its queues through an [`Engine`].

mod backend;
mod context;
mod gone;
mod handle;
pub mod ids;
mod known;
mod lanes;
mod ownership;
mod partition;
mod partitions;
mod pending;
mod queue;
mod reader;
mod receipts;
mod searches;
mod size_limit;
mod tail;
mod truncate;
mod view;
mod writer;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

pub use self::backend::Backend;
use self::context::Context;
pub use self::context::EngineOptions;
pub use self::gone::{Evicted, Expired, Gone, Truncated};
pub use self::ids::Claim;
pub use self::known::{Known, Place};
pub use self::partition::{Batching, Partition, PartitionState};
pub use self::partitions::{Acquired, Partitions};
pub use self::pending::{Chunk, Pending, Position};
use self::queue::Queue;
pub use self::searches::Search;
pub use self::view::{Summary, View};
use crate::budgets::StoreBudgets;
use crate::clock::Clock;
use crate::expiry::GuardedClock;
use crate::marks::Marks;
use crate::store::{CommitListener, QueueSpec, QueueStore, StoreCounters, StoreError};
use crate::tails::Tails;

/// How long closing waits for the backend. The broker has already waited for its puts.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub type OpenQueue<B> = (Arc<B>, Arc<Partitions<<B as Backend>::State>>);

/// The open queues of one broker.
#[derive(Debug)]
pub struct Engine<B: Backend> {
    context: Arc<Context>,
    tails: Arc<Tails<Queue<B>>>,
    queues: Mutex<HashMap<String, Arc<Queue<B>>>>,
    is_closed: AtomicBool,
}

impl<B: Backend> Engine<B> {
    /// A backend that fences its writes needs no id reservations, and passes [`NoMarks`](crate::marks::NoMarks).
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn new(options: EngineOptions, clock: Arc<dyn Clock>, marks: Arc<dyn Marks>) -> Self {
        Self {
            tails: Arc::new(Tails::new(options.tail_bytes)),
            context: Arc::new(Context::new(options, clock, marks)),
            queues: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    pub fn clock(&self) -> Arc<GuardedClock> {
        Arc::clone(&self.context.clock)
    }

    pub fn check_open(&self) -> Result<(), StoreError> {
        if self.is_closed.load(Relaxed) { Err(StoreError::Closed) } else { Ok(()) }
    }

    /// Returns the queue with a new listener if it is already open. Closes another queue of the same name.
    pub fn reopen(&self, spec: &QueueSpec, listener: &Arc<dyn CommitListener>) -> Option<Arc<dyn QueueStore>> {
        let queue = self.queues.lock().get(&spec.name).cloned()?;
        if queue.spec().uid != spec.uid || queue.is_closed() {
            queue.close();
            return None;
        }
        *queue.listener.write() = Arc::clone(listener);
        Some(Arc::new(handle::Handle(queue)))
    }

    /// Opens a queue for which [`reopen`](Self::reopen) found nothing. Calls for one name must not overlap.
    pub async fn open(
        &self,
        spec: QueueSpec,
        backend: B,
        batching: Batching,
        listener: Arc<dyn CommitListener>,
    ) -> Result<Arc<dyn QueueStore>, StoreError> {
        let (name, all) = (spec.name.clone(), 0..spec.partitions);
        let partitions = Partitions::new(spec, Arc::clone(&self.context));
        let queue = Arc::new(Queue::new(backend, partitions, batching, Arc::clone(&self.tails), listener));
        if self.context.options.owns_everything {
            ownership::acquire(&queue, all).await?;
        }
        self.queues.lock().insert(name, Arc::clone(&queue));
        Ok(Arc::new(handle::Handle(queue)))
    }

    /// The backend of an open queue.
    pub fn backend(&self, name: &str) -> Option<Arc<B>> {
        self.queues.lock().get(name).map(|queue| Arc::clone(&queue.backend))
    }

    /// All open queues, for a backend's background work.
    pub fn open_queues(&self) -> Vec<OpenQueue<B>> {
        self.queues.lock().values().map(|queue| (Arc::clone(&queue.backend), Arc::clone(&queue.partitions))).collect()
    }

    /// Closes a queue, waits for its writes, and returns its backend and partition count. `None` if it was not open.
    pub async fn detach(&self, name: &str, uid: Uuid) -> Option<(Arc<B>, i16)> {
        let queue = {
            let mut queues = self.queues.lock();
            queues.get(name).filter(|queue| queue.spec().uid == uid)?;
            queues.remove(name)?
        };
        queue.close();
        queue.lanes.idle().await;
        Some((Arc::clone(&queue.backend), queue.spec().partitions()))
    }

    /// Implements [`StoreAdmin::truncate_unowned`](crate::admin::StoreAdmin::truncate_unowned).
    pub async fn truncate_unowned(
        &self,
        name: &str,
        uid: Uuid,
        has_lock: &(dyn Fn() -> bool + Send + Sync),
    ) -> Result<(), StoreError> {
        let queue = self.queues.lock().get(name).filter(|queue| queue.spec().uid == uid).cloned().ok_or(StoreError::Closed)?;
        truncate::unowned(&queue, has_lock).await
    }

    /// Closes all queues and saves the state of their partitions, if the backend answers in time.
    pub async fn close(&self) {
        if self.is_closed.swap(true, Relaxed) {
            return;
        }
        let queues: Vec<_> = self.queues.lock().drain().map(|(_, queue)| queue).collect();
        queues.iter().for_each(|queue| queue.close());
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        for queue in queues {
            let name = &queue.spec().name;
            let owned: Vec<i16> = (0..queue.spec().partitions()).filter(|p| queue.partitions.stop_appends(*p)).collect();
            if timeout_at(deadline, queue.lanes.idle()).await.is_err() {
                tracing::warn!(queue = name, "the store has not answered all puts: they may appear later");
            }
            let saved = timeout_at(deadline, queue.backend.save(&queue.partitions, &owned, true)).await;
            if let Err(error) = saved.unwrap_or_else(|_| Err(timed_out("saving partition state", CLOSE_TIMEOUT))) {
                tracing::warn!(queue = name, %error, "the next owner will have to look for the last messages");
            }
        }
    }

    /// See [`MessageStore::use_budgets`](crate::store::MessageStore::use_budgets).
    pub fn use_budgets(&self, budgets: StoreBudgets) {
        self.context.receipts.use_memory(budgets.receipts);
    }

    /// See [`MessageStore::scale_caches`](crate::store::MessageStore::scale_caches).
    pub fn scale_caches(&self, percent: u8) {
        self.tails.scale(percent);
    }

    /// The counters of appends and of the cache. The store adds those of reads.
    pub fn counters(&self) -> StoreCounters {
        StoreCounters { tail_cache_bytes: self.tails.bytes(), ..self.context.counters.snapshot() }
    }
}

fn timed_out(what: &'static str, timeout: Duration) -> StoreError {
    StoreError::Remote { what, reason: format!("timed out after {timeout:?}"), retryable: true }
}
