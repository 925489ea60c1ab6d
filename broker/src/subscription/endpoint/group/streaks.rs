//! Keeps the streaks of a subscriber and its tasks in step with the partitions, their checkpoints and the other brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use hqueue_delivery::{AttemptLimit, Event, FailureCause, ReportedLetter, TopicId, Verdict, judge};
use hqueue_metadata::{Progress, SubscriptionConfig};
use parking_lot::MutexGuard;
use tokio::time::Instant;

use super::{Batch, Endpoint, EndpointGroup, Inner, Source};
use crate::subscription::health::{Evidence, FailureStreak, Place, TaskHealth};
use crate::subscription::report::Reporter;
use crate::subscription::transport::Reach;

impl EndpointGroup {
    pub fn reconfigure(&self, options: &SubscriptionConfig) {
        let mut inner = self.inner.lock();
        inner.limit = AttemptLimit::of_subscriber(options.max_attempts);
        inner.tasks.reconfigure(options);
        drop(inner);
        self.with_all_streaks(|streak| streak.set_limit(options.max_dead_in_a_row));
    }

    /// Lets the failures of other partitions take this one's jobs into account, even before it has a failure of its own.
    pub fn add_partition(&self, source: &Arc<dyn Source>) {
        let mut inner = self.inner.lock();
        if inner.tasks.is_enabled() {
            inner.counted.insert(source.partition(), Arc::downgrade(source));
        }
    }

    /// Continues the streaks that were stored with a partition's checkpoint.
    pub fn restore(&self, source: &Arc<dyn Source>, dead_in_a_row: u32, dead_by_task: &BTreeMap<u64, u32>) {
        let mut inner = self.inner.lock();
        inner.streak.restore(source.partition(), dead_in_a_row, Instant::now());
        inner.tasks.restore(source.partition(), dead_by_task, Instant::now());
        inner.await_success(source);
    }

    /// Continues the streaks with a dead letter that the partition's former owner may not have stored in them.
    pub fn count_reported_letter(&self, source: &Arc<dyn Source>, letter: ReportedLetter) {
        let now = Instant::now();
        let mut inner = self.inner.lock();
        if let Some(task) = letter.task {
            inner.tasks.update(task, |health| {
                health.streak.add_dead_letter(source.partition(), now);
                health.on_failed(source.partition(), now);
            });
        }
        if letter.counts_for_subscriber {
            inner.streak.add_dead_letter(source.partition(), now);
        }
        inner.await_success(source);
        tell_sources(inner);
    }

    /// Fills in the numbers that are stored with a partition's checkpoint.
    pub fn describe_streaks(&self, partition: i16, progress: &mut Progress) {
        let inner = self.inner.lock();
        progress.dead_in_a_row = inner.streak.dead_in(partition);
        progress.dead_by_task = inner.tasks.dead_in(partition);
    }

    /// Leaves a partition's count to its next owner.
    pub fn forget(&self, partition: i16) {
        self.with_all_streaks(|streak| streak.forget(partition));
        self.inner.lock().counted.remove(&partition);
    }

    /// Dead-lettering is suspended.
    pub fn is_failing(&self) -> bool {
        self.inner.lock().streak.is_failing()
    }

    /// Changes the streak, and logs if the subscription has started failing.
    pub fn with_streak<T>(&self, change: impl FnOnce(&mut FailureStreak) -> T) -> T {
        let mut inner = self.inner.lock();
        let result = change(&mut inner.streak);
        let is_failing = inner.streak.is_failing();
        let dead_letters = inner.streak.dead();
        if !std::mem::replace(&mut inner.is_reported, is_failing) && is_failing {
            let reason = self.reporter.last_logged_error();
            tracing::warn!(
                queue = self.reporter.queue,
                subscriber = self.reporter.name,
                dead_letters,
                event = "subscription_failing",
                "failing: so many dead letters in a row that dead-lettering is suspended until a message is consumed; last error: {reason}"
            );
        }
        tell_sources(inner);
        result
    }

    pub fn with_task_streak<T>(&self, task: TopicId, change: impl FnOnce(&mut FailureStreak) -> T) -> T {
        let mut inner = self.inner.lock();
        let result = inner.tasks.update(task, |health| change(&mut health.streak));
        tell_sources(inner);
        result
    }

    fn with_all_streaks(&self, change: impl Fn(&mut FailureStreak)) {
        self.inner.lock().tasks.update_streaks(&change);
        self.with_streak(change);
    }

    /// The task whose evidence and streak apply to a failure of this batch.
    pub fn judged_task(&self, batch: &Batch) -> Option<TopicId> {
        batch.first_task().filter(|_| self.inner.lock().tasks.is_enabled())
    }

    /// Whether both the endpoint and the task have had a success since this time.
    pub fn has_evidence(&self, endpoint: &Endpoint, task: Option<TopicId>, since: Option<Instant>) -> bool {
        let inner = self.inner.lock();
        let has_task_worked = task.is_none_or(|task| inner.tasks.get(task).is_some_and(|health| health.has_worked(since)));
        has_task_worked && endpoint.scheduler().health.has_worked(since)
    }

    /// The verdict if the handler fails on this batch, as far as its push can know that.
    pub fn foresee(&self, source: &dyn Source, batch: &Batch, options: &SubscriptionConfig) -> Verdict {
        let mut facts = batch.facts(FailureCause::HandlerError, options);
        // The subscriber's streak is known only after the failure, when the other brokers have been asked.
        facts.subscriber.has_place = true;
        if judge(facts) == Verdict::Final
            && facts.needs_grounds()
            && let Some(task) = self.judged_task(batch)
        {
            let place = (source.partition(), batch.first);
            let grounds =
                |health: &TaskHealth| health.grounds_before_push(place, batch.suspicion, batch.attempts, Instant::now());
            facts.task = self.inner.lock().tasks.get(task).map(grounds);
            facts.holds_up_others = self.holds_up_others(source, batch, task);
        }
        judge(facts)
    }

    /// Whether giving up the first job of this batch could let other jobs succeed, although its task seems to have an outage.
    ///
    /// The failures of a single key do not show an outage. They may be a run of bad jobs, and no other key would ever end the wait.
    pub(super) fn holds_up_others(&self, source: &dyn Source, batch: &Batch, task: TopicId) -> bool {
        if source.holds_up_others(batch.first) {
            return true;
        }
        let is_at_limit = self.inner.lock().tasks.get(task).is_some_and(|health| health.streak.is_failing());
        if !is_at_limit || !source.leads_only_key_of_task(batch.first) {
            return false;
        }
        let partitions: Vec<_> = self.inner.lock().counted.values().filter_map(Weak::upgrade).collect();
        !partitions.iter().any(|other| other.partition() != source.partition() && other.has_lane_of(task))
    }

    /// The tasks whose further failures do not count as attempts.
    pub fn tasks_at_limit(&self) -> BTreeSet<TopicId> {
        let inner = self.inner.lock();
        inner.tasks.at_limit(&inner.streak, Instant::now())
    }

    /// Also logs if the task, which comes with its name, has started failing alone.
    pub(super) fn count_dead_letter(&self, place: Place, task: Option<(TopicId, Box<str>)>) {
        self.with_streak(|streak| streak.on_dead_letter(place));
        let Some((task, name)) = task else { return };
        let has_reached_limit = self.with_task_streak(task, |streak| {
            let was_failing = streak.is_failing();
            streak.on_dead_letter(place);
            streak.is_failing() && !was_failing
        });
        if has_reached_limit && !self.is_failing() {
            tracing::warn!(
                queue = self.reporter.queue,
                subscriber = self.reporter.name,
                task = &*name,
                event = "task_outage",
                "a task has so many dead letters in a row that its other jobs wait until one succeeds, unless they hold up another task"
            );
        }
    }

    /// Prepares the streaks for a failure of this source.
    pub(super) fn make_room(&self, source: &Arc<dyn Source>, task: Option<TopicId>, failure: &MutexGuard<'_, ()>) {
        let now = Instant::now();
        let mut inner = self.inner.lock();
        inner.counted.insert(source.partition(), Arc::downgrade(source));
        let own = task.and_then(|task| inner.tasks.get(task)).map(|health| &health.streak);
        let full = own.into_iter().chain([&inner.streak]).filter(|streak| !streak.has_free_place(now));
        let charged = full.flat_map(FailureStreak::charged).collect();
        self.prune(inner, charged, failure);
    }

    /// Frees those of these places whose messages will not be sent again.
    fn prune(&self, inner: MutexGuard<'_, Inner>, places: BTreeSet<Place>, _failure: &MutexGuard<'_, ()>) {
        let charged: Vec<_> =
            places.into_iter().filter_map(|place| Some((place, inner.counted.get(&place.0)?.upgrade()?))).collect();
        drop(inner);
        for (place, _) in charged.iter().filter(|((_, id), source)| !source.is_pending(*id)) {
            let mut inner = self.inner.lock();
            inner.streak.release(*place);
            inner.tasks.update_streaks(|streak| streak.release(*place));
        }
    }

    /// Starts a new count of dead letters in the whole cluster, because an operator has dealt with the failures.
    pub fn end_streak(&self) {
        self.with_all_streaks(|streak| streak.on_success(Instant::now()));
    }

    /// A partition's checkpoint was moved by a seek, by hand or by a pull consumer.
    pub fn on_moved(&self) {
        self.end_streak();
    }

    /// What this broker can tell the others. An attached consumer has another address on each broker, so it is left out.
    pub fn evidence(&self) -> Evidence {
        let failure = self.failure.lock();
        let inner = self.inner.lock();
        let charged = inner.streak.charged().chain(inner.tasks.charged()).collect();
        self.prune(inner, charged, &failure);
        drop(failure);
        let inner = self.inner.lock();
        let now = Instant::now();
        let shared = inner.routes.endpoints().filter(|endpoint| !matches!(endpoint.spec.reach, Reach::Attached));
        let accepted =
            shared.filter_map(|endpoint| Some((endpoint.spec.address.clone(), now - endpoint.scheduler().health.accepted()?)));
        let mut evidence = inner.streak.evidence(accepted.collect(), now);
        inner.tasks.add_evidence(&mut evidence, now);
        evidence
    }

    /// Applies what the other brokers have answered to a question that was sent at `asked`. `is_complete`: they cover all partitions.
    pub fn learn(&self, answers: &[(Arc<str>, Option<Evidence>)], is_complete: bool, asked: Instant) {
        let mut inner = self.inner.lock();
        for endpoint in inner.routes.endpoints() {
            let ages = answers.iter().filter_map(|(_, answer)| answer.as_ref()?.accepted.get(&endpoint.spec.address));
            if let Some(at) = ages.min().and_then(|age| asked.checked_sub(*age)) {
                endpoint.scheduler().health.on_accepted(at);
            }
        }
        let during = asked..Instant::now();
        inner.tasks.update_streaks(|streak| streak.set_complete(is_complete, asked));
        inner.streak.set_complete(is_complete, asked);
        inner.tasks.learn(answers, &during);
        inner.streak.learn(answers, during);
        if inner.streak.last_success() > inner.waiting_since {
            self.recover(inner);
        } else {
            tell_sources(inner);
        }
    }

    /// Whether a call has failed since the last success of the subscriber, or of its task.
    pub fn is_waiting(&self) -> bool {
        let inner = self.inner.lock();
        inner.waiting_since.is_some() || inner.tasks.is_waiting()
    }

    /// Tells the waiting partitions of a success.
    pub(super) fn recover(&self, mut inner: MutexGuard<'_, Inner>) {
        if inner.waiting_since.take().is_none() {
            return tell_sources(inner);
        }
        let has_recovered = !inner.streak.is_failing() && std::mem::take(&mut inner.is_reported);
        let waiting = std::mem::take(&mut inner.waiting);
        tell_sources(inner);
        for source in waiting.values().filter_map(|(source, _)| source.upgrade()) {
            source.notify(Event::Recovered(None));
        }
        if has_recovered {
            let Reporter { queue, name: subscriber, .. } = &*self.reporter;
            tracing::info!(queue, subscriber, "subscription recovered: a message was consumed");
        }
    }
}

impl Inner {
    /// Notes that this source has dead letters in a streak, which the next success ends.
    fn await_success(&mut self, source: &Arc<dyn Source>) {
        self.counted.insert(source.partition(), Arc::downgrade(source));
        self.waiting_since.get_or_insert_with(Instant::now);
        let endpoint = self.routes.of(source.partition());
        let address = endpoint.map(|endpoint| Arc::clone(&endpoint.address)).unwrap_or_default();
        self.waiting.insert(source.partition(), (Arc::downgrade(source), address));
    }
}

/// Releases the lock. Then the partitions whose dead letters in a row have changed write their checkpoints, and those whose tasks
/// have recovered retry.
fn tell_sources(mut inner: MutexGuard<'_, Inner>) {
    let counts = inner.streak.take_changed();
    let tasks = inner.tasks.take_changes();
    if counts.is_empty() && tasks.counts.is_empty() && tasks.recoveries.is_empty() {
        return;
    }
    let source_of = |partition: &i16| inner.counted.get(partition)?.upgrade();
    let changed: Vec<_> = counts.iter().chain(&tasks.counts).filter_map(source_of).collect();
    let recovered: Vec<_> =
        tasks.recoveries.iter().filter_map(|(partition, task)| Some((source_of(partition)?, *task))).collect();
    drop(inner);
    for source in changed {
        source.store_checkpoint();
    }
    for (source, task) in recovered {
        source.notify(Event::Recovered(Some(task)));
    }
}
