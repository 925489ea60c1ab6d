//! The values of lanes and pieces. Every number is a LEB128 varint, and times are on the record's `Timeline`, plus 1, or 0 for none.
//!
//! ```text
//! lane     class  order  place  count  epoch  generation  round  sent  kind  paged_to  first run  runs  setback  [role [topic]]
//! round    0 to 2 = none, and otherwise only its parity counts. A stored row may have the logarithm of its backlog here.
//! kind     0 = loose | 1 = partition | 2 = key, length, bytes
//! runs     their number, then for each: ids since the previous run, ids since its start, messages since the previous run, count
//! setback  0 | 1, flags, deferred_to, suspect_to, dead_to, until, wake, attempts, failures, since, uncounted, deferrals, woken,
//!             length, error
//! role     0 = parallel | 1 = named | 2 = detached, length, bytes of the key | 3 = none
//! topic    1 if the lane is parked with its group and 0 otherwise, length, bytes, [ids from the first that have this topic]
//! piece    runs
//! ```
//!
//! The role refines the kind, and with one, an empty key means none. The number of ids is left out if it equals `assumed_topic_to`.
//!
//! The upper bits of the flags say when the lane's last wait ended. A lane without a setback gets an empty one for that.

use bytes::Bytes;
use tokio::time::Instant;

use super::parked;
use crate::call::Suspicion;
use crate::ids::{Mark, Ordinal, Run};
use crate::lanes::{Backlog, Class, FailureCounts, Kind, Lane, Round, Setback, Stored, Timeline, Wait, WaitEnd, Wake};
use crate::tasks::Topic;

const HAS_TROUBLE: u64 = 1;
const IS_POSTPONED: u64 = 2;
const IS_ISOLATED: u64 = 4;
const IS_BLOCKED: u64 = 8;
const OUTLASTS_MESSAGE: u64 = 16;
/// The two bits of the number of losses.
const LOSSES_1: u64 = 32;
const LOSSES_2: u64 = 64;
const HAS_OWN_BACKOFF: u64 = 128;
/// Leaves room for eight more flags, and for any time in milliseconds.
const WAIT_END_SHIFT: u32 = 16;
/// Most lanes fit in this. A buffer that starts empty is reallocated four times on the way there.
const USUAL_LANE_BYTES: usize = 128;

#[derive(Default)]
struct Writer(Vec<u8>);

struct Reader<'a>(&'a [u8]);

pub fn encode_piece(runs: &[Run]) -> Bytes {
    let mut writer = Writer::default();
    writer.runs(Run::default(), runs);
    writer.0.into()
}

pub fn decode_piece(value: &[u8]) -> Option<Vec<Run>> {
    Reader(value).runs(Run::default()).filter(|runs| !runs.is_empty())
}

/// `runs` are the lane's messages that the record covers, and that are not in pieces.
pub fn encode_lane(lane: &Lane, stored: Stored, runs: &[Run], epoch: u64, timeline: Timeline) -> Bytes {
    let time = |instant: Option<Instant>| instant.map_or(0, |instant| timeline.time_of(instant).saturating_add(1));
    let mut writer = Writer(Vec::with_capacity(USUAL_LANE_BYTES));
    writer.numbers([stored.class.number().into(), stored.order, stored.place, stored.count, epoch]);
    writer.numbers([lane.generation.into(), lane.round.map_or(0, |round| round.class().number()).into(), time(lane.sent)]);
    let key = lane.key().unwrap_or_default();
    match lane.kind {
        Kind::Loose | Kind::Detached => writer.number(0),
        Kind::Partition => writer.number(1),
        Kind::Key | Kind::Parallel | Kind::Named => {
            writer.number(2);
            writer.bytes(key);
        }
    }
    let head = Run { count: 0, ..lane.backlog.head() };
    writer.number(lane.backlog.paged_to());
    writer.run(Run::default(), head);
    writer.runs(head, runs);
    // The order of a timed class says the same.
    let wait_end = if stored.class.is_timed() { WaitEnd::NONE } else { lane.wait_end };
    let empty = (wait_end != WaitEnd::NONE).then(Setback::default);
    let setback = lane.setback.as_deref().or(empty.as_ref());
    writer.number(setback.is_some().into());
    if let Some(setback) = setback {
        let trouble = setback.trouble.unwrap_or_default();
        let flags = [
            (HAS_TROUBLE, setback.trouble.is_some()),
            (IS_POSTPONED, trouble.is_postponed),
            (IS_ISOLATED, trouble.is_isolated),
            (HAS_OWN_BACKOFF, trouble.has_own_backoff),
            (IS_BLOCKED, setback.is_blocked),
            (OUTLASTS_MESSAGE, setback.wait.is_some_and(|wait| wait.outlasts_message)),
            (LOSSES_1, trouble.suspicion.losses & 1 != 0),
            (LOSSES_2, trouble.suspicion.losses & 2 != 0),
        ];
        let flags: u64 = flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).sum();
        writer.number(flags | (wait_end.0 << WAIT_END_SHIFT));
        writer.numbers([setback.deferred_to, setback.suspect_to, setback.dead_to].map(|to| to.saturating_sub(head.first)));
        writer.numbers([time(setback.wait.map(|wait| wait.until)), setback.wait.map_or(0, |wait| wait.wake.bits().into())]);
        writer.numbers([trouble.attempts.into(), trouble.suspicion.failures.into(), time(trouble.suspicion.since)]);
        writer.numbers([trouble.uncounted.into(), trouble.deferrals.into(), trouble.woken.bits().into()]);
        writer.bytes(setback.error.as_bytes());
    }
    match lane.kind {
        Kind::Loose | Kind::Partition | Kind::Key if lane.topic.is_none() => {}
        Kind::Loose | Kind::Partition | Kind::Key => writer.number(3),
        Kind::Parallel => writer.number(0),
        Kind::Named => writer.number(1),
        Kind::Detached => {
            writer.number(2);
            writer.bytes(key);
        }
    }
    if let Some(topic) = &lane.topic {
        writer.number(lane.is_parked.into());
        writer.bytes(&topic.name);
        if lane.topic_to != assumed_topic_to(lane) {
            writer.number(lane.topic_to.saturating_sub(head.first));
        }
    }
    writer.0.into()
}

/// Returns the lane, and the epoch in which it was written.
pub fn decode_lane(value: &[u8], timeline: Timeline) -> Option<(Lane, u64)> {
    let mut reader = Reader(value);
    let stored = Stored {
        class: Class::from_number(reader.small()?)?,
        order: reader.number()?,
        place: reader.number()?,
        count: reader.number()?,
        bytes: value.len().try_into().ok()?,
    };
    let epoch = reader.number()?;
    let mut lane = Lane::new(Kind::Loose, reader.small()?);
    lane.round = match reader.number()? {
        0..=2 => None,
        number if number % 2 == 0 => Some(Round::Even),
        _ => Some(Round::Odd),
    };
    lane.sent = reader.time(timeline)?;
    lane.kind = match reader.number()? {
        0 => Kind::Loose,
        1 => Kind::Partition,
        2 => Kind::Key,
        _ => return None,
    };
    let mut key = if lane.kind == Kind::Key { reader.bytes()? } else { &[] };
    let paged_to = reader.number()?;
    let head = reader.run(Run::default())?;
    let runs = reader.runs(head)?;
    let inline: u64 = runs.iter().map(|run| u64::from(run.count)).sum();
    let is_whole = if paged_to > head.first { inline < stored.count } else { inline == stored.count && inline > 0 };
    lane.backlog = Backlog::stored(head, paged_to, runs, stored.count);
    if reader.number()? != 0 {
        let flags = reader.number()?;
        lane.wait_end = WaitEnd(flags >> WAIT_END_SHIFT);
        lane.setback = Some(Box::new(reader.setback(flags, head.first, timeline)?));
    }
    if stored.class.is_timed() {
        lane.wait_end = WaitEnd::at(stored.order);
    }
    if !reader.0.is_empty() {
        lane.kind = match (lane.kind, reader.number()?) {
            (Kind::Key, 0) => Kind::Parallel,
            (Kind::Key, 1) => Kind::Named,
            (Kind::Loose, 2) => Kind::Detached,
            (kind, 3) => kind,
            _ => return None,
        };
    }
    if lane.kind == Kind::Detached {
        key = reader.bytes()?;
    }
    lane.key = (lane.kind == Kind::Key || !key.is_empty()).then(|| key.into());
    lane.is_parked = stored.class == Class::PARKED && lane.is_side();
    if !reader.0.is_empty() {
        lane.is_parked &= reader.number()? != 0;
        lane.topic = Some(Topic::new(reader.bytes()?));
        lane.topic_to = if reader.0.is_empty() { assumed_topic_to(&lane) } else { head.first.checked_add(reader.number()?)? };
    }
    let is_in_pool = stored.class == Class::PARKED && lane.topic.is_some() && !lane.is_parked;
    lane.class = if is_in_pool { parked::class_of(stored.order) } else { stored.class };
    lane.stored = Some(stored);
    is_whole.then_some((lane, epoch))
}

/// How far a lane's topic reaches if its row does not say.
fn assumed_topic_to(lane: &Lane) -> Ordinal {
    match lane.kind {
        // Such a row may have been advanced without a change of its topic.
        Kind::Parallel if lane.key.is_some() => 0,
        Kind::Parallel | Kind::Loose | Kind::Detached => lane.backlog.end(),
        Kind::Key | Kind::Named | Kind::Partition => lane.first() + 1,
    }
}

impl Writer {
    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        self.0.push(number.to_le_bytes()[0]);
    }

    fn numbers<const N: usize>(&mut self, numbers: [u64; N]) {
        for number in numbers {
            self.number(number);
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    fn run(&mut self, previous: Run, run: Run) {
        let skipped = run.start.offset.wrapping_sub(previous.start.offset + u64::from(previous.count));
        self.numbers([run.first - previous.end(), run.first - run.start.after, skipped, run.count.into()]);
    }

    fn runs(&mut self, mut previous: Run, runs: &[Run]) {
        self.number(runs.len() as u64);
        for run in runs {
            self.run(previous, *run);
            previous = *run;
        }
    }
}

impl<'a> Reader<'a> {
    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *self.0.split_off_first()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn small<T: TryFrom<u64>>(&mut self) -> Option<T> {
        self.number()?.try_into().ok()
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length: usize = self.small()?;
        self.0.split_off(..length)
    }

    fn time(&mut self, timeline: Timeline) -> Option<Option<Instant>> {
        Some(self.number()?.checked_sub(1).map(|time| timeline.instant_of(time)))
    }

    fn run(&mut self, previous: Run) -> Option<Run> {
        let first = previous.end().checked_add(self.number()?)?;
        let after = first.checked_sub(self.number()?)?;
        let offset = previous.start.offset.wrapping_add(previous.count.into()).wrapping_add(self.number()?);
        let count = self.small()?;
        // The limits keep later sums from overflowing.
        (first.max(offset) < u64::MAX / 2).then_some(Run { start: Mark { after, offset }, first, count })
    }

    fn runs(&mut self, mut previous: Run) -> Option<Vec<Run>> {
        let count: usize = self.small()?;
        let mut runs = Vec::with_capacity(count.min(self.0.len()));
        for _ in 0..count {
            previous = self.run(previous).filter(|run| run.count > 0)?;
            runs.push(previous);
        }
        Some(runs)
    }

    fn setback(&mut self, flags: u64, first: Ordinal, timeline: Timeline) -> Option<Setback> {
        let deferred_to = first.checked_add(self.number()?)?;
        let suspect_to = first.checked_add(self.number()?)?;
        let dead_to = first.checked_add(self.number()?)?;
        let until = self.time(timeline)?;
        let wake = Wake::from_bits(self.small()?);
        let losses = u8::from(flags & LOSSES_1 != 0) + 2 * u8::from(flags & LOSSES_2 != 0);
        let trouble = FailureCounts {
            attempts: self.small()?,
            suspicion: Suspicion { failures: self.small()?, since: self.time(timeline)?, losses },
            uncounted: self.small()?,
            deferrals: self.small()?,
            woken: Wake::from_bits(self.small()?),
            is_postponed: flags & IS_POSTPONED != 0,
            has_own_backoff: flags & HAS_OWN_BACKOFF != 0,
            is_isolated: flags & IS_ISOLATED != 0,
        };
        Some(Setback {
            trouble: (flags & HAS_TROUBLE != 0).then_some(trouble),
            wait: until.map(|until| Wait::new(until, wake).outlasting(flags & OUTLASTS_MESSAGE != 0)),
            is_blocked: flags & IS_BLOCKED != 0,
            deferred_to,
            suspect_to,
            dead_to,
            error: str::from_utf8(self.bytes()?).ok()?.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_class_for_the_size_of_a_backlog_is_read() {
        let timeline = Timeline { instant: Instant::now(), time: 0 };
        for size in 0..=22 {
            let row = [size, 9, 9, 1, 0, 0, size, 0, 2, 1, b'k', 0, 9, 1, 0, 0, 1, 0, 1, 0, 1, 0];
            let (lane, _) = decode_lane(&row, timeline).unwrap();
            assert_eq!((lane.class.is_clean(), lane.round.is_some()), (true, size >= 3));
        }
    }

    #[test]
    fn a_role_follows_the_fixed_part_of_a_row() {
        let timeline = Timeline { instant: Instant::now(), time: 0 };
        let cases: [(&[u8], &[u8], _, _); 9] = [
            (b"\x02\x01k", b"\x00\x00\x01t\x01", Kind::Parallel, Some(&b"k"[..])),
            (b"\x02\x01k", b"\x03\x00\x01t", Kind::Key, Some(b"k")),
            (b"\x00", b"\x02\x01k\x00\x01t", Kind::Detached, Some(b"k")),
            (b"\x02\x00", b"", Kind::Key, Some(&b""[..])),
            (b"\x02\x00", b"\x00", Kind::Parallel, None),
            (b"\x02\x01k", b"\x00", Kind::Parallel, Some(b"k")),
            (b"\x02\x01k", b"\x01", Kind::Named, Some(b"k")),
            (b"\x00", b"\x02\x00", Kind::Detached, None),
            (b"\x00", b"\x02\x01k", Kind::Detached, Some(b"k")),
        ];
        for (encoded_kind, role, kind, key) in cases {
            let row = [&[0, 9, 9, 1, 0, 0, 0, 0], encoded_kind, &[0, 9, 1, 0, 0, 1, 0, 1, 0, 1, 0], role].concat();
            let (lane, epoch) = decode_lane(&row, timeline).unwrap();
            assert_eq!((lane.kind, lane.key()), (kind, key));
            assert_eq!(encode_lane(&lane, lane.stored.unwrap(), &[lane.backlog.head()], epoch, timeline), row);
        }
    }
}
