//! Counts the messages of the absent lanes that are due, without loading those lanes.
//!
//! Each class has a cursor, and the count covers the absent lanes before it. Evictions and loads keep that true, so no row is read
//! twice. Only a report moves a cursor: to the end of a ready class, and up to the present in a class that is sorted by time. The rows
//! of lanes that still wait are not read at all.

use std::collections::BTreeMap;

use super::absent::{Absent, START};
use super::due_times::DueTimes;
use super::head::MAX_DRIFT_MS;
use super::keys::Cursor;
use crate::lanes::{Class, Lane, LaneId, NANOS_PER_MS};
use crate::tasks::TopicId;

#[derive(Debug, Default)]
pub struct DueCount {
    /// The wall clock at the record's time 0. It is fixed, so that a lane is removed under the time with which it was added.
    origin_ms: i64,
    cursors: BTreeMap<Class, Cursor>,
    /// By the topic that the lanes wait for, since pausing one changes no lane.
    topics: BTreeMap<Option<TopicId>, DueTimes>,
}

impl DueCount {
    /// `time` is the record's time at `wall_ms`.
    pub(super) fn new(time: u64, wall_ms: i64) -> Self {
        Self { origin_ms: wall_ms.saturating_sub_unsigned(time / NANOS_PER_MS), ..Self::default() }
    }

    /// Starts again if the wall clock was stepped.
    pub(super) fn follow_clock(&mut self, time: u64, wall_ms: i64) {
        let fresh = Self::new(time, wall_ms);
        if self.cursors.is_empty() || fresh.origin_ms.abs_diff(self.origin_ms) > MAX_DRIFT_MS {
            *self = fresh;
        }
    }

    pub const fn topics(&self) -> &BTreeMap<Option<TopicId>, DueTimes> {
        &self.topics
    }

    pub(super) fn bytes(&self) -> usize {
        self.topics.len() * DueTimes::MAX_BYTES
    }

    /// A class that may have uncounted lanes that are due at this time, and the positions between which they lie.
    pub(super) fn uncounted(&self, absent: &Absent, time: u64) -> Option<(Class, Cursor, Cursor)> {
        absent.parts.iter().filter(|(class, _)| class.is_ready() || class.is_timed()).find_map(|(&class, part)| {
            let from = self.cursor(class).max(part.cursor);
            let to = (if class.is_timed() { time } else { u64::MAX }, LaneId::MAX);
            (from < to).then_some((class, from, to))
        })
    }

    /// The caller has to add the absent lanes that the cursor passes.
    pub(super) fn advance(&mut self, class: Class, to: Cursor) {
        self.cursors.insert(class, to);
    }

    pub(super) fn add(&mut self, id: LaneId, lane: &Lane) {
        if let Some((due_ms, messages)) = self.share(id, lane) {
            self.topics.entry(lane.topic_id()).or_default().add(due_ms, messages);
        }
    }

    pub(super) fn remove(&mut self, id: LaneId, lane: &Lane) {
        if let Some((due_ms, messages)) = self.share(id, lane)
            && let Some(times) = self.topics.get_mut(&lane.topic_id())
        {
            times.remove(due_ms, messages);
            if times.earliest_ms().is_none() {
                self.topics.remove(&lane.topic_id());
            }
        }
    }

    fn cursor(&self, class: Class) -> Cursor {
        self.cursors.get(&class).copied().unwrap_or(START)
    }

    /// When a lane became due and its number of messages, if the count covers it.
    fn share(&self, id: LaneId, lane: &Lane) -> Option<(i64, u64)> {
        let stored = lane.stored.filter(|stored| (stored.order, id) < self.cursor(stored.class))?;
        Some((lane.wait_end.due_ms(stored.place, self.origin_ms), stored.count))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::time::Instant;

    use super::super::codec::decode_lane;
    use super::super::keys::Index;
    use super::*;
    use crate::lanes::Lanes;

    impl DueCount {
        /// Compares it with every row of another index.
        pub(crate) fn check(&self, record: &crate::record::Record, rows: &BTreeMap<Bytes, Bytes>, lanes: &Lanes, now: Instant) {
            let timeline = lanes.rules().timeline;
            let mut expected: BTreeMap<_, u64> = BTreeMap::new();
            for (key, value) in rows.range(Index::Age.keys_from(record.token, START)) {
                let (place, id) = Index::Age.cursor_of(key).unwrap();
                let (lane, _) = decode_lane(value, timeline).unwrap();
                let is_due =
                    lane.class.is_ready() || (lane.class.is_timed() && lane.stored.unwrap().order <= timeline.time_of(now));
                if is_due && !record.leftovers.covers(lane.stored.unwrap()) && lanes.get(id).is_none_or(|lane| !lane.is_resolved)
                {
                    *expected.entry(lane.topic_id()).or_default() += lane.backlog.count();
                    assert!(self.topics[&lane.topic_id()].earliest_ms() <= Some(lane.wait_end.due_ms(place, self.origin_ms)));
                }
            }
            assert_eq!(expected, self.topics.iter().map(|(topic, times)| (*topic, times.messages())).collect());
        }
    }
}
