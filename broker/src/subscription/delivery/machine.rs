//! The state transitions.

use std::collections::VecDeque;

use hqueue_metadata::{Checkpoint, OnPoison, Progress, SubscriptionOptions};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::event::{Action, CallId, Capacity, Chunk, Effect, Event, Position, Reply, Request};
use super::ordering::OrderingPolicy;
use super::pending::Pending;
use super::probe::Probe;
use super::redeliveries::Redeliveries;
use super::restored::Restored;
use super::retry::RetryState;
use super::run::{History, MessageState, Run};
use super::view::View;

const SKIPPED: &str = "skipped by an operator";
/// Finished messages are skipped in reads of at least this size, however small the batches are.
const RESTORE_READ: u32 = 1000;

/// A dead letter that has to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Letter {
    pub id: MessageId,
    pub attempts: u32,
    pub error: String,
}

#[derive(Debug)]
pub struct Delivery {
    pub(super) policy: OrderingPolicy,
    max_attempts: u32,
    on_poison: OnPoison,
    /// False for subscribers of a dead-letter queue.
    can_dead_letter: bool,
    pub(super) pending: Pending,
    retry: RetryState,
    probe: Probe,
    letters: VecDeque<Letter>,
    restored: Option<Box<Restored>>,
    /// Attempts from a stored checkpoint and the last id they apply to, until that message has been read.
    restored_attempts: Option<(u32, MessageId)>,
    next_call: CallId,
    calls: u32,
    /// Calls whose messages are not pending: redeliveries, and those that started before a seek.
    pub(super) untracked_calls: u32,
    redeliveries: Redeliveries,
    /// A rescan waits for the calls in flight. True if it repeats finished messages.
    pub(super) rescan: Option<bool>,
    /// The last of the messages that a worker gave back, and their number. They may be slow, so they are spread over all connections.
    pub(super) given_back: Option<(MessageId, u32)>,
    /// A reload has happened since the last call, so sending comes before another.
    has_reloaded: bool,
}

impl Delivery {
    pub fn new(options: &SubscriptionOptions, can_dead_letter: bool, start: Checkpoint, progress: Progress, seed: u64) -> Self {
        let mut delivery = Self {
            policy: OrderingPolicy::new(options),
            max_attempts: options.max_attempts,
            on_poison: options.on_poison,
            can_dead_letter,
            pending: Pending::new(Position { id: start.id, number: start.number }),
            retry: RetryState::new(options, seed),
            probe: Probe::default(),
            letters: VecDeque::new(),
            restored: None,
            restored_attempts: None,
            next_call: 0,
            calls: 0,
            untracked_calls: 0,
            redeliveries: Redeliveries::default(),
            rescan: None,
            given_back: None,
            has_reloaded: false,
        };
        delivery.restart(start, progress);
        delivery
    }

    pub fn handle(&mut self, event: Event<'_>, now: Instant) -> Option<Effect> {
        let lost = |count| (count > 0).then_some(Effect::Lost(count));
        let mut effect = None;
        match event {
            Event::Read(chunk) => {
                self.append(chunk);
                self.probe.on_read(|| self.policy.has_untried(self.pending.runs()), |n| now + self.retry.outage_delay(n), now);
            }
            Event::Reloaded { from, chunk } => {
                self.has_reloaded = true;
                effect = lost(self.pending.unpark(from, &chunk, self.policy.unpark_limit()) + self.pending.reload(from, chunk));
            }
            Event::Completed { call, reply, ids, error } => effect = self.complete(call, reply, ids, error, now),
            Event::Acknowledged { call, count, ids } => self.finish_first(call, count, ids),
            Event::DeadLettered(id) => {
                self.letters.retain(|letter| letter.id != id);
                self.pending.finish_dead_letter(id);
                self.retry.reset();
            }
            Event::DeadLettersDelayed => self.pending.set_aside(),
            Event::Expired(below) => {
                let is_in_use = |run: &Run| matches!(run.state, MessageState::InFlight(_) | MessageState::DeadLettering);
                effect = lost(self.pending.finish(|run| run.last < below && !is_in_use(run)));
                self.runs_where(|run| run.first < below).for_each(|run| run.body = None);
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
                self.retry.reset();
                self.pending.runs_mut().iter_mut().for_each(|run| run.wake_once(|wake| &mut wake.on_recovery));
            }
            Event::Reconfigured(options) => self.reconfigure(options, now),
            Event::Evict => self.pending.runs_mut().iter_mut().for_each(|run| run.body = None),
        }
        if self.rescan.is_some() && self.calls == 0 {
            self.restart(self.checkpoint(), self.progress());
        } else if self.pending.runs().is_empty() {
            self.retry.reset();
            self.probe = Probe::default();
        } else if let Some(threshold) = self.policy.park_threshold() {
            self.pending.park(threshold);
        }
        self.pending.shrink();
        effect
    }

    /// Reading stops at this many runs, which must not be 0. Runs beyond a lower limit stay until they are finished.
    pub fn limit_runs(&mut self, max_runs: u32) {
        self.policy = self.policy.with_max_runs(max_runs);
        if let Some(threshold) = self.policy.park_threshold().filter(|_| self.calls == 0 && self.room() == 0) {
            self.pending.park(threshold);
        }
    }

    /// The next step toward a call. `can_read`: the partition may have unread messages.
    pub fn poll(&mut self, mut capacity: Capacity, can_read: bool, now: Instant) -> Option<Action> {
        if !self.can_call() {
            return None;
        }
        let head = self.next_head(now);
        if let Some((_, run)) = head.filter(|(_, run)| run.body.is_none()) {
            let messages = capacity.messages.min(self.retry.batch_limit(run));
            return Some(Action::Reload(run.first..=self.policy.reach(self.pending.runs(), run, messages)));
        }
        if (head.is_none() || !self.has_reloaded)
            && let Some(ids) = self.pending.to_unpark(self.policy.unpark_limit())
        {
            return Some(Action::Reload(ids));
        }
        if head.is_none() && self.restored.is_some() {
            capacity.messages = capacity.messages.max(RESTORE_READ);
        }
        match if can_read { self.wanted(head.map(|(_, run)| run), capacity, now) } else { 0 } {
            0 => self.start_call(head?.0, capacity, now).map(Action::Send),
            messages => Some(Action::Read(messages)),
        }
    }

    /// Whether `poll` would return an action.
    pub fn has_work(&self, can_read: bool, now: Instant) -> bool {
        let smallest = Capacity { messages: 1, bytes: 1, connections: 1 };
        self.can_call()
            && (self.next_head(now).is_some()
                || (can_read && self.wanted(None, smallest, now) > 0)
                || self.pending.to_unpark(self.policy.unpark_limit()).is_some())
    }

    /// When the next backoff ends.
    pub fn next_deadline(&self, now: Instant) -> Option<Instant> {
        self.pending
            .runs()
            .iter()
            .filter_map(|run| self.retry.not_before(run))
            .chain(self.probe.deadline())
            .filter(|at| *at > now)
            .min()
    }

    pub fn can_call(&self) -> bool {
        self.rescan.is_none() && self.policy.allows_call(self.calls, self.untracked_calls as usize > self.redeliveries.calls())
    }

    /// How many of these dead letters, counted from the first, can be sent now.
    pub fn redeliverable(&self, letters: &StoredSlice) -> u32 {
        match (self.can_call(), self.policy.is_ordered()) {
            (false, _) => 0,
            (true, false) => letters.count,
            (true, true) => self.redeliveries.count_free(letters, self.pending.runs()),
        }
    }

    /// Starts a call that does not affect the checkpoint.
    pub fn start_redelivery(&mut self, slice: StoredSlice) -> Request {
        self.untracked_calls += 1;
        let call = self.new_call();
        self.redeliveries.begin(call, &slice);
        Request { call, slices: vec![slice], ..Request::default() }
    }

    /// The dead letters to store, oldest first.
    pub const fn letters(&self) -> &VecDeque<Letter> {
        &self.letters
    }

    /// The letters that can be stored in any order. Only a letter that was set aside can be followed by one that depends on it.
    pub fn independent_letters(&self) -> impl Iterator<Item = &Letter> {
        self.letters.iter().take(if self.policy.is_ordered() && !self.pending.aside().is_empty() { 1 } else { usize::MAX })
    }

    /// The message that [`skip`](Self::skip) applies to: the oldest one that has led an unsuccessful call.
    /// The `expected` message takes precedence if it is blocked.
    pub fn skippable(&self, expected: Option<MessageId>) -> Option<MessageId> {
        let blocked = expected.and_then(|id| self.pending.run_of(id)).filter(|run| run.state == MessageState::Blocked);
        blocked.or_else(|| self.pending.runs().iter().find(|run| run.trouble.is_some())).map(|run| run.first)
    }

    /// Dead-letters that message, unless a call in flight consumes it.
    pub fn skip(&mut self, id: MessageId) {
        let Some(run) = self.pending.runs_mut().iter_mut().find(|run| run.first == id) else { return };
        match run.state {
            MessageState::InFlight(_) => run.trouble.get_or_insert_default().must_skip = true,
            MessageState::DeadLettering => {}
            _ => self.letters.push_back(condemn(run, SKIPPED)),
        }
    }

    /// The checkpoint to store. `began` and `version` are not set.
    pub fn checkpoint(&self) -> Checkpoint {
        let Position { id, number } = self.pending.checkpoint();
        let is_oldest = |run: &&Run| run.attempts() > 0 && !self.pending.parked().holds(run.first, None);
        let oldest = self.pending.runs().first().filter(is_oldest);
        let (attempts, attempts_to) = oldest.map(|run| (run.attempts(), run.last)).or(self.restored_attempts).unzip();
        Checkpoint { number, attempts: attempts.unwrap_or(0), attempts_to, ..Checkpoint::at(id) }
    }

    /// What to store with the checkpoint.
    pub fn progress(&self) -> Progress {
        if self.rescan == Some(true) { Progress::default() } else { self.view().progress() }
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
        View { policy: self.policy, pending: &self.pending, retry: &self.retry, restored: self.restored.as_deref() }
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

    fn next_head(&self, now: Instant) -> Option<(usize, &Run)> {
        let heads = self.policy.heads(self.pending.runs());
        self.retry.choose(heads.filter(|(_, run)| self.retry.is_due(run, now) && !self.redeliveries.holds(run.key)))
    }

    fn append(&mut self, mut chunk: Chunk) {
        chunk.slices = self.policy.split_by_key(chunk.slices);
        if let Some(mut restored) = self.restored.take() {
            chunk.slices = restored.split(chunk.slices);
            self.pending.append(chunk, |slice| (!restored.skip(slice)).then(|| self.policy.key(slice)));
            let letters = self.letters.len();
            for run in self.pending.runs_mut().iter_mut().filter(|run| self.can_dead_letter && restored.is_dead(run.first)) {
                self.letters.push_back(condemn(run, "it failed while the dead-letter queue was unavailable"));
            }
            if self.letters.len() > letters {
                self.pending.set_aside();
            }
            self.restored = Some(restored).filter(|restored| restored.end() > self.pending.end().id);
        } else {
            self.pending.append(chunk, |slice| Some(self.policy.key(slice)));
        }
        let Some((attempts, last)) = self.restored_attempts else { return };
        self.pending.split_to_fit(0, 1, usize::MAX);
        if let Some(run) = self.pending.runs_mut().first_mut().filter(|run| run.first <= last) {
            let trouble = run.trouble.get_or_insert_default();
            (trouble.attempts, trouble.suspicion.failures, trouble.is_isolated) = (attempts, attempts, true);
            (run.history, self.restored_attempts) = (History::Suspect, None);
        } else if self.pending.end().id >= last {
            self.restored_attempts = None;
        }
    }

    pub(super) fn new_call(&mut self) -> CallId {
        self.calls += 1;
        self.next_call += 1;
        self.next_call
    }

    fn start_call(&mut self, head: usize, mut capacity: Capacity, now: Instant) -> Option<Request> {
        let run = self.pending.runs().get(head)?;
        let (attempts, suspicion, is_suspect) = (run.attempts(), run.suspicion(), run.history == History::Suspect);
        capacity.messages = capacity.messages.min(self.retry.batch_limit(run));
        if let Some((_, count)) = self.given_back.filter(|(last, _)| run.first <= *last) {
            capacity.messages = capacity.messages.min(count.div_ceil(capacity.connections));
        }
        let selected = self.policy.select(&mut self.pending, head, capacity, |run| {
            !run.is_isolated()
                && (run.history == History::Suspect) == is_suspect
                && self.retry.is_due(run, now)
                && !self.redeliveries.holds(run.key)
        });
        let slices = Vec::with_capacity(selected.len());
        let mut request = Request { call: self.new_call(), slices, attempts, suspicion, gaps: Vec::new() };
        self.retry.on_call(self.pending.runs().get(head)?, request.call);
        let mut next_offset = 0;
        for index in selected {
            let run = self.pending.runs_mut().get_mut(index)?;
            let slice = StoredSlice { bytes: run.body.take()?, count: run.count, first: run.first, last: run.last };
            match request.slices.last() {
                None => run.key_name = self.policy.key_name(&slice),
                Some(previous) if run.offset != next_offset => request.gaps.push(previous.last.successor()..=run.start.id),
                Some(_) => {}
            }
            next_offset = run.offset + u64::from(run.count);
            run.state = MessageState::InFlight(request.call);
            request.slices.push(slice);
        }
        self.has_reloaded = false;
        Some(request)
    }

    fn complete(&mut self, call: CallId, reply: Reply, ids: &[MessageId], error: &str, now: Instant) -> Option<Effect> {
        let in_call = move |run: &Run| run.state == MessageState::InFlight(call);
        self.calls -= 1;
        self.retry.end_call(call);
        let Some(history) = self.pending.runs().iter().find(|run| in_call(run)).map(|run| run.history) else {
            self.untracked_calls -= 1;
            self.redeliveries.end(call);
            return None;
        };
        let mut effect = None;
        if matches!(reply, Reply::Busy { .. } | Reply::Deferred(_) | Reply::Failed(_)) {
            self.probe.on_failure(|n| now + self.retry.outage_delay(n));
        }
        // What becomes of the messages that are still in flight after the reply has been applied.
        let (state, history) = match reply {
            Reply::All => {
                self.retry.on_success(history);
                self.probe.on_success();
                self.pending.finish(in_call);
                return None;
            }
            Reply::First(count) => {
                self.finish_first(call, count, ids);
                (MessageState::Ready, History::Clean)
            }
            Reply::Busy { has_evidence } => self.defer(ids, has_evidence, now).unwrap_or((MessageState::Ready, History::Clean)),
            Reply::Deferred(wait) => {
                self.pending.isolate_first(ids).into_iter().for_each(|run| run.postpone(wait, now));
                (MessageState::Ready, History::Clean)
            }
            Reply::Rejected | Reply::Failed(_) => {
                effect = self.fail_first(reply, ids, error, now);
                (MessageState::Ready, if reply == Reply::Rejected { History::Clean } else { History::Suspect })
            }
            Reply::Inconclusive => (MessageState::Ready, History::Clean),
        };
        for run in self.pending.runs_mut() {
            if in_call(run) {
                (run.state, run.history) = (state, run.history.max(history));
            }
            let has_ended = !matches!(run.state, MessageState::InFlight(_) | MessageState::DeadLettering);
            if has_ended && run.trouble.as_ref().is_some_and(|trouble| trouble.must_skip) {
                self.letters.push_back(condemn(run, SKIPPED));
            }
        }
        effect
    }

    fn finish_first(&mut self, call: CallId, count: u32, ids: &[MessageId]) {
        let in_call = |run: &Run| run.state == MessageState::InFlight(call);
        if self.pending.runs().iter().any(in_call) {
            self.retry.reset();
            self.probe.on_success();
            self.pending.split_call(ids, count);
            self.pending.finish(|run| in_call(run) && ids.get(count as usize).is_some_and(|next| run.last < *next));
        }
    }

    /// Applies a busy reply. It may be about one message, so a batch that keeps getting it is split if the others could overtake.
    fn defer(&mut self, ids: &[MessageId], has_evidence: bool, now: Instant) -> Option<(MessageState, History)> {
        let run = self.pending.isolate_first(ids)?;
        let trouble = run.trouble.get_or_insert_default();
        let backoff = self.retry.on_busy(trouble, has_evidence, now);
        if !self.policy.allows_overtaking() || (trouble.deferrals == 1 && run.history != History::Suspect) {
            return Some((backoff, History::Deferred));
        }
        self.retry.isolate(trouble);
        Some((backoff, History::Suspect))
    }

    /// Applies a failure to the first message of a call. Unless rejected, a message is only poison once it has failed alone.
    fn fail_first(&mut self, reply: Reply, ids: &[MessageId], error: &str, now: Instant) -> Option<Effect> {
        let run = self.pending.isolate_first(ids)?;
        run.history = History::Suspect;
        let trouble = run.trouble.get_or_insert_default();
        if let Reply::Failed(failure) = reply {
            run.state = self.retry.on_failure(trouble, failure, now);
            if !failure.is_attempt || ids.len() > 1 || trouble.attempts < self.max_attempts {
                return None;
            }
        } else {
            trouble.attempts = trouble.attempts.saturating_add(1);
        }
        let was_rejected = reply == Reply::Rejected;
        if self.can_dead_letter && (was_rejected || self.on_poison == OnPoison::DeadLetter) {
            self.letters.push_back(condemn(run, error));
            (!was_rejected).then_some(Effect::Poison)
        } else {
            run.state = MessageState::Blocked;
            Some(Effect::Blocked(run.first))
        }
    }

    fn restart(&mut self, to: Checkpoint, progress: Progress) {
        self.pending = Pending::new(Position { id: to.id, number: to.number });
        self.restored = Restored::new(progress);
        self.restored_attempts = (to.attempts > 0).then(|| (to.attempts, to.attempts_to.unwrap_or(MessageId::MAX)));
        self.untracked_calls = self.calls;
        (self.rescan, self.given_back) = (None, None);
        self.letters.clear();
        self.retry.reset();
    }

    fn resume(&mut self) {
        self.restored_attempts = None;
        self.retry.reset();
        for run in self.runs_where(|run| run.state != MessageState::DeadLettering) {
            (run.trouble, run.history) = (None, History::Clean);
            if !matches!(run.state, MessageState::InFlight(_)) {
                run.state = MessageState::Ready;
            }
        }
    }

    /// New options may shorten a backoff or unblock a message, but cause no extra attempt otherwise.
    fn reconfigure(&mut self, options: &SubscriptionOptions, now: Instant) {
        (self.policy, self.max_attempts, self.on_poison) =
            (OrderingPolicy::new(options), options.max_attempts, options.on_poison);
        self.retry.reconfigure(options);
        self.probe = Probe::default();
        for run in self.pending.runs_mut().iter_mut().filter(|run| !run.is_postponed()) {
            let failures = run.trouble.as_ref().map_or(0, |trouble| trouble.suspicion.failures.max(trouble.deferrals));
            match &mut run.state {
                MessageState::Backoff { until, .. } => *until = (*until).min(now + self.retry.delay(failures)),
                MessageState::Blocked if self.can_dead_letter && self.on_poison == OnPoison::DeadLetter => {
                    run.state = MessageState::Ready;
                }
                _ => {}
            }
        }
    }
}

fn condemn(run: &mut Run, error: &str) -> Letter {
    run.state = MessageState::DeadLettering;
    Letter { id: run.first, attempts: run.trouble.get_or_insert_default().attempts, error: error.to_owned() }
}
