//! What the services of one broker share.

use std::path::PathBuf;
use std::sync::Arc;

use hqueue_metadata::MetadataStore;
use hqueue_protocol::generated::TProblem;
use hqueue_storage::admin::StoreAdmin;
use parking_lot::Mutex;

use super::access::AccessControl;
use super::outbox_report::OutboxReports;
use crate::catalog::QueueRegistry;
use crate::memory::Ledger;
use crate::peer::Router;
use crate::subscription::CheckpointUpdater;
use crate::tasks::TaskScope;

/// This broker's name, advertised address and data directory.
#[derive(Debug)]
pub struct BrokerIdentity {
    pub name: String,
    pub address: String,
    pub data: PathBuf,
    /// What `identify` reports.
    pub cluster_id: String,
}

#[derive(Debug)]
pub struct Context {
    pub identity: BrokerIdentity,
    pub access: Arc<AccessControl>,
    pub metadata: MetadataStore,
    pub registry: Arc<QueueRegistry>,
    pub router: Arc<Router>,
    pub store: Arc<dyn StoreAdmin>,
    pub memory: Ledger,
    pub outboxes: Arc<OutboxReports>,
    /// The problems that the latest inspection of the store has found. It is too slow to repeat for every scrape.
    pub inspected: Mutex<Vec<TProblem>>,
    pub checkpoints: Arc<CheckpointUpdater>,
    /// The broker was started with `--hold-delivery`.
    pub hold_delivery: bool,
    pub scope: TaskScope,
}
