//! An open queue.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use hqueue_metadata::{Assignment, Checkpoint, FullPolicy, QueueRecord, QueueState};
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::{partition_of_key, selector_of_name};
use hqueue_protocol::names::QueueName;
use hqueue_protocol::position::Position;
use hqueue_storage::store::{QueueSpec, QueueStore, SizeLimit, WhenFull};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use uuid::Uuid;

use super::letter_format::is_dead_letter_queue;
use super::put_counters::{LackOfRoom, Progress, PutCounters};
use super::{Inbox, LetterIndex};
use crate::cluster::{Lease, Ownership};
use crate::delayed::Scheduler;
use crate::memory::{Budget, ReleaseBudget, Tenant};
use crate::partition::{CommitWaiters, TopicFilter, number_after};
use crate::refusal::Refusal;
use crate::subscription::{Journal, Recipient, RecordTable, Subscription, SubscriptionWorker, TASK_SUBSCRIBER, Unread};
use crate::tasks::TaskScope;
use crate::time::Moment;

/// A position up to this far ahead of the clock means the end of the partition.
const FUTURE_ALLOWED_MS: i64 = 60_000;

/// The result of [`Queue::places_of_name`].
#[derive(Debug)]
pub struct NamePlaces {
    /// Where a new put goes.
    pub home: i16,
    /// The other partitions, in which it was placed under earlier counts.
    pub former: Vec<i16>,
    /// The current count.
    pub among: i16,
}

/// A queue's store, ownership and running subscriptions.
#[derive(Debug)]
pub struct Queue {
    pub name: QueueName,
    pub uid: Uuid,
    pub store: Arc<dyn QueueStore>,
    pub waiters: Arc<CommitWaiters>,
    /// Stops puts and pushes. Shared with the subscriptions.
    pub disabled: Arc<AtomicBool>,
    pub puts: PutCounters,
    /// How often a report or a survey has computed the status of a subscriber.
    pub statuses_computed: AtomicU64,
    /// Set for a dead-letter queue.
    pub letters: Option<Arc<LetterIndex>>,
    /// What the TTL and a size limit with `keep_unread` must not remove.
    pub unread: Arc<Unread>,
    /// Where the subscribers record their waiting messages.
    pub records: Arc<RecordTable>,
    /// Where they record what has become of their messages.
    pub history: Option<Arc<Journal>>,
    /// The partitions for which every subscriber has been read from the metadata, in ascending order.
    pub started_partitions: RwLock<Vec<i16>>,
    pub ownership: Arc<Ownership>,
    pub delayed: Arc<Scheduler>,
    pub inbox: Arc<Inbox>,
    /// The brokers that still own partitions which are assigned to others.
    pub former_owners: RwLock<BTreeMap<i16, String>>,
    /// Serializes this broker's commands on the queue.
    pub commands: tokio::sync::Mutex<()>,
    /// Serializes the searches for messages that a new filter has missed.
    pub filter_changes: tokio::sync::Mutex<()>,
    /// Keeps a seek from coming between a commit and the check that precedes it.
    pub checkpoint_moves: Mutex<()>,
    /// Whether its first messages were jobs. It is only set for a queue without subscribers.
    pub holds_jobs: OnceLock<bool>,
    partitions: AtomicI16,
    /// Write-locked to raise `partitions`, before `record` is locked.
    growth: RwLock<()>,
    subscriptions: RwLock<BTreeMap<String, Arc<Subscription>>>,
    assignment: RwLock<Option<Arc<Assignment>>>,
    record: Mutex<(QueueRecord, i32)>,
}

impl Queue {
    #[expect(clippy::too_many_arguments, reason = "assembles the parts of a queue")]
    pub fn new(
        name: QueueName,
        record: QueueRecord,
        version: i32,
        store: Arc<dyn QueueStore>,
        waiters: Arc<CommitWaiters>,
        lease: Lease,
        inbox: Arc<Inbox>,
        releases: Arc<ReleaseBudget>,
        history_memory: &Budget,
        scope: TaskScope,
    ) -> Self {
        let ownership = Arc::new(Ownership::new(lease, record.partitions));
        let records = Arc::new(RecordTable::new(store.waiting_table(), Arc::clone(&ownership)));
        let history = store.history_table();
        let disabled = Arc::new(AtomicBool::new(record.state != QueueState::Enabled));
        let memory = history_memory.count(Tenant::of(name.as_str()), 0);
        Self {
            history: history.clone().map(|table| Arc::new(Journal::new(table, memory, scope.clone()))),
            started_partitions: RwLock::default(),
            letters: is_dead_letter_queue(name.as_str()).then(Arc::default),
            unread: Arc::new(Unread::new(Arc::clone(&store), name.dead_letter_of().is_some())),
            records,
            delayed: Arc::new(Scheduler::new(
                name.clone(),
                Arc::clone(&store),
                history,
                Arc::clone(&ownership),
                Arc::clone(&disabled),
                releases,
                scope,
            )),
            ownership,
            disabled,
            uid: record.uid,
            partitions: record.partitions.into(),
            growth: RwLock::default(),
            record: Mutex::new((record, version)),
            commands: tokio::sync::Mutex::default(),
            filter_changes: tokio::sync::Mutex::default(),
            checkpoint_moves: Mutex::default(),
            holds_jobs: OnceLock::new(),
            assignment: RwLock::default(),
            former_owners: RwLock::default(),
            subscriptions: RwLock::default(),
            puts: PutCounters::default(),
            statuses_computed: AtomicU64::default(),
            name,
            store,
            waiters,
            inbox,
        }
    }

    /// The name as it appears in requests and replies.
    pub fn wire_name(&self) -> Vec<u8> {
        self.name.as_str().into()
    }

    pub fn partitions(&self) -> i16 {
        self.partitions.load(Ordering::Acquire)
    }

    /// The count does not rise until the guard is dropped.
    pub fn keep_partition_count(&self) -> RwLockReadGuard<'_, ()> {
        self.growth.read()
    }

    /// The first of the partitions that are being added.
    pub fn growing_from(&self) -> Option<i16> {
        self.record.lock().0.growing_from
    }

    /// Expands an empty list to all partitions.
    pub fn partitions_or_all(&self, partitions: &[i16]) -> Vec<i16> {
        if partitions.is_empty() { (0..self.partitions()).collect() } else { partitions.to_vec() }
    }

    /// Whether this broker may start work on the partition now.
    pub fn owns(&self, partition: i16) -> bool {
        self.ownership.held(partition).is_some()
    }

    /// The filter for a reader of these topics and conditions. It also hides removed dead letters.
    pub fn filter(&self, topics: Vec<Vec<u8>>, conditions: Filter) -> TopicFilter {
        TopicFilter::new(topics, conditions).among_letters(self.letters.clone())
    }

    /// `None` on a standalone broker, and until the balancer has assigned the queue.
    pub fn assignment(&self) -> Option<Arc<Assignment>> {
        self.assignment.read().clone()
    }

    pub fn assigned_broker(&self, partition: i16) -> Option<Arc<str>> {
        self.assignment.read().as_ref()?.broker_of(partition).cloned()
    }

    pub fn set_assignment(&self, assignment: Assignment) {
        *self.assignment.write() = Some(Arc::new(assignment));
    }

    pub fn dedup_window_ms(&self) -> i64 {
        self.record.lock().0.dedup_window_ms()
    }

    pub fn max_bytes(&self) -> Option<u64> {
        self.record.lock().0.retention.max_bytes.map(i64::unsigned_abs)
    }

    /// The earlier partition counts under which unexpired idempotency keys may have been stored.
    pub fn former_partitions(&self) -> Vec<i16> {
        let record = &self.record.lock().0;
        let is_current = |until_ms| until_ms > self.store.now().earliest_ms;
        record.former_partitions.iter().filter(|former| is_current(former.until_ms)).map(|former| former.count).collect()
    }

    /// The partitions in which the put of a name may be pending. An empty key means none.
    pub fn places_of_name(&self, name: &str, key: &[u8]) -> NamePlaces {
        let record = &self.record.lock().0;
        let among = |count: i16| partition_of_key(selector_of_name(name, key), count.unsigned_abs());
        let home = among(record.partitions);
        let mut former: Vec<_> = record.former_partitions.iter().map(|former| among(former.count)).collect();
        // A queue can be adopted with fewer partitions than it had, if the others were empty.
        former.retain(|partition| *partition != home && *partition < record.partitions);
        former.sort_unstable();
        former.dedup();
        NamePlaces { home, former, among: record.partitions }
    }

    /// Whether its messages are jobs: tasks or Celery have used it, or it has the subscriber of task workers.
    pub fn has_jobs(&self) -> bool {
        let is_for_jobs = self.record.lock().0.is_for_jobs();
        is_for_jobs || self.subscriptions.read().contains_key(TASK_SUBSCRIBER)
    }

    /// Whether an idempotency key that was stored before this moment may be unexpired.
    pub fn may_have_keys_from_before(&self, Moment(ms): Moment) -> bool {
        let record = &self.record.lock().0;
        record.created <= ms && ms.saturating_add(record.dedup_window_ms()) > self.store.now().earliest_ms
    }

    /// The record and the version of its znode.
    pub fn record(&self) -> (QueueRecord, i32) {
        self.record.lock().clone()
    }

    /// The store, `waiters` and `ownership` must already have the record's partitions.
    pub fn set_record(&self, record: QueueRecord, version: i32) {
        let is_disabled = record.state != QueueState::Enabled;
        if self.disabled.swap(is_disabled, Ordering::AcqRel) != is_disabled {
            for subscription in self.subscriptions() {
                subscription.digest().clear();
            }
        }
        let growth = self.growth.write();
        let mut current = self.record.lock();
        self.partitions.fetch_max(record.partitions, Ordering::AcqRel);
        *current = (record, version);
        drop(current);
        drop(growth);
        self.subscriptions().iter().for_each(|subscription| subscription.wake_all());
    }

    pub fn subscriptions(&self) -> Vec<Arc<Subscription>> {
        self.subscriptions.read().values().cloned().collect()
    }

    pub fn has_started_subscribers(&self, partition: i16) -> bool {
        self.started_partitions.read().binary_search(&partition).is_ok()
    }

    pub fn subscription_count(&self) -> usize {
        self.subscriptions.read().len()
    }

    pub fn subscription(&self, name: &str) -> Result<Arc<Subscription>, Refusal> {
        self.subscriptions.read().get(name).cloned().ok_or_else(|| Refusal::no_subscriber(self.name.as_str(), name))
    }

    /// Decides which dead letters with this name belong to the present subscriber, if there is one.
    pub fn recipient(&self, subscriber: &str) -> Arc<Recipient> {
        self.subscriptions.read().get(subscriber).map(|found| Arc::clone(&found.reporter().recipient.lock())).unwrap_or_default()
    }

    /// Whether the subscription has a worker for each partition that it reads on this broker.
    pub fn has_all_workers(&self, subscription: &Subscription) -> bool {
        self.missing_workers(subscription).next().is_none()
    }

    /// The partitions that the subscription reads on this broker, and for which it has no worker.
    ///
    /// While a subscriber is being added, any partition may still get a worker, here or on another broker.
    pub fn missing_workers(&self, subscription: &Subscription) -> impl Iterator<Item = i16> {
        let is_unknown = subscription.awaits_record();
        let is_needed = move |partition| is_unknown || (self.owns(partition) && subscription.reads_any(&[partition]));
        (0..self.partitions()).filter(move |p| subscription.worker(*p).is_none() && is_needed(*p))
    }

    pub fn worker(&self, subscriber: &str, partition: i16) -> Option<Arc<SubscriptionWorker>> {
        self.subscriptions.read().get(subscriber)?.worker(partition)
    }

    pub fn insert_subscription(&self, name: &str, subscription: Arc<Subscription>) {
        self.subscriptions.write().insert(name.to_owned(), subscription);
    }

    pub fn remove_subscription(&self, name: &str) -> Option<Arc<Subscription>> {
        self.subscriptions.write().remove(name)
    }

    pub fn take_subscriptions(&self) -> Vec<Arc<Subscription>> {
        std::mem::take(&mut *self.subscriptions.write()).into_values().collect()
    }

    /// Counts a put that this broker has rejected as the partition's owner.
    pub fn count_rejection(&self, refusal: &Refusal) {
        self.count_rejected_put(refusal, false);
    }

    /// Counts a put that the schedule of delayed messages has rejected.
    pub fn count_delayed_rejection(&self, refusal: &Refusal) {
        self.count_rejected_put(refusal, true);
    }

    fn count_rejected_put(&self, refusal: &Refusal, is_delayed: bool) {
        self.puts.refused.fetch_add(1, Ordering::Relaxed);
        if refusal.code == TErrorCode::NO_SPACE {
            self.puts.found_no_room(LackOfRoom { reason: refusal.message.clone(), is_delayed }, self.progress());
        }
    }

    /// The error of a recent put that found the queue or the disk full, unless something was stored or altered since.
    pub fn lack_of_room(&self) -> Option<LackOfRoom> {
        self.puts.lack_of_room(self.progress())
    }

    fn progress(&self) -> Progress {
        let stored = self.puts.messages.load(Ordering::Relaxed) + self.delayed.summary().released;
        Progress { stored, record_version: self.record.lock().1 }
    }

    pub fn check_enabled(&self) -> Result<(), Refusal> {
        if self.disabled.load(Ordering::Acquire) {
            return Err(Refusal::new(TErrorCode::WRONG_STATE, format!("queue {} is disabled", self.name)));
        }
        Ok(())
    }

    pub fn check_partition(&self, partition: i16) -> Result<(), Refusal> {
        let (name, count) = (&self.name, self.partitions());
        if (0..count).contains(&partition) {
            return Ok(());
        }
        Err(Refusal::invalid(format!("queue {name} has no partition {partition}: it has {count} (0 to {})", count - 1)))
    }

    /// The checkpoint id of a reader whose first message is at `position`.
    pub fn checkpoint_at(&self, partition: i16, position: &Position) -> Result<MessageId, Refusal> {
        let last = self.store.committed(partition)?.last.unwrap_or(MessageId::MIN);
        let now = Moment::now().0;
        let from = match position {
            Position::Earliest => return Ok(MessageId::MIN),
            Position::Latest => return Ok(last),
            other => other.resolve(now, None),
        };
        if from.timestamp > now.max(last.timestamp).saturating_add(FUTURE_ALLOWED_MS) {
            return Err(Refusal::invalid(format!("the position {from} is in the future")));
        }
        // Capped at the last id, so that every future message is delivered whatever the clock does.
        Ok(from.predecessor().min(last))
    }

    /// Makes the expiry of the messages after `id` final, so that they stay gone when a subscriber's hold moves back to it.
    pub async fn settle_expiry(&self, partition: i16, id: MessageId) -> Result<(), Refusal> {
        if Some(id) < self.store.committed(partition)?.last && id.successor() < self.store.holds().get(partition) {
            self.store.statistics(partition).await?;
        }
        Ok(())
    }

    /// Whether the store may have expired messages that it only hides, as it does just after a start. A hold shows them again.
    pub fn may_hide_expired(&self) -> bool {
        let record = self.record().0;
        !self.store.may_delete_expired() && self.store.now().cutoff_ms(record.ttl_seconds.saturating_mul(1000)) > record.created
    }

    /// Builds a subscriber's initial checkpoint and keeps the messages after it.
    pub async fn initial_checkpoint(&self, subscriber: &str, partition: i16, id: MessageId) -> Result<Checkpoint, Refusal> {
        self.settle_expiry(partition, id).await?;
        self.unread.begins(partition, subscriber, id.successor());
        Ok(Checkpoint { number: number_after(&*self.store, partition, id).await?, ..Checkpoint::first(id) })
    }
}

/// The part of a queue's record that the store needs.
pub fn store_spec(name: &str, record: &QueueRecord) -> QueueSpec {
    let when_full = match record.retention.when_full {
        Some(FullPolicy::DropOldest) => WhenFull::DropOldest,
        _ => WhenFull::Reject,
    };
    let max_bytes = record.retention.max_bytes.and_then(|bytes| u64::try_from(bytes).ok());
    QueueSpec {
        name: name.to_owned(),
        uid: record.uid,
        partitions: record.partitions,
        ttl_ms: record.ttl_seconds.saturating_mul(1000),
        hold_ms: Some(record.storage_ttl_seconds().saturating_mul(1000)),
        limit: max_bytes.map(|max_bytes| SizeLimit { max_bytes, when_full, keep_unread: record.retention.keep_unread }),
    }
}
