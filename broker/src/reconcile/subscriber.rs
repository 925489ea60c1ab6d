//! Makes one running subscription match its record, registrations and checkpoints.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use hqueue_coordination::{Node, Watched};
use hqueue_metadata::{FormerTtl, Notifications, Record, SubscriberRecord, SubscriptionConfig, TopicsRecord, is_webhook, paths};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::{KEY_HEADER, partition_of_key};
use tokio::time::{Instant, sleep_until};

use super::Reconciler;
use super::checkpoint::{CheckpointSlot, Target};
use super::members::{Members, Registrations, TopicSelector};
use super::passed::{FilterChange, passed_warning};
use super::unapplied::unapplied_options;
use crate::catalog::{Change, Queue};
use crate::memory::{Charge, Size};
use crate::partition::TopicFilter;
use crate::placement::Placement;
use crate::problem::Kind;
use crate::refusal::Refusal;
use crate::subscription::{
    EndpointSpec, QueueParts, Recipient, ResumeVia, Retention, SubscriberKey, Subscription, Takes, always_holds,
};
use crate::time::Moment;
use crate::webhook::{Secrets, WebhookTarget};

/// How long a removed subscription may take to finish its calls.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_CHECKPOINTS: usize = 32;

/// Waits for a removed subscription's calls in flight. It writes no checkpoints afterwards.
pub async fn drain(subscription: Arc<Subscription>) {
    subscription.stop(DRAIN_TIMEOUT).await;
    subscription.forget();
}

impl Retention for Weak<Queue> {
    fn time_left(&self, id: MessageId) -> Duration {
        let Some((record, _)) = self.upgrade().map(|queue| queue.record()) else {
            return Duration::from_millis(i64::MAX.unsigned_abs());
        };
        let now = Moment::now().0;
        // What has expired under a shorter TTL stays expired. Like the store, this distrusts a change that lies in the future.
        let former = record.former_ttl.map(|former| FormerTtl { until: former.until.min(now), ..former });
        if former.is_some_and(|former| id.timestamp < former.cutoff()) {
            return Duration::ZERO;
        }
        let expires_ms = id.timestamp.saturating_add(record.ttl_seconds.saturating_mul(1000));
        Duration::from_millis(expires_ms.saturating_sub(now).max(0).unsigned_abs())
    }

    fn ttl_ms(&self) -> i64 {
        self.upgrade().map_or(i64::MAX, |queue| queue.record().0.ttl_seconds.saturating_mul(1000))
    }

    fn is_held_by(&self, subscriber: &str, options: &SubscriptionConfig) -> bool {
        self.upgrade().is_some_and(|queue| {
            queue.letters.is_none() && (always_holds(subscriber, options) || queue.record().0.is_held_by_everybody())
        })
    }

    fn has_size_limit(&self) -> bool {
        self.upgrade().is_some_and(|queue| queue.record().0.retention.max_bytes.is_some())
    }
}

fn parts_of(queue: &Arc<Queue>) -> QueueParts {
    QueueParts {
        name: queue.name.as_str().to_owned(),
        store: Arc::clone(&queue.store),
        retention: Arc::new(Arc::downgrade(queue)),
        waiters: Arc::clone(&queue.waiters),
        disabled: Arc::clone(&queue.disabled),
        ownership: Arc::clone(&queue.ownership),
        records: Arc::clone(&queue.records),
        history: queue.history.clone(),
        unread: Arc::clone(&queue.unread),
    }
}

/// What the queue's listings say about a subscriber.
pub(super) struct Listed {
    pub(super) has_record: bool,
    /// Each served partition, and whether it has a checkpoint node.
    pub(super) partitions: Vec<(i16, bool)>,
    /// The record existed before this broker acquired one of the partitions, so a missing checkpoint there was lost.
    pub(super) is_inherited: bool,
}

/// Which of the missing workers to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Workers {
    /// Leaves out those whose filter names a key of another partition. They seldom have a message, and are most of a queue's workers if
    /// each customer has an endpoint.
    Likely,
    All,
}

/// A subscriber that reads all partitions and has fixed endpoints. When partitions move, only its workers have to change.
struct Settled {
    subscription: Arc<Subscription>,
    /// The partition of the key that its filter requires.
    home: Option<i16>,
}

pub(super) struct Subscriber<'a> {
    parent: &'a Reconciler,
    queue: Arc<Queue>,
    name: Arc<str>,
    watched: Watched,
    registrations: Registrations,
    slots: BTreeMap<i16, CheckpointSlot>,
    /// What is wrong with each unusable znode, by path.
    faults: BTreeMap<String, String>,
    topics: TopicSelector,
    /// The record listed topics in the last pass. If they are removed, the subscriber reads all topics.
    had_topics: bool,
    /// False while a command has written the checkpoints but not yet the record.
    is_configured: bool,
    /// [`Listed::is_inherited`], kept until the record can be read.
    is_inherited: bool,
    /// Also true while its options cannot be read.
    pub(super) always_holds: bool,
    settled: Option<Settled>,
    memory: Charge,
}

impl<'a> Subscriber<'a> {
    pub(super) fn new(parent: &'a Reconciler, queue: Arc<Queue>, name: Arc<str>) -> Self {
        Self {
            parent,
            queue,
            name,
            watched: parent.watched(),
            registrations: Registrations::new(parent.watched()),
            slots: BTreeMap::new(),
            faults: BTreeMap::new(),
            topics: TopicSelector::default(),
            had_topics: false,
            is_configured: false,
            is_inherited: false,
            always_holds: true,
            settled: None,
            memory: parent.registry.footprint.charge(),
        }
    }

    /// The first message that the stored checkpoint leaves unread, if the subscriber reads this partition.
    pub(super) fn first_unread(&self, partition: i16) -> Option<MessageId> {
        self.slots.get(&partition).map(CheckpointSlot::first_unread)
    }

    /// Rereads and applies all of the subscriber's znodes.
    pub(super) async fn reconcile(&mut self, listed: Listed) -> Result<(), Refusal> {
        self.faults.clear();
        self.settled = None;
        let waker = self.queue.inbox.waker(Change::Subscriber(Arc::clone(&self.name)));
        self.watched.wake_on_change(waker.clone()).begin();
        let stored = if listed.has_record { self.read_record().await? } else { None };
        let notice = stored.as_ref().and_then(SubscriberRecord::warning).map(|(text, until)| (text.to_owned(), Moment(until)));
        let passed = stored.as_ref().and_then(|stored| stored.passed.as_ref());
        let passed = passed.map(|passed| (passed_warning(&self.queue, &self.name, passed), Moment(passed.until)));
        let unapplied = stored.as_ref().and_then(|stored| {
            unapplied_options(self.queue.name.as_str(), &self.name, &stored.consumer_options, &stored.options)
        });
        let last_resume = stored.as_ref().and_then(|stored| stored.last_resume).unwrap_or(0);
        let recipient = stored.as_ref().map(Recipient::new);
        let notifications = stored.as_ref().map(|stored| stored.notifications.clone());
        let mut record = stored;
        self.is_inherited |= listed.is_inherited;
        let fixed = match &record {
            Some(record) => self.fixed_endpoints(record).await?,
            None => Vec::new(),
        };
        // With an unreadable record, the subscription keeps its settings and pushes nothing.
        let is_readable = self.faults.is_empty();
        if !is_readable {
            record = self.queue.subscription(&self.name).ok().filter(|_| self.is_configured).map(|running| running.record());
        }
        let mut previous = std::mem::take(&mut self.slots);
        let mut checkpoints = Vec::new();
        for (partition, has_checkpoint) in listed.partitions {
            if has_checkpoint || record.as_ref().is_some_and(|record| record.reads(partition)) {
                let path = paths::checkpoint(self.queue.name.as_str(), partition, &self.name);
                self.watched.expect_node(&path);
                let slot = previous
                    .remove(&partition)
                    .unwrap_or_else(|| CheckpointSlot::new(partition, path.clone(), !self.is_inherited));
                self.slots.insert(partition, slot);
                // Fixed endpoints replace the registered ones, so those need no watch.
                checkpoints.extend(fixed.is_empty().then_some((partition, path)));
            }
        }
        self.is_inherited &= !is_readable;
        // A subscriber that was registered by hand has no record and gets the defaults.
        let is_stored = is_readable && record.is_some();
        let mut record = record.unwrap_or_default();
        self.always_holds = !is_readable || always_holds(&self.name, &record.options);
        let coordinator = &**self.parent.metadata.coordinator();
        self.registrations.update(coordinator, &mut self.watched, &checkpoints, &record.options, &waker).await?;
        let members = self.registrations.members(&mut self.faults);
        self.watched.end();
        let retained = record.retained_topics.take();
        let subscription = self.subscription_for(&record, recipient.as_ref().map(|recipient| recipient.created));
        if let Some(recipient) = recipient {
            *subscription.reporter().recipient.lock() = Arc::new(recipient);
        }
        subscription.reporter().stored_notice.set(notice);
        subscription.reporter().passed_notice.set(passed);
        subscription.reporter().options_notice.set(unapplied.map(|text| (text, Moment(i64::MAX))));
        if let Some(notifications) = notifications {
            self.apply_notifications(&subscription, notifications);
        }
        subscription.resume(ResumeVia::Record, last_resume);
        subscription.set_paused(record.paused);
        // Topics come before endpoints, so that nothing unwanted is pushed.
        let (retain, warning) = self.apply_topics(&subscription, &record, &members, retained.clone());
        subscription.set_record(record.clone(), is_stored);
        self.is_configured |= is_stored || (is_readable && !members.requests().is_empty());
        let is_attached = |id| self.parent.subscriptions.attached.get(id, self.queue.name.as_str(), &self.name).is_some();
        if is_stored && !fixed.is_empty() && record.partitions.is_empty() {
            let key = record.options.filter.headers.get(KEY_HEADER);
            let home = key.map(|key| partition_of_key(key, self.queue.partitions().unsigned_abs()));
            self.settled = Some(Settled { subscription: Arc::clone(&subscription), home });
        }
        let endpoints = if fixed.is_empty() { members.into_endpoints(is_attached) } else { fixed };
        subscription.set_endpoints(if is_readable { endpoints } else { Vec::new() });
        self.charge_memory(&subscription);
        for worker in subscription.workers().iter().filter(|worker| !self.slots.contains_key(&worker.partition())) {
            subscription.end(worker.partition());
        }
        let applied = self.apply_checkpoints(&subscription, 0..=i16::MAX, |_| true).await;
        let pause =
            record.pause_reason.filter(|_| record.paused).map(|reason| format!("paused until `unpause`, because {reason}"));
        let loss = self.slots.values().find_map(CheckpointSlot::warning);
        let found = [(Kind::EndpointDown, pause), (Kind::Settings, warning), (Kind::MessagesLost, loss)];
        subscription.status().set_problems(found.into_iter().filter_map(|(kind, text)| Some(kind.problem(text?))).collect());
        if is_stored && retain != retained {
            let store = |record: &mut SubscriberRecord| {
                record.retained_topics.clone_from(&retain);
                Ok::<_, Refusal>(())
            };
            self.parent.metadata.update(&paths::subscriber(self.queue.name.as_str(), &self.name), store).await?;
        }
        applied
    }

    /// Whether [`follow`](Self::follow) is enough when only the served partitions have changed.
    pub(super) const fn is_settled(&self) -> bool {
        self.settled.is_some()
    }

    /// Makes a settled subscriber's slots match the `served` partitions. Returns true if it needs [`start_workers`](Self::start_workers).
    pub(super) fn follow(&mut self, served: &[i16], workers: Workers) -> bool {
        let Some(Settled { subscription, home }) = &self.settled else { return false };
        let subscription = Arc::clone(subscription);
        let home = home.filter(|_| workers == Workers::Likely);
        self.review_if_troubled();
        let count = self.slots.len();
        self.slots.retain(|partition, slot| {
            let stays = served.binary_search(partition).is_ok();
            if !stays {
                subscription.end(*partition);
                self.watched.forget_node(slot.path());
            }
            stays
        });
        let mut lacks_worker = false;
        for &partition in served {
            if home.is_none_or(|home| home == partition) && subscription.worker(partition).is_none() {
                let path = paths::checkpoint(self.queue.name.as_str(), partition, &self.name);
                self.watched.expect_node(&path);
                self.slots.entry(partition).or_insert_with(|| CheckpointSlot::new(partition, path, false));
                lacks_worker = true;
            }
        }
        if self.slots.len() != count {
            self.charge_memory(&subscription);
        }
        lacks_worker
    }

    pub(super) async fn start_workers(&mut self) -> Result<(), Refusal> {
        let Ok(subscription) = self.queue.subscription(&self.name) else { return Ok(()) };
        let applied = self.apply_checkpoints(&subscription, 0..=i16::MAX, |p| subscription.worker(p).is_none()).await;
        self.review_if_troubled();
        applied
    }

    /// Only [`reconcile`](Self::reconcile) brings the subscriber's problems up to date.
    fn review_if_troubled(&self) {
        if !self.faults.is_empty() || self.slots.values().any(|slot| slot.warning().is_some()) {
            self.queue.inbox.push(Change::Subscriber(Arc::clone(&self.name)));
        }
    }

    fn charge_memory(&mut self, subscription: &Subscription) {
        let workers = Size::workers(self.slots.len(), subscription.filter().is_selective());
        self.memory.set(Size::SUBSCRIBER + workers + Size(subscription.connection_bytes()));
    }

    fn apply_notifications(&self, subscription: &Subscription, stored: Notifications) {
        let trouble = &subscription.reporter().trouble;
        if subscription.options().notify_queue().is_none() {
            return trouble.disable();
        }
        let key = SubscriberKey { queue: self.queue.name.as_str().into(), subscriber: Arc::clone(&self.name) };
        // A worker that was waiting for an endpoint before the option was set reports that when it is woken.
        let is_new = trouble.observed().is_none();
        trouble.enable(key, &self.parent.subscriptions.watchlists, stored);
        if is_new {
            subscription.wake_all();
        }
    }

    /// Sets the subscription's topics. Returns the topics to retain in the record, and a warning for the status.
    fn apply_topics(
        &mut self,
        subscription: &Arc<Subscription>,
        record: &SubscriberRecord,
        members: &Members,
        retained: Option<TopicsRecord>,
    ) -> (Option<TopicsRecord>, Option<String>) {
        let SubscriberRecord { topics: stored, options, .. } = record.clone();
        // Members do not choose the topics of a subscriber that has a filter.
        if !options.filter.is_empty() {
            self.topics = TopicSelector::default();
            self.had_topics = true;
            self.set_filter(subscription, self.queue.filter(stored, options.filter));
            return (None, None);
        }
        let retained = retained.map(|topics| topics.0.into_iter().collect());
        let selection = self.topics.select(members.requests(), retained, Instant::now());
        let had_topics = std::mem::replace(&mut self.had_topics, !stored.is_empty());
        let last_known = || Some(stored).filter(|topics| had_topics || !topics.is_empty());
        if let Some(topics) = selection.topics.map(Vec::from_iter).or_else(last_known) {
            self.set_filter(subscription, self.queue.filter(topics, options.filter));
        }
        if let Some(deadline) = selection.recheck_at {
            let waker = self.queue.inbox.waker(Change::Subscriber(Arc::clone(&self.name)));
            self.parent.scope.spawn_until_stop(async move {
                sleep_until(deadline).await;
                waker.wake();
            });
        }
        (selection.retained.map(|topics| TopicsRecord(Vec::from_iter(topics))), selection.warning)
    }

    fn set_filter(&self, subscription: &Arc<Subscription>, filter: TopicFilter) {
        // A new subscriber has the default filter only until its record is written.
        let change = self.is_configured.then(|| FilterChange::of(subscription, &filter)).flatten();
        subscription.set_filter(filter);
        if let Some(change) = change {
            let stored = change.store(Arc::clone(&self.queue), Arc::clone(subscription), self.parent.metadata.clone());
            self.parent.scope.spawn_until_stop(stored);
        }
    }

    /// Applies a change to one checkpoint. The cost does not depend on the size of the queue.
    pub(super) async fn reconcile_checkpoint(&mut self, partition: i16) -> Result<(), Refusal> {
        let Ok(subscription) = self.queue.subscription(&self.name) else { return Ok(()) };
        self.apply_checkpoints(&subscription, partition..=partition, |_| true).await
    }

    async fn apply_checkpoints(
        &mut self,
        subscription: &Subscription,
        partitions: std::ops::RangeInclusive<i16>,
        is_wanted: impl Fn(i16) -> bool,
    ) -> Result<(), Refusal> {
        let Reconciler { metadata, registry, placement, .. } = self.parent;
        let target = &Target { metadata, registry, placement, queue: &self.queue, subscription };
        let mut updates = Vec::new();
        for (partition, slot) in self.slots.range_mut(partitions) {
            if !is_wanted(*partition) {
                continue;
            }
            let waker = self.queue.inbox.waker(Change::Checkpoint(Arc::clone(&self.name), *partition));
            let node = self.watched.wake_on_change(waker).node(slot.path()).await?;
            // A suspended partition may have another owner. Its checkpoints are compared when it is claimed again.
            if !self.queue.ownership.is_suspended(*partition) {
                updates.push(async move { (*partition, slot.apply(target, node).await, slot.path()) });
            }
        }
        let mut updates = stream::iter(updates).buffer_unordered(CONCURRENT_CHECKPOINTS);
        let mut result = Ok(());
        while let Some((partition, outcome, path)) = updates.next().await {
            // Nobody can edit a standalone broker's nodes by hand, so only its worker writes this one from now on.
            if matches!(placement, Placement::Standalone) && subscription.worker(partition).is_some() {
                self.watched.forget_node(path);
            }
            match outcome {
                Ok(Some(fault)) => drop(self.faults.insert(path.to_owned(), fault)),
                Ok(None) => drop(self.faults.remove(path)),
                Err(refusal) => result = Err(refusal),
            }
        }
        subscription.status().set_faults(self.faults.clone());
        result
    }

    /// The endpoints that the record lists. Unreadable secrets are a fault, so that nothing is ever sent unsigned.
    async fn fixed_endpoints(&mut self, record: &SubscriberRecord) -> Result<Vec<(EndpointSpec, Takes)>, Refusal> {
        let queue = self.queue.name.as_str();
        let secrets = match record.secrets {
            Some(id) => {
                // Not watched: a watch on a node that this broker may not read would hold up the whole queue.
                let read = self.parent.metadata.get(&paths::subscriber_secrets(queue, &self.name, id)).await;
                let advice = "give set_subscriber the address and the secrets again";
                match read {
                    Ok(found) => {
                        found.map(|found| found.record).ok_or_else(|| format!("its webhook secrets are missing: {advice}"))
                    }
                    Err(error) if error.code() == TErrorCode::BUSY => return Err(error.into()),
                    Err(error) => Err(format!("its webhook secrets cannot be read: {error}")),
                }
            }
            None => Ok(Secrets::default()),
        };
        let endpoint = |(address, displayed): (&String, String)| {
            if !is_webhook(address) {
                return Ok((EndpointSpec::fixed(address.clone()), None));
            }
            let target = WebhookTarget::resolve(address, displayed, secrets.as_ref()?, self.queue.uid)?;
            Ok((EndpointSpec::webhook(target), None))
        };
        let endpoints: Result<_, String> = record.addresses.iter().zip(record.displayed_addresses()).map(endpoint).collect();
        Ok(endpoints.map_err(|fault| self.faults.insert(paths::subscriber(queue, &self.name), fault)).unwrap_or_default())
    }

    async fn read_record(&mut self) -> Result<Option<SubscriberRecord>, Refusal> {
        let path = paths::subscriber(self.queue.name.as_str(), &self.name);
        let parse = |node: Node| {
            let record = SubscriberRecord::from_payload(&node.payload).map_err(|e| format!("the options cannot be read: {e}"))?;
            record.check(self.queue.partitions()).map(|()| record)
        };
        let parsed = self.watched.node(&path).await?.map(parse);
        Ok(parsed.and_then(|parsed| parsed.map_err(|fault| self.faults.insert(path, fault)).ok()))
    }

    /// Creates the subscription, or applies the record's options to the running one.
    fn subscription_for(&self, record: &SubscriberRecord, created: Option<i64>) -> Arc<Subscription> {
        let queue = &self.queue;
        let name = &*self.name;
        let broker = &self.parent.subscriptions;
        let filter = || queue.filter(record.topics.clone(), record.options.filter.clone());
        let create = |_| Arc::new(Subscription::new(broker, parts_of(queue), name, record.clone(), filter()));
        let subscription = queue.subscription(name).unwrap_or_else(create);
        // Its workers may already be running. They must know this before they get `give-up-after`, which counts from it.
        if let Some(created) = created {
            subscription.reporter().calls.set_created(created);
        }
        if subscription.set_options(&record.options) && self.is_configured {
            tracing::info!(queue = %queue.name, subscriber = name, "subscription reconfigured");
        }
        queue.insert_subscription(name, Arc::clone(&subscription));
        subscription
    }
}
