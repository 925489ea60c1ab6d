//! The state transitions.

use hqueue_metadata::{Checkpoint, OnPoison, SubscriptionOptions};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::ordering::OrderingPolicy;
use super::pending::{Chunk, History, MessageState, Pending, Position, Run};
use super::retry::RetryState;
use super::{Action, CallId, Capacity, Effect, Event, Obstacle, Reply, Request};

#[derive(Debug)]
pub struct Delivery {
    policy: OrderingPolicy,
    max_attempts: u32,
    on_poison: OnPoison,
    /// False for subscribers of a dead-letter queue.
    can_dead_letter: bool,
    pending: Pending,
    retry: RetryState,
    /// Attempts from a stored checkpoint and the last id they apply to, until that message has been read.
    restored: Option<(u32, MessageId)>,
    next_call: CallId,
    calls: u32,
    /// Calls whose messages are not pending: redeliveries, and those that started before a seek.
    untracked_calls: u32,
    must_rescan: bool,
}

impl Delivery {
    pub fn new(options: &SubscriptionOptions, can_dead_letter: bool, start: Checkpoint, seed: u64) -> Self {
        let mut delivery = Self {
            policy: OrderingPolicy::new(options),
            max_attempts: options.max_attempts,
            on_poison: options.on_poison,
            can_dead_letter,
            pending: Pending::new(Position { id: start.id, number: start.number }),
            retry: RetryState::new(options, seed),
            restored: None,
            next_call: 0,
            calls: 0,
            untracked_calls: 0,
            must_rescan: false,
        };
        delivery.seek(start);
        delivery
    }

    pub fn handle(&mut self, event: Event<'_>, now: Instant) -> Option<Effect> {
        let mut effect = None;
        match event {
            Event::Read(chunk) => self.append(chunk),
            Event::Reloaded { from, chunk } => {
                effect = Some(self.pending.reload(from, chunk)).filter(|n| *n > 0).map(Effect::Lost)
            }
            Event::Completed { call, reply, ids } => effect = self.complete(call, reply, ids, now),
            Event::Acknowledged { call, count, ids } => self.finish_first(call, count, ids),
            Event::DeadLettered(id) => {
                self.pending.finish(|run| run.first == id && run.state == MessageState::DeadLettering);
                self.retry.reset();
            }
            Event::DeadLetterDenied(id) => {
                let state = MessageState::Backoff { until: self.retry.on_outage(now), unanswered: false };
                self.runs_where(|run| run.first == id).for_each(|run| run.state = state);
            }
            Event::Seek(to) => self.seek(to),
            Event::Rescan => self.must_rescan = true,
            Event::Renumbered(number) => self.pending.set_checkpoint_number(number),
            Event::Resume => self.resume(),
            Event::EndpointsChanged => self
                .runs_where(|run| matches!(run.state, MessageState::Backoff { unanswered: true, .. }))
                .for_each(|run| run.state = MessageState::Ready),
            Event::Reconfigured(options) => self.reconfigure(options, now),
            Event::Evict => self.pending.runs_mut().iter_mut().for_each(|run| run.body = None),
        }
        if self.must_rescan && self.calls == 0 {
            self.seek(self.checkpoint());
        } else if self.pending.runs().is_empty() {
            self.retry.reset();
        }
        effect
    }

    /// The next step toward a call. `can_read`: the partition may have unread messages.
    pub fn poll(&mut self, capacity: Capacity, can_read: bool, now: Instant) -> Option<Action> {
        if !self.can_call() {
            return None;
        }
        let head = self.next_head(now);
        if let Some((_, run)) = head.filter(|(_, run)| run.body.is_none()) {
            let messages = capacity.messages.min(self.retry.batch_limit(run));
            return Some(Action::Reload(run.first..=self.policy.reach(self.pending.runs(), run, messages)));
        }
        match if can_read { self.policy.wanted(&self.pending, head.map(|(_, run)| run), capacity) } else { 0 } {
            0 => self.start_call(head?.0, capacity, now).map(Action::Send),
            messages => Some(Action::Read(messages)),
        }
    }

    /// Whether `poll` would return an action.
    pub fn has_work(&self, can_read: bool, now: Instant) -> bool {
        let smallest = Capacity { messages: 1, bytes: 1, connections: 1 };
        self.can_call() && (self.next_head(now).is_some() || (can_read && self.policy.wanted(&self.pending, None, smallest) > 0))
    }

    /// When the next backoff ends.
    pub fn next_deadline(&self, now: Instant) -> Option<Instant> {
        self.pending.runs().iter().filter_map(|run| self.retry.not_before(run)).filter(|at| *at > now).min()
    }

    pub fn can_call(&self) -> bool {
        !self.must_rescan && self.policy.allows_call(self.calls, self.untracked_calls > 0)
    }

    pub fn can_redeliver(&self) -> bool {
        self.policy.allows_call(self.calls, true)
    }

    /// Starts a call that does not affect the checkpoint.
    pub fn start_redelivery(&mut self, slice: StoredSlice) -> Request {
        self.untracked_calls += 1;
        Request { call: self.new_call(), slices: vec![slice], attempts: 0, gaps: Vec::new() }
    }

    /// The progress to store. `began` and `version` are not set.
    pub fn checkpoint(&self) -> Checkpoint {
        let Position { id, number } = self.pending.checkpoint();
        let oldest = self.pending.runs().first().filter(|run| run.attempts > 0);
        let (attempts, attempts_to) = oldest.map(|run| (run.attempts, run.last)).or(self.restored).unzip();
        Checkpoint { number, attempts: attempts.unwrap_or(0), attempts_to, ..Checkpoint::at(id) }
    }

    /// Where the next read starts.
    pub const fn read_position(&self) -> Position {
        self.pending.end()
    }

    pub fn loaded_bytes(&self) -> usize {
        self.pending.runs().iter().map(Run::loaded_bytes).sum()
    }

    /// How many more messages may be read before the oldest pending one is finished.
    pub fn span_left(&self) -> u32 {
        if self.must_rescan { 0 } else { self.policy.span_left(&self.pending) }
    }

    pub fn is_finished(&self, id: MessageId) -> bool {
        id <= self.pending.end().id && self.run_of(id).is_none()
    }

    /// Every obstacle, oldest first.
    pub fn obstacles(&self, now: Instant) -> impl Iterator<Item = Obstacle> {
        self.pending.runs().iter().filter_map(move |run| self.as_obstacle(run, now))
    }

    /// The obstacle that delays a message, which may be the message itself.
    pub fn obstacle_for(&self, id: MessageId, now: Instant) -> Option<Obstacle> {
        self.as_obstacle(self.policy.head_for(self.pending.runs(), self.run_of(id))?, now)
    }

    fn as_obstacle(&self, run: &Run, now: Instant) -> Option<Obstacle> {
        let wait = self.retry.not_before(run).filter(|at| *at > now).map(|at| at - now);
        let is_deferred = run.history == History::Deferred;
        (run.attempts > 0 || is_deferred || wait.is_some()).then(|| Obstacle {
            id: run.first,
            state: run.state,
            attempts: run.attempts,
            is_deferred,
            wait,
            key: run.key_name.clone(),
        })
    }

    fn run_of(&self, id: MessageId) -> Option<&Run> {
        let runs = self.pending.runs();
        runs.get(runs.partition_point(|run| run.last < id)).filter(|run| run.first <= id)
    }

    fn runs_where(&mut self, matches: impl Fn(&Run) -> bool) -> impl Iterator<Item = &mut Run> {
        self.pending.runs_mut().iter_mut().filter(move |run| matches(run))
    }

    fn next_head(&self, now: Instant) -> Option<(usize, &Run)> {
        self.retry.choose(self.policy.heads(self.pending.runs()).filter(|(_, run)| self.retry.is_due(run, self.calls, now)))
    }

    fn append(&mut self, mut chunk: Chunk) {
        chunk.slices = self.policy.split_by_key(chunk.slices);
        self.pending.append(chunk, |slice| self.policy.key(slice));
        let Some((attempts, last)) = self.restored else { return };
        self.pending.split_to_fit(0, 1, usize::MAX);
        if let Some(run) = self.pending.runs_mut().first_mut().filter(|run| run.first <= last) {
            (run.attempts, run.history, self.restored) = (attempts, History::Suspect, None);
        } else if self.pending.end().id >= last {
            self.restored = None;
        }
    }

    fn new_call(&mut self) -> CallId {
        self.calls += 1;
        self.next_call += 1;
        self.next_call
    }

    fn start_call(&mut self, head: usize, mut capacity: Capacity, now: Instant) -> Option<Request> {
        let run = self.pending.runs().get(head)?;
        let (attempts, is_suspect) = (run.attempts, run.history == History::Suspect);
        capacity.messages = capacity.messages.min(self.retry.batch_limit(run));
        let selected = self.policy.select(&mut self.pending, head, capacity, |run| {
            run.attempts == 0 && (run.history == History::Suspect) == is_suspect && self.retry.is_due(run, self.calls, now)
        });
        let mut request =
            Request { call: self.new_call(), slices: Vec::with_capacity(selected.len()), attempts, gaps: Vec::new() };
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
        Some(request)
    }

    fn complete(&mut self, call: CallId, reply: Reply, ids: &[MessageId], now: Instant) -> Option<Effect> {
        let in_call = move |run: &Run| run.state == MessageState::InFlight(call);
        self.calls -= 1;
        let Some(history) = self.pending.runs().iter().find(|run| in_call(run)).map(|run| run.history) else {
            self.untracked_calls -= 1;
            return None;
        };
        let mut effect = None;
        // What becomes of the messages that are still in flight after the reply has been applied.
        let (state, history) = match reply {
            Reply::All => {
                self.retry.on_success(history);
                self.pending.finish(in_call);
                return None;
            }
            Reply::First(count) => {
                self.finish_first(call, count, ids);
                (MessageState::Ready, History::Clean)
            }
            Reply::Busy => (MessageState::Backoff { until: self.retry.on_busy(now), unanswered: false }, History::Deferred),
            Reply::Rejected | Reply::Failed { .. } => {
                effect = self.charge_first(reply, ids, now);
                (MessageState::Ready, if reply == Reply::Rejected { History::Clean } else { History::Suspect })
            }
            Reply::Inconclusive => (MessageState::Ready, History::Clean),
        };
        self.runs_where(in_call).for_each(|run| (run.state, run.history) = (state, run.history.max(history)));
        effect
    }

    fn finish_first(&mut self, call: CallId, count: u32, ids: &[MessageId]) {
        let in_call = |run: &Run| run.state == MessageState::InFlight(call);
        if self.pending.runs().iter().any(in_call) {
            self.retry.reset();
            self.pending.split_call(ids, count);
            self.pending.finish(|run| in_call(run) && ids.get(count as usize).is_some_and(|next| run.last < *next));
        }
    }

    /// Charges an attempt to the first message of a call. Unless rejected, a message is only poison once it has failed alone.
    fn charge_first(&mut self, reply: Reply, ids: &[MessageId], now: Instant) -> Option<Effect> {
        let index = self.pending.split_call(ids, 1)?;
        let run = self.pending.runs_mut().get_mut(index)?;
        (run.attempts, run.history) = (run.attempts.saturating_add(1), History::Suspect);
        if let Reply::Failed { unanswered, is_outage } = reply {
            let until = if is_outage { self.retry.on_outage(now) } else { self.retry.on_failure(run.attempts, now) };
            if ids.len() > 1 || run.attempts < self.max_attempts {
                run.state = MessageState::Backoff { until, unanswered };
                return None;
            }
        }
        let was_rejected = reply == Reply::Rejected;
        if self.can_dead_letter && (was_rejected || self.on_poison == OnPoison::DeadLetter) {
            run.state = MessageState::DeadLettering;
            Some(Effect::DeadLetter { id: run.first, attempts: run.attempts, was_rejected })
        } else {
            run.state = MessageState::Blocked;
            Some(Effect::Blocked(run.first))
        }
    }

    fn seek(&mut self, to: Checkpoint) {
        self.pending = Pending::new(Position { id: to.id, number: to.number });
        self.restored = (to.attempts > 0).then(|| (to.attempts, to.attempts_to.unwrap_or(MessageId::MAX)));
        self.untracked_calls = self.calls;
        self.must_rescan = false;
        self.retry.reset();
    }

    fn resume(&mut self) {
        self.restored = None;
        self.retry.reset();
        for run in self.runs_where(|run| run.state != MessageState::DeadLettering) {
            (run.attempts, run.history) = (0, History::Clean);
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
        for run in self.pending.runs_mut() {
            match &mut run.state {
                MessageState::Backoff { until, .. } => *until = (*until).min(now + self.retry.delay(run.attempts)),
                MessageState::Blocked if self.can_dead_letter && self.on_poison == OnPoison::DeadLetter => {
                    run.state = MessageState::Ready;
                }
                _ => {}
            }
        }
    }
}
