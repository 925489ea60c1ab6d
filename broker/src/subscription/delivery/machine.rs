//! The state transitions.

use std::collections::VecDeque;
use std::time::Duration;

use hqueue_metadata::{Checkpoint, Progress, SubscriptionOptions};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::event::{Action, CallId, Capacity, Chunk, Effect, Event, Position, Reply, Request};
use super::ordering::OrderingPolicy;
use super::pending::Pending;
use super::poison::{Letter, Poison};
use super::probe::Probe;
use super::replies::Replies;
use super::rereads::Rereads;
use super::restored::Restored;
use super::retry::RetryState;
use super::run::{History, MessageState, Run};
use super::selector::Selector;
use super::snapshot;
use super::turns::{Head, LARGE_BACKLOG};
use super::view::View;

/// Finished messages are skipped in reads of at least this size, however small the batches are.
const RESTORE_READ: u32 = 1000;

#[derive(Debug)]
pub struct Delivery {
    pub(super) policy: OrderingPolicy,
    pub(super) pending: Pending,
    pub(super) selector: Selector,
    rereads: Rereads,
    probe: Probe,
    poison: Poison,
    restored: Option<Box<Restored>>,
    /// Attempts from a stored checkpoint and the last id they apply to, until that message has been read.
    restored_attempts: Option<(u32, MessageId)>,
    next_call: CallId,
    calls: u32,
    /// Calls whose messages are not pending: redeliveries, and those that started before a seek.
    pub(super) untracked_calls: u32,
    /// A rescan waits for the calls in flight. True if it repeats finished messages.
    pub(super) rescan: Option<bool>,
    /// Of the latest capacity.
    call_bytes: usize,
    /// A reload has happened since the last call, so sending comes before another.
    has_reloaded: bool,
}

impl Delivery {
    pub fn new(options: &SubscriptionOptions, can_dead_letter: bool, start: Checkpoint, progress: Progress, seed: u64) -> Self {
        let mut delivery = Self {
            policy: OrderingPolicy::new(options),
            pending: Pending::new(Position { id: start.id, number: start.number }),
            selector: Selector::new(RetryState::new(options, seed)),
            rereads: Rereads::default(),
            probe: Probe::default(),
            poison: Poison::new(options, can_dead_letter),
            restored: None,
            restored_attempts: None,
            next_call: 0,
            calls: 0,
            untracked_calls: 0,
            rescan: None,
            call_bytes: options.batch_bytes as usize,
            has_reloaded: false,
        };
        delivery.restart(start, progress);
        delivery
    }

    pub fn handle(&mut self, event: Event<'_>, now: Instant) -> Option<Effect> {
        let lost = |count| (count > 0).then_some(Effect::Lost(count));
        let (mut effect, has_new_bodies) = (None, matches!(event, Event::Read(_) | Event::Reloaded { .. }));
        match event {
            Event::Read(chunk) => {
                self.append(chunk);
                self.probe.on_read(
                    || self.policy.has_untried(self.pending.runs()),
                    |n| now + self.selector.retry.outage_delay(n),
                    now,
                );
            }
            Event::Reloaded { from, chunk } => effect = lost(self.reload(from, chunk, now)),
            Event::Completed { call, reply, ids, error } => effect = self.complete(call, reply, ids, error, now),
            Event::Acknowledged { call, count, ids } => {
                self.selector.on_seen(call, self.pending.runs(), count, now);
                self.replies().finish_first(call, count, ids);
            }
            Event::DeadLettered(id) => {
                self.poison.letters.retain(|letter| letter.id != id);
                self.pending.finish_dead_letter(id);
                self.selector.retry.reset();
            }
            Event::DeadLettersDelayed => self.pending.set_aside(),
            Event::Expired(below) => {
                let is_in_use = |run: &Run| matches!(run.state, MessageState::InFlight(_) | MessageState::DeadLettering);
                effect = lost(self.pending.finish(|run| run.last < below && !is_in_use(run)));
                self.runs_where(|run| run.first < below).for_each(Run::evict);
            }
            Event::Seek(to) => self.restart(to, Progress::default()),
            Event::Rescan { repeats_finished } => self.rescan = self.rescan.max(Some(repeats_finished)),
            Event::Renumbered(number) => self.pending.set_checkpoint_number(number),
            Event::Resume => self.resume(),
            Event::EndpointsChanged => self
                .runs_where(|run| matches!(run.state, MessageState::Backoff { wake, .. } if wake.on_reroute))
                .for_each(|run| run.state = MessageState::Ready),
            Event::Rerouted => self.pending.runs_mut().iter_mut().for_each(|run| run.wake_once(|wake| &mut wake.on_reroute)),
            Event::Recovered => {
                self.selector.retry.reset();
                self.pending.runs_mut().iter_mut().for_each(|run| run.wake_once(|wake| &mut wake.on_recovery));
            }
            Event::Reconfigured(options) => self.reconfigure(options, now),
            Event::Evict => self.pending.runs_mut().iter_mut().for_each(Run::evict),
        }
        if self.rescan.is_some() && self.calls == 0 {
            self.restart(self.checkpoint(), self.progress());
        } else if self.pending.runs().is_empty() {
            self.selector.retry.reset();
            self.probe = Probe::default();
        } else {
            self.park_if_crowded(has_new_bodies, now);
        }
        self.pending.shrink();
        effect
    }

    /// Reading stops at this many runs, which must not be 0. Runs beyond a lower limit stay until they are finished.
    pub fn limit_runs(&mut self, mut max_runs: u32, now: Instant) {
        if let Some(pacer) = &mut self.selector.pacer {
            pacer.prune(self.pending.runs(), max_runs, now);
            max_runs -= u32::try_from(pacer.size_in_runs()).unwrap_or(u32::MAX).min(max_runs / 2);
        }
        self.policy = self.policy.with_max_runs(max_runs);
        if self.calls == 0 {
            self.park_if_crowded(false, now);
        }
    }

    /// Sets the time between two messages of a key.
    pub fn limit_keys(&mut self, interval: Option<Duration>) {
        match interval.filter(|_| self.policy.is_keyed()) {
            Some(interval) => self.selector.pacer.get_or_insert_default().set_interval(interval),
            None => self.selector.pacer = None,
        }
    }

    /// The next step toward a call. `can_read`: the partition may have unread messages.
    pub fn poll(&mut self, mut capacity: Capacity, can_read: bool, now: Instant) -> Option<Action> {
        if !self.can_call() {
            return None;
        }
        self.call_bytes = capacity.bytes;
        let (chosen, pool) = (self.next_head(now), self.policy.pool());
        let head = chosen.map(|head| head.run);
        if let Some(run) = head.filter(|run| run.body.is_none()) {
            // Bodies would be evicted again while their keys wait for the rate limit.
            let per_key = if self.view().keeps_bodies(now) { u32::MAX } else { self.selector.messages_per_key() };
            let messages = capacity.messages.min(self.selector.retry.batch_limit(run)).min(per_key);
            let last = self.policy.reach(self.pending.runs(), run, messages);
            return Some(Action::Reload(run.first..=last, self.rereads.bytes_of(per_key as usize, capacity)));
        }
        if (head.is_none() || !self.has_reloaded)
            && let Some(tail) = self.rereads.next(&self.pending, head, pool, now)
        {
            return Some(self.rereads.action(tail, pool, capacity));
        }
        if head.is_none() && self.restored.is_some() {
            capacity.messages = capacity.messages.max(RESTORE_READ);
        }
        if let messages @ 1.. = if can_read { self.wanted(head, capacity, now) } else { 0 } {
            return Some(Action::Read(messages));
        }
        let (head, call) = (chosen.map(|head| (head.index, head.overtakes))?, self.new_call());
        self.has_reloaded = false;
        self.selector.start_call(call, head, self.policy, &mut self.pending, capacity, now).map(Action::Send)
    }

    /// Whether the key that would lead the next call may have a large backlog, so that more reads might find one that should go first.
    pub fn is_backlog_next(&self, now: Instant) -> bool {
        if !self.policy.is_keyed() {
            return false;
        }
        // A few large messages do not show the backlogs yet.
        let is_unclear = self.pending.parked().keys().is_empty() && u64::from(self.room()) > self.pending.messages();
        let may_be_large =
            |head: Head<'_>| head.run.backlog >= LARGE_BACKLOG || (!head.overtakes && (is_unclear || head.run.is_parked));
        self.next_head(now).is_some_and(may_be_large)
    }

    /// Lets `poll` ask for another reload before the next call.
    pub const fn allow_reload(&mut self) {
        self.has_reloaded = false;
    }

    pub fn evict_after(&mut self, id: MessageId) {
        self.runs_where(|run| run.first > id).for_each(Run::evict);
    }

    /// Whether `poll` would return an action.
    pub fn has_work(&self, can_read: bool, now: Instant) -> bool {
        let smallest = Capacity { messages: 1, brief_messages: 1, bytes: 1, connections: 1 };
        self.can_call()
            && (self.next_head(now).is_some()
                || (can_read && self.wanted(None, smallest, now) > 0)
                || self.rereads.next(&self.pending, None, self.policy.pool(), now).is_some())
    }

    /// When the next backoff ends.
    pub fn next_deadline(&self, now: Instant) -> Option<Instant> {
        self.pending
            .runs()
            .iter()
            .filter_map(|run| self.selector.not_before(run, now))
            .chain(self.rereads.deadline())
            .chain(self.probe.deadline())
            .filter(|at| *at > now)
            .min()
    }

    pub fn can_call(&self) -> bool {
        self.rescan.is_none()
            && self.policy.allows_call(self.calls, self.untracked_calls as usize > self.selector.redeliveries.calls())
    }

    /// How many of these dead letters, counted from the first, can be sent now.
    pub fn redeliverable(&self, letters: &StoredSlice) -> u32 {
        match (self.can_call(), self.policy.is_ordered()) {
            (false, _) => 0,
            (true, false) => letters.count,
            (true, true) => self.selector.redeliveries.count_free(letters, self.pending.runs()),
        }
    }

    /// Starts a call that does not affect the checkpoint.
    pub fn start_redelivery(&mut self, slice: StoredSlice) -> Request {
        self.untracked_calls += 1;
        let call = self.new_call();
        self.selector.redeliveries.begin(call, &slice);
        Request { call, slices: vec![slice], ..Request::default() }
    }

    /// The dead letters to store, oldest first.
    pub const fn letters(&self) -> &VecDeque<Letter> {
        &self.poison.letters
    }

    /// The letters that can be stored in any order. Only a letter that was set aside can be followed by one that depends on it.
    pub fn independent_letters(&self) -> impl Iterator<Item = &Letter> {
        self.poison.letters.iter().take(if self.policy.is_ordered() && !self.pending.aside().is_empty() { 1 } else { usize::MAX })
    }

    /// The message that [`skip`](Self::skip) applies to: the oldest one that has led an unsuccessful call.
    /// The `expected` message takes precedence if it is blocked.
    pub fn skippable(&self, expected: Option<MessageId>) -> Option<MessageId> {
        let blocked = expected.and_then(|id| self.pending.run_of(id)).filter(|run| run.state == MessageState::Blocked);
        blocked.or_else(|| self.pending.runs().iter().find(|run| run.trouble.is_some())).map(|run| run.first)
    }

    /// Dead-letters that message, unless a call in flight consumes it.
    pub fn skip(&mut self, id: MessageId) {
        if let Some(run) = self.pending.runs_mut().iter_mut().find(|run| run.first == id) {
            self.poison.skip(run);
        }
    }

    /// The checkpoint to store. `began` and `version` are not set.
    pub fn checkpoint(&self) -> Checkpoint {
        let Position { id, number } = self.pending.checkpoint();
        let is_oldest = |run: &&Run| run.attempts() > 0 && self.pending.parked().tails().all(|tail| tail.start.id >= run.first);
        let oldest = self.pending.runs().first().filter(is_oldest);
        let (attempts, attempts_to) = oldest.map(|run| (run.attempts(), run.last)).or(self.restored_attempts).unzip();
        Checkpoint { number, attempts: attempts.unwrap_or(0), attempts_to, ..Checkpoint::at(id) }
    }

    /// What to store with the checkpoint.
    pub fn progress(&self) -> Progress {
        match (self.rescan, &self.restored) {
            (Some(true), _) => Progress::default(),
            (None, None) => snapshot::save(&self.pending).unwrap_or_else(|| self.view().progress()),
            _ => self.view().progress(),
        }
    }

    /// Where the next read starts.
    pub const fn read_position(&self) -> Position {
        self.pending.end()
    }

    /// The oldest message that could be sent.
    pub fn oldest(&self) -> Option<MessageId> {
        self.pending.runs().first().map(|run| run.first)
    }

    pub fn loaded_bytes(&self) -> usize {
        self.pending.runs().iter().map(Run::loaded_bytes).sum()
    }

    /// How many more messages may be read before a pending one is finished.
    pub fn room(&self) -> u32 {
        if self.rescan.is_some() { 0 } else { self.policy.room(&self.pending) }
    }

    pub fn view(&self) -> View<'_> {
        View { policy: self.policy, pending: &self.pending, selector: &self.selector, restored: self.restored.as_deref() }
    }

    fn runs_where(&mut self, matches: impl Fn(&Run) -> bool) -> impl Iterator<Item = &mut Run> {
        self.pending.runs_mut().iter_mut().filter(move |run| matches(run))
    }

    /// How many messages to read before the next call, which would start with `head`.
    fn wanted(&self, head: Option<&Run>, capacity: Capacity, now: Instant) -> u32 {
        let wanted = self.policy.wanted(&self.pending, head, capacity);
        if wanted > 0 {
            return wanted;
        }
        let has_only_retries = || self.policy.heads(self.pending.runs()).all(|(_, run)| run.trouble.is_some());
        match self.probe.wanted(has_only_retries, || self.policy.has_untried(self.pending.runs()), now) {
            0 => 0,
            messages => messages.min(self.policy.probe_room(&self.pending)),
        }
    }

    fn next_head(&self, now: Instant) -> Option<Head<'_>> {
        self.selector.next_head(self.policy, self.pending.runs(), now)
    }

    fn park_if_crowded(&mut self, has_new_bodies: bool, now: Instant) {
        if let Some(min_backlog) = self.policy.backlog_to_park(&self.pending, has_new_bodies.then_some(self.call_bytes)) {
            self.pending.park(min_backlog, self.policy.pool(), |run| {
                run.trouble.is_some() || self.selector.paced_until(run.key, now).is_some()
            });
        }
    }

    fn append(&mut self, mut chunk: Chunk) {
        self.rereads.on_read(&chunk, !self.pending.parked().keys().is_empty());
        let (messages, letters, mut slices) = (chunk.messages(), self.poison.letters.len(), std::mem::take(&mut chunk.slices));
        if let Some(restored) = &self.restored {
            slices = restored.split(slices);
        }
        self.pending.append(&chunk, messages, self.policy.split(slices), self.policy.pool(), |run| {
            let Some(restored) = &mut self.restored else { return true };
            let is_finished = run.slice().is_some_and(|slice| restored.skip(&slice));
            if !is_finished && self.poison.can_dead_letter && restored.is_dead(run.first) {
                self.poison.condemn(run, "it failed while the dead-letter queue was unavailable");
            }
            !is_finished
        });
        if self.poison.letters.len() > letters {
            self.pending.set_aside();
        }
        self.restored.take_if(|restored| restored.end() <= self.pending.end().id);
        self.restore_attempts();
    }

    /// Returns how many messages no longer exist.
    fn reload(&mut self, from: MessageId, chunk: Chunk, now: Instant) -> u64 {
        self.has_reloaded = true;
        self.rereads.on_reload(&chunk);
        let is_oldest = self.pending.parked().oldest_free().is_none_or(|start| start.successor() >= from);
        let (lost, charged) = (self.pending.reload(from, &chunk), if is_oldest { 0 } else { chunk.bytes() });
        let Some((released, lost_in_tails)) = self.pending.unpark(from, chunk, self.policy.pool()) else { return lost };
        self.rereads.on_released(released, charged, now);
        self.restore_attempts();
        lost + lost_in_tails
    }

    fn restore_attempts(&mut self) {
        let Some((attempts, last)) = self.restored_attempts else { return };
        self.pending.split_to_fit(0, 1, usize::MAX);
        if let Some(run) = self.pending.runs_mut().first_mut().filter(|run| run.first <= last) {
            let trouble = run.trouble.get_or_insert_default();
            (trouble.attempts, trouble.suspicion.failures, trouble.is_isolated) = (attempts, attempts, true);
            (run.history, self.restored_attempts) = (History::Suspect, None);
        } else if self.pending.end().id >= last && !self.pending.parked().holds(last, None) {
            self.restored_attempts = None;
        }
    }

    pub(super) fn new_call(&mut self) -> CallId {
        self.calls += 1;
        self.next_call += 1;
        self.next_call
    }

    fn complete(&mut self, call: CallId, reply: Reply, ids: &[MessageId], error: &str, now: Instant) -> Option<Effect> {
        let in_call = move |run: &Run| run.state == MessageState::InFlight(call);
        self.calls -= 1;
        let seen = match reply {
            Reply::All => u32::MAX,
            Reply::First(count) => count,
            _ => u32::from(reply != Reply::Inconclusive),
        };
        self.selector.on_seen(call, self.pending.runs(), seen, now);
        self.selector.end_call(call);
        let Some(history) = self.pending.runs().iter().find(|run| in_call(run)).map(|run| run.history) else {
            self.untracked_calls -= 1;
            return None;
        };
        self.replies().apply(call, history, reply, ids, error, now)
    }

    const fn replies(&mut self) -> Replies<'_> {
        let Self { policy, pending, selector, probe, poison, .. } = self;
        Replies { policy: *policy, pending, retry: &mut selector.retry, probe, poison }
    }

    fn restart(&mut self, to: Checkpoint, progress: Progress) {
        (self.pending, self.restored) = match snapshot::restore(&progress).filter(|_| self.policy.is_keyed()) {
            Some(pending) => (pending, None),
            None => (Pending::new(Position { id: to.id, number: to.number }), Restored::new(progress)),
        };
        self.restored_attempts = (to.attempts > 0).then(|| (to.attempts, to.attempts_to.unwrap_or(MessageId::MAX)));
        self.untracked_calls = self.calls;
        (self.rescan, self.selector.given_back) = (None, None);
        self.poison.letters.clear();
        self.selector.retry.reset();
    }

    fn resume(&mut self) {
        self.restored_attempts = None;
        self.selector.retry.reset();
        for run in self.runs_where(|run| run.state != MessageState::DeadLettering) {
            (run.trouble, run.history) = (None, History::Clean);
            if !matches!(run.state, MessageState::InFlight(_)) {
                run.state = MessageState::Ready;
            }
        }
    }

    /// New options may shorten a backoff or unblock a message, but cause no extra attempt otherwise.
    fn reconfigure(&mut self, options: &SubscriptionOptions, now: Instant) {
        self.policy = OrderingPolicy::new(options);
        self.poison.reconfigure(options);
        self.selector.retry.reconfigure(options);
        self.probe = Probe::default();
        for run in self.pending.runs_mut().iter_mut().filter(|run| !run.is_postponed()) {
            let failures = run.trouble.as_ref().map_or(0, |trouble| trouble.suspicion.failures.max(trouble.deferrals));
            match &mut run.state {
                MessageState::Backoff { until, .. } => *until = (*until).min(now + self.selector.retry.delay(failures)),
                MessageState::Blocked if !self.poison.blocks() => run.state = MessageState::Ready,
                _ => {}
            }
        }
    }
}
