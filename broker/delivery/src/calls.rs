//! The calls in flight.

use smallvec::SmallVec;
use tokio::time::Instant;

use super::event::CallId;
use super::ids::Ordinal;
use super::lanes::{LaneId, Lanes};

/// A call with unfinished messages.
#[derive(Debug)]
pub struct OpenCall {
    pub id: CallId,
    pub began: Instant,
    /// The ids of its messages, as ascending ranges.
    pub parts: SmallVec<[(Ordinal, Ordinal); 1]>,
    /// Its lanes, each with the id after its last message in the call.
    pub lanes: SmallVec<[(LaneId, Ordinal); 1]>,
    /// The lane that led it when it began.
    pub leader: LaneId,
}

#[derive(Debug, Default)]
pub struct Calls {
    tracked: Vec<OpenCall>,
    last: CallId,
    /// Includes redeliveries and the untracked calls.
    count: u32,
    /// The calls up to this one began before a seek, and no longer affect anything.
    untracked_to: CallId,
    untracked: u32,
}

impl OpenCall {
    pub fn messages(&self) -> u64 {
        self.parts.iter().map(|(first, end)| end - first).sum()
    }

    /// The id of the message that follows the first `count`, if there is one.
    pub fn id_after(&self, count: u32) -> Option<Ordinal> {
        let mut left = u64::from(count);
        for (first, end) in &self.parts {
            if left < end - first {
                return Some(first + left);
            }
            left -= end - first;
        }
        None
    }

    pub fn drop_below(&mut self, limit: Ordinal) {
        let finished = self.parts.partition_point(|(_, end)| *end <= limit);
        self.parts.drain(..finished);
        self.parts.iter_mut().take(1).for_each(|(first, _)| *first = limit.max(*first));
        self.lanes.retain(|(_, to)| *to > limit);
    }

    /// The lane of its first message.
    pub fn head(&self, lanes: &Lanes) -> Option<LaneId> {
        let (first, _) = self.parts.first()?;
        self.lanes.iter().map(|(id, _)| *id).find(|id| lanes.get(*id).is_some_and(|lane| lane.first() == *first))
    }
}

impl Calls {
    pub const fn count(&self) -> u32 {
        self.count
    }

    pub const fn has_untracked(&self) -> bool {
        self.untracked > 0
    }

    pub const fn is_untracked(&self, id: CallId) -> bool {
        id <= self.untracked_to
    }

    pub fn iter(&self) -> impl Iterator<Item = &OpenCall> {
        self.tracked.iter()
    }

    pub const fn next_id(&self) -> CallId {
        self.last + 1
    }

    /// Counts the call that has the [next id](Self::next_id). A redelivery has no [`OpenCall`].
    pub fn begin(&mut self, call: Option<OpenCall>) {
        self.last += 1;
        self.count += 1;
        self.tracked.extend(call);
    }

    pub fn get_mut(&mut self, id: CallId) -> Option<&mut OpenCall> {
        self.tracked.iter_mut().find(|call| call.id == id)
    }

    pub fn end(&mut self, id: CallId) -> Option<OpenCall> {
        self.count -= 1;
        self.untracked -= u32::from(self.is_untracked(id));
        let index = self.tracked.iter().position(|call| call.id == id)?;
        let call = self.tracked.swap_remove(index);
        if self.tracked.capacity() > 4 * self.tracked.len().max(1) {
            self.tracked.shrink_to(2 * self.tracked.len());
        }
        Some(call)
    }

    pub fn untrack_all(&mut self) {
        self.tracked.clear();
        self.untracked_to = self.last;
        self.untracked = self.count;
    }
}
