//! The value of a row: a `Value` in the wire format of `postcard`. If its calls have stack traces, `StackTraces` follow it.
//!
//! The order of the fields and variants below is part of the stored format. A row that cannot be decoded is ignored, so
//! `Value` can get further variants. Numbers take fewer bytes when they are small, so most are differences.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::Bytes;
use hqueue_delivery::{IdRanges, Stale};
use hqueue_protocol::filter::Filter;
use hqueue_protocol::id::MessageId;
use serde::{Deserialize, Serialize};

use super::keys::{id_of, ordinal};
use crate::partition::TopicFilter;
use crate::subscription::report::attempt::AttemptOutcome;
use crate::subscription::report::call::{Call, CallResult, Details};
use crate::subscription::report::entry::{LogEntry, Mover, ORDERS_PER_MS, What};
use crate::time::Moment;
use crate::webhook::without_excerpt;

#[derive(Serialize, Deserialize)]
enum Value<'a> {
    First(#[serde(borrow)] Row<'a>),
}

/// Each distinct stack trace of a row, with the indexes of the entries that have it.
type StackTraces<'a> = BTreeMap<&'a str, Vec<usize>>;

#[derive(Default, Serialize, Deserialize)]
struct Row<'a> {
    #[serde(borrow)]
    endpoints: Vec<&'a str>,
    /// The ranges of all entries. Each is the distance from the previous range's last id, and from its own first to its last.
    ranges: Vec<(i64, i64)>,
    #[serde(borrow)]
    entries: Vec<Entry<'a>>,
}

#[derive(Serialize, Deserialize)]
struct Entry<'a> {
    /// The distance from the previous entry's order.
    order: i64,
    /// How far its time is behind its order, if it was noted late or the clock has stepped back.
    behind_ms: i64,
    /// How many of the row's ranges it has.
    ranges: usize,
    #[serde(borrow)]
    event: Event<'a>,
}

#[derive(Serialize, Deserialize)]
enum Event<'a> {
    Call(#[serde(borrow)] StoredCall<'a>),
    Buried { attempts: u32, error: &'a str },
    SkippedBySeek,
    SkippedByHand,
    SkippedByFilter,
    SkippedAsExpired,
    SkippedAsMissed,
    Committed,
    Filter { topics: Cow<'a, [Vec<u8>]>, prefixes: Cow<'a, BTreeSet<Vec<u8>>>, headers: Cow<'a, BTreeMap<String, Vec<u8>>> },
    SkippedInCall,
    Cancelled,
    SkippedAsDuplicate,
}

#[derive(Serialize, Deserialize)]
struct StoredCall<'a> {
    /// The call's first and last message, which may be in other rows, as distances from the start of the entry's first range.
    first: i64,
    last: i64,
    endpoint: usize,
    attempt: u32,
    result: StoredResult,
    error: Option<&'a str>,
    is_redelivery: bool,
    is_reported: bool,
    #[serde(borrow)]
    details: Option<StoredDetails<'a>>,
}

#[derive(Serialize, Deserialize)]
enum StoredResult {
    Consumed,
    Busy,
    Refused,
    Failed,
    NoAnswer,
    AcknowledgedFailure,
    /// Consumed, and confirmed as successes up to this distance before the call's last message.
    Succeeded(i64),
}

#[derive(Serialize, Deserialize)]
struct StoredDetails<'a> {
    outcome: AttemptOutcome,
    messages: u32,
    number: u32,
    duration_ms: i64,
    status: Option<u16>,
    batch_id: Option<&'a str>,
    topic: Option<&'a str>,
}

/// Builds the value of one row.
#[derive(Default)]
pub(super) struct Encoder<'a> {
    row: Row<'a>,
    traces: StackTraces<'a>,
    order: i64,
    position: i64,
}

impl<'a> Encoder<'a> {
    /// Adds an entry, as far as it concerns these messages.
    pub(super) fn add(&mut self, entry: &'a LogEntry, ranges: impl ExactSizeIterator<Item = RangeInclusive<MessageId>>) {
        let mut ranges = ranges.peekable();
        let Some(start) = ranges.peek().map(|range| ordinal(*range.start())) else { return };
        let Some(event) = self.event(entry, start) else { return };
        let behind_ms = entry.order / ORDERS_PER_MS - entry.at.0;
        if let What::Call(Call { trace: Some(trace), .. }) = &entry.what {
            self.traces.entry(trace).or_default().push(self.row.entries.len());
        }
        self.row.entries.push(Entry { order: entry.order - self.order, behind_ms, ranges: ranges.len(), event });
        self.order = entry.order;
        for range in ranges {
            let first = ordinal(*range.start());
            let last = ordinal(*range.end());
            self.row.ranges.push((first - self.position, last - first));
            self.position = last;
        }
    }

    pub(super) fn finish(self) -> Bytes {
        let value = Value::First(self.row);
        let encoded = if self.traces.is_empty() { postcard::to_vec(&value) } else { postcard::to_vec(&(value, self.traces)) };
        // Only a sequence of unknown length can fail to be encoded.
        encoded.unwrap_or_default().into()
    }

    fn event(&mut self, entry: &'a LogEntry, start: i64) -> Option<Event<'a>> {
        Some(match &entry.what {
            What::Call(call) => Event::Call(self.call(call, entry.at, start)),
            What::Buried { attempts, error, .. } => Event::Buried { attempts: *attempts, error: without_excerpt(error) },
            What::Skipped { by: Mover::Seek, .. } => Event::SkippedBySeek,
            What::Skipped { by: Mover::Interruption, .. } => Event::SkippedInCall,
            What::Skipped { by: Mover::Cancel, .. } => Event::Cancelled,
            What::Skipped { by: Mover::Hand, .. } => Event::SkippedByHand,
            What::Skipped { by: Mover::Filter, .. } => Event::SkippedByFilter,
            What::Skipped { by: Mover::Task(Stale::Missed), .. } => Event::SkippedAsMissed,
            What::Skipped { by: Mover::Task(Stale::Duplicate), .. } => Event::SkippedAsDuplicate,
            What::Skipped { by: Mover::Task(Stale::Expired), .. } => Event::SkippedAsExpired,
            What::Moved { by: Mover::Commit, .. } => Event::Committed,
            What::Topics { before, .. } => Event::Filter {
                topics: Cow::Borrowed(before.exact_topics()),
                prefixes: Cow::Borrowed(&before.conditions().topic_prefixes),
                headers: Cow::Borrowed(&before.conditions().headers),
            },
            What::Skipped { by: Mover::Commit, .. } | What::Moved { .. } | What::Missed { .. } => return None,
        })
    }

    fn call(&mut self, call: &'a Call, ended: Moment, start: i64) -> StoredCall<'a> {
        let endpoints = &mut self.row.endpoints;
        let endpoint = endpoints.iter().position(|known| **known == *call.endpoint).unwrap_or(endpoints.len());
        if endpoint == endpoints.len() {
            endpoints.push(&call.endpoint);
        }
        let details = call.details.as_ref().map(|details| StoredDetails {
            outcome: details.outcome,
            messages: details.messages,
            number: details.number,
            duration_ms: ended.0 - details.began.0,
            status: details.status,
            batch_id: details.batch_id.as_deref(),
            topic: details.topic.as_deref(),
        });
        let last = ordinal(call.consumed_to.unwrap_or(call.last));
        let result = match call.result {
            CallResult::Consumed => {
                call.succeeded_to.map_or(StoredResult::Consumed, |to| StoredResult::Succeeded(last - ordinal(to)))
            }
            CallResult::Busy(_) => StoredResult::Busy,
            CallResult::Refused(_) => StoredResult::Refused,
            CallResult::Failed(_) if call.consumed_to.is_some() => StoredResult::AcknowledgedFailure,
            CallResult::Failed(_) => StoredResult::Failed,
            CallResult::NoAnswer(_) => StoredResult::NoAnswer,
        };
        StoredCall {
            first: ordinal(call.first) - start,
            last: last - start,
            endpoint,
            attempt: call.attempt,
            result,
            error: call.result.error(),
            is_redelivery: call.is_redelivery,
            is_reported: call.is_reported,
            details,
        }
    }
}

/// The entries of a row, or only those that concern one message. Returns `None` if the row has another format.
pub(super) fn decode(value: &[u8], about: Option<MessageId>) -> Option<Vec<LogEntry>> {
    let (Value::First(row), rest) = postcard::take_from_bytes(value).ok()?;
    let traces: StackTraces<'_> = postcard::from_bytes(rest).unwrap_or_default();
    let mut ranges = row.ranges.into_iter();
    let mut position = 0_i64;
    let mut order = 0_i64;
    let mut entries = Vec::new();
    for (index, entry) in row.entries.into_iter().enumerate() {
        order = order.checked_add(entry.order)?;
        let mut ids = IdRanges::new();
        for _ in 0..entry.ranges {
            let (distance, length) = ranges.next()?;
            let first = position.checked_add(distance)?;
            position = first.checked_add(length)?;
            ids.push(id_of(first)..=id_of(position));
        }
        if about.is_none_or(|id| ids.iter().any(|range| range.contains(&id))) {
            let at = Moment((order / ORDERS_PER_MS).checked_sub(entry.behind_ms)?);
            let mut what = entry.event.decode(ids, at, &row.endpoints)?;
            if let What::Call(call) = &mut what {
                call.trace = traces.iter().find(|(_, indexes)| indexes.contains(&index)).map(|(trace, _)| (*trace).to_owned());
            }
            entries.push(LogEntry { at, order, what });
        }
    }
    Some(entries)
}

impl Event<'_> {
    fn decode(self, ids: IdRanges, at: Moment, endpoints: &[&str]) -> Option<What> {
        let (first, last) = ids.first()?.clone().into_inner();
        Some(match self {
            Self::Call(call) => What::Call(call.decode(ids, at, endpoints)?),
            Self::Buried { attempts, error } => What::Buried { id: first, attempts, error: error.into() },
            Self::SkippedBySeek => What::Skipped { by: Mover::Seek, ids },
            Self::SkippedInCall => What::Skipped { by: Mover::Interruption, ids },
            Self::Cancelled => What::Skipped { by: Mover::Cancel, ids },
            Self::SkippedByHand => What::Skipped { by: Mover::Hand, ids },
            Self::SkippedByFilter => What::Skipped { by: Mover::Filter, ids },
            Self::SkippedAsExpired => What::Skipped { by: Mover::Task(Stale::Expired), ids },
            Self::SkippedAsMissed => What::Skipped { by: Mover::Task(Stale::Missed), ids },
            Self::SkippedAsDuplicate => What::Skipped { by: Mover::Task(Stale::Duplicate), ids },
            Self::Committed => What::Moved { by: Mover::Commit, from: first.predecessor(), to: last },
            Self::Filter { topics, prefixes, headers } => {
                let mut conditions = Filter::default();
                conditions.topic_prefixes = prefixes.into_owned();
                conditions.headers = headers.into_owned();
                What::Topics { before: TopicFilter::new(topics.into_owned(), conditions), to: last }
            }
        })
    }
}

impl StoredCall<'_> {
    fn decode(self, ids: IdRanges, ended: Moment, endpoints: &[&str]) -> Option<Call> {
        let start = ordinal(*ids.first()?.start());
        let last = id_of(start.checked_add(self.last)?);
        let error = self.error.map(Box::from);
        let succeeded_to = match self.result {
            StoredResult::Succeeded(distance) => Some(id_of(ordinal(last).checked_sub(distance)?)),
            _ => None,
        };
        let is_consumed =
            matches!(self.result, StoredResult::Consumed | StoredResult::Succeeded(_) | StoredResult::AcknowledgedFailure);
        let result = match self.result {
            StoredResult::Consumed | StoredResult::Succeeded(_) => CallResult::Consumed,
            StoredResult::Busy => CallResult::Busy(error),
            StoredResult::Refused => CallResult::Refused(error?),
            StoredResult::Failed | StoredResult::AcknowledgedFailure => CallResult::Failed(error?),
            StoredResult::NoAnswer => CallResult::NoAnswer(error?),
        };
        let details = self.details.map(|details| Details {
            outcome: details.outcome,
            messages: details.messages,
            number: details.number,
            began: Moment(ended.0.saturating_sub(details.duration_ms)),
            status: details.status,
            batch_id: details.batch_id.map(Box::from),
            topic: details.topic.map(Box::from),
        });
        Some(Call {
            ids,
            is_reported: self.is_reported,
            first: id_of(start.checked_add(self.first)?),
            last,
            gaps: Vec::new(),
            consumed_to: is_consumed.then_some(last),
            succeeded_to,
            endpoint: (*endpoints.get(self.endpoint)?).into(),
            attempt: self.attempt,
            result,
            is_redelivery: self.is_redelivery,
            details,
            trace: None,
        })
    }
}
