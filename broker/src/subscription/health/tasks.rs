//! The evidence and the streak of each task, which a failure has to pass in addition to those of its endpoint and its subscriber.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use hqueue_delivery::{Grounds, Suspicion, TopicId, has_task_outages};
use hqueue_metadata::SubscriptionConfig;
use tokio::time::Instant;

use super::streak::{Evidence, FailureStreak, Place, TaskEvidence};

/// The counts of this many tasks add about 2 KB to a checkpoint. Further tasks start a new count after a restart.
const MAX_STORED: usize = 100;

#[derive(Debug, Default)]
pub struct TaskHealth {
    pub streak: FailureStreak,
    /// The start of the latest call in which one of its jobs succeeded, on any worker.
    accepted: Option<Instant>,
    /// Its first failure since its last success.
    failing_since: Option<Instant>,
    /// The partitions that have had such a failure.
    waiting: BTreeSet<i16>,
}

/// What the partitions have yet to be told.
#[derive(Debug, Default)]
pub struct TaskChanges {
    /// These have to store their numbers of dead letters.
    pub counts: Vec<i16>,
    pub recoveries: Vec<(i16, TopicId)>,
}

/// Healthy tasks have an entry too, because other brokers ask for their successes.
#[derive(Debug, Default)]
pub struct TaskHealths {
    limit: u32,
    is_enabled: bool,
    tasks: BTreeMap<TopicId, TaskHealth>,
    changes: TaskChanges,
}

impl TaskHealth {
    /// Whether there is evidence against a job that last failed at this time.
    pub fn has_worked(&self, since: Option<Instant>) -> bool {
        since.is_some() && self.accepted > since
    }

    /// The grounds on which the push of a job's last attempt may say that a failure is final.
    ///
    /// After a lone success, all jobs that have sat out the outage want the free places at once. Each has to win its place by another
    /// failure, so that none is told of a last attempt which then does not count.
    pub fn grounds_before_push(&self, place: Place, suspicion: Suspicion, attempts: u32, now: Instant) -> Grounds {
        let has_waited = suspicion.failures > attempts.saturating_add(suspicion.losses.into());
        let has_place = self.streak.admits(place, now) && (!has_waited || self.streak.charged().any(|other| other == place));
        Grounds::new(self.has_worked(suspicion.since), has_place)
    }

    /// Notes that a partition waits for the task's next success.
    pub fn on_failed(&mut self, partition: i16, now: Instant) {
        self.failing_since.get_or_insert(now);
        self.waiting.insert(partition);
    }

    pub fn on_consumed(&mut self, started: Instant, now: Instant) {
        self.accepted = self.accepted.max(Some(started));
        self.failing_since = None;
        self.streak.on_success(now);
    }

    fn learn(&mut self, task: TopicId, answers: &[(Arc<str>, Option<Evidence>)], during: Range<Instant>) {
        let mut streaks = Vec::new();
        for (broker, answer) in answers {
            let all = answer.as_ref().map(|answer| answer.tasks.as_slice()).unwrap_or_default();
            let own = all.binary_search_by_key(&task.0, |evidence| evidence.task).ok().and_then(|index| all.get(index));
            self.accepted = self.accepted.max(own.and_then(|own| during.start.checked_sub(own.accepted?)));
            let streak = own.map(|own| own.streak.clone()).unwrap_or_default();
            streaks.push((Arc::clone(broker), answer.is_some().then_some(streak)));
        }
        self.streak.learn(&streaks, during);
        if self.streak.last_success() > self.failing_since {
            self.failing_since = None;
        }
    }

    fn collect_changes(&mut self, task: TopicId, changes: &mut TaskChanges) {
        changes.counts.extend(self.streak.take_changed());
        while self.failing_since.is_none()
            && let Some(partition) = self.waiting.pop_first()
        {
            changes.recoveries.push((partition, task));
        }
    }
}

impl TaskHealths {
    pub fn new(options: &SubscriptionConfig) -> Self {
        let mut tasks = Self::default();
        tasks.reconfigure(options);
        tasks
    }

    pub fn reconfigure(&mut self, options: &SubscriptionConfig) {
        self.limit = options.max_dead_in_a_row;
        self.is_enabled = has_task_outages(options);
    }

    /// Whether the options let tasks have outages of their own.
    pub const fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub fn get(&self, task: TopicId) -> Option<&TaskHealth> {
        self.tasks.get(&task)
    }

    pub fn update<T>(&mut self, task: TopicId, change: impl FnOnce(&mut TaskHealth) -> T) -> T {
        let new = || TaskHealth { streak: FailureStreak::new(self.limit), ..TaskHealth::default() };
        let health = self.tasks.entry(task).or_insert_with(new);
        let result = change(health);
        health.collect_changes(task, &mut self.changes);
        result
    }

    pub fn update_streaks(&mut self, change: impl Fn(&mut FailureStreak)) {
        for (task, health) in &mut self.tasks {
            change(&mut health.streak);
            health.collect_changes(*task, &mut self.changes);
        }
    }

    pub fn take_changes(&mut self) -> TaskChanges {
        std::mem::take(&mut self.changes)
    }

    /// Forgets the healthy tasks that no worker has any more.
    pub fn retain(&mut self, is_declared: impl Fn(TopicId) -> bool) {
        self.tasks.retain(|task, health| health.failing_since.is_some() || !health.streak.is_empty() || is_declared(*task));
    }

    /// Whether some task has failed since its last success.
    pub fn is_waiting(&self) -> bool {
        self.tasks.values().any(|health| health.failing_since.is_some())
    }

    /// The failing tasks whose own streak, or the subscriber's, has no room for another job.
    pub fn at_limit(&self, subscriber: &FailureStreak, now: Instant) -> BTreeSet<TopicId> {
        let failing = self.tasks.iter().filter(|(_, health)| self.is_enabled && health.failing_since.is_some());
        failing.filter(|(_, health)| !health.streak.has_room(now) || !subscriber.has_room(now)).map(|(task, _)| *task).collect()
    }

    /// The jobs of all tasks that were charged and are not known to be finished.
    pub fn charged(&self) -> impl Iterator<Item = Place> + '_ {
        self.tasks.values().flat_map(|health| health.streak.charged())
    }

    /// The numbers that are stored with a partition's checkpoint.
    pub fn dead_in(&self, partition: i16) -> BTreeMap<u64, u32> {
        let counts = self.tasks.iter().map(|(task, health)| (task.0, health.streak.dead_in(partition)));
        counts.filter(|(_, dead)| *dead > 0).take(MAX_STORED).collect()
    }

    /// Continues with those numbers.
    pub fn restore(&mut self, partition: i16, counts: &BTreeMap<u64, u32>, now: Instant) {
        for (task, dead) in counts {
            self.update(TopicId(*task), |health| {
                health.streak.restore(partition, *dead, now);
                health.on_failed(partition, now);
            });
        }
    }

    /// Completes what this broker tells the others.
    pub fn add_evidence(&self, evidence: &mut Evidence, now: Instant) {
        for (task, health) in &self.tasks {
            let streak = health.streak.evidence(BTreeMap::new(), now);
            evidence.tasks.push(TaskEvidence { task: task.0, accepted: health.accepted.map(|at| now - at), streak });
        }
    }

    /// See [`FailureStreak::learn`].
    pub fn learn(&mut self, answers: &[(Arc<str>, Option<Evidence>)], during: &Range<Instant>) {
        for (task, health) in &mut self.tasks {
            health.learn(*task, answers, during.clone());
            health.collect_changes(*task, &mut self.changes);
        }
    }
}
