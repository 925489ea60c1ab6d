//! Makes a call of a job that a worker is already running.

use std::collections::BTreeSet;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::search::{Found, MAX_EVICTION_WAITS, Scope, Search, Step};
use super::skipped::clear_way;
use crate::choose::adoption::Unadopted;
use crate::epoch::Epoch;
use crate::ids::{id_of, ordinal};
use crate::lanes::{Group, Lanes};

const NEVER: Found = Found::Refused(Unadopted::Never);

/// What the job is taken for. Each is tried if the one before it does not fit.
#[derive(Debug)]
enum Guess {
    /// Its messages are the next of their lanes. If that may be the result of repeats, it has to run again like a job that is ahead.
    Next,
    /// It is ahead of unfinished messages, whose results were lost. They cannot be taken for finished, because a seek or a restore looks
    /// the same. They wait in the job's call, and then they and the job run again in order. Cancelling would not stop every handler.
    Ahead { visited: usize, firsts: BTreeSet<MessageId> },
    /// It is the redrive of a dead letter, which has to be removed if the job succeeds.
    Redrive,
}

#[derive(Debug)]
pub(super) struct RunningJob {
    ids: Vec<MessageId>,
    attempt: u32,
    epoch: Option<Epoch>,
    has_ended: bool,
    guess: Guess,
    eviction_waits: u32,
    pub(super) has_letter: Option<bool>,
}

impl RunningJob {
    pub(super) fn new(ids: &[MessageId], attempt: u32, epoch: Option<Epoch>, has_ended: bool) -> Self {
        Self { ids: ids.to_vec(), attempt, epoch, has_ended, guess: Guess::Next, eviction_waits: 0, has_letter: None }
    }

    pub(super) fn next(&mut self, scope: &mut Scope<'_>, search: &mut Search) -> Found {
        let Some(&last) = self.ids.last().filter(|_| self.ids.is_sorted_by(|a, b| a < b)) else { return NEVER };
        if self.has_ended && scope.hold.is_outdated(last, self.epoch) {
            return NEVER;
        }
        let is_passed = ordinal(last) <= scope.checkpoint.after;
        loop {
            let (Ok(found) | Err(found)) = self.try_guess(scope, search, last);
            self.guess = match self.guess {
                _ if !matches!(found, Found::Refused(Unadopted::Never)) => return found,
                // The results of other workers may make it the next of its lanes.
                Guess::Next if scope.hold.awaits_results() && !is_passed => return Found::Refused(Unadopted::Later),
                Guess::Next if self.eviction_waits < MAX_EVICTION_WAITS && lacks_room_to_read(scope, last) => {
                    self.eviction_waits += 1;
                    return Found::NeedsPause;
                }
                Guess::Next if !scope.hold.is_repositioned() && !is_passed => {
                    Guess::Ahead { visited: 0, firsts: BTreeSet::new() }
                }
                // A job that runs for long is alone in its call.
                Guess::Next | Guess::Ahead { .. } if self.ids.len() == 1 => Guess::Redrive,
                _ => return found,
            };
        }
    }

    fn try_guess(&mut self, scope: &mut Scope<'_>, search: &mut Search, last: MessageId) -> Step<Found> {
        let mut request = match &mut self.guess {
            Guess::Next => {
                // A skipped job may have been running already, and its result comes first.
                if !scope.hold.awaits_results() {
                    self.ids.iter().try_for_each(|id| clear_way(scope, search, *id))?;
                }
                // A worker repeats a recent result to each new owner, and an earlier owner may have counted that failure.
                let mut request = search.begin_call(scope, &self.ids, |used| !(1..=used).contains(&self.attempt))?;
                let is_ordered = |id: MessageId| scope.lanes.at(ordinal(id)).is_some_and(|(_, lane)| !lane.kind.is_loose());
                if self.ids.iter().any(|id| scope.hold.is_too_late(*id, self.epoch, self.has_ended) && is_ordered(*id)) {
                    scope.hold.note_ahead(scope.calls, request.call, &self.ids);
                    request.is_ahead = true;
                }
                request
            }
            Guess::Ahead { visited, firsts } => {
                scope.read_to(last)?;
                while let Some(id) = self.ids.get(*visited) {
                    firsts.extend(first_in_order(scope.lanes, &search.message_with_lane(scope, *id)?));
                    *visited += 1;
                }
                if firsts.iter().all(|first| self.ids.binary_search(first).is_ok()) {
                    return Err(NEVER);
                }
                let held: Vec<MessageId> = firsts.iter().copied().collect();
                let mut request = search.begin_call(scope, &held, |_| true)?;
                scope.hold.note_ahead(scope.calls, request.call, &self.ids);
                // Reports show the job, and not the messages that wait for it.
                let between = self.ids.iter().zip(self.ids.iter().skip(1)).map(|(a, b)| a.successor()..=b.predecessor());
                request.gaps = between.filter(|gap| !gap.is_empty()).collect();
                request.is_ahead = true;
                request
            }
            Guess::Redrive => {
                let has_letter = self.has_letter.ok_or(Found::NeedsLetter(last))?;
                let may_be_earlier = self.has_ended || self.epoch.is_some();
                let found = |slice| Found::Redrive { slice, may_be_earlier };
                return if has_letter { search.message(last).map(found) } else { Err(NEVER) };
            }
        };
        request.may_have_run = true;
        scope.hold.stamp(&mut request, last);
        // Listing the epoch of a run that is ahead would make it count for the next owner.
        request.adopted_epoch = scope.hold.epoch_of_run(last, self.epoch).filter(|_| !request.is_ahead);
        scope.calls.set_epoch(request.call, request.adopted_epoch);
        Ok(Found::Job(Box::new(request)))
    }
}

fn lacks_room_to_read(scope: &Scope<'_>, id: MessageId) -> bool {
    scope.can_read && ordinal(id) > scope.cursor.mark().after && scope.room().needs_eviction()
}

/// The oldest unfinished message that this one is ordered after, or else its own id. `None` if its ordered lane has passed it.
fn first_in_order(lanes: &Lanes, slice: &StoredSlice) -> Option<MessageId> {
    match lanes.rules().lane_of(slice.messages().flatten().next().as_ref()) {
        Some(lane) if Group::of_parallel(lane).is_none() => {
            let first = lanes.get(lane)?.first();
            (first <= ordinal(slice.first)).then(|| id_of(first))
        }
        _ => Some(slice.first),
    }
}
