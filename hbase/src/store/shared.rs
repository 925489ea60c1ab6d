//! What all queues of a store share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use hqueue_storage::clock::Clock;
use hqueue_storage::expiry::SharedExpiryClock;
use hqueue_storage::marks::Marks;
use hqueue_storage::store::StoreError;
use hqueue_storage::tails::Tails;
use tokio::time::Instant;

use super::options::HBaseOptions;
use super::queue::HBaseQueue;
use crate::gateway::{GatewayError, GatewayOptions, Gateways, PutCall};
use crate::generated::TDurability;

/// Upper bounds of the write-time histogram, in microseconds.
const WRITE_BOUNDS: [u64; 12] = [100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 1_000_000, u64::MAX];

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: HBaseOptions,
    pub(super) gateways: Gateways,
    /// One more connection, so that periodic calls to a stalled master cannot use up those of puts and reads.
    pub(super) background: Gateways,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) marks: Arc<dyn Marks>,
    expiry: SharedExpiryClock,
    pub(super) tails: Tails<HBaseQueue>,
    pub(super) counters: Counters,
    /// Bytes of appends that HBase has not acknowledged.
    pub(super) waiting_bytes: AtomicUsize,
    pub(super) closed: AtomicBool,
    /// Ids are being reserved ahead of need.
    pub(super) reserving: AtomicBool,
    /// The table of the records.
    pub(super) records: Bytes,
    pub(super) records_durability: Option<TDurability>,
    /// Where calls to HBase run: `append` is no future.
    pub(super) runtime: tokio::runtime::Handle,
}

/// Each is explained in `StoreCounters`.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) appended_messages: AtomicU64,
    pub(super) appended_bytes: AtomicU64,
    pub(super) commits: AtomicU64,
    pub(super) write_micros: AtomicU64,
    write_histogram: [AtomicU64; WRITE_BOUNDS.len()],
    pub(super) reads: AtomicU64,
    pub(super) read_bytes: AtomicU64,
}

impl Counters {
    pub(super) fn record_write(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.write_micros.fetch_add(micros, Relaxed);
        if let Some(count) = self.write_histogram.get(WRITE_BOUNDS.partition_point(|bound| *bound < micros)) {
            count.fetch_add(1, Relaxed);
        }
    }

    pub(super) fn write_histogram(&self) -> Vec<(u64, u64)> {
        WRITE_BOUNDS.into_iter().zip(self.write_histogram.iter().map(|count| count.load(Relaxed))).collect()
    }
}

impl Shared {
    pub(super) fn new(options: HBaseOptions, clock: Arc<dyn Clock>, marks: Arc<dyn Marks>, records: Bytes) -> Self {
        Self {
            gateways: Gateways::new(options.gateway.clone()),
            background: Gateways::new(GatewayOptions { connections: 1, ..options.gateway.clone() }),
            expiry: SharedExpiryClock::starting(&*clock),
            tails: Tails::new(options.tail_bytes),
            counters: Counters::default(),
            waiting_bytes: AtomicUsize::new(0),
            closed: AtomicBool::new(false),
            reserving: AtomicBool::new(false),
            records,
            records_durability: None,
            runtime: tokio::runtime::Handle::current(),
            options,
            clock,
            marks,
        }
    }

    /// The time by which messages expire. Milliseconds since 1970 UTC.
    pub(super) fn expiry_now_ms(&self) -> i64 {
        self.expiry.now_ms(&*self.clock)
    }

    /// An empty put to the table of the records.
    pub(super) fn records_call(&self) -> PutCall {
        PutCall::new(&self.records, self.records_durability, 1000)
    }

    pub(super) fn write_deadline(&self) -> Instant {
        Instant::now() + self.options.write_patience
    }

    pub(super) fn read_deadline(&self) -> Instant {
        Instant::now() + self.options.read_patience
    }

    pub(super) fn table_deadline(&self) -> Instant {
        Instant::now() + self.options.table_patience
    }

    pub(super) fn count(&self, of: impl FnOnce(&Counters) -> &AtomicU64, more: u64) {
        of(&self.counters).fetch_add(more, Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Relaxed)
    }
}

/// An error of HBase as the seam has it.
pub(super) fn failed(what: &'static str) -> impl FnOnce(GatewayError) -> StoreError {
    move |error| StoreError::Remote { what, retryable: error.is_retryable(), reason: error.to_string() }
}
