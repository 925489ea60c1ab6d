//! Queue commands. `disable` and `drop` need only the metadata, so they also work on a queue that cannot be opened.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::{CoordinationError, Observed};
use hqueue_metadata::{QueueRecord, QueueState, Record, Versioned, paths};
use hqueue_protocol::generated::{TErrorCode, TQueueDescription, TQueueSpec};
use hqueue_protocol::names::QueueName;
use hqueue_protocol::rpc;
use hqueue_storage::admin::StoreAdmin;
use uuid::Uuid;

use super::delayed::DelayedAdmin;
use super::leftovers::Leftovers;
use super::{compression, former_counts};
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::catalog::letter_format::{dead_letter_queue, is_dead_letter_queue};
use crate::catalog::{Unavailable, check_ownership_quota, create_queue, queue_exists, wait_until_served};
use crate::memory::Size;
use crate::memory::limit;
use crate::peer::SETTLE_TIMEOUT;
use crate::placement::Placement;
use crate::reconcile::truncate_shared;
use crate::refusal::Refusal;
use crate::time::Moment;

const APPLY_TIMEOUT: Duration = Duration::from_secs(15);
const DROP_TIMEOUT: Duration = Duration::from_secs(30);
const TRUNCATE_TIMEOUT: Duration = Duration::from_secs(60);

pub fn check_size_limit(store: &dyn StoreAdmin, record: &QueueRecord) -> Result<(), Refusal> {
    let max_bytes = record.retention.max_bytes.map(i64::unsigned_abs);
    max_bytes.map_or(Ok(()), |max_bytes| store.check_size_limit(max_bytes).map_err(Refusal::invalid))
}

#[derive(Debug)]
pub struct QueueAdmin {
    broker: Arc<Context>,
    leftovers: Arc<Leftovers>,
    delayed: Arc<DelayedAdmin>,
}

impl QueueAdmin {
    pub const fn new(broker: Arc<Context>, leftovers: Arc<Leftovers>, delayed: Arc<DelayedAdmin>) -> Self {
        Self { broker, leftovers, delayed }
    }

    /// Validates a new queue's settings. Returns its name, its record, and notices about its configuration.
    pub(super) async fn check(&self, spec: &TQueueSpec) -> Result<(QueueName, QueueRecord, Vec<String>), Refusal> {
        let (name, mut record) = QueueRecord::from_spec(spec, Moment::now().0).map_err(Refusal::invalid)?;
        compression::select(&self.broker, spec, &mut record);
        check_size_limit(&*self.broker.store, &record)?;
        self.broker.store.check_settings(&record.configuration).map_err(Refusal::invalid)?;
        let notices = compression::notices(&*self.broker.store, &record);
        Ok((name, record, notices))
    }

    /// Creates a queue and returns notices about its configuration.
    pub async fn create(&self, context: RequestContext, args: rpc::CreateQueueArgs) -> Result<Vec<String>, Refusal> {
        let (name, record, mut notices) = self.check(&args.spec).await?;
        let name = name.as_str();
        if args.spec.adopt == Some(true) {
            notices.extend(self.adopt(name, record).await?);
            if let Err(refusal) = former_counts::recover(&self.broker, &self.delayed, context, name).await {
                notices.push(format!(
                    "named puts that were stored under another partition count may not be found by name: {refusal}"
                ));
            }
            return Ok(notices);
        }
        self.create_new(name, record).await.map(|()| notices)
    }

    /// Like [`create`](Self::create), with the values of an application's code.
    pub(super) async fn create_declared(&self, spec: &TQueueSpec) -> Result<Vec<String>, Refusal> {
        let (name, mut record, notices) = self.check(spec).await?;
        record.origins.attribute_to_code();
        self.create_new(name.as_str(), record).await.map(|()| notices)
    }

    async fn create_new(&self, name: &str, record: QueueRecord) -> Result<(), Refusal> {
        if self.broker.metadata.queue(name).await?.is_some() {
            return Err(queue_exists(name));
        }
        limit::check_queues(self.broker.registry.queues().iter().filter(|queue| queue.letters.is_none()).count() + 1)?;
        let size = Size::QUEUE + Size::partitions(record.partitions);
        let _memory = self.broker.registry.footprint.admit(&format!("queue {name}"), size)?;
        check_ownership_quota(&self.broker.metadata, self.broker.router.placement(), name, 0..record.partitions)?;
        let letters = dead_letter_queue(name);
        let (of_queue, of_letters) = tokio::join!(self.leftovers.check_absent(name), self.leftovers.check_absent(&letters));
        of_queue.and(of_letters)?;
        create_queue(&self.broker.registry, &self.broker.metadata, self.broker.router.placement(), name, record).await?;
        Ok(())
    }

    /// Adopts the data of a queue and of its dead-letter queue, whichever has no record. A failure never deletes data.
    async fn adopt(&self, name: &str, record: QueueRecord) -> Result<Vec<String>, Refusal> {
        let (placement, exists) = (self.broker.router.placement(), self.broker.metadata.queue(name).await?.is_some());
        let (letters, mut selected, mut notices) = (dead_letter_queue(name), Vec::new(), Vec::new());
        for (name, mut record) in [(name, record.clone()), (&letters, record.for_dead_letters(record.created))] {
            let found = self.leftovers.select(name, &mut record).await?;
            selected.extend((!found.is_empty()).then_some((name, record, found)));
        }
        match selected.first() {
            None if exists => return Err(queue_exists(name)),
            None => {
                return Err(Refusal::not_found(format!("the running brokers have no stored messages of queue {name} to adopt")));
            }
            // Only dead letters are left.
            Some((first, ..)) if *first != name && !exists => {
                create_queue(&self.broker.registry, &self.broker.metadata, placement, name, record).await?;
            }
            Some(_) => {}
        }
        for (name, record, found) in selected {
            notices.extend(self.leftovers.adopt(name, &record, &found).await?);
            wait_until_served(&self.broker.registry, &self.broker.metadata, placement, name, &record).await?;
        }
        Ok(notices)
    }

    /// Lists the queues, without dead-letter queues. One that is not open has the reason among its notices.
    pub async fn list(&self, _: RequestContext, _: rpc::ListQueuesArgs) -> Result<Vec<TQueueDescription>, Refusal> {
        let unavailable = self.broker.registry.unavailable().into_iter().filter(|queue| !is_dead_letter_queue(&queue.name));
        let open = self.broker.registry.queues().into_iter().filter(|queue| queue.letters.is_none());
        let mut all: Vec<_> = open.map(|queue| self.description(queue.name.as_str(), queue.record().0)).collect();
        all.extend(unavailable.filter_map(|queue| self.describe_unavailable(queue)));
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all.dedup_by(|a, b| a.name == b.name);
        Ok(all)
    }

    pub async fn describe(&self, _: RequestContext, args: rpc::DescribeQueueArgs) -> Result<TQueueDescription, Refusal> {
        let queue = match self.broker.registry.find(&args.queue_name).await {
            Ok(queue) => queue,
            Err(refusal) => {
                let unavailable =
                    self.broker.registry.unavailable().into_iter().find(|queue| queue.name.as_bytes() == args.queue_name);
                return unavailable.and_then(|queue| self.describe_unavailable(queue)).ok_or(refusal);
            }
        };
        let stored = self.broker.store.properties(queue.name.as_str()).await;
        Ok(TQueueDescription { stored, ..self.description(queue.name.as_str(), queue.record().0) })
    }

    pub async fn enable(&self, _: RequestContext, args: rpc::EnableQueueArgs) -> Result<(), Refusal> {
        self.set_state(&args.queue_name, QueueState::Enabled).await?;
        self.broker.router.settle::<rpc::EnableQueue>(&args).await;
        Ok(())
    }

    pub async fn enable_local(&self, _: RequestContext, args: rpc::EnableQueueArgs) -> Result<(), Refusal> {
        self.wait_for_stored_state(&args.queue_name).await
    }

    /// Returns once no new put or push starts on any broker that answers. Calls in flight continue.
    pub async fn disable(&self, _: RequestContext, args: rpc::DisableQueueArgs) -> Result<(), Refusal> {
        self.set_state(&args.queue_name, QueueState::Disabled).await?;
        self.broker.router.settle::<rpc::DisableQueue>(&args).await;
        Ok(())
    }

    pub async fn disable_local(&self, _: RequestContext, args: rpc::DisableQueueArgs) -> Result<(), Refusal> {
        self.wait_for_stored_state(&args.queue_name).await
    }

    /// Deletes a disabled queue with its subscribers, dead letters and messages. Returns once nothing is left of it.
    pub async fn drop_queue(&self, _: RequestContext, args: rpc::DropQueueArgs) -> Result<(), Refusal> {
        let letters = dead_letter_queue(&String::from_utf8_lossy(&args.queue_name));
        let name = match self.user_queue(&args.queue_name).await {
            Err(refusal) if refusal.is_not_found() && self.drop_letters(&letters).await? => return Ok(()),
            other => other?,
        };
        // From here on no dead letters are created, and a restart completes the drop.
        let queue = self.write_state(&name, QueueState::Dropping).await?;
        self.drop_letters(&letters).await?;
        self.wait_until_deleted(&name, queue.record.uid).await
    }

    /// Returns whether the dead-letter queue existed.
    async fn drop_letters(&self, name: &str) -> Result<bool, Refusal> {
        if QueueName::parse(name).is_err() || self.broker.metadata.queue(name).await?.is_none() {
            return Ok(false);
        }
        match self.write_state(name, QueueState::Dropping).await {
            Err(refusal) if refusal.is_not_found() => Ok(true),
            written => self.wait_until_deleted(name, written?.record.uid).await.map(|()| true),
        }
    }

    /// Deletes all messages on every broker. Subscribers continue with the next put.
    pub async fn truncate(&self, context: RequestContext, args: rpc::TruncateQueueArgs) -> Result<(), Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        if let Placement::Shared(cluster) = self.broker.router.placement() {
            truncate_shared(&self.broker.metadata, cluster, &*self.broker.store, &queue).await?;
        } else {
            self.broker.router.check_online(&queue, &queue.partitions_or_all(&[]), "nothing is truncated")?;
            self.truncate_local(context, args.clone()).await?;
            self.broker.router.broadcast_all::<rpc::TruncateQueue>(&args, TRUNCATE_TIMEOUT).await?;
        }
        self.broker.end_retries(queue.name.as_str(), None).await;
        Ok(())
    }

    pub async fn truncate_local(&self, _: RequestContext, args: rpc::TruncateQueueArgs) -> Result<(), Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        if self.broker.router.placement().partitions_move() {
            return Err(Refusal::invalid(format!("queue {} cannot be truncated on a single broker", queue.name)));
        }
        queue.delayed.clear().await?;
        queue.store.truncate().await?;
        queue.letters.iter().for_each(|letters| letters.clear());
        queue.subscriptions().iter().for_each(|subscription| subscription.truncated());
        tracing::info!(queue = %queue.name, "truncated");
        Ok(())
    }

    async fn set_state(&self, name: &[u8], state: QueueState) -> Result<(), Refusal> {
        let name = self.user_queue(name).await?;
        let version = self.write_state(&name, state).await?.version;
        if !self.broker.registry.wait_until(APPLY_TIMEOUT, || self.has_applied(&name, version)).await {
            return Err(Refusal::in_progress(format!("queue {name} will be {}", state.name())));
        }
        tracing::info!(queue = %name, "{}", state.name());
        Ok(())
    }

    async fn wait_for_stored_state(&self, name: &[u8]) -> Result<(), Refusal> {
        let name = QueueName::from_bytes(name).map_err(Refusal::invalid)?;
        if let Some(stored) = self.broker.metadata.queue(name.as_str()).await? {
            self.broker.registry.wait_until(SETTLE_TIMEOUT, || self.has_applied(name.as_str(), stored.version)).await;
        }
        Ok(())
    }

    /// Whether this broker has applied a version of the queue's record, or cannot open the queue.
    fn has_applied(&self, name: &str, version: i32) -> bool {
        match self.broker.registry.get(name.as_bytes()) {
            Some(queue) => queue.record().1 >= version,
            None => self.broker.registry.error(name).is_some(),
        }
    }

    /// Checks that `name` is an existing queue and not a dead-letter queue, whose state follows its parent's.
    async fn user_queue(&self, name: &[u8]) -> Result<String, Refusal> {
        let text = String::from_utf8_lossy(name).into_owned();
        if QueueName::from_bytes(name).is_err() || self.broker.metadata.queue(&text).await?.is_none() {
            return Err(Refusal::no_queue(&text));
        }
        if is_dead_letter_queue(&text) {
            return Err(Refusal::invalid(format!(
                "queue {text} is a dead-letter queue and is managed through the queue that it belongs to"
            )));
        }
        Ok(text)
    }

    async fn write_state(&self, name: &str, state: QueueState) -> Result<Versioned<QueueRecord>, Refusal> {
        let change = |record: &mut QueueRecord| match (std::mem::replace(&mut record.state, state), state) {
            (QueueState::Enabled, QueueState::Dropping) if !is_dead_letter_queue(name) => {
                Err(Refusal::new(TErrorCode::WRONG_STATE, format!("queue {name} is enabled: disable it first")))
            }
            (QueueState::Dropping, QueueState::Enabled | QueueState::Disabled) => Err(Refusal::no_queue(name)),
            _ => Ok(()),
        };
        self.broker.metadata.update(&paths::queue(name), change).await?.ok_or_else(|| Refusal::no_queue(name))
    }

    async fn wait_until_deleted(&self, name: &str, uid: Uuid) -> Result<(), Refusal> {
        let mut node = self.broker.metadata.coordinator().watch_node(&paths::queue(name));
        let deleted = node.wait_for(|seen| match seen {
            Observed::Pending => false,
            Observed::Seen(node) => {
                node.as_ref().is_none_or(|node| QueueRecord::from_payload(&node.payload).is_ok_and(|r| r.uid != uid))
            }
        });
        // Neither an earlier drop nor a failure to open the queue fails this drop. An attempt to open it may still be running.
        let registry = &self.broker.registry;
        let earlier = registry.drop_error(name);
        let failed =
            registry.wait_for(DROP_TIMEOUT, || registry.drop_error(name).filter(|error| Some(error) != earlier.as_ref()));
        let timed_out =
            || registry.error(name).unwrap_or_else(|| Refusal::in_progress(format!("queue {name} is still being dropped")));
        tokio::select! {
            deleted = deleted => deleted.map(drop).map_err(|_| CoordinationError::Closed.into()),
            failed = failed => Err(failed.unwrap_or_else(timed_out)),
        }
    }

    fn describe_unavailable(&self, queue: Unavailable) -> Option<TQueueDescription> {
        let mut description = self.description(&queue.name, queue.record?);
        description.notices.get_or_insert_default().push(format!("offline: {}", queue.reason));
        Some(description)
    }

    fn description(&self, name: &str, record: QueueRecord) -> TQueueDescription {
        TQueueDescription {
            name: Some(name.into()),
            partitions: Some(record.partitions.into()),
            ttl_seconds: Some(record.ttl_seconds),
            state: Some(record.state.name().to_owned()),
            notices: Some(compression::notices(&*self.broker.store, &record)),
            created_ms: Some(record.created),
            dedup_window_ms: Some(record.dedup_window_ms()),
            compression: Some(record.compression().name().to_owned()),
            configuration: Some(record.attributes()),
            max_bytes: record.retention.max_bytes,
            when_full: record.retention.when_full.map(|policy| policy.name().to_owned()),
            keep_unread: record.retention.max_bytes.map(|_| record.retention.keep_unread),
            stored: None,
        }
    }
}
