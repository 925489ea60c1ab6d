//! What is known about the lanes that are only in the record: how many there are, and where in each index the first may be.

use std::collections::BTreeMap;

use super::head::Head;
use super::keys::Cursor;
use super::parked::has_parked_obstacles;
use crate::ids::Ordinal;
use crate::lanes::{Class, Classes, LaneId, Lanes, Stored};

pub const START: Cursor = (0, 0);

#[derive(Clone, Copy, Debug)]
pub struct Part {
    pub(super) count: u64,
    /// Every earlier lane of the class is in memory.
    pub(super) cursor: Cursor,
    /// The lanes from here on may have missed an event, and are loaded whether or not they are due.
    pub(super) sweep: Option<Cursor>,
}

#[derive(Debug, Default)]
pub struct Absent {
    pub(super) messages: u64,
    pub(super) lanes: u64,
    pub(super) parts: BTreeMap<Class, Part>,
    /// Every older lane is in memory. It is `None` exactly if no lane is absent.
    pub(super) oldest: Option<Cursor>,
    /// The same for the lanes of ready classes, but it may stay set after the last of them.
    pub(super) ready_from: Option<Cursor>,
}

impl Absent {
    /// All lanes of a record that has just been opened.
    pub fn all_of(head: &Head) -> Option<Self> {
        let part = |(number, count): (&u8, &u64)| {
            let class = Class::from_number(*number)?;
            // Only memory knows which groups and topics have parked lanes.
            let sweep = head.sweeps.with(Class::PARKED).has(class).then_some(START);
            (*count > 0).then_some((class, Part { count: *count, cursor: START, sweep }))
        };
        let lanes = head.lanes.values().try_fold(0, |sum: u64, count| sum.checked_add(*count))?;
        let parts = head.lanes.iter().map(part).collect::<Option<_>>()?;
        Some(Self { messages: head.messages, lanes, parts, oldest: (lanes > 0).then_some(START), ready_from: Some(START) })
    }

    pub const fn is_empty(&self) -> bool {
        self.lanes == 0
    }

    /// No absent lane is older than this.
    pub fn oldest(&self) -> Option<Ordinal> {
        self.oldest.map(|(place, _)| place)
    }

    /// No absent lane of a ready class is older than this.
    pub(super) fn oldest_ready(&self) -> Option<Cursor> {
        Some(self.oldest?.max(self.ready_from?))
    }

    /// Whether most of them wait for a time, an operator or a worker.
    pub fn is_mostly_waiting(&self, lanes: &Lanes) -> bool {
        let waits =
            |class: Class| class.is_timed() || class == Class::BLOCKED || (class == Class::PARKED && has_parked_obstacles(lanes));
        let waiting = self.parts.iter().filter(|(class, _)| waits(**class));
        waiting.map(|(_, part)| part.count).sum::<u64>() > self.lanes / 2
    }

    pub fn count(&self, class: Class) -> u64 {
        self.parts.get(&class).map_or(0, |part| part.count)
    }

    pub fn classes(&self) -> Classes {
        self.parts.keys().copied().collect()
    }

    pub fn sweeps(&self) -> Classes {
        self.parts.iter().filter(|(_, part)| part.sweep.is_some()).map(|(class, _)| *class).collect()
    }

    pub fn begin_sweep(&mut self, classes: Classes) {
        for (class, part) in &mut self.parts {
            if classes.has(*class) {
                part.sweep = Some(START);
            }
        }
    }

    pub fn add(&mut self, id: LaneId, stored: Stored) {
        let cursor = (stored.order, id);
        let part = self.parts.entry(stored.class).or_insert(Part { count: 0, cursor, sweep: None });
        part.count += 1;
        part.cursor = part.cursor.min(cursor);
        self.oldest = Some(self.oldest.unwrap_or((stored.place, id)).min((stored.place, id)));
        if stored.class.is_ready() {
            self.ready_from = self.ready_from.into_iter().chain([(stored.place, id)]).min();
        }
        self.lanes += 1;
        self.messages += stored.count;
    }

    /// Returns `None` if no such lane should be absent.
    pub fn remove(&mut self, stored: Stored) -> Option<()> {
        let part = self.parts.get_mut(&stored.class)?;
        self.messages = self.messages.checked_sub(stored.count)?;
        part.count -= 1;
        if part.count == 0 {
            self.parts.remove(&stored.class);
        }
        self.lanes -= 1;
        if self.lanes == 0 {
            self.oldest = None;
        }
        Some(())
    }

    #[cfg(any(test, feature = "checks"))]
    pub fn check(&self) -> Result<(), &'static str> {
        let lanes: u64 = self.parts.values().map(|part| part.count).sum();
        let is_consistent = if lanes == 0 {
            self.oldest.is_none() && self.messages == 0
        } else {
            self.oldest.is_some() && self.messages >= lanes
        };
        if lanes == self.lanes && is_consistent { Ok(()) } else { Err("the sums of the absent lanes disagree") }
    }
}
