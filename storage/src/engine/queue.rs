//! The parts of an open queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

use super::lanes::WriteLanes;
use super::{Backend, Batching, Partitions};
use crate::live_spec::LiveSpec;
use crate::store::CommitListener;
use crate::tails::{Tail, Tails};

#[derive(Debug)]
pub(super) struct Queue<B: Backend> {
    pub(super) backend: Arc<B>,
    pub(super) partitions: Arc<Partitions<B::State>>,
    pub(super) lanes: WriteLanes,
    pub(super) tails: Arc<Tails<Self>>,
    pub(super) listener: RwLock<Arc<dyn CommitListener>>,
    /// The latest write found no space.
    pub(super) is_full: AtomicBool,
    /// Held while a read-only partition is acquired again.
    pub(super) retrying: tokio::sync::Mutex<()>,
}

impl<B: Backend> Queue<B> {
    pub(super) fn new(
        backend: B,
        partitions: Partitions<B::State>,
        batching: Batching,
        tails: Arc<Tails<Self>>,
        listener: Arc<dyn CommitListener>,
    ) -> Self {
        let lanes = WriteLanes::new(partitions.spec.partitions(), batching);
        Self {
            backend: Arc::new(backend),
            partitions: Arc::new(partitions),
            lanes,
            tails,
            listener: RwLock::new(listener),
            is_full: AtomicBool::new(false),
            retrying: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn spec(&self) -> &LiveSpec {
        &self.partitions.spec
    }

    pub(super) fn is_closed(&self) -> bool {
        self.partitions.is_closed()
    }

    /// Refuses further calls. Pending appends are still written.
    pub(super) fn close(&self) {
        self.partitions.is_closed.store(true, Ordering::Release);
    }
}

impl<B: Backend> Tail for Queue<B> {
    fn evict(&self, partition: i16, number: u64) {
        // The partition may have been acquired again since. Evicting too much only causes a cold read.
        let _ = self.partitions.with(partition, |held| held.tail.evict(number));
    }
}
