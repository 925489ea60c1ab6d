//! Messages that an operator sends again: dead letters, and finished messages.
//!
//! They use the subscriber's connections, rates and key order, and wait when the consumer asks for that. But each is tried only once,
//! and none affects the checkpoint. They are not stored in the record, since a dead letter stays in its queue until it is accepted.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::text::{MAX_ERROR_BYTES, sanitized};
use tokio::time::Instant;

use super::event::{CallId, Capacity, Reply, Request};
use super::intake::{Intake, split};
use super::lanes::{LaneId, Lanes};
use super::pacer::Pacer;
use super::replies::postponement;
use super::retry::RetryState;
use crate::event::Unaccepted;

/// Enough to keep the largest pool of handlers busy. Further messages are taken when the command offers them again.
const MAX_MESSAGES: usize = 1000;
const MAX_BYTES: usize = 4 << 20;
/// A command asks for its results about once a second. After this long it has been interrupted, and its messages are withdrawn.
const LEASE: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Message {
    slice: StoredSlice,
    lane: Option<LaneId>,
    call: Option<CallId>,
    /// When it was last offered.
    offered: Instant,
    not_before: Option<Instant>,
    deferrals: u32,
    /// It was in a batch that failed.
    is_isolated: bool,
}

#[derive(Debug, Default)]
pub struct Redriven {
    /// In the order in which they were offered.
    messages: Vec<Message>,
    /// A job can outlast the command that redrove it. Its result is kept for the next command, which would otherwise run it again.
    results: VecDeque<(MessageId, Result<(), Unaccepted>, Instant)>,
    /// Whether the latest call was one of these, so that they take turns with other messages.
    pub had_last_turn: bool,
}

impl Redriven {
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.results.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.messages.iter().map(|message| size_of::<Message>() + message.slice.bytes.len()).sum()
    }

    /// Adds those of the messages that are neither waiting nor done.
    pub fn offer(&mut self, slice: StoredSlice, intake: &mut Intake<'_>) {
        let now = intake.lanes.rules.now;
        let mut bytes = self.bytes();
        for ((lane, _), part) in split(vec![slice], &intake.lanes.rules, None) {
            let mut rest = Some(part);
            while let Some(Ok((slice, later))) = rest.take().map(|rest| rest.split_front(1, usize::MAX)) {
                rest = later;
                if let Some(known) = self.messages.iter_mut().find(|message| message.slice.first == slice.first) {
                    known.offered = now;
                } else if self.result(slice.first).is_none() && self.messages.len() < MAX_MESSAGES && bytes < MAX_BYTES {
                    if lane.is_some() {
                        intake.add(lane, &slice, |lane| lane.is_lent = true);
                    }
                    // A copy does not keep the rest of the offer in memory.
                    let slice = StoredSlice { bytes: slice.bytes.to_vec().into(), ..slice };
                    bytes += slice.bytes.len();
                    let call = None;
                    self.messages.push(Message {
                        slice,
                        lane,
                        call,
                        offered: now,
                        not_before: None,
                        deferrals: 0,
                        is_isolated: false,
                    });
                }
            }
        }
    }

    pub fn result(&self, id: MessageId) -> Option<&Result<(), Unaccepted>> {
        self.results.iter().find(|(other, ..)| *other == id).map(|(_, result, _)| result)
    }

    pub fn take_result(&mut self, id: MessageId) -> Option<Result<(), Unaccepted>> {
        let index = self.results.iter().position(|(other, ..)| *other == id)?;
        self.results.remove(index).map(|(_, result, _)| result)
    }

    pub fn forget_untried(&mut self) {
        self.results.retain(|(_, result, _)| !matches!(result, Err(Unaccepted::Untried(_))));
    }

    /// Whether a message is in a call, or waits for a time.
    pub fn is_moving(&self, lanes: &Lanes) -> bool {
        self.messages.iter().any(|message| !is_due(message, lanes.rules.now) || held_until(message, lanes).is_some())
    }

    /// Withdraws the messages and the failures of commands that have stopped asking.
    pub fn expire(&mut self, lanes: &mut Lanes) {
        let now = lanes.rules.now;
        self.results.retain(|(_, result, at)| result.is_ok() || now < *at + LEASE);
        self.remove(lanes, |message| message.call.is_none() && now >= message.offered + LEASE);
    }

    /// Ends the wait of every message that is not in a call.
    pub fn give_up(&mut self, reason: &str, lanes: &mut Lanes) {
        for message in self.remove(lanes, |message| message.call.is_none()) {
            self.record(message.slice.first, Err(Unaccepted::Untried(sanitized(reason, MAX_ERROR_BYTES))), lanes.rules.now);
        }
    }

    /// The lanes are about to be replaced. Messages that are waiting get new ones when they are offered again.
    pub fn detach(&mut self, lanes: &mut Lanes) {
        self.remove(lanes, |message| message.call.is_none());
        self.messages.iter_mut().for_each(|message| message.lane = None);
    }

    pub fn deadline(&self, lanes: &Lanes) -> Option<Instant> {
        let waiting = self.messages.iter().filter(|message| message.call.is_none());
        let times = waiting.flat_map(|message| [Some(message.offered + LEASE), message.not_before, held_until(message, lanes)]);
        times.flatten().filter(|at| *at > lanes.rules.now).min()
    }

    /// The indexes of the messages that could lead a call.
    pub fn heads(&self, lanes: &Lanes) -> impl Iterator<Item = usize> {
        let mut seen = BTreeSet::new();
        let firsts = self.messages.iter().enumerate().filter(move |(_, message)| message.lane.is_none_or(|id| seen.insert(id)));
        let is_free = |id| lanes.get(id).is_none_or(|lane| lane.flight.is_none() && lane.is_resolved);
        let is_sendable = move |message: &Message| {
            is_due(message, lanes.rules.now) && message.lane.is_none_or(is_free) && held_until(message, lanes).is_none()
        };
        firsts.filter(move |(_, message)| is_sendable(message)).map(|(index, _)| index)
    }

    /// Starts a call, which leaves enough keys for the other connections.
    pub fn start(&mut self, call: CallId, lanes: &Lanes, capacity: Capacity, per_key: u32) -> Option<Request> {
        let mut heads: Vec<usize> = self.heads(lanes).collect();
        heads.truncate(heads.len().div_ceil(capacity.connections.max(1) as usize));
        let mut request = Request { call, is_redelivery: true, ..Request::default() };
        // The lanes whose earlier messages are all in the call, and how many those are.
        let mut open: Vec<(LaneId, u32)> = Vec::new();
        let mut bytes = 0;
        for (index, message) in self.messages.iter_mut().enumerate().skip(*heads.first()?) {
            let earlier = open.iter().position(|(id, _)| Some(*id) == message.lane).map(|at| open.swap_remove(at).1);
            let Some(earlier) = earlier.or_else(|| heads.binary_search(&index).ok().map(|_| 0)) else { continue };
            if let Some(previous) = request.slices.last() {
                let fits = bytes + message.slice.bytes.len() <= capacity.bytes && earlier < per_key;
                if !fits || message.is_isolated || !is_due(message, lanes.rules.now) || message.slice.first <= previous.last {
                    continue;
                }
                request
                    .gaps
                    .extend(Some(previous.last.successor()..=message.slice.first.predecessor()).filter(|gap| !gap.is_empty()));
            }
            message.call = Some(call);
            bytes += message.slice.bytes.len();
            request.slices.push(message.slice.clone());
            open.extend(message.lane.map(|id| (id, earlier + 1)));
            if message.is_isolated || request.slices.len() >= capacity.messages as usize {
                break;
            }
        }
        Some(request)
    }

    /// The first `count` messages of a call were consumed.
    pub fn acknowledge(&mut self, call: CallId, count: u32, lanes: &mut Lanes, pacer: Option<&mut Pacer>) {
        self.charge(call, count, lanes, pacer);
        self.conclude(call, count, &Ok(()), lanes);
    }

    /// Takes back all but the first `count` messages of a call.
    pub fn keep(&mut self, call: CallId, count: u32) {
        self.in_call(call).skip(count as usize).for_each(|message| message.call = None);
    }

    pub fn complete(
        &mut self,
        call: CallId,
        reply: Reply,
        error: &str,
        lanes: &mut Lanes,
        retry: &mut RetryState,
        pacer: Option<&mut Pacer>,
    ) {
        let now = lanes.rules.now;
        let is_alone = self.in_call(call).count() == 1;
        match reply {
            Reply::All => self.acknowledge(call, u32::MAX, lanes, pacer),
            Reply::First(count) => self.acknowledge(call, count, lanes, pacer),
            Reply::Inconclusive => {}
            _ => self.charge(call, 1, lanes, pacer),
        }
        match reply {
            Reply::All | Reply::First(_) | Reply::Inconclusive | Reply::Lost | Reply::KeptApart => {}
            Reply::Failed(_) | Reply::Deferred(Duration::ZERO) if !is_alone => {
                self.in_call(call).for_each(|message| message.is_isolated = true);
            }
            Reply::Failed(_) | Reply::Rejected => {
                self.conclude(call, 1, &Err(Unaccepted::Failed(sanitized(error, MAX_ERROR_BYTES))), lanes)
            }
            Reply::Deferred(wait) => {
                self.in_call(call).take(1).for_each(|first| first.not_before = Some(now + postponement(wait)))
            }
            Reply::Busy { .. } => {
                let deferrals = self.in_call(call).next().map_or(0, |first| first.deferrals).saturating_add(1);
                let until = now + retry.outage_delay(deferrals);
                for message in self.in_call(call) {
                    message.deferrals = deferrals;
                    message.not_before = Some(until);
                    // The answer may be about one of them.
                    message.is_isolated |= deferrals > 1;
                }
            }
        }
        self.keep(call, 0);
    }

    fn in_call(&mut self, call: CallId) -> impl Iterator<Item = &mut Message> {
        self.messages.iter_mut().filter(move |message| message.call == Some(call))
    }

    fn charge(&mut self, call: CallId, count: u32, lanes: &mut Lanes, pacer: Option<&mut Pacer>) {
        let Some(pacer) = pacer else { return };
        let now = lanes.rules.now;
        for id in self.in_call(call).take(count as usize).filter_map(|message| message.lane) {
            lanes.update(id, |lane| pacer.charge(id, lane, 1, now));
        }
    }

    fn conclude(&mut self, call: CallId, mut count: u32, result: &Result<(), Unaccepted>, lanes: &mut Lanes) {
        let is_concluded = |message: &Message| {
            let is_included = message.call == Some(call) && count > 0;
            count -= u32::from(is_included);
            is_included
        };
        for message in self.remove(lanes, is_concluded) {
            self.record(message.slice.first, result.clone(), lanes.rules.now);
        }
    }

    fn record(&mut self, id: MessageId, result: Result<(), Unaccepted>, now: Instant) {
        if self.results.len() == 2 * MAX_MESSAGES {
            self.results.pop_front();
        }
        self.results.push_back((id, result, now));
    }

    /// Also gives back the lanes that no other message needs.
    fn remove(&mut self, lanes: &mut Lanes, mut is_removed: impl FnMut(&Message) -> bool) -> Vec<Message> {
        let removed: Vec<Message> = self.messages.extract_if(.., |message| is_removed(message)).collect();
        for id in removed.iter().filter_map(|message| message.lane) {
            if !self.messages.iter().any(|message| message.lane == Some(id)) {
                lanes.adjust(id, |lane| lane.is_lent = false);
            }
        }
        removed
    }
}

fn is_due(message: &Message, now: Instant) -> bool {
    message.call.is_none() && message.not_before.is_none_or(|at| at <= now)
}

/// Until when the rate limit or a deferral holds the message's key back. The backoff of a failing message does not.
fn held_until(message: &Message, lanes: &Lanes) -> Option<Instant> {
    let lane = lanes.get(message.lane?)?;
    let deferral = lane.setback.as_ref().filter(|setback| setback.is_postponed()).and_then(|setback| setback.wait);
    deferral.map(|wait| wait.until).filter(|until| *until > lanes.rules.now).max(lane.paced_until(&lanes.rules))
}
