//! Asks the other owners of a queue what they have seen of a subscription, and for tokens of its rate limit. Without such a limit,
//! nothing is sent while every call succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_coordination::BoxFuture;
use hqueue_delivery::TopicId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::group::EndpointGroup;
use crate::subscription::flow::{Amounts, Lender, Supply};
use crate::subscription::health::{Evidence, FailureStreak, Place};
use crate::subscription::report::Reporter;
use crate::tasks::TaskScope;

/// How long a failed call waits for the answers. It keeps its connection meanwhile.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// A broker that has timed out is left out for this long, so that it does not slow down every retry.
const SILENCE: Duration = Duration::from_secs(10);
/// How often a subscription that waits for a success asks whether another broker has had one.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// It stops asking this long after its last failure, unless it is `failing`.
const WATCH_TIME: Duration = Duration::from_secs(120);

/// The other brokers of a cluster.
pub trait Owners: Debug + Send + Sync {
    /// The names of those that are assigned a partition of this queue.
    fn of(&self, queue: &str) -> BTreeSet<Arc<str>>;

    /// How many of the subscriber's partitions have no complete counts on this broker.
    fn partitions_elsewhere(&self, queue: &str, subscriber: &str) -> u32;

    /// Returns `None` if the broker does not answer.
    fn ask<'a>(&'a self, broker: &'a str, queue: &'a str, subscriber: &'a str) -> BoxFuture<'a, Option<Evidence>>;

    /// Asks the owner that keeps the subscriber's token buckets.
    fn request_tokens<'a>(&'a self, queue: &'a str, subscriber: &'a str, missing: Amounts) -> BoxFuture<'a, Supply>;
}

#[derive(Debug)]
pub struct Inquiry {
    owners: Arc<dyn Owners>,
    group: Arc<EndpointGroup>,
    reporter: Arc<Reporter>,
    /// How many rounds of questions have started.
    rounds: AtomicU64,
    /// When brokers timed out. The lock is held during a round.
    silent: tokio::sync::Mutex<BTreeMap<Arc<str>, Instant>>,
    /// Set while the task of [`watch`](Self::watch) runs.
    watch_until: Mutex<Option<Instant>>,
}

/// Keeps other brokers from taking a place in the [`FailureStreak`] until a failure has been judged.
#[derive(Debug)]
pub(super) struct StreakClaim<'a> {
    group: &'a EndpointGroup,
    /// It has a claim in the subscriber's streak.
    is_common: bool,
    /// It has one in the streak of this task.
    task: Option<TopicId>,
}

impl Drop for StreakClaim<'_> {
    fn drop(&mut self) {
        if self.is_common {
            self.group.with_streak(FailureStreak::end_claim);
        }
        if let Some(task) = self.task {
            self.group.with_task_streak(task, FailureStreak::end_claim);
        }
    }
}

impl Lender for Inquiry {
    fn request(&self, missing: Amounts) -> BoxFuture<'_, Supply> {
        self.owners.request_tokens(&self.reporter.queue, &self.reporter.name, missing)
    }
}

impl Inquiry {
    pub fn new(owners: Arc<dyn Owners>, group: Arc<EndpointGroup>, reporter: Arc<Reporter>) -> Arc<Self> {
        Arc::new(Self { owners, group, reporter, rounds: 0.into(), silent: BTreeMap::new().into(), watch_until: None.into() })
    }

    /// Collects what is needed to judge a failure of this message.
    pub(super) async fn about(&self, place: Place, task: Option<TopicId>) -> StreakClaim<'_> {
        let claim = StreakClaim {
            group: &self.group,
            is_common: self.group.with_streak(|streak| streak.claim(place)),
            task: task.filter(|task| self.group.with_task_streak(*task, |streak| streak.claim(place))),
        };
        self.ask().await;
        claim
    }

    /// Keeps asking in the background until some broker has a success.
    pub fn watch(self: &Arc<Self>, scope: &TaskScope) {
        if self.watch_until.lock().replace(Instant::now() + WATCH_TIME).is_some() {
            return;
        }
        let inquiry = Arc::downgrade(self);
        scope.spawn_until_stop(async move {
            loop {
                sleep(WATCH_INTERVAL).await;
                let Some(inquiry) = inquiry.upgrade().filter(|inquiry| !inquiry.end_watch()) else { return };
                inquiry.ask().await;
            }
        });
    }

    fn end_watch(&self) -> bool {
        let is_needed = |until| self.group.is_failing() || (self.group.is_waiting() && Instant::now() < until);
        self.watch_until.lock().take_if(|until| !is_needed(*until)).is_some()
    }

    /// Waits for a round that starts after this call. Concurrent callers share one.
    async fn ask(&self) {
        let seen = self.rounds.load(SeqCst);
        let mut silent = self.silent.lock().await;
        if self.rounds.compare_exchange(seen, seen + 1, SeqCst, SeqCst).is_err() {
            return;
        }
        let Reporter { queue, name, .. } = &*self.reporter;
        let asked = Instant::now();
        silent.retain(|_, since| asked - *since < SILENCE);
        let questions = self.owners.of(queue).into_iter().map(|broker| {
            let is_silent = silent.contains_key(&broker);
            async move {
                let answer =
                    if is_silent { Ok(None) } else { timeout(ANSWER_TIMEOUT, self.owners.ask(&broker, queue, name)).await };
                (broker, answer)
            }
        });
        let results = join_all(questions).await;
        let mut answers = Vec::new();
        for (broker, answer) in results {
            if answer.is_err() {
                silent.insert(Arc::clone(&broker), asked);
            }
            answers.push((broker, answer.ok().flatten()));
        }
        let settled = answers.iter().filter_map(|(_, answer)| answer.as_ref()).map(|answer| answer.settled_partitions);
        let is_complete = settled.fold(0, u32::saturating_add) >= self.owners.partitions_elsewhere(queue, name);
        self.group.learn(&answers, is_complete, asked);
    }
}
