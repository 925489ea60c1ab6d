//! The broker's side of a stream's encoding. Message bodies are shared with the store, not copied.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_delivery::Epoch;
use hqueue_protocol::generated::{HQueueError, TFinishedJobs, TRunningJob};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::text::start_and_end;
use hqueue_protocol::wire::binary::{self, Binary};
use hqueue_protocol::wire::{Encode, Encoding, Kind, WireError, skip};
use smallvec::SmallVec;
use tokio::time::Instant;

use super::bodies::Bodies;
use crate::refusal::Refusal;

const MAX_REASON_BYTES: usize = 1024;
/// A trace keeps this much of each end, since Java begins with the innermost frame and Python ends with it.
const TRACE_END_BYTES: usize = 2048;

/// A `TPush`, without its id.
#[derive(Debug)]
pub struct Push {
    pub queue: Arc<str>,
    pub ordering: &'static str,
    pub partition: i16,
    pub attempt: u32,
    /// `None` unless the worker has named its tasks.
    pub is_last_attempt: Option<bool>,
    pub epoch: Option<Epoch>,
    /// `None` unless the consumer is a worker.
    pub may_have_run: Option<bool>,
    /// `None` for a health check.
    pub bodies: Option<Arc<Bodies>>,
}

impl Push {
    pub fn slices(&self) -> &[StoredSlice] {
        self.bodies.as_ref().map_or(&[], |bodies| &bodies.slices)
    }
}

/// A `TPushResult`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PushResult {
    pub id: i64,
    pub consumed: i32,
    pub failure: i32,
    pub reason: String,
    pub retry_after_ms: Option<i64>,
    pub kept: Option<i32>,
    pub trace: Option<Box<str>>,
    pub succeeded_to: Option<MessageId>,
}

impl PushResult {
    /// No other result follows for the same push.
    pub fn is_last(&self) -> bool {
        self.kept.is_none_or(|kept| kept <= 0)
    }

    /// It only says how far the worker has come in a push of this many messages, and gives none of them back.
    pub(super) fn is_progress_of(&self, messages: u32) -> bool {
        let accounted = i64::from(self.consumed) + i64::from(self.kept.unwrap_or(0));
        self.consumed > 0 && !self.is_last() && accounted == i64::from(messages)
    }
}

/// A `TRunningJob`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedJob {
    pub id: i64,
    pub partition: i16,
    pub ids: Arc<[MessageId]>,
    pub named_at: Instant,
    /// How long it had run by then.
    pub age: Duration,
    /// As in its push, or 0 if that is not known.
    pub attempt: u32,
    /// The [id](super::Worker::id) of the worker that has named it.
    pub worker: u64,
    /// As in its push. Redelivered messages have none, and a worker may leave it out.
    pub epoch: Option<Epoch>,
    /// The worker has said that the run was over when it named it. The result may still be on its way.
    pub was_over: bool,
    /// When its result arrived.
    pub ended_at: Option<Instant>,
    /// Its partition has put off its adoption until the end of a hold.
    pub was_postponed: bool,
    /// Since when something else has been in the way of its adoption.
    pub blocked_since: Option<Instant>,
}

impl NamedJob {
    pub fn empty() -> Self {
        Self {
            id: 0,
            partition: 0,
            ids: Arc::default(),
            named_at: Instant::now(),
            age: Duration::ZERO,
            attempt: 0,
            worker: 0,
            epoch: None,
            was_over: false,
            ended_at: None,
            was_postponed: false,
            blocked_since: None,
        }
    }

    pub(super) fn from_wire(job: TRunningJob) -> Self {
        let ids = job.ids.into_iter().flatten();
        Self {
            id: job.push_i_d.unwrap_or(0),
            partition: job.partition_i_d.unwrap_or(0),
            ids: ids.map(|id| MessageId::new(id.timestamp.unwrap_or(0), id.sequence_i_d.unwrap_or(0))).collect(),
            age: Duration::from_millis(job.running_ms.unwrap_or(0).max(0).unsigned_abs()),
            attempt: job.attempt.unwrap_or(0).max(0).unsigned_abs(),
            epoch: job.epoch.and_then(epoch_of),
            was_over: job.ended == Some(true),
            ..Self::empty()
        }
    }

    pub const fn has_ended(&self) -> bool {
        self.was_over || self.ended_at.is_some()
    }

    /// The time since it began. It can be too short for a run that was over when it was named.
    pub fn present_age(&self) -> Duration {
        self.age.saturating_add(self.named_at.elapsed())
    }

    pub(super) fn is_valid(&self) -> bool {
        self.id < 0 && !self.ids.is_empty() && self.ids.iter().all(|id| id.timestamp >= 0 && id.sequence >= 0)
    }
}

/// The default of some generated code is 0.
fn epoch_of(bits: i64) -> Option<Epoch> {
    (bits != 0).then(|| Epoch::from_bits(bits.cast_unsigned()))
}

/// One part of a `TConsumerFrame`.
#[derive(Debug, PartialEq, Eq)]
pub enum Announcement {
    Result(PushResult),
    Running(NamedJob),
    Finished(TFinishedJobs),
    Slots(u32),
    Detach,
}

/// A `TSkippedJob`.
#[derive(Debug)]
pub struct SkippedJob {
    pub partition: i16,
    pub id: MessageId,
    pub topic: String,
    pub attempt: u32,
    pub reason: String,
    pub trace: Option<String>,
}

impl SkippedJob {
    fn encode(&self, out: &mut Vec<u8>) {
        Binary::write_field(out, Kind::Struct, 1, 0);
        self.encode_message(out);
        number(out, 2, Kind::I32, i32::try_from(self.attempt).unwrap_or(i32::MAX).into());
        string(out, 3, &self.reason);
        if let Some(trace) = &self.trace {
            string(out, 4, trace);
        }
        Binary::write_end(out);
    }

    fn encode_message(&self, out: &mut Vec<u8>) {
        Binary::write_field(out, Kind::Struct, 1, 0);
        number(out, 1, Kind::I64, self.id.timestamp);
        number(out, 2, Kind::I16, self.id.sequence.into());
        Binary::write_end(out);
        number(out, 2, Kind::I16, self.partition.into());
        string(out, 3, &self.topic);
        string(out, 4, "");
        Binary::write_end(out);
    }
}

/// A `TBrokerFrame`.
#[derive(Debug, Default)]
pub struct BrokerFrame {
    pub pushes: Vec<(i64, Push)>,
    pub cancelled: Vec<i64>,
    pub moved: Vec<i64>,
    pub skipped: Vec<SkippedJob>,
    pub owners: Option<Vec<String>>,
    pub error: Option<Refusal>,
    pub connections: Option<i32>,
}

impl BrokerFrame {
    pub const fn is_heartbeat(&self) -> bool {
        self.pushes.is_empty()
            && self.cancelled.is_empty()
            && self.moved.is_empty()
            && self.skipped.is_empty()
            && self.owners.is_none()
            && self.connections.is_none()
    }

    pub fn encode(&self) -> Vec<Bytes> {
        let mut out = Vec::with_capacity(16 + 96 * self.pushes.len());
        let mut cuts = SmallVec::<[usize; 2]>::with_capacity(self.pushes.len());
        if !self.pushes.is_empty() {
            list(&mut out, 1, Kind::Struct, self.pushes.len());
        }
        for (id, push) in &self.pushes {
            number(&mut out, 1, Kind::I64, *id);
            string(&mut out, 2, &push.queue);
            number(&mut out, 3, Kind::I16, push.partition.into());
            number(&mut out, 4, Kind::I32, i32::try_from(push.attempt).unwrap_or(i32::MAX).into());
            string(&mut out, 5, push.ordering);
            list(&mut out, 6, Kind::Struct, push.slices().iter().map(|slice| slice.count as usize).sum());
            cuts.push(out.len());
            if let Some(is_last) = push.is_last_attempt {
                Binary::write_bool_field(&mut out, is_last, 7, 6);
            }
            if let Some(epoch) = push.epoch {
                number(&mut out, 8, Kind::I64, epoch.to_bits().cast_signed());
            }
            if let Some(may_have_run) = push.may_have_run {
                Binary::write_bool_field(&mut out, may_have_run, 9, 0);
            }
            Binary::write_end(&mut out);
        }
        self.encode_notices(&mut out);
        Binary::write_end(&mut out);
        let envelope = Bytes::from(out);
        let mut pieces = Vec::with_capacity(2 * cuts.len() + 1);
        let mut from = 0;
        for (cut, (_, push)) in cuts.into_iter().zip(&self.pushes) {
            pieces.push(envelope.slice(std::mem::replace(&mut from, cut)..cut));
            pieces.extend(push.slices().iter().map(|slice| slice.bytes.clone()));
        }
        pieces.push(envelope.slice(from..));
        pieces
    }

    fn encode_notices(&self, out: &mut Vec<u8>) {
        for (field, ids) in [(2, &self.cancelled), (6, &self.moved)].into_iter().filter(|(_, ids)| !ids.is_empty()) {
            list(out, field, Kind::I64, ids.len());
            for id in ids {
                Binary::write_number(out, Kind::I64, *id);
            }
        }
        if !self.skipped.is_empty() {
            list(out, 7, Kind::Struct, self.skipped.len());
            for job in &self.skipped {
                job.encode(out);
            }
        }
        if let Some(owners) = &self.owners {
            list(out, 3, Kind::String, owners.len());
            for owner in owners {
                Binary::write_string(out, owner.as_bytes());
            }
        }
        if let Some(HQueueError { code, message, reason }) = self.error.clone().map(HQueueError::from) {
            Binary::write_field(out, Kind::Struct, 4, 0);
            number(out, 1, Kind::I32, code.unwrap_or_default().into());
            string(out, 2, &message.unwrap_or_default());
            if let Some(reason) = reason {
                number(out, 3, Kind::I32, reason.into());
            }
            Binary::write_end(out);
        }
        if let Some(connections) = self.connections {
            number(out, 5, Kind::I32, connections.into());
        }
    }
}

/// Reads a `TConsumerFrame`. Its results are reported after its jobs and slots, on which they can depend.
pub fn read_consumer_frame(frame: &[u8], mut on_notice: impl FnMut(Announcement)) -> Result<(), WireError> {
    let at = &mut 0;
    let mut results = None;
    let mut detach = false;
    while let Some(field) = Binary::field(frame, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::List) => {
                results = Some(*at);
                skip::<Binary>(frame, at, Kind::List, 1)?;
            }
            (2, Kind::Bool) => detach = Binary::bool(frame, at)?,
            (3, Kind::List) => read_structs(frame, at, read_job, |job| on_notice(Announcement::Running(job)))?,
            (4, Kind::I32) => on_notice(Announcement::Slots(binary::read_i32(frame, at)?.max(0).unsigned_abs())),
            (5, Kind::List) => read_structs(frame, at, read_finished, |jobs| on_notice(Announcement::Finished(jobs)))?,
            (_, kind) => skip::<Binary>(frame, at, kind, 1)?,
        }
    }
    if let Some(at) = &mut results {
        read_structs(frame, at, read_result, |result| on_notice(Announcement::Result(result)))?;
    }
    if detach {
        on_notice(Announcement::Detach);
    }
    Ok(())
}

fn read_structs<T>(
    frame: &[u8],
    at: &mut usize,
    read: impl Fn(&[u8], &mut usize) -> Result<T, WireError>,
    mut on_each: impl FnMut(T),
) -> Result<(), WireError> {
    match Binary::list(frame, at)? {
        (Kind::Struct, count) | (_, count @ 0) => (0..count).try_for_each(|_| read(frame, at).map(&mut on_each)),
        (kind, _) => Err(WireError::BadType(kind.binary_code())),
    }
}

fn read_job(frame: &[u8], at: &mut usize) -> Result<NamedJob, WireError> {
    let mut job = NamedJob::empty();
    let mut ids = Vec::new();
    while let Some(field) = Binary::field(frame, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::I64) => job.id = binary::read_i64(frame, at)?,
            (2, Kind::I16) => job.partition = binary::read_i16(frame, at)?,
            // An empty struct takes one byte of the frame, and must not cost more memory than that.
            (3, Kind::List) => read_structs(frame, at, read_id, |id| ids.extend(id))?,
            (4, Kind::I64) => job.age = Duration::from_millis(binary::read_i64(frame, at)?.max(0).unsigned_abs()),
            (5, Kind::I32) => job.attempt = binary::read_i32(frame, at)?.max(0).unsigned_abs(),
            (6, Kind::I64) => job.epoch = epoch_of(binary::read_i64(frame, at)?),
            (7, Kind::Bool) => job.was_over = Binary::bool(frame, at)?,
            (_, kind) => skip::<Binary>(frame, at, kind, 3)?,
        }
    }
    Ok(NamedJob { ids: ids.into(), ..job })
}

fn read_finished(frame: &[u8], at: &mut usize) -> Result<TFinishedJobs, WireError> {
    let mut jobs = TFinishedJobs::new(None, None, None, None, None, None, None);
    while let Some(field) = Binary::field(frame, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::I16) => jobs.partition_i_d = Some(binary::read_i16(frame, at)?),
            (2, Kind::I64) => jobs.epoch = Some(binary::read_i64(frame, at)?),
            (3, Kind::String) => jobs.runs = Some(Binary::string(frame, at)?.to_vec()),
            (4, Kind::I32) => jobs.failure = Some(binary::read_i32(frame, at)?),
            // Skipping it would turn a failure into a success.
            (4, kind) => return Err(WireError::BadType(kind.binary_code())),
            (5, Kind::I32) => jobs.attempt = Some(binary::read_i32(frame, at)?),
            (6, Kind::String) => jobs.reason = Some(one_line(Binary::string(frame, at)?)),
            (7, Kind::Bool) => jobs.succeeded = Some(Binary::bool(frame, at)?),
            (_, kind) => skip::<Binary>(frame, at, kind, 3)?,
        }
    }
    Ok(jobs)
}

fn read_id(frame: &[u8], at: &mut usize) -> Result<Option<MessageId>, WireError> {
    let mut timestamp = None;
    let mut sequence = 0;
    while let Some(field) = Binary::field(frame, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::I64) => timestamp = Some(binary::read_i64(frame, at)?),
            (2, Kind::I16) => sequence = binary::read_i16(frame, at)?,
            (_, kind) => skip::<Binary>(frame, at, kind, 5)?,
        }
    }
    Ok(timestamp.map(|timestamp| MessageId::new(timestamp, sequence)))
}

fn read_result(frame: &[u8], at: &mut usize) -> Result<PushResult, WireError> {
    let mut result = PushResult::default();
    while let Some(field) = Binary::field(frame, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::I64) => result.id = binary::read_i64(frame, at)?,
            (2, Kind::I32) => result.consumed = binary::read_i32(frame, at)?,
            (3, Kind::I32) => result.failure = binary::read_i32(frame, at)?,
            (4, Kind::String) => result.reason = one_line(Binary::string(frame, at)?),
            (5, Kind::I64) => result.retry_after_ms = Some(binary::read_i64(frame, at)?),
            (6, Kind::I32) => result.kept = Some(binary::read_i32(frame, at)?),
            (7, Kind::String) => result.trace = bounded_trace(Binary::string(frame, at)?),
            (8, Kind::Struct) => result.succeeded_to = read_id(frame, at)?,
            (_, kind) => skip::<Binary>(frame, at, kind, 3)?,
        }
    }
    Ok(result)
}

/// A reason ends up in logs and terminals, so it loses its line breaks and other control characters.
pub(super) fn one_line(reason: &[u8]) -> String {
    let text = String::from_utf8_lossy(reason);
    start_and_end(&text, MAX_REASON_BYTES)
        .replace(|c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}'), " ")
        .trim()
        .to_owned()
}

/// Leaves out the middle of a long trace, and every control character but line breaks and tabs.
fn bounded_trace(trace: &[u8]) -> Option<Box<str>> {
    let text = match trace.first_chunk::<TRACE_END_BYTES>().zip(trace.last_chunk::<TRACE_END_BYTES>()) {
        Some((start, end)) if trace.len() > 2 * TRACE_END_BYTES => [&start[..], b"\n...\n", end].concat(),
        _ => trace.to_vec(),
    };
    let text = String::from_utf8_lossy(&text).replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "");
    Some(text.trim_end()).filter(|text| !text.is_empty()).map(Box::from)
}

fn number(out: &mut Vec<u8>, field: i16, kind: Kind, value: i64) {
    Binary::write_field(out, kind, field, 0);
    Binary::write_number(out, kind, value);
}

fn string(out: &mut Vec<u8>, field: i16, value: &str) {
    Binary::write_field(out, Kind::String, field, 0);
    Binary::write_string(out, value.as_bytes());
}

fn list(out: &mut Vec<u8>, field: i16, element: Kind, count: usize) {
    Binary::write_field(out, Kind::List, field, 0);
    Binary::write_list(out, element, u32::try_from(count).unwrap_or(u32::MAX));
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::generated::{TConsumerFrame, TPushResult};
    use thrift::protocol::{TBinaryOutputProtocol, TSerializable};

    use super::*;

    #[test]
    fn a_long_trace_keeps_both_ends() {
        let trace = bounded_trace(format!("first\n{}\nlast", "é".repeat(100_000)).as_bytes()).unwrap();
        assert!(trace.starts_with("first\n") && trace.ends_with("\nlast") && trace.len() < 4200, "{trace}");
        assert_eq!(bounded_trace(b" \n"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_from_stock_thrift_is_read_and_no_prefix_of_it_is() {
        let reason = format!("a\nb\u{1b}{}", "c".repeat(5000));
        let job = TRunningJob::new(-1, 2, vec![crate::wire::wire_id(MessageId::new(3, 4))], 5, 6, 7, true);
        let finished = TFinishedJobs::new(2, 3, vec![4; 12], 1, 5, "why".to_owned(), true);
        let frame = TConsumerFrame::new(
            vec![TPushResult::new(
                7,
                2,
                3,
                reason,
                8,
                1,
                "a\r\n\tb\u{1b}\n".to_owned(),
                crate::wire::wire_id(MessageId::new(5, 6)),
            )],
            true,
            vec![job.clone()],
            9,
            vec![finished.clone()],
        );
        let mut bytes = Vec::new();
        frame.write_to_out_protocol(&mut TBinaryOutputProtocol::new(&mut bytes, true)).unwrap();
        let mut notices = Vec::new();
        let reason = format!("a b {}…{}", "c".repeat(1020), "c".repeat(150));
        read_consumer_frame(&bytes, |notice| notices.push(notice)).unwrap();
        let result = PushResult {
            id: 7,
            consumed: 2,
            failure: 3,
            reason,
            retry_after_ms: Some(8),
            kept: Some(1),
            trace: Some("a\n\tb".into()),
            succeeded_to: Some(MessageId::new(5, 6)),
        };
        assert_eq!(
            notices,
            [
                Announcement::Running(NamedJob::from_wire(job)),
                Announcement::Slots(9),
                Announcement::Finished(finished),
                Announcement::Result(result),
                Announcement::Detach
            ]
        );
        assert!((0..bytes.len()).all(|end| read_consumer_frame(&bytes[..end], drop).is_err()));
    }
}
