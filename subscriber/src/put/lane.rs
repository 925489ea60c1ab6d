//! The unsettled batches of one partition: their sequence numbers, and which may be sent next.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::client::FIRST_PATIENCE;
use hqueue_protocol::limits::PRODUCER_BATCHES;
use tokio::time::Instant;

use super::gather::Batch;
use crate::error::{Error, ErrorCode};

pub(crate) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
/// After a single message has found no space, batches are not split for this long.
const FULL_FOR: Duration = Duration::from_secs(1);

/// A batch with its partition and sequence number, which do not change while it may be stored.
#[derive(Debug)]
pub(super) struct Sequenced {
    pub(super) batch: Batch,
    pub(super) partition: i16,
    pub(super) sequence: i64,
    pub(super) last_error: Option<Error>,
    /// An attempt had an unknown outcome.
    pub(super) may_be_stored: bool,
    /// It was rejected for its size, and is split once nothing is in flight.
    pub(super) needs_split: bool,
    /// How long its connection may be silent before it is repeated on another.
    pub(super) patience: Duration,
    /// If this is a [probe](Self::probe), the other messages of its batch.
    pub(super) rest: Option<Box<Batch>>,
}

impl Sequenced {
    /// Finds out whether a batch that is too large was stored by an earlier attempt, under a higher limit. The probe is its first
    /// message with the same number, which the broker refuses if it has the whole batch.
    pub(super) fn probe(self) -> Self {
        if self.batch.args.count() == 1 {
            return self;
        }
        let [batch, rest] = self.batch.split(1);
        Self { batch, rest: Some(Box::new(rest)), may_be_stored: false, ..self }
    }

    /// Separates a probe from the other messages, which inherit its number.
    pub(super) fn take_rest(&mut self) -> Option<Self> {
        let batch = *self.rest.take()?;
        self.may_be_stored = true;
        Some(Self { batch, last_error: None, rest: None, ..*self })
    }

    pub(super) const fn is_in_doubt(&self) -> bool {
        self.may_be_stored || self.rest.is_some()
    }
}

#[derive(Debug, Default)]
pub(super) struct Lane {
    last_sequence: i64,
    /// In ascending order.
    in_flight: Vec<i64>,
    /// Sent one at a time, once nothing is in flight.
    waiting: BTreeMap<i64, Sequenced>,
    retry_at: Option<Instant>,
    failures: u32,
    full_since: Option<Instant>,
}

impl Lane {
    /// Whether a new batch may be sent at once. The broker must still remember the oldest one in flight afterwards.
    pub(super) fn is_ready(&self) -> bool {
        let span = self.in_flight.first().map_or(0, |oldest| self.last_sequence.abs_diff(*oldest) + 1);
        self.waiting.is_empty() && span < PRODUCER_BATCHES as u64
    }

    pub(super) fn assign(&mut self, batch: Batch, partition: i16) -> Sequenced {
        self.last_sequence += 1;
        Sequenced {
            batch,
            partition,
            sequence: self.last_sequence,
            last_error: None,
            may_be_stored: false,
            needs_split: false,
            patience: FIRST_PATIENCE,
            rest: None,
        }
    }

    /// Returns whether an earlier batch is in flight.
    pub(super) fn start(&mut self, sequence: i64) -> bool {
        self.in_flight.push(sequence);
        self.in_flight.len() > 1
    }

    pub(super) fn finish(&mut self, sequence: i64, failed: bool) {
        self.in_flight.retain(|other| *other != sequence);
        self.failures = if failed { self.failures.saturating_add(1) } else { 0 };
        self.retry_at = failed.then(|| Instant::now() + BACKOFF.delay(self.failures).mul_f32(0.5 + fastrand::f32() / 2.0));
    }

    pub(super) fn defer(&mut self, batch: Sequenced) {
        self.waiting.insert(batch.sequence, batch);
    }

    /// Whether the halves of a batch that was rejected for its size may be accepted. Notes that the queue is full if it has no halves.
    pub(super) fn should_split(&mut self, rejected: &Sequenced, error: &Error) -> bool {
        let (lacks_space, is_single) = (error.code() == Some(ErrorCode::NoSpace), rejected.batch.args.count() == 1);
        if lacks_space && is_single {
            self.full_since = Some(Instant::now());
        }
        let is_full = lacks_space && self.full_since.is_some_and(|since| since.elapsed() < FULL_FOR);
        !(is_single || is_full || rejected.may_be_stored)
    }

    /// Puts the halves of a rejected batch ahead of the waiting ones. Those were pipelined after it, so they cannot be stored under
    /// their old numbers, and can be given new ones.
    pub(super) fn split(&mut self, Sequenced { batch, partition, .. }: Sequenced) {
        let later = std::mem::take(&mut self.waiting).into_values().map(|later| later.batch);
        let middle = batch.args.count() / 2;
        let parts = if middle == 0 { vec![batch] } else { batch.split(middle).into() };
        for batch in parts.into_iter().chain(later) {
            let batch = self.assign(batch, partition);
            self.defer(batch);
        }
    }

    /// When the first waiting batch may be sent. `None` while a reply is awaited.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        (self.in_flight.is_empty() && self.has_waiting()).then(|| self.retry_at.unwrap_or(now))
    }

    pub(super) fn has_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<Sequenced> {
        self.waiting.pop_first().map(|(_, batch)| batch)
    }
}
