//! Typed reads and compare-and-set updates.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_coordination::CoordinationError::{BadVersion, NoNode, NodeExists};
use hqueue_coordination::{CoordinationError, Node, NodeKind, Purpose, SharedCoordinator, check_path, delete_tree, parent_of};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::names::QueueName;
use serde_json::Value;

use crate::cluster::{BALANCER_OFF, FormatRecord};
use crate::error::FORMAT_VERSION;
use crate::record::{from_json, patch};
use crate::registration::Primaries;
use crate::{Assignment, Checkpoint, EndpointRecord, MetadataError, QueueRecord, Record, RegistrationWriter, SubscriberRecord};
use crate::{QueueState, TopicsRecord, Versioned, paths};

/// An update gives up after this many conflicting writes.
const MAX_CONFLICTS: usize = 16;
const CONCURRENT_READS: usize = 32;

/// The metadata of one cluster. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct MetadataStore {
    coordinator: SharedCoordinator,
    primaries: Arc<Primaries>,
}

impl MetadataStore {
    pub fn new(coordinator: SharedCoordinator) -> Self {
        Self { coordinator, primaries: Arc::default() }
    }

    /// The underlying coordinator, for watches, locks and the session.
    pub const fn coordinator(&self) -> &SharedCoordinator {
        &self.coordinator
    }

    /// Rejects a tree written by a newer release. Call this before writing anything.
    pub async fn check_format(&self) -> Result<(), MetadataError> {
        match self.get::<FormatRecord>(paths::FORMAT).await? {
            Some(found) if found.record.version > FORMAT_VERSION => Err(MetadataError::NewerFormat(found.record.version)),
            _ => Ok(()),
        }
    }

    pub async fn get<R: Record>(&self, path: &str) -> Result<Option<Versioned<R>>, MetadataError> {
        let Some(node) = self.coordinator.get(path).await? else { return Ok(None) };
        Ok(Some(Versioned { record: R::from_node(path, &node)?, version: node.version }))
    }

    /// Creates a persistent node. Returns `false` if it already exists.
    pub async fn create(&self, path: &str, record: &impl Record) -> Result<bool, MetadataError> {
        Ok(self.create_node(path, &record.to_payload()).await?)
    }

    /// Changes a record with compare-and-set, calling `change` again after a conflict. Unknown fields are preserved, and an unchanged
    /// record is not written. Returns `None` if the node does not exist.
    pub async fn update<R: Record, E: From<MetadataError>>(
        &self,
        path: &str,
        mut change: impl FnMut(&mut R) -> Result<(), E>,
    ) -> Result<Option<Versioned<R>>, E> {
        for _ in 0..MAX_CONFLICTS {
            let Some(node) = self.coordinator.get(path).await.map_err(MetadataError::from)? else { return Ok(None) };
            let mut record = R::from_node(path, &node)?;
            change(&mut record)?;
            if let Some(version) = self.replace(path, &node, &record).await? {
                return Ok(Some(Versioned { record, version }));
            }
        }
        Err(MetadataError::Contended(path.to_owned()).into())
    }

    /// One attempt of [`update`](Self::update). Returns the new version, or `None` if the node is no longer as `seen`.
    pub async fn replace<R: Record>(&self, path: &str, seen: &Node, record: &R) -> Result<Option<i32>, MetadataError> {
        let json = |record: &R| serde_json::to_value(record).unwrap_or_default();
        let (old, new) = (json(&R::from_node(path, seen)?), json(record));
        if old == new {
            return Ok(Some(seen.version));
        }
        let mut stored: Value = from_json(&seen.payload).unwrap_or_default();
        patch(&mut stored, &old, new);
        self.compare_and_set(path, seen, stored.to_string().as_bytes()).await
    }

    /// Deletes a node that has no children. Returns `false` if it did not exist.
    pub async fn delete(&self, path: &str) -> Result<bool, MetadataError> {
        match self.coordinator.delete(path, None).await {
            Ok(()) => Ok(true),
            Err(NoNode(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Reads a queue's record. An empty node is not a queue: clients leave one when they create the parents of a registration.
    pub async fn queue(&self, queue: &str) -> Result<Option<Versioned<QueueRecord>>, MetadataError> {
        let path = paths::queue(queue);
        let Some(node) = self.coordinator.get(&path).await?.filter(|node| !node.payload.is_empty()) else { return Ok(None) };
        Ok(Some(Versioned { record: QueueRecord::from_node(&path, &node)?, version: node.version }))
    }

    /// Returns `false` if the queue already exists.
    pub async fn create_queue(&self, queue: &str, record: &QueueRecord) -> Result<bool, MetadataError> {
        let payload = record.to_payload();
        Ok(self.initialize(&paths::queue(queue), &payload).await?.payload == payload)
    }

    /// Writes the assignment of a queue that is about to be created, so that the balancer does not choose one.
    pub async fn preassign(&self, queue: &str, assignment: &Assignment) -> Result<(), MetadataError> {
        let path = paths::assignment(queue);
        self.create_node(&paths::queue(queue), &[]).await?;
        if !self.create(&path, assignment).await? && self.queue(queue).await?.is_none() {
            self.coordinator.set(&path, &assignment.to_payload(), None).await?;
        }
        Ok(())
    }

    pub async fn queue_names(&self) -> Result<Vec<String>, MetadataError> {
        Ok(self.coordinator.children(paths::QUEUES).await?.unwrap_or_default())
    }

    /// Empty if the queue is not assigned yet.
    pub async fn assignment(&self, queue: &str) -> Result<Assignment, MetadataError> {
        Ok(self.get(&paths::assignment(queue)).await?.map(|found| found.record).unwrap_or_default())
    }

    /// Whether the node exists. An invalid path names no node.
    pub async fn exists(&self, path: &str) -> Result<bool, MetadataError> {
        Ok(check_path(path).is_ok() && self.coordinator.get(path).await?.is_some())
    }

    /// Prepares a partition's checkpoints for an empty log. They keep their ids, which new ids have to exceed.
    pub async fn reset_checkpoint_counts(&self, queue: &str, partition: i16) -> Result<(), MetadataError> {
        for (path, node) in self.checkpoint_nodes(queue, partition).await? {
            let reset = match Checkpoint::from_payload(&node.payload, node.version) {
                Ok(old) => old.moved_to(Checkpoint::at(old.id)),
                Err(_) if Checkpoint::is_blank(&node.payload) => Checkpoint::at(MessageId::MIN),
                Err(_) => continue,
            };
            self.compare_and_set(&path, &node, &reset.to_payload()).await?;
        }
        Ok(())
    }

    /// The checkpoint nodes of a partition, with their paths.
    pub async fn checkpoint_nodes(&self, queue: &str, partition: i16) -> Result<Vec<(String, Node)>, MetadataError> {
        let mut subscribers = self.coordinator.children(&paths::partition(queue, partition)).await?.unwrap_or_default();
        subscribers.retain(|child| paths::is_subscriber(child));
        let mut nodes = Vec::new();
        for subscriber in subscribers {
            let path = paths::checkpoint(queue, partition, &subscriber);
            nodes.extend(self.coordinator.get(&path).await?.map(|node| (path, node)));
        }
        Ok(nodes)
    }

    /// Deletes a queue's subtree. Returns `false` if its node is no longer as `seen`, since the name may belong to a new queue.
    pub async fn delete_queue(&self, queue: &str, seen: &Node) -> Result<bool, MetadataError> {
        let path = paths::queue(queue);
        // A new node restarts at version 0, so the version alone does not identify the queue.
        if self.coordinator.get(&path).await?.as_ref() != Some(seen)
            || self.compare_and_set(&path, seen, &seen.payload).await?.is_none()
        {
            return Ok(false);
        }
        if let Some(letters) = QueueName::parse(queue).ok().and_then(|name| name.dead_letter()) {
            // Completes an interrupted drop, whose dead letters would otherwise pass to a later queue of this name.
            let mark = |record: &mut QueueRecord| {
                record.state = QueueState::Dropping;
                Ok(())
            };
            match self.update(&paths::queue(letters.as_str()), mark).await {
                Ok(_) | Err(MetadataError::Unreadable { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        delete_tree(&*self.coordinator, &path).await?;
        Ok(true)
    }

    /// The broker that last claimed each partition, for the partitions that were ever claimed.
    pub async fn last_owners(&self, queue: &str) -> Result<BTreeMap<i16, Arc<str>>, MetadataError> {
        let children = self.coordinator.children(&paths::queue(queue)).await?.unwrap_or_default();
        let partitions: Vec<i16> = children.iter().filter_map(|child| child.parse().ok()).collect();
        let reads = stream::iter(partitions).map(|p| async move {
            let node = self.coordinator.get(&paths::partition(queue, p)).await?;
            Ok(node.filter(|node| !node.payload.is_empty()).map(|node| (p, id_of(&node).into())))
        });
        let owners: Result<Vec<_>, MetadataError> = reads.buffer_unordered(CONCURRENT_READS).try_collect().await;
        Ok(owners?.into_iter().flatten().collect())
    }

    pub async fn subscription(&self, queue: &str, subscriber: &str) -> Result<Option<SubscriberRecord>, MetadataError> {
        Ok(self.get(&paths::subscriber(queue, subscriber)).await?.map(|found| found.record))
    }

    /// Writes a first checkpoint unless the node already has a position. Returns the checkpoint that is stored.
    pub async fn create_checkpoint(&self, path: &str, checkpoint: Checkpoint) -> Result<Checkpoint, MetadataError> {
        let node = self.initialize(path, &checkpoint.to_payload()).await?;
        Checkpoint::from_payload(&node.payload, node.version)
            .map_err(|reason| MetadataError::Unreadable { path: path.to_owned(), reason })
    }

    pub async fn cluster_id(&self) -> Result<Option<String>, MetadataError> {
        Ok(self.coordinator.get(paths::BROKERS).await?.map(|node| id_of(&node)).filter(|id| !id.is_empty()))
    }

    /// Sets the cluster's id unless it has one. Returns the id that is stored.
    pub async fn create_cluster_id(&self, id: &str) -> Result<String, MetadataError> {
        Ok(id_of(&self.initialize(paths::BROKERS, id.as_bytes()).await?))
    }

    pub async fn is_balancer_on(&self) -> Result<bool, MetadataError> {
        Ok(crate::is_balancer_on(self.coordinator.get(paths::BALANCER).await?.as_ref()))
    }

    pub async fn switch_balancer(&self, on: bool) -> Result<(), MetadataError> {
        self.coordinator.set(paths::BALANCER, if on { b"" } else { BALANCER_OFF.as_bytes() }, None).await?;
        Ok(())
    }

    /// Checks that the session has room for a registration, so that a caller can reject it before creating a subscription.
    pub fn check_registration_fits(&self, queue: &str, subscriber: &str, partitions: &[i16]) -> Result<(), MetadataError> {
        let nodes = partitions.iter().flat_map(|p| paths::registration(&paths::checkpoint(queue, *p, subscriber), ""));
        Ok(self.coordinator.ephemeral_quota().reserve(nodes, Purpose::Registration).map(drop)?)
    }

    /// Prepares a registration without writing it. All registrations of a session must come from one store or its clones, and each
    /// needs its own `endpoint.registration`.
    #[must_use]
    pub fn registration(
        &self,
        queue: &str,
        subscriber: &str,
        endpoint: &EndpointRecord,
        topics: &TopicsRecord,
    ) -> RegistrationWriter {
        RegistrationWriter::new(Arc::clone(&self.coordinator), Arc::clone(&self.primaries), queue, subscriber, endpoint, topics)
    }

    /// Writes `payload` if the node is missing or blank. Returns the node, whoever wrote it.
    async fn initialize(&self, path: &str, payload: &[u8]) -> Result<Node, MetadataError> {
        let written = |version| Node { payload: payload.to_vec(), version, owner_session: None };
        for _ in 0..MAX_CONFLICTS {
            if self.create_node(path, payload).await? {
                return Ok(written(0));
            }
            let Some(node) = self.coordinator.get(path).await? else { continue };
            if !Checkpoint::is_blank(&node.payload) {
                return Ok(node);
            }
            if let Some(version) = self.compare_and_set(path, &node, payload).await? {
                return Ok(written(version));
            }
        }
        Err(MetadataError::Contended(path.to_owned()))
    }

    async fn compare_and_set(&self, path: &str, seen: &Node, payload: &[u8]) -> Result<Option<i32>, MetadataError> {
        match self.coordinator.set(path, payload, Some(seen.version)).await {
            Ok(version) => Ok(Some(version)),
            Err(BadVersion { .. } | NoNode(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Creates a persistent node, and its parent if needed. A missing queue is never created that way, so a late write cannot bring
    /// a dropped queue back. Returns `false` if the node already exists.
    pub async fn create_node(&self, path: &str, payload: &[u8]) -> Result<bool, CoordinationError> {
        let create = |path, payload| async move {
            match self.coordinator.create(path, payload, NodeKind::Persistent).await {
                Err(NodeExists(_)) => Ok(false),
                other => other.map(|_| true),
            }
        };
        match (create(path, payload).await, parent_of(path)) {
            (Err(NoNode(_)), Some(parent)) if parent_of(parent) != Some(paths::QUEUES) => {
                create(parent, &[]).await?;
                create(path, payload).await
            }
            (result, _) => result,
        }
    }
}

fn id_of(node: &Node) -> String {
    String::from_utf8_lossy(&node.payload).trim().to_owned()
}
