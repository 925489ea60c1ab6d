//! What `status`, `explain` and the metrics report about a running subscription.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use hqueue_delivery::{Blockage, KeyStanding, MessageState};
use hqueue_metadata::Ordering;
use hqueue_protocol::generated::TProblem;
use hqueue_protocol::key::is_invented;
use parking_lot::{Mutex, RwLock};

use super::endpoint::EndpointGroup;
use super::problems;
use super::worker::{SubscriptionWorker, Summary, WorkerContext};
use crate::problem::{Kind, Severity};

/// The most blocked keys that `status` lists.
const MAX_BLOCKED_KEYS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionState {
    Active,
    /// A partition has neither an endpoint nor a pull consumer.
    Waiting,
    /// A call failed, or an endpoint is down.
    Retrying,
    /// Every message fails, so nothing is dead-lettered until one succeeds.
    Failing,
    /// A poison message waits for `resume`.
    Blocked,
    /// It is paused, or its queue is disabled.
    Paused,
    /// The broker was started with `--hold-delivery`.
    Held,
    /// One of its znodes is invalid, or one of its records of waiting messages is damaged.
    Broken,
}

impl SubscriptionState {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Waiting => "waiting",
            Self::Retrying => "retrying",
            Self::Failing => "failing",
            Self::Blocked => "blocked",
            Self::Paused => "paused",
            Self::Held => "held",
            Self::Broken => "broken",
        }
    }
}

/// What the reconciler, the watchdog and the other brokers have found. It does not affect delivery.
#[derive(Debug, Default)]
pub(super) struct Conditions {
    /// Invalid znodes, by path.
    faults: Mutex<BTreeMap<String, String>>,
    problems: Mutex<Vec<TProblem>>,
    is_near_expiry: AtomicBool,
    /// It is a customer's endpoint that fails on another broker.
    pub(super) is_failing_elsewhere: AtomicBool,
    /// The workers that run a job of another broker.
    pub(super) busy_elsewhere: Mutex<BTreeSet<String>>,
}

/// A view of a subscription. The answers about its partitions come from one snapshot, so they agree.
#[derive(Debug)]
pub struct Status<'a> {
    pub(super) context: &'a WorkerContext,
    pub(super) workers: &'a RwLock<BTreeMap<i16, Arc<SubscriptionWorker>>>,
    pub(super) conditions: &'a Conditions,
    pub(super) lists_keys: bool,
    /// It is taken when it is first needed.
    pub(super) snapshot: OnceLock<Vec<(i16, Summary)>>,
}

impl Status<'_> {
    pub(super) fn workers(&self) -> Vec<Arc<SubscriptionWorker>> {
        self.workers.read().values().cloned().collect()
    }

    pub(super) fn group(&self) -> &EndpointGroup {
        &self.context.dispatcher.context.group
    }

    /// Sets the invalid znodes. Each new one also becomes the last error.
    pub fn set_faults(&self, faults: BTreeMap<String, String>) {
        let mut known = self.conditions.faults.lock();
        for (path, reason) in faults.iter().filter(|(path, reason)| known.get(*path) != Some(reason)) {
            self.context.reporter.note_error(&format!("{path}: {reason}"));
        }
        *known = faults;
    }

    /// Sets the conditions that `status` reports although delivery continues.
    pub fn set_problems(&self, problems: Vec<TProblem>) {
        *self.conditions.problems.lock() = problems;
    }

    /// The problems that its figures do not show. They have no subject yet.
    #[must_use]
    pub fn problems(&self) -> Vec<TProblem> {
        let partitions = self.summaries();
        let reporter = &self.context.reporter;
        let options = self.context.options();
        let endpoints = self.group().endpoints();
        let mut all = self.conditions.problems.lock().clone();
        for (kind, notice) in [
            (Kind::Settings, reporter.stored_notice.get()),
            (Kind::Storage, reporter.record_notice.get()),
            (Kind::TaskExpired, reporter.expiry_notice.get()),
        ] {
            all.extend(notice.map(|text| kind.problem(text)));
        }
        if let Some(text) = reporter.passed_notice.get() {
            let mut problem = Kind::Settings.problem(text);
            // A customer who adds an event type does not expect its earlier events.
            if reporter.is_customer() {
                Severity::Notice.assign(&mut problem);
            }
            all.push(problem);
        }
        if !endpoints.is_empty() {
            all.extend(problems::of_endpoints(&endpoints));
            all.extend(problems::of_unserved(self.unserved(partitions)));
            all.extend(reporter.options_notice.get().map(|text| Kind::Settings.problem(text)));
        }
        if options.ordering != Ordering::Partition {
            all.extend(endpoints.iter().filter_map(|endpoint| problems::of_hanging(endpoint)));
        }
        all.extend(problems::of_topics(self.context.filter().exact_topics(), reporter));
        all.extend(problems::of_partitions(reporter, &options, partitions, !self.held_tasks().is_empty()));
        all
    }

    fn unserved<'a>(&'a self, partitions: &'a [(i16, Summary)]) -> impl Iterator<Item = i16> + 'a {
        let unserved = partitions.iter().filter(|(p, summary)| !summary.is_pulled && self.group().route(*p).is_none());
        unserved.map(|(partition, _)| *partition)
    }

    pub(super) fn summaries(&self) -> &[(i16, Summary)] {
        self.snapshot
            .get_or_init(|| self.workers().iter().map(|worker| (worker.partition(), worker.summary(self.lists_keys))).collect())
    }

    /// Includes the keys in the snapshot, which takes longer.
    #[must_use]
    pub fn with_keys(self) -> Self {
        Self { lists_keys: true, snapshot: OnceLock::new(), ..self }
    }

    /// The keys of each partition. Requires [`with_keys`](Self::with_keys).
    pub fn keys(&self) -> impl Iterator<Item = &[KeyStanding]> {
        self.summaries().iter().map(|(_, summary)| summary.keys.as_slice())
    }

    /// The messages in calls.
    pub fn in_flight(&self) -> u64 {
        self.summaries().iter().map(|(_, summary)| summary.in_flight).sum()
    }

    pub fn blocked_partitions(&self) -> impl Iterator<Item = (i16, &Blockage)> {
        self.summaries().iter().filter_map(|(partition, summary)| Some((*partition, summary.blockage.as_ref()?)))
    }

    /// Dead-lettering is suspended until a message is consumed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.group().is_failing()
    }

    #[must_use]
    pub fn is_window_full(&self, partition: i16) -> bool {
        self.context.dispatcher.context.window.is_full()
            || self.group().route(partition).is_some_and(|endpoint| endpoint.is_window_full())
    }

    /// Whether every slot that could run this topic has a job.
    #[must_use]
    pub fn are_slots_full(&self, partition: i16, topic: &[u8]) -> bool {
        self.group().are_slots_full(partition, hqueue_delivery::TopicId::of(topic))
    }

    /// Records whether messages are about to expire unread. Returns true when that starts.
    pub fn warned_of_expiry(&self, is_late: bool) -> bool {
        !self.conditions.is_near_expiry.swap(is_late, Relaxed) && is_late
    }

    #[must_use]
    pub fn endpoint_addresses(&self) -> Vec<String> {
        let endpoints = self.group().endpoints();
        let mut addresses: Vec<String> = endpoints.iter().map(|endpoint| endpoint.spec.address.clone()).collect();
        addresses.dedup();
        addresses
    }

    /// Open connections to the endpoints that are up.
    #[must_use]
    pub fn connections(&self) -> u32 {
        self.group()
            .endpoints()
            .iter()
            .filter(|endpoint| !endpoint.is_unreachable())
            .map(|endpoint| endpoint.open_connections())
            .sum()
    }

    /// Under key ordering, the keys that have a failing message.
    #[must_use]
    pub fn blocked_keys(&self) -> Vec<Vec<u8>> {
        let failed = self.summaries().iter().flat_map(|(_, summary)| &summary.obstacles);
        let failed =
            failed.filter(|obstacle| obstacle.attempts + obstacle.uncounted > 0 && obstacle.state != MessageState::DeadLettering);
        let keys = failed.filter_map(|obstacle| obstacle.key.as_deref());
        let mut seen = BTreeSet::new();
        keys.filter(|key| !is_invented(key) && seen.insert(*key)).take(MAX_BLOCKED_KEYS).map(Vec::from).collect()
    }

    pub fn has_faults(&self) -> bool {
        !self.conditions.faults.lock().is_empty()
    }

    #[must_use]
    pub fn state(&self) -> SubscriptionState {
        let partitions = self.summaries();
        let endpoints = self.group().endpoints();
        let workers = || partitions.iter().map(|(_, summary)| summary);
        let has_unserved = || self.unserved(partitions).next().is_some();
        if self.context.gate.is_disabled() || self.context.gate.is_paused() {
            SubscriptionState::Paused
        } else if self.has_faults() || workers().any(|worker| worker.damage.is_some()) {
            SubscriptionState::Broken
        } else if self.context.gate.is_held() {
            SubscriptionState::Held
        } else if self.blocked_partitions().next().is_some() {
            SubscriptionState::Blocked
        } else if self.is_failing() {
            SubscriptionState::Failing
        } else if endpoints.is_empty() {
            if partitions.is_empty() || has_unserved() { SubscriptionState::Waiting } else { SubscriptionState::Active }
        } else if endpoints.iter().any(|endpoint| endpoint.is_unreachable()) || workers().any(|worker| worker.is_retrying) {
            SubscriptionState::Retrying
        } else if has_unserved() {
            SubscriptionState::Waiting
        } else {
            SubscriptionState::Active
        }
    }
}
