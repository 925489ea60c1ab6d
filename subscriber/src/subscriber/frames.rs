//! The consumer's side of a stream's encoding. Messages share the buffer of their frame.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hqueue_protocol::generated::{TFinishedJobs, TMessageID, TPushFailure, TRunningJob};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::text::shortened;
use hqueue_protocol::wire::binary::{self, Binary};
use hqueue_protocol::wire::{Encode, Encoding, Kind, WireError, skip};
use tokio_util::sync::CancellationToken;

use super::sequencer::DeliveryOrder;
use crate::consume_error::{BatchError, ConsumeError};
use crate::delivery::Delivery;
use crate::message::Message;

/// The broker keeps no more.
const MAX_REASON_BYTES: usize = 1024;
/// Half of the broker's limit for a frame, which many failures at once could exceed.
const FULL_RESULTS_BYTES: usize = 512 << 10;

/// A `TPush`.
#[derive(Debug)]
pub(super) struct Push {
    pub(super) id: i64,
    pub(super) delivery: Delivery,
    pub(super) order: DeliveryOrder,
    pub(super) messages: Vec<Message>,
    pub(super) bytes: usize,
}

/// A `TSkippedJob`.
#[derive(Debug, Default)]
pub(super) struct SkippedJob {
    pub(super) message: Option<Message>,
    pub(super) reason: String,
    pub(super) trace: Option<String>,
}

/// A `TBrokerFrame`.
#[derive(Debug, Default)]
pub(super) struct BrokerFrame {
    pub(super) pushes: Vec<Push>,
    pub(super) cancelled: Vec<i64>,
    pub(super) moved: Vec<i64>,
    pub(super) skipped: Vec<SkippedJob>,
    pub(super) owners: Option<Vec<String>>,
    /// The message of the broker's error.
    pub(super) error: Option<String>,
}

impl BrokerFrame {
    pub(super) fn read(bytes: &Bytes) -> Result<Self, WireError> {
        let (at, mut frame) = (&mut 0, Self::default());
        while let Some(field) = Binary::field(bytes, at, 0)? {
            match (field.id, field.kind) {
                (1, Kind::List) => frame.pushes = read_list(bytes, at, Kind::Struct, read_push)?,
                (2, Kind::List) => frame.cancelled = read_list(bytes, at, Kind::I64, |bytes, at| binary::read_i64(bytes, at))?,
                (3, Kind::List) => frame.owners = Some(read_list(bytes, at, Kind::String, read_text)?),
                (4, Kind::Struct) => frame.error = Some(read_error(bytes, at)?),
                (6, Kind::List) => frame.moved = read_list(bytes, at, Kind::I64, |bytes, at| binary::read_i64(bytes, at))?,
                (7, Kind::List) => frame.skipped = read_list(bytes, at, Kind::Struct, read_skipped)?,
                (_, kind) => skip::<Binary>(bytes, at, kind, 1)?,
            }
        }
        Ok(frame)
    }
}

fn read_push(bytes: &Bytes, at: &mut usize) -> Result<Push, WireError> {
    let delivery = Delivery {
        queue: Bytes::new(),
        attempt: 1,
        may_have_run: true,
        epoch: None,
        is_last_attempt: false,
        abandoned: CancellationToken::new(),
        stopping: None,
        progress: Arc::default(),
        lease: None,
    };
    let mut push = Push { id: 0, delivery, order: DeliveryOrder::default(), messages: Vec::new(), bytes: 0 };
    let start = *at;
    while let Some(field) = Binary::field(bytes, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::I64) => push.id = binary::read_i64(bytes, at)?,
            (2, Kind::String) => push.delivery.queue = bytes.slice_ref(Binary::string(bytes, at)?),
            (4, Kind::I32) => push.delivery.attempt = binary::read_i32(bytes, at)?.unsigned_abs(),
            (5, Kind::String) => push.order = DeliveryOrder::of_option(Binary::string(bytes, at)?),
            (6, Kind::List) => push.messages = Message::read_list(bytes, at)?,
            (7, Kind::Bool) => push.delivery.is_last_attempt = Binary::bool(bytes, at)?,
            (8, Kind::I64) => push.delivery.epoch = Some(binary::read_i64(bytes, at)?).filter(|epoch| *epoch != 0),
            (9, Kind::Bool) => push.delivery.may_have_run = Binary::bool(bytes, at)?,
            (_, kind) => skip::<Binary>(bytes, at, kind, 3)?,
        }
    }
    Ok(Push { bytes: *at - start, ..push })
}

fn read_skipped(bytes: &Bytes, at: &mut usize) -> Result<SkippedJob, WireError> {
    let mut job = SkippedJob::default();
    while let Some(field) = Binary::field(bytes, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::Struct) => job.message = Some(Message::read(bytes, at)?),
            (3, Kind::String) => job.reason = read_text(bytes, at)?,
            (4, Kind::String) => job.trace = Some(read_text(bytes, at)?),
            (_, kind) => skip::<Binary>(bytes, at, kind, 3)?,
        }
    }
    Ok(job)
}

fn read_error(bytes: &Bytes, at: &mut usize) -> Result<String, WireError> {
    let mut message = String::new();
    while let Some(field) = Binary::field(bytes, at, 0)? {
        match (field.id, field.kind) {
            (2, Kind::String) => message = read_text(bytes, at)?,
            (_, kind) => skip::<Binary>(bytes, at, kind, 2)?,
        }
    }
    Ok(message)
}

fn read_text(bytes: &Bytes, at: &mut usize) -> Result<String, WireError> {
    Ok(String::from_utf8_lossy(Binary::string(bytes, at)?).into_owned())
}

fn read_list<T>(
    bytes: &Bytes,
    at: &mut usize,
    element: Kind,
    read: fn(&Bytes, &mut usize) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    match Binary::list(bytes, at)? {
        (kind, 1..) if kind != element => Err(WireError::BadType(kind.binary_code())),
        (_, count) => (0..count).map(|_| read(bytes, at)).collect(),
    }
}

/// A `TPushResult` without its id.
#[derive(Debug)]
pub(super) enum Answer {
    Consumed(usize),
    Failed {
        failure: BatchError,
        trace: Option<String>,
    },
    /// The messages after the consumed and the kept ones are given back.
    Kept {
        consumed: usize,
        kept: usize,
    },
}

impl Answer {
    pub(super) const GIVEN_BACK: Self = Self::Kept { consumed: 0, kept: 0 };

    /// Declines a push that has reached no listener.
    pub(super) const fn declined(error: ConsumeError) -> Self {
        Self::Failed { failure: error.at(0), trace: None }
    }

    pub(super) const fn consumed(&self) -> usize {
        match self {
            Self::Consumed(consumed) | Self::Kept { consumed, .. } => *consumed,
            Self::Failed { failure, .. } => failure.consumed,
        }
    }
}

/// A `TRunningJob` without its id.
#[derive(Debug)]
pub(super) struct JobName {
    pub(super) partition: i16,
    pub(super) ids: Vec<MessageId>,
    pub(super) attempt: u32,
    /// The epoch of its original push.
    pub(super) epoch: Option<i64>,
    pub(super) since: Instant,
    pub(super) finished: Option<Instant>,
}

impl JobName {
    pub(super) fn to_wire(&self, id: i64) -> TRunningJob {
        let ids: Vec<_> = self.ids.iter().map(|id| TMessageID::new(id.timestamp, id.sequence)).collect();
        let attempt = i32::try_from(self.attempt).unwrap_or(i32::MAX);
        TRunningJob::new(id, self.partition, ids, self.running_ms(), attempt, self.epoch, self.finished.map(|_| true))
    }

    pub(super) fn running_ms(&self) -> i64 {
        millis(self.finished.unwrap_or_else(Instant::now) - self.since)
    }
}

/// The `TConsumerFrame`s that are being filled. The results share one, which the limits on pushes and orphans keep small enough.
#[derive(Debug, Default)]
pub(super) struct ConsumerFrames {
    /// Running jobs and lists of finished ones precede the results. Each may have enough ids to fill a frame, so it has its own.
    /// Results that have filled a frame are here too.
    leading: Vec<Bytes>,
    results: Vec<u8>,
    count: u32,
    pub(super) slots: Option<usize>,
    pub(super) detach: bool,
}

impl ConsumerFrames {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0 && !self.detach && self.slots.is_none() && self.leading.is_empty()
    }

    pub(super) fn name(&mut self, id: i64, job: &JobName) {
        let mut out = Vec::new();
        structs(&mut out, 3, 1);
        number(&mut out, 1, Kind::I64, id);
        number(&mut out, 2, Kind::I16, job.partition.into());
        structs(&mut out, 3, u32::try_from(job.ids.len()).unwrap_or_default());
        for id in &job.ids {
            number(&mut out, 1, Kind::I64, id.timestamp);
            number(&mut out, 2, Kind::I16, id.sequence.into());
            Binary::write_end(&mut out);
        }
        number(&mut out, 4, Kind::I64, job.running_ms());
        number(&mut out, 5, Kind::I32, job.attempt.into());
        if let Some(epoch) = job.epoch {
            number(&mut out, 6, Kind::I64, epoch);
        }
        if job.finished.is_some() {
            Binary::write_bool_field(&mut out, true, 7, 0);
        }
        Binary::write_end(&mut out);
        Binary::write_end(&mut out);
        self.leading.push(out.into());
    }

    pub(super) fn report_finished(&mut self, report: &[TFinishedJobs]) {
        let mut out = Vec::new();
        structs(&mut out, 5, u32::try_from(report.len()).unwrap_or_default());
        for jobs in report {
            number(&mut out, 1, Kind::I16, jobs.partition_i_d.unwrap_or_default().into());
            number(&mut out, 2, Kind::I64, jobs.epoch.unwrap_or_default());
            string(&mut out, 3, jobs.runs.as_deref().unwrap_or_default());
            if let Some(failure) = jobs.failure {
                number(&mut out, 4, Kind::I32, failure.into());
                number(&mut out, 5, Kind::I32, jobs.attempt.unwrap_or_default().into());
                string(&mut out, 6, jobs.reason.as_deref().unwrap_or_default().as_bytes());
            }
            Binary::write_end(&mut out);
        }
        Binary::write_end(&mut out);
        self.leading.push(out.into());
    }

    pub(super) fn add(&mut self, id: i64, answer: &Answer) {
        if self.results.len() >= FULL_RESULTS_BYTES {
            let full =
                Self { results: std::mem::take(&mut self.results), count: std::mem::take(&mut self.count), ..Self::default() };
            self.leading.extend(full.encode());
        }
        let out = &mut self.results;
        number(out, 1, Kind::I64, id);
        count(out, 2, answer.consumed());
        match answer {
            Answer::Consumed(_) => {}
            Answer::Failed { failure, trace } => write_failure(out, &failure.error, trace.as_deref()),
            Answer::Kept { kept, .. } => count(out, 6, *kept),
        }
        Binary::write_end(out);
        self.count += 1;
    }

    pub(super) fn encode(self) -> impl Iterator<Item = Bytes> {
        let mut out = Vec::with_capacity(self.results.len() + 24);
        structs(&mut out, 1, self.count);
        out.extend(self.results);
        if self.detach {
            Binary::write_bool_field(&mut out, true, 2, 1);
        }
        if let Some(slots) = self.slots {
            count(&mut out, 4, slots);
        }
        Binary::write_end(&mut out);
        self.leading.into_iter().chain([Bytes::from(out)])
    }
}

fn write_failure(out: &mut Vec<u8>, error: &ConsumeError, trace: Option<&str>) {
    let (failure, reason) = match error {
        ConsumeError::Failed(reason) => (TPushFailure::FAILED, reason.as_str()),
        ConsumeError::Busy => (TPushFailure::BUSY, ""),
        ConsumeError::Unavailable(reason) | ConsumeError::RetryAfter { reason, .. } => (TPushFailure::BUSY, reason.as_str()),
        ConsumeError::Rejected(reason) => (TPushFailure::REJECTED, reason.as_str()),
    };
    number(out, 3, Kind::I32, failure.0.into());
    string(out, 4, shortened(reason, MAX_REASON_BYTES).as_bytes());
    if let ConsumeError::RetryAfter { delay, .. } = error {
        number(out, 5, Kind::I64, millis(*delay));
    }
    if let Some(trace) = trace {
        string(out, 7, trace.as_bytes());
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

fn structs(out: &mut Vec<u8>, field: i16, count: u32) {
    Binary::write_field(out, Kind::List, field, 0);
    Binary::write_list(out, Kind::Struct, count);
}

fn string(out: &mut Vec<u8>, field: i16, value: &[u8]) {
    Binary::write_field(out, Kind::String, field, 0);
    Binary::write_string(out, value);
}

fn count(out: &mut Vec<u8>, field: i16, value: usize) {
    number(out, field, Kind::I32, i32::try_from(value).unwrap_or_default().into());
}

fn number(out: &mut Vec<u8>, field: i16, kind: Kind, value: i64) {
    Binary::write_field(out, kind, field, 0);
    Binary::write_number(out, kind, value);
}
