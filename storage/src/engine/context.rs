//! What all queues of an engine share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use super::ids::Reservations;
use super::receipts::ReceiptTables;
use crate::clock::Clock;
use crate::expiry::{GuardedClock, GuardedTime};
use crate::marks::Marks;
use crate::store::{Block, StoreCounters};

/// Upper bounds of the write-time histogram, in microseconds.
const WRITE_BOUNDS: [u64; 12] = [100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 1_000_000, u64::MAX];

#[derive(Clone, Copy, Debug)]
pub struct EngineOptions {
    /// The limit for appends that wait for the backend, in all queues together. Further ones are refused as busy.
    pub waiting_bytes: usize,
    /// The size of the cache of recent messages.
    pub tail_bytes: usize,
    /// An append that is not stored within this time fails, with an unknown outcome.
    pub write_timeout: Duration,
    /// This is the only broker, so opening a queue acquires all its partitions.
    pub owns_everything: bool,
}

#[derive(Debug)]
pub(super) struct Context {
    pub(super) options: EngineOptions,
    pub(super) clock: Arc<GuardedClock>,
    pub(super) reservations: Arc<Reservations>,
    pub(super) counters: Counters,
    pub(super) receipts: ReceiptTables,
    pub(super) waiting_bytes: AtomicUsize,
    /// Runs the writes, because `append` is not async.
    pub(super) runtime: tokio::runtime::Handle,
}

impl Context {
    pub(super) fn new(options: EngineOptions, clock: Arc<dyn Clock>, marks: Arc<dyn Marks>) -> Self {
        Self {
            options,
            clock: GuardedClock::start(clock),
            reservations: Arc::new(Reservations::new(marks)),
            counters: Counters::default(),
            receipts: ReceiptTables::default(),
            waiting_bytes: AtomicUsize::new(0),
            runtime: tokio::runtime::Handle::current(),
        }
    }

    pub(super) fn now(&self) -> GuardedTime {
        self.clock.read()
    }
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    messages: AtomicU64,
    bytes: AtomicU64,
    commits: AtomicU64,
    write_micros: AtomicU64,
    write_histogram: [AtomicU64; WRITE_BOUNDS.len()],
}

impl Counters {
    pub(super) fn record_commit(&self, blocks: &[Arc<Block>]) {
        self.messages.fetch_add(blocks.iter().map(|block| u64::from(block.count)).sum(), Relaxed);
        self.bytes.fetch_add(blocks.iter().map(|block| block.byte_len() as u64).sum(), Relaxed);
        self.commits.fetch_add(1, Relaxed);
    }

    pub(super) fn record_write(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.write_micros.fetch_add(micros, Relaxed);
        if let Some(count) = self.write_histogram.get(WRITE_BOUNDS.partition_point(|bound| *bound < micros)) {
            count.fetch_add(1, Relaxed);
        }
    }

    pub(super) fn snapshot(&self) -> StoreCounters {
        let counts = self.write_histogram.iter().map(|count| count.load(Relaxed));
        let sync_histogram: Vec<_> = WRITE_BOUNDS.into_iter().zip(counts).collect();
        StoreCounters {
            appended_messages: self.messages.load(Relaxed),
            appended_bytes: self.bytes.load(Relaxed),
            commits: self.commits.load(Relaxed),
            syncs: sync_histogram.iter().map(|(_, count)| count).sum(),
            sync_histogram,
            sync_micros: self.write_micros.load(Relaxed),
            ..StoreCounters::default()
        }
    }
}
