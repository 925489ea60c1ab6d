//! What a subscription is built from.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use hqueue_metadata::{MetadataStore, SubscriptionConfig};
use hqueue_storage::store::QueueStore;

use super::checkpoint::{CheckpointUpdater, Unread};
use super::endpoint::{Dispatcher, EndpointGroup, Inquiry, Owners, Reservations, SenderContext, Settings};
use super::flow::{CacheAccount, DeliveryBudget, LookaheadShare, TransitTurn, Window};
use super::gate::Gate;
use super::letter::SharedDeadLetterBox;
use super::records::RecordTable;
use super::report::{CallLog, Journal, Reporter, Watchlists};
use super::transport::{AttachedConsumers, Transports};
use super::worker::{LetterGate, Retention, WorkerContext};
use crate::cluster::Ownership;
use crate::memory::{Budget, Footprint};
use crate::partition::{CommitWaiters, TopicFilter};
use crate::tasks::TaskScope;

/// The parts that all subscriptions of a broker share.
#[derive(Debug)]
pub struct BrokerParts {
    pub metadata: MetadataStore,
    pub checkpoints: Arc<CheckpointUpdater>,
    pub letters: SharedDeadLetterBox,
    pub budget: Arc<DeliveryBudget>,
    pub footprint: Arc<Footprint>,
    pub task_rows: Budget,
    /// The memory of history that is not stored yet.
    pub history: Budget,
    pub calls: Arc<CallLog>,
    pub transports: Arc<dyn Transports>,
    pub attached: Arc<AttachedConsumers>,
    pub reservations: Arc<Reservations>,
    pub watchlists: Arc<Watchlists>,
    pub hold_delivery: bool,
    /// Set in a cluster.
    pub owners: Option<Arc<dyn Owners>>,
    pub scope: TaskScope,
}

/// The parts that belong to the queue.
#[derive(Clone, Debug)]
pub struct QueueParts {
    pub name: String,
    pub store: Arc<dyn QueueStore>,
    pub retention: Arc<dyn Retention>,
    pub waiters: Arc<CommitWaiters>,
    pub disabled: Arc<AtomicBool>,
    pub ownership: Arc<Ownership>,
    pub records: Arc<RecordTable>,
    pub history: Option<Arc<Journal>>,
    pub unread: Arc<Unread>,
}

/// Builds what a subscription's workers and senders share.
pub(super) fn assemble(
    broker: &BrokerParts,
    queue: &QueueParts,
    options: SubscriptionConfig,
    filter: TopicFilter,
    gate: Arc<Gate>,
    reporter: Arc<Reporter>,
) -> Arc<WorkerContext> {
    let group = Arc::new(EndpointGroup::new(&options, Arc::clone(&reporter)));
    let inquiry = broker.owners.clone().map(|owners| Inquiry::new(owners, Arc::clone(&group), Arc::clone(&reporter)));
    let context = SenderContext {
        group,
        window: Window::new(options.window_messages, options.window_bytes as usize),
        settings: Settings::new(options, inquiry.clone()).into(),
        inquiry,
        attached: Arc::clone(&broker.attached),
        transports: Arc::clone(&broker.transports),
        budget: Arc::clone(&broker.budget),
        turn: TransitTurn::new(reporter.queue.clone()),
        gate: Arc::clone(&gate),
        reporter: Arc::clone(&reporter),
        metadata: broker.metadata.clone(),
        reservations: Arc::clone(&broker.reservations),
        scope: broker.scope.clone(),
    };
    Arc::new(WorkerContext {
        filter: filter.into(),
        roster: None.into(),
        endpoint_ids: Default::default(),
        store: Arc::clone(&queue.store),
        waiters: Arc::downgrade(&queue.waiters),
        footprint: Arc::clone(&broker.footprint),
        retention: Arc::clone(&queue.retention),
        dispatcher: Arc::new(Dispatcher { context }),
        gate,
        reporter,
        budget: Arc::clone(&broker.budget),
        cache: CacheAccount::new(Arc::clone(&broker.budget)),
        lookahead: LookaheadShare::new(Arc::clone(&broker.budget)),
        checkpoints: Arc::clone(&broker.checkpoints),
        records: Arc::clone(&queue.records),
        unread: Arc::clone(&queue.unread),
        letters: Arc::clone(&broker.letters),
        adopting: tokio::sync::Mutex::default(),
        letter_gate: LetterGate::default(),
        scope: broker.scope.clone(),
    })
}
