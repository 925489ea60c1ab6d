//! The partition of the model, in which messages are known by their numbers.

use super::*;

/// From this key on, the key is the topic of a job that has an invented key.
pub(super) const TOPIC: u32 = 1_000_000;
/// Messages share a timestamp in groups of this many, so that some runs are longer than one.
const PER_TIMESTAMP: usize = 3;

pub(super) struct Stored {
    pub(super) key: u32,
    /// The topic of a message that has a real key.
    pub(super) task: u8,
    /// The narrow filter excludes it, so it may never be delivered.
    pub(super) is_optional: bool,
    /// It is an occurrence of its key's schedule.
    pub(super) is_named: bool,
    pub(super) put: Instant,
    pub(super) consumed: Vec<Instant>,
    pub(super) may_repeat: bool,
    /// When it was last declined, the earliest time for its next call, and its attempts.
    pub(super) declined: Option<(Instant, Instant, u32)>,
}

impl Stored {
    pub(super) fn topic(&self) -> Vec<u8> {
        if self.key >= TOPIC { self.key.to_be_bytes().into() } else { vec![self.task] }
    }
}

pub(super) fn id_of(number: usize) -> MessageId {
    MessageId::new((number / PER_TIMESTAMP).try_into().unwrap(), (number % PER_TIMESTAMP).try_into().unwrap())
}

/// The number of the last message up to this id.
pub(super) fn number(id: MessageId) -> usize {
    usize::try_from(id.timestamp).unwrap() * PER_TIMESTAMP + usize::try_from(id.sequence).unwrap().min(PER_TIMESTAMP - 1)
}

/// The numbers of the messages in these ranges.
pub(super) fn numbers(ids: &IdRanges) -> Vec<usize> {
    ids.iter().flat_map(|range| number(range.start().predecessor()) + 1..=number(*range.end())).collect()
}

/// Reads up to `messages` from `first` on, but none after `limit`.
pub(super) fn read(log: &[Stored], first: usize, limit: usize, messages: usize, is_narrow: bool) -> Chunk {
    let last = limit.min(first + messages - 1);
    let mut wanted = (first..=last).filter(|number| !(is_narrow && log[*number].is_optional));
    let mut batch = PutBatch::default();
    for number in wanted.clone() {
        let text = log[number].key.to_be_bytes();
        let invented = (log[number].key >= TOPIC).then(|| format!("hq-any-{number}"));
        let key = invented.as_ref().map_or(&text[..], String::as_bytes);
        let headers = [("hq-key", key), ("hq-name", &text), ("hq-due", b"")];
        batch.push(&log[number].topic(), b"v", if log[number].is_named { &headers } else { &headers[..1] });
    }
    let slices = batch.seal(0, || id_of(wanted.next().unwrap())).into_iter().collect();
    let end = Position { id: id_of(last), number: None };
    Chunk { slices, end, is_filtered: is_narrow, missing: Missing::default(), at_end: last == limit }
}
