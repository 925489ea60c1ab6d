//! What the workers of one subscription share.

use std::fmt::Debug;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_delivery::{EndpointIds, Parallelism, Roster, TopicId};
use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::QueueStore;
use parking_lot::Mutex;

use super::dead_letters::gate::LetterGate;
use crate::memory::Footprint;
use crate::partition::{CommitWaiters, TopicFilter};
use crate::subscription::checkpoint::{CheckpointUpdater, Unread};
use crate::subscription::endpoint::{Dispatcher, EndpointGroup};
use crate::subscription::flow::{CacheAccount, DeliveryBudget, LookaheadShare};
use crate::subscription::gate::Gate;
use crate::subscription::letter::SharedDeadLetterBox;
use crate::subscription::records::RecordTable;
use crate::subscription::report::{Reporter, What};
use crate::tasks::TaskScope;

/// Tells when it is worth asking the store whether a message has expired.
pub trait Retention: Debug + Send + Sync {
    /// What is left of its TTL by the wall clock.
    fn time_left(&self, id: MessageId) -> Duration;

    fn ttl_ms(&self) -> i64;

    /// Whether this subscriber's unfinished messages outlast the TTL.
    fn is_held_by(&self, subscriber: &str, options: &SubscriptionConfig) -> bool;

    /// Whether messages can also be dropped before their time.
    fn has_size_limit(&self) -> bool;
}

#[derive(Debug)]
pub struct WorkerContext {
    pub filter: Mutex<TopicFilter>,
    /// `None` if every topic can be sent.
    pub roster: Mutex<Option<Arc<Roster>>>,
    /// The endpoints with which a worker starts, or wakes from its rest.
    pub endpoint_ids: Mutex<EndpointIds>,
    pub store: Arc<dyn QueueStore>,
    pub waiters: Weak<CommitWaiters>,
    pub footprint: Arc<Footprint>,
    pub retention: Arc<dyn Retention>,
    pub dispatcher: Arc<Dispatcher>,
    pub gate: Arc<Gate>,
    pub reporter: Arc<Reporter>,
    pub budget: Arc<DeliveryBudget>,
    pub cache: CacheAccount,
    pub lookahead: Arc<LookaheadShare>,
    pub checkpoints: Arc<CheckpointUpdater>,
    pub records: Arc<RecordTable>,
    pub unread: Arc<Unread>,
    pub letters: SharedDeadLetterBox,
    pub letter_gate: LetterGate,
    /// Held while a running job is looked up in the store.
    pub adopting: tokio::sync::Mutex<()>,
    pub scope: TaskScope,
}

impl WorkerContext {
    pub fn options(&self) -> Arc<SubscriptionConfig> {
        self.dispatcher.context.options()
    }

    pub fn parallelism(&self) -> Parallelism {
        let options = self.options();
        Parallelism::new(options.concurrency_per_key(), options.is_keyless_parallel())
    }

    /// Derives the roster from the options and the endpoints. Returns true if it has changed.
    pub fn update_roster(&self) -> bool {
        let mut current = self.roster.lock();
        let mut roster = Roster { paused: self.options().paused_topics().map(TopicId::of).collect(), ..Roster::default() };
        roster.set_tasks(self.group().endpoints().iter().map(|endpoint| endpoint.tasks().map(Arc::as_ref)));
        let roster = (roster != Roster::default()).then(|| Arc::new(roster));
        std::mem::replace(&mut *current, roster.clone()) != roster
    }

    pub fn filter(&self) -> TopicFilter {
        self.filter.lock().clone()
    }

    /// Whether its unfinished messages outlast the TTL.
    pub fn holds(&self) -> bool {
        self.retention.is_held_by(&self.reporter.name, &self.options())
    }

    /// How long it takes until an unfinished message expires.
    pub(super) fn time_left(&self, id: MessageId) -> Duration {
        if self.holds() { Duration::MAX } else { self.retention.time_left(id) }
    }

    /// Tells retention that a worker starts from the stored checkpoint at `id`.
    pub fn starts(&self, partition: i16, id: MessageId) {
        self.unread.starts(partition, &self.reporter.name, id.successor());
    }

    /// Tells retention that a checkpoint at `id` is stored.
    pub fn stored(&self, partition: i16, id: MessageId) {
        self.unread.stored(partition, &self.reporter.name, id.successor());
    }

    /// Tells retention that the messages after `id` are about to be needed again.
    pub(super) fn lowers(&self, partition: i16, id: MessageId) {
        self.unread.lowers(partition, &self.reporter.name, id.successor());
    }

    /// Whether it is worth asking the store if it has lost the messages from this id on.
    pub(super) fn may_have_lost(&self, partition: i16, id: MessageId) -> bool {
        self.retention.time_left(id).is_zero() || self.retention.has_size_limit() || self.store.truncated_below(partition) > 0
    }

    pub(super) fn group(&self) -> &EndpointGroup {
        &self.dispatcher.context.group
    }

    pub(super) fn can_dead_letter(&self) -> bool {
        self.letters.takes(&self.reporter.queue)
    }

    pub(super) fn note(&self, partition: i16, what: What) {
        self.reporter.calls.note(partition, what);
    }

    pub(super) fn report_blocked(&self, partition: i16, id: MessageId, cause: &str) {
        self.reporter.note_error(&format!("partition {partition} is blocked by message {id}: {cause}"));
    }

    /// Whether the partition is ours and has a consumer, which shows that workers can reach this broker.
    pub(super) fn is_reachable(&self, partition: i16) -> bool {
        !self.gate.is_leaving(partition) && self.group().route(partition).is_some()
    }

    /// Whether [`why_no_calls`](Self::why_no_calls) would find no reason.
    pub(super) fn may_call(&self, partition: i16) -> bool {
        self.gate.is_open(partition) && self.group().route(partition).is_some()
    }

    pub(super) fn why_no_calls(&self, partition: i16) -> Option<String> {
        let Reporter { queue, name, .. } = &*self.reporter;
        if self.gate.is_disabled() {
            Some(format!("queue {queue} is disabled"))
        } else if self.gate.is_paused() {
            Some(format!("subscriber {name} of queue {queue} is paused"))
        } else if self.gate.is_held() {
            Some("the broker was started with --hold-delivery".to_owned())
        } else if self.gate.is_leaving(partition) {
            Some(format!("partition {partition} of queue {queue} is not owned by this broker"))
        } else {
            self.dispatcher.context.group.route(partition).is_none().then(|| "the subscription has no endpoint".to_owned())
        }
    }
}
