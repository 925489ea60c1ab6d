//! The metadata and the queues of the directory that is copied.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use hqueue_coordination::embedded::{EmbeddedCoordinator, JOURNAL_NAME};
use hqueue_coordination::{Node, ROOT, child_of};
use hqueue_metadata::{MetadataStore, QueueState, StoreKind, paths};
use hqueue_storage::log::{Export, ExportedQueue};
use hqueue_storage::store::QueueSpec;

use super::error::MigrationError;
use crate::catalog::store_spec;
use crate::cluster::ClockKeeper;

pub(super) struct Source {
    pub(super) export: Export,
    metadata: MetadataStore,
}

impl Source {
    pub(super) async fn open(data: &Path) -> Result<Self, MigrationError> {
        let export = Export::open(data)?;
        let has_been_member = data.join("sessions").try_exists()?;
        let dir = data.join("coordination");
        let journal = dir.join(JOURNAL_NAME);
        if !journal.try_exists()? {
            return Err(if has_been_member { MigrationError::Clustered } else { MigrationError::NoMetadata(journal) });
        }
        let metadata = MetadataStore::new(Arc::new(EmbeddedCoordinator::open(export.disk(), &dir)?));
        metadata.check_format().await?;
        // A standalone broker that has joined a cluster still has its former metadata.
        if has_been_member && metadata.cluster_id().await?.as_deref() != Some(fs::read_to_string(data.join("cluster"))?.trim()) {
            return Err(MigrationError::Clustered);
        }
        if metadata.get::<StoreKind>(paths::STORE).await?.is_some_and(|kind| kind.record != StoreKind::Log) {
            return Err(MigrationError::OnHBase);
        }
        // The corrections decide which idempotency keys have expired.
        if let Some(clock) = export.store().clock() {
            ClockKeeper::restore(clock, metadata.clone(), None).await?;
        }
        Ok(Self { export, metadata })
    }

    /// Leaves out the queues that are being dropped. The first broker completes that.
    pub(super) async fn queues(&self) -> Result<Vec<QueueSpec>, MigrationError> {
        let mut queues = Vec::new();
        for name in self.metadata.queue_names().await? {
            if let Some(queue) = self.metadata.queue(&name).await?
                && queue.record.state != QueueState::Dropping
            {
                queues.push(store_spec(&name, &queue.record));
            }
        }
        Ok(queues)
    }

    pub(super) async fn open_queue(&self, spec: &QueueSpec) -> Result<ExportedQueue, MigrationError> {
        // As at a start, this node proves that the queue has had a directory, also where there is no manifest.
        if self.metadata.exists(&paths::subscribers(&spec.name)).await? {
            self.export.store().expect_queue(&spec.name, spec.uid).await?;
        }
        Ok(self.export.open_queue(spec.clone()).await?)
    }

    /// Every node below the root, with its path. The journal has no ephemeral ones.
    pub(super) async fn nodes(&self) -> Result<Vec<(String, Node)>, MigrationError> {
        let coordinator = self.metadata.coordinator();
        let mut nodes = Vec::new();
        let mut parents = vec![ROOT.to_owned()];
        while let Some(parent) = parents.pop() {
            for name in coordinator.children(&parent).await?.unwrap_or_default() {
                let path = child_of(&parent, &name);
                let Some(mut node) = coordinator.get(&path).await? else { continue };
                // It says that the messages are in the local log.
                if path == paths::STORE {
                    node.payload.clear();
                }
                parents.push(path.clone());
                nodes.push((path, node));
            }
        }
        Ok(nodes)
    }
}
