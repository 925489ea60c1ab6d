//! Decides which of the pending messages are due, and puts them together into a call.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::event::{CallId, Capacity, Request};
use super::key_set::KeyMap;
use super::ordering::OrderingPolicy;
use super::pacer::Pacer;
use super::pending::Pending;
use super::redeliveries::Redeliveries;
use super::retry::RetryState;
use super::run::{History, MessageState, Run};
use super::turns::{Head, LARGE_BACKLOG, Turns};

#[derive(Debug)]
pub struct Selector {
    pub retry: RetryState,
    pub redeliveries: Redeliveries,
    /// Set with `--rate-per-key`.
    pub pacer: Option<Box<Pacer>>,
    /// The last of the messages that a worker gave back, and their number. They may be slow, so they are spread over all connections.
    pub given_back: Option<(MessageId, u32)>,
    turns: Turns,
}

impl Selector {
    pub fn new(retry: RetryState) -> Self {
        Self { retry, redeliveries: Redeliveries::default(), pacer: None, given_back: None, turns: Turns::default() }
    }

    pub fn next_head<'a>(&self, policy: OrderingPolicy, runs: &'a [Run], now: Instant) -> Option<Head<'a>> {
        let due = policy.heads(runs).filter(|(_, run)| self.is_due(run, now));
        if self.retry.is_searching() { self.retry.choose(due).map(Head::new) } else { self.turns.choose(due) }
    }

    /// Until when the rate limit holds the key back.
    pub fn paced_until(&self, key: u64, now: Instant) -> Option<Instant> {
        self.pacer.as_ref()?.holds(key, now)
    }

    /// The earliest time at which a run may be sent, if it has to wait at all.
    pub fn not_before(&self, run: &Run, now: Instant) -> Option<Instant> {
        self.retry.not_before(run).max(if run.is_first_of_key { self.paced_until(run.key, now) } else { None })
    }

    /// The most messages of one key in a call.
    pub fn messages_per_key(&self) -> u32 {
        self.pacer.as_ref().map_or(u32::MAX, |pacer| pacer.group())
    }

    /// Starts a call with the run at index `head`.
    pub fn start_call(
        &mut self,
        call: CallId,
        (head, overtakes): (usize, bool),
        policy: OrderingPolicy,
        pending: &mut Pending,
        mut capacity: Capacity,
        now: Instant,
    ) -> Option<Request> {
        let per_key = self.messages_per_key();
        pending.split_to_fit(head, per_key, usize::MAX);
        let run = pending.runs().get(head)?;
        let mut request = Request { call, attempts: run.attempts(), suspicion: run.suspicion(), ..Request::default() };
        capacity.messages = self.batch_limit(run, overtakes, capacity);
        // A backlog must not join the call of a key that has a much smaller one, which would wait for all of it.
        let max_backlog = if overtakes { 2 * run.backlog } else { (LARGE_BACKLOG - 1).max(4 * run.backlog) };
        let is_suspect = run.history == History::Suspect;
        let mut taken: KeyMap<u32> = self.pacer.iter().map(|_| (run.key, run.count)).collect();
        let selected = policy.select(pending, head, capacity, |run| {
            !run.is_isolated()
                && (run.history == History::Suspect) == is_suspect
                && (!run.is_first_of_key || run.backlog <= max_backlog)
                && self.is_due(run, now)
                && (taken.is_empty() || *taken.entry(run.key).and_modify(|sum| *sum += run.count).or_insert(run.count) <= per_key)
        });
        let run = pending.runs().get(head)?;
        self.retry.on_call(run, call);
        self.turns.on_call(overtakes);
        self.pacer.iter_mut().for_each(|pacer| pacer.begin_call(call, run.key, now));
        request.slices.reserve_exact(selected.len());
        let mut next_offset = 0;
        for index in selected {
            let run = pending.runs_mut().get_mut(index)?;
            if let Some(previous) = request.slices.last().filter(|_| run.offset != next_offset) {
                request.gaps.push(previous.last.successor()..=run.start.id);
            }
            request.slices.push(StoredSlice { bytes: run.take_body()?, count: run.count, first: run.first, last: run.last });
            (run.state, next_offset) = (MessageState::InFlight(call), run.offset + u64::from(run.count));
        }
        Some(request)
    }

    /// The consumer has seen the first `messages` that are still in this call.
    pub fn on_seen(&mut self, call: CallId, runs: &[Run], messages: u32, now: Instant) {
        if let Some(pacer) = &mut self.pacer {
            pacer.charge(call, runs.iter().filter(|run| run.state == MessageState::InFlight(call)), messages, now);
        }
    }

    pub fn end_call(&mut self, call: CallId) {
        self.retry.end_call(call);
        self.redeliveries.end(call);
        self.pacer.iter_mut().for_each(|pacer| pacer.end_call(call));
    }

    fn is_due(&self, run: &Run, now: Instant) -> bool {
        self.retry.is_due(run, now) && !self.redeliveries.holds(run.key) && self.paced_until(run.key, now).is_none()
    }

    fn batch_limit(&self, head: &Run, overtakes: bool, capacity: Capacity) -> u32 {
        let given_back = self.given_back.filter(|(last, _)| head.first <= *last);
        let spread = given_back.map_or(u32::MAX, |(_, count)| count.div_ceil(capacity.connections));
        let brief = match &self.pacer {
            // A key's wait starts only when the call ends, unless it leads the call.
            Some(pacer) => pacer.group().max(capacity.brief_messages / 2),
            // Other keys need a free connection soon.
            None if overtakes || head.backlog >= LARGE_BACKLOG => capacity.brief_messages,
            None => u32::MAX,
        };
        capacity.messages.min(self.retry.batch_limit(head)).min(spread).min(brief)
    }
}
