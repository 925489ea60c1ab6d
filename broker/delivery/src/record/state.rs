//! What memory holds of a record that is in use.

use hqueue_storage::delayed::Change;
use tokio::time::Instant;

use super::absent::Absent;
use super::due_count::DueCount;
use super::head::Head;
use super::key_filter::KeyFilter;
use super::keys::Token;
use super::leftovers::Leftovers;
use crate::ids::{Mark, Ordinal};
use crate::lanes::{Cause, Class, Classes, LaneId, Lanes, Rules};

/// One atomic write, whose first change is the head. After a failure it is repeated unchanged.
#[derive(Clone, Debug)]
pub struct RecordWrite {
    pub token: Token,
    pub changes: Vec<Change>,
}

#[derive(Debug)]
pub struct Record {
    pub(super) token: Token,
    /// How far it is complete, once the write in progress is confirmed.
    pub(super) end: Mark,
    pub(super) absent: Absent,
    pub(super) leftovers: Leftovers,
    /// Set while writes fail: the number of outdated lanes at which the finished ones are next dropped.
    pub(super) drop_at: Option<usize>,
    pub(super) due: DueCount,
    pub(super) keys: KeyFilter,
    pub(super) causes: [u64; Cause::ALL.len()],
    pub(super) writes: u64,
    /// The first write that has the latest replay.
    replay_write: u64,
    /// The record's time and the wall clock's at the last write.
    pub(super) written_at: (u64, i64),
    pub(super) is_head_outdated: bool,
    /// The sweeps may find lanes of an earlier generation.
    pub(super) is_finding_former: bool,
    /// An absent lane may [hide topics](crate::lanes::Lane::hides_topics).
    pub(super) hides_topics: bool,
    pub(super) unconfirmed: Option<RecordWrite>,
    /// The revision of the lanes at which nothing more could be stored or evicted.
    pub(super) tidy_at: Option<u64>,
    /// The number of unfinished messages and the allowance when lanes were last evicted.
    overflow: Option<(u64, usize)>,
}

impl Record {
    pub fn new(token: Token, end: Mark) -> Self {
        Self {
            token,
            end,
            absent: Absent::default(),
            leftovers: Leftovers::default(),
            drop_at: None,
            due: DueCount::default(),
            keys: KeyFilter::empty(),
            causes: Default::default(),
            writes: 0,
            replay_write: 0,
            written_at: (0, 0),
            is_head_outdated: false,
            is_finding_former: false,
            hides_topics: false,
            unconfirmed: None,
            tidy_at: None,
            overflow: None,
        }
    }

    pub fn open(token: Token, head: &Head) -> Option<Self> {
        Some(Self {
            absent: Absent::all_of(head)?,
            due: DueCount::new(head.time, head.wall_ms),
            keys: KeyFilter::default(),
            causes: head.causes,
            is_finding_former: head.is_finding_former,
            writes: head.writes,
            written_at: (head.time, head.wall_ms),
            ..Self::new(token, Mark { after: head.end, offset: head.end_offset })
        })
    }

    pub const fn token(&self) -> Token {
        self.token
    }

    pub const fn end(&self) -> Mark {
        self.end
    }

    pub const fn absent(&self) -> &Absent {
        &self.absent
    }

    pub const fn due(&self) -> &DueCount {
        &self.due
    }

    pub const fn keys(&self) -> &KeyFilter {
        &self.keys
    }

    pub const fn outdate_head(&mut self) {
        self.is_head_outdated = true;
    }

    fn confirmed_writes(&self) -> u64 {
        self.writes - u64::from(self.unconfirmed.is_some())
    }

    pub fn is_stored(&self) -> bool {
        self.confirmed_writes() > 0
    }

    pub const fn note_replay(&mut self) {
        self.replay_write = self.writes + 1;
    }

    pub fn has_replay_stored(&self) -> bool {
        self.confirmed_writes() >= self.replay_write
    }

    /// Calls nothing after this point finished any more.
    pub const fn end_at(&mut self, mark: Mark) {
        if mark.after <= self.end.after {
            self.end = mark;
        }
        self.is_head_outdated = true;
    }

    /// Whether memory has every unfinished message, so that another record could be written from it.
    pub fn is_in_memory(&self, lanes: &Lanes) -> bool {
        self.absent.is_empty() && lanes.iter().all(|(_, lane)| lane.backlog.gap().is_none())
    }

    pub(super) const fn note_overflow(&mut self, lanes: &Lanes, allowance: usize) {
        self.overflow = Some((self.absent.messages + lanes.index().tally().messages, allowance));
    }

    /// Whether as many messages as now have already proved too many for this allowance.
    pub(super) fn has_overflowed(&self, lanes: &Lanes, allowance: usize) -> bool {
        self.overflow == Some((self.absent.messages + lanes.index().tally().messages, allowance))
    }

    /// Whether nothing is left to store or evict.
    pub fn is_tidy(&self, lanes: &Lanes) -> bool {
        self.tidy_at == Some(lanes.revision())
    }

    pub fn bytes(&self) -> usize {
        self.keys.bytes() + self.due.bytes()
    }

    /// Whether the record may have this lane, given that it is not in memory.
    pub fn may_have(&self, id: LaneId) -> bool {
        self.unloaded_lanes() > 0 && self.keys.may_have(id)
    }

    const fn unloaded_lanes(&self) -> u64 {
        self.absent.lanes + self.leftovers.rows.lanes
    }

    /// Whether rows that may have missed an event have yet to be loaded.
    pub(super) fn is_sweeping(&self) -> bool {
        !self.absent.sweeps().is_empty() || !self.leftovers.rows.is_empty()
    }

    /// Whether a lane that is not in memory may have this message, or an older one.
    pub fn may_reach(&self, place: Ordinal) -> bool {
        self.absent.oldest.is_some_and(|(oldest, _)| oldest <= place)
    }

    /// Whether absent lanes may wait for nothing but their first call.
    pub fn has_absent_clean(&self, lanes: &Lanes) -> bool {
        let topics = Some(lanes.index().topics()).filter(|topics| topics.is_partly_stored());
        let in_pools =
            topics.into_iter().flat_map(|topics| topics.served(lanes.roster())).flat_map(|waiting| waiting.absent.keys());
        self.absent.parts.keys().chain(in_pools).any(|class| class.is_clean())
    }

    pub fn knows_oldest(&self, lanes: &Lanes) -> bool {
        !self.may_reach(lanes.index().oldest().map_or(Ordinal::MAX, |(place, _)| place))
    }

    pub(super) fn epoch(&self) -> u64 {
        self.causes.into_iter().max().unwrap_or(0)
    }

    /// Makes the absent lanes follow an event when they are loaded.
    pub fn note(&mut self, cause: Cause) {
        let classes = Classes::woken_by(cause);
        if self.absent.lanes > 0 && (cause == Cause::Resume || !self.absent.classes().and(classes).is_empty()) {
            let epoch = self.epoch() + 1;
            if let Some(last) = self.causes.get_mut(cause as usize) {
                *last = epoch;
            }
            self.sweep(classes);
        }
    }

    /// Follows a change of the roster, after which an absent lane could keep some of its messages from their workers.
    pub fn review_topics(&mut self) {
        if std::mem::take(&mut self.hides_topics) {
            self.absent.begin_sweep(Classes::of(Class::PARKED));
        }
    }

    /// Brings every absent lane into the class of former ones.
    pub fn find_former(&mut self) {
        self.sweep(Classes::ALL.without(Classes::of(Class::FORMER)));
        self.is_finding_former = self.is_sweeping();
    }

    /// Loads the absent lanes of these classes, whether or not they are due.
    fn sweep(&mut self, classes: Classes) {
        self.absent.begin_sweep(classes);
        self.is_head_outdated = true;
    }

    /// No absent lane of an earlier generation is older than this. A sweep may still find one of any age.
    pub fn former_from(&self) -> Ordinal {
        let filed = self.absent.parts.get(&Class::FORMER).map_or(Ordinal::MAX, |part| part.cursor.0);
        if self.is_finding_former { 0 } else { filed }
    }

    /// The time at which the next absent lane may be due.
    pub fn next_due(&self, rules: &Rules) -> Option<Instant> {
        let now = rules.timeline.time_of(rules.now);
        let timed = self.absent.parts.iter().filter(|(class, _)| class.is_timed());
        timed.map(|(_, part)| part.cursor.0).filter(|due| *due > now).min().map(|due| rules.timeline.instant_of(due))
    }

    /// Keeps the filter of keys useful as lanes come and go.
    pub(super) fn review_keys(&mut self, lanes: &Lanes, allowance: usize) {
        if self.unloaded_lanes() == 0 {
            self.keys = KeyFilter::empty();
        } else if lanes.rules().ordering != hqueue_metadata::Ordering::None {
            // Two filters exist while one is built, and together they get at most a quarter of the memory.
            self.keys.review(usize::try_from(self.unloaded_lanes()).unwrap_or(usize::MAX / 8) + lanes.len(), allowance / 8);
        }
    }
}

/// The number of messages that have been read and are not finished, in memory or not.
#[inline]
pub fn unfinished(lanes: &Lanes, record: Option<&Record>) -> u64 {
    lanes.index().tally().messages + record.map_or(0, |record| record.absent.messages)
}

/// Whether there are former lanes, in memory or not, apart from the overflow lane.
pub fn has_former(lanes: &Lanes, record: Option<&Record>) -> bool {
    lanes.index().count(Class::FORMER) > usize::from(lanes.overflow().is_some())
        || record.is_some_and(|record| record.former_from() < Ordinal::MAX)
}

/// Whether some lanes were formed under another ordering or filter. Unlike unsorted messages, theirs may have attempts and waits.
pub fn has_earlier_generation(lanes: &Lanes, record: &Record) -> bool {
    record.former_from() < Ordinal::MAX || lanes.filed(Class::FORMER, 0).any(|(_, lane)| !lane.is_unsorted())
}

/// No later message is in the record, is finished, has failed or waits for a time.
pub fn passed(lanes: &Lanes, record: Option<&Record>) -> Mark {
    lanes.touched().max(record.map(Record::end).unwrap_or_default())
}
