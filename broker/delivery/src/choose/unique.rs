//! Decides which unique jobs need not run, because an equal one has done their work.
//!
//! A job is a duplicate only if an equal one was sent after it had been stored, and has succeeded. Equal jobs share an ordered lane,
//! so it is enough to remember the lane's latest run: its hash, and the partition's newest id when it was sent. For example, jobs 1 to 3
//! are waiting when job 1 is sent, and job 4 arrives during that run. Its success *covers* jobs 2 and 3, and job 4 runs.
//!
//! Any other call of the lane ends the cover. Otherwise "set 1, set 2, set 1" in one key would end with 2.
//!
//! None of this is stored. Forgetting a cover only makes one more job run.

use hqueue_metadata::Replayed;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use hqueue_protocol::unique::{UNIQUE_HEADER, UniqueHash};

use crate::call::{CallId, Request};
use crate::ids::{Ordinal, Run, ordinal};
use crate::lanes::{Bodies, Kind, Lane, LaneId, LaneMap, OpenCall, Rules};
use crate::tasks::TopicId;

/// The memory of an entry, with the spare capacity of its map.
const ENTRY_BYTES: usize = 2 * size_of::<(LaneId, LatestRun)>();
/// One step compares this many jobs, which takes a fraction of a millisecond.
const MAX_COMPARED: usize = 256;

#[derive(Clone, Copy, Debug)]
struct LatestRun {
    hash: UniqueHash,
    call: CallId,
    job: Ordinal,
    /// The equal jobs up to this id are covered. It is `job` until that has succeeded.
    covers_to: Ordinal,
}

/// The lanes whose latest call has had a unique job. A lane may be empty meanwhile, while equal jobs are still unread.
#[derive(Debug, Default)]
pub struct Covers {
    recent: LaneMap<LatestRun>,
    /// These are dropped when `recent` is full again.
    older: LaneMap<LatestRun>,
}

/// The id of the first unique job in a run of this lane. It has to be the lane's last job in its call.
#[inline]
pub fn first_unique(lane: &Lane, run: Run, bodies: &Bodies) -> Option<Ordinal> {
    let slice = is_ordered(lane).then(|| bodies.get(run.first))??;
    messages_of(&slice, run).find(|message| message.header(UNIQUE_HEADER).is_some()).map(|message| ordinal(message.id))
}

impl Covers {
    pub fn bytes(&self) -> usize {
        (self.recent.len() + self.older.len()) * ENTRY_BYTES
    }

    /// Whether the lane's first job is old enough to be a duplicate.
    #[inline]
    pub fn may_cover(&self, id: LaneId, lane: &Lane) -> bool {
        self.get(id).is_some_and(|latest| is_ordered(lane) && (latest.job + 1..=latest.covers_to).contains(&lane.first()))
    }

    /// The duplicates at the start of a lane's first run, and their task.
    pub fn duplicates(&self, id: LaneId, head: Run, bodies: &Bodies, replayed: Option<Replayed>) -> Option<(Run, TopicId)> {
        let latest = self.get(id)?;
        let is_duplicate = |message: &StoredMessage<'_>| {
            ordinal(message.id) <= latest.covers_to
                && !replayed.is_some_and(|replayed| (replayed.from..=replayed.at).contains(&message.id.timestamp))
                && UniqueHash::of_stored(message) == Some(latest.hash)
        };
        let slice = bodies.get(head.first)?;
        let last = messages_of(&slice, head).take(MAX_COMPARED).take_while(is_duplicate).last()?;
        Some((head.below(ordinal(last.id) + 1), TopicId::of(last.topic)))
    }

    /// Follows the start of any call, including one of dead letters.
    pub fn on_call(&mut self, call: &OpenCall, request: &Request, rules: &Rules, max_bytes: usize) {
        for (id, _) in &call.lanes {
            #[cfg(any(test, feature = "checks"))]
            if KEEPS_COVERS.get() {
                break;
            }
            self.recent.remove(id);
            self.older.remove(id);
        }
        if !request.has_unique {
            return;
        }
        if self.recent.len() * ENTRY_BYTES >= max_bytes / 2 {
            self.older = std::mem::take(&mut self.recent);
        }
        for message in request.slices.iter().flat_map(StoredSlice::messages).flatten() {
            if let Some(hash) = UniqueHash::of_stored(&message)
                && let Some(id) = rules.lane_of(Some(&message))
            {
                let job = ordinal(message.id);
                self.recent.insert(id, LatestRun { hash, call: call.id, job, covers_to: job });
            }
        }
    }

    /// The first `count` jobs of the call have succeeded. The partition ended at `stored_to` before they were sent.
    pub fn on_success(&mut self, call: &OpenCall, count: u32, stored_to: Ordinal) {
        #[cfg(any(test, feature = "checks"))]
        let stored_to = if COVERS_LATER_JOBS.get() { Ordinal::MAX } else { stored_to };
        let limit = call.id_after(count).unwrap_or(Ordinal::MAX);
        for (id, to) in &call.lanes {
            let has_succeeded = |latest: &&mut LatestRun| latest.call == call.id && latest.job < limit.min(*to);
            if let Some(latest) = self.recent.get_mut(id).or_else(|| self.older.get_mut(id)).filter(has_succeeded) {
                latest.covers_to = stored_to;
            }
        }
    }

    /// Frees the covers of jobs that are all finished.
    pub fn forget_passed(&mut self, checkpoint: Ordinal) {
        for map in [&mut self.recent, &mut self.older] {
            map.retain(|_, latest| latest.covers_to > checkpoint);
            map.shrink_to_fit();
        }
    }

    #[inline]
    fn get(&self, id: LaneId) -> Option<&LatestRun> {
        self.recent.get(&id).or_else(|| self.older.get(&id))
    }
}

const fn is_ordered(lane: &Lane) -> bool {
    matches!(lane.kind, Kind::Key | Kind::Named)
}

fn messages_of(slice: &StoredSlice, run: Run) -> impl Iterator<Item = StoredMessage<'_>> {
    slice.messages().flatten().skip_while(move |message| ordinal(message.id) < run.first).take(run.count as usize)
}

#[cfg(any(test, feature = "checks"))]
thread_local! {
    /// A planted fault: a success also covers the jobs that have arrived during its run.
    pub static COVERS_LATER_JOBS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
    /// A planted fault: another job of the lane does not end a cover.
    pub static KEEPS_COVERS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}
