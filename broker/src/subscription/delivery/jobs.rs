//! The transitions that only workers cause: giving back part of a call, and naming a job that is already running.

use hqueue_protocol::id::MessageId;

use super::event::{Action, CallId, Request};
use super::key_set::KeySet;
use super::machine::Delivery;
use super::parked::Tail;
use super::run::{MessageState, Run};

const READ_MESSAGES: u32 = 1000;
/// A job behind more unfinished messages than this is left over from before a seek.
const MAX_UNFINISHED: u64 = 200_000;

/// Why a running job does not become a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unadopted {
    /// One of its messages is finished or out of reach, or it would overtake an unfinished one.
    Never,
    /// Another call is in the way, which may be about to end.
    NotYet,
}

impl Delivery {
    /// The call with these `ids` continues with the first `count`. The others can be sent again.
    pub fn keep(&mut self, call: CallId, count: u32, ids: &[MessageId]) {
        let Some(rest @ [next, ..]) = ids.get(count as usize..).filter(|_| self.tracks(call)) else { return };
        self.pending.split_call(ids, count);
        let is_returned = |run: &&mut Run| run.state == MessageState::InFlight(call) && run.last >= *next;
        self.pending.runs_mut().iter_mut().filter(is_returned).for_each(|run| run.state = MessageState::Ready);
        self.selector.given_back =
            rest.last().copied().zip(rest.len().try_into().ok()).filter(|_| self.policy.allows_overtaking());
    }

    /// Whether a call no longer affects the checkpoint, or a rescan is waiting for it.
    pub fn is_obsolete(&self, call: CallId) -> bool {
        self.rescan.is_some() || !self.tracks(call)
    }

    pub const fn awaits_rescan(&self) -> bool {
        self.rescan.is_some()
    }

    fn tracks(&self, call: CallId) -> bool {
        self.untracked_calls == 0 || self.pending.runs().iter().any(|run| run.state == MessageState::InFlight(call))
    }

    /// The next step toward a call for messages that a worker already holds. The last step is a request without bodies.
    pub fn adopt(&mut self, ids: &[MessageId], can_read: bool) -> Result<Action, Unadopted> {
        let last = *ids.last().filter(|_| ids.is_sorted_by(|a, b| a < b)).ok_or(Unadopted::Never)?;
        if self.rescan.is_some() {
            return Err(Unadopted::NotYet);
        } else if let Some(tail) = self.tail_that_may_hold(ids) {
            return Ok(Action::Reload(tail.start.id.successor()..=tail.last, usize::MAX));
        } else if let Some(reload) = self.separate(ids) {
            return Ok(reload);
        }
        let found = self.check_order(ids, last)?;
        if self.pending.end().id < last {
            let room = if can_read && self.pending.unparked_messages() < MAX_UNFINISHED { self.room() } else { 0 };
            return if room == 0 { Err(Unadopted::Never) } else { Ok(Action::Read(room.min(READ_MESSAGES))) };
        } else if found != ids.len() {
            return Err(Unadopted::Never);
        }
        let (mut request, mut previous) = (Request { call: self.new_call(), ..Request::default() }, None);
        for run in self.pending.runs_mut().iter_mut().filter(|run| among(ids, run) > 0) {
            match previous.replace(run.last) {
                None => (request.attempts, request.suspicion) = (run.attempts(), run.suspicion()),
                Some(end) => request.gaps.extend((end < run.start.id).then(|| end.successor()..=run.start.id)),
            }
            (run.state, run.body) = (MessageState::InFlight(request.call), None);
        }
        Ok(Action::Send(request))
    }

    /// A job is among the next messages of its key, which are not in runs yet after a restart.
    fn tail_that_may_hold(&self, ids: &[MessageId]) -> Option<&Tail> {
        let (missing, parked) = (*ids.iter().find(|id| self.pending.run_of(**id).is_none())?, self.pending.parked());
        let tails = parked.tails_with_fewer_runs(ids.len().min(parked.share(self.policy.pool())));
        tails.filter(|tail| tail.start.id < missing && missing <= tail.last).min_by_key(|tail| tail.start.id)
    }

    /// Splits the waiting runs until each has only messages among `ids`, or none. That needs their bodies.
    fn separate(&mut self, ids: &[MessageId]) -> Option<Action> {
        let mut index = 0;
        while let Some(run) = self.pending.runs().get(index) {
            if run.is_waiting() && (1..run.count as usize).contains(&among(ids, run)) {
                let Some(slice) = run.slice() else { return Some(Action::Reload(run.first..=run.last, usize::MAX)) };
                let is_held = |id| ids.binary_search(&id).is_ok();
                let alike = slice.messages().flatten().take_while(|message| is_held(message.id) == is_held(slice.first)).count();
                self.pending.split_to_fit(index, alike.try_into().unwrap_or(u32::MAX), usize::MAX);
            }
            index += 1;
        }
        None
    }

    /// Checks that the messages among `ids` could be sent now, and counts those that have been read.
    fn check_order(&self, ids: &[MessageId], last: MessageId) -> Result<usize, Unadopted> {
        let (mut found, mut in_call, mut unfinished) = (0, KeySet::default(), KeySet::default());
        for run in self.pending.runs().iter().take_while(|run| run.first <= last) {
            let (held, is_in_call) = (among(ids, run), matches!(run.state, MessageState::InFlight(_)));
            if held == 0 && self.policy.allows_overtaking() {
                if self.policy.is_ordered() {
                    (if is_in_call { &mut in_call } else { &mut unfinished }).insert(run.key);
                }
            } else if is_in_call || in_call.contains(&run.key) {
                return Err(Unadopted::NotYet);
            } else if held != run.count as usize || !run.is_waiting() || unfinished.contains(&run.key) {
                return Err(Unadopted::Never);
            }
            found += held;
        }
        Ok(found)
    }
}

/// How many of the sorted `ids` lie within the run.
fn among(ids: &[MessageId], run: &Run) -> usize {
    ids.partition_point(|id| *id <= run.last).saturating_sub(ids.partition_point(|id| *id < run.first))
}
