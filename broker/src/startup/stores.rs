//! Opens the stores of the metadata and of the messages.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::embedded::{EmbeddedCoordinator, JOURNAL_NAME, Urgencies, Urgency};
use hqueue_coordination::parent_of;
use hqueue_coordination::zookeeper::ZooKeeperCoordinator;
use hqueue_hbase::store::{HBaseOptions, HBaseStore};
use hqueue_metadata::{MetadataStore, StoreKind, paths};
use hqueue_storage::admin::StoreAdmin;
use hqueue_storage::clock::SystemClock;
use hqueue_storage::disk::RealDisk;
use hqueue_storage::log::{SegmentStore, StoreOptions};
use hqueue_storage::store::{Durability, StoreError};

use super::config::{Backend, Config};
use super::data_folder::DataFolder;
use super::identity;
use super::peers::check_versions;
use super::start_error::StartError;
use super::store_kind;
use crate::cluster::BrokerMarks;
use crate::memory::{MemoryPlan, Use};
use crate::subscription::WORKER_SUBSCRIBERS;

/// How long one attempt to open HBase may take.
const OPEN_PATIENCE: Duration = Duration::from_secs(30);

/// How often startup logs that it is still waiting for ZooKeeper or HBase.
const WAIT_LOG_INTERVAL: Duration = Duration::from_secs(10);

pub struct Stores {
    pub metadata: MetadataStore,
    pub zookeeper: Option<Arc<ZooKeeperCoordinator>>,
    pub store: Arc<dyn StoreAdmin>,
    pub cluster_id: String,
}

impl Stores {
    /// Waits for the servers indefinitely, and checks that the data directory belongs to their cluster.
    pub async fn open(config: &Config, memory: &MemoryPlan, folder: &DataFolder) -> Result<Self, StartError> {
        let zookeeper = connect_zookeeper(config).await;
        let ((metadata, cluster_id), store) = match &config.backend {
            Backend::Log(durability) => {
                let (metadata, cluster_id) = open_metadata(zookeeper.clone(), folder).await?;
                store_kind::check(&metadata, &StoreKind::Log).await?;
                ((metadata, cluster_id), open_log(*durability, memory, folder)?)
            }
            Backend::HBase(options) => {
                let (metadata, cluster_id) = open_metadata(zookeeper.clone(), folder).await?;
                let options =
                    HBaseOptions { tail_bytes: memory.tail_cache, owns_everything: zookeeper.is_none(), ..(**options).clone() };
                let store = open_hbase(options, folder, &metadata).await?;
                ((metadata, cluster_id), store)
            }
            #[cfg(feature = "postgres")]
            Backend::Postgres(postgres) => {
                let (coordinator, store) = super::postgres::open(postgres, folder, memory.tail_cache).await?;
                let metadata = MetadataStore::new(coordinator);
                let cluster_id = check_cluster(&metadata, folder, false).await?;
                ((metadata, cluster_id), store)
            }
            #[cfg(not(feature = "postgres"))]
            Backend::Postgres(postgres) => match postgres.url {},
        };
        if !matches!(config.backend, Backend::Log(_)) {
            folder.upgrade_format()?;
        }
        Ok(Self { metadata, zookeeper, store, cluster_id })
    }
}

/// Returns the metadata in ZooKeeper, or else that in the data directory, and the cluster's id.
async fn open_metadata(
    zookeeper: Option<Arc<ZooKeeperCoordinator>>,
    folder: &DataFolder,
) -> Result<(MetadataStore, String), StartError> {
    let is_embedded = zookeeper.is_none();
    let metadata = match zookeeper {
        Some(zookeeper) => MetadataStore::new(zookeeper),
        None => MetadataStore::new(Arc::new(open_embedded(folder)?)),
    };
    let cluster_id = check_cluster(&metadata, folder, is_embedded).await?;
    Ok((metadata, cluster_id))
}

/// Returns the cluster's id, if this broker may join it.
async fn check_cluster(metadata: &MetadataStore, folder: &DataFolder, is_embedded: bool) -> Result<String, StartError> {
    check_versions(&**metadata.coordinator(), &folder.broker_name()?).await?;
    Ok(identity::check(metadata, folder, is_embedded).await?)
}

/// Waits for a session. Returns `None` for a broker without ZooKeeper.
async fn connect_zookeeper(config: &Config) -> Option<Arc<ZooKeeperCoordinator>> {
    let (zookeeper, access) = (config.zookeeper.as_ref()?, &config.access);
    let coordinator = if access.is_secured() && access.accepts_plaintext() {
        ZooKeeperCoordinator::start_inheriting_access(zookeeper.clone())
    } else {
        ZooKeeperCoordinator::start(zookeeper.clone())
    };
    loop {
        let began = tokio::time::Instant::now();
        let Err(error) = coordinator.connected(WAIT_LOG_INTERVAL).await else { return Some(Arc::new(coordinator)) };
        tracing::warn!("waiting for ZooKeeper: {error}");
        // A permanent error returns immediately.
        tokio::time::sleep_until(began + WAIT_LOG_INTERVAL).await;
    }
}

/// Fails if the metadata of existing queues is missing, because their messages would then look abandoned.
fn open_embedded(folder: &DataFolder) -> Result<EmbeddedCoordinator, StartError> {
    let dir = folder.path().join("coordination");
    let journal = dir.join(JOURNAL_NAME);
    if folder.has_queues() && !journal.exists() {
        let (data, journal) = (folder.path().display().to_string(), journal.display().to_string());
        return Err(StartError::CoordinationLost { data, journal });
    }
    let urgencies = Urgencies { create: urgency_of_creation, set: urgency_of_update };
    let coordinator = EmbeddedCoordinator::open_with_reserve(Arc::new(RealDisk), &dir, urgencies)?;
    if let Err(error) = fs::set_permissions(&dir, fs::Permissions::from_mode(0o700)) {
        tracing::warn!("cannot restrict access to {}, which holds webhook secrets: {error}", dir.display());
    }
    Ok(coordinator)
}

/// Jobs are kept for their first worker, which creates its subscriber, the checkpoints and their parents.
fn urgency_of_creation(path: &str) -> Urgency {
    let below_queue: Vec<&str> = path.strip_prefix(paths::QUEUES).unwrap_or_default().split('/').skip(2).collect();
    let is_for_workers = below_queue.iter().any(|part| WORKER_SUBSCRIBERS.contains(part));
    if is_for_workers || below_queue.len() == 1 { Urgency::Progress } else { Urgency::None }
}

/// `alter`, `disable` and `drop` update a queue's record. A held message is freed only once a checkpoint after it is stored.
fn urgency_of_update(path: &str) -> Urgency {
    if parent_of(path) == Some(paths::QUEUES) { Urgency::Remedy } else { Urgency::Progress }
}

/// Waits for HBase indefinitely, unless another kind of server answers at its address.
async fn open_hbase(
    hbase: HBaseOptions,
    folder: &DataFolder,
    metadata: &MetadataStore,
) -> Result<Arc<dyn StoreAdmin>, StartError> {
    if folder.has_queues() {
        return Err(StartError::HasLog { data: folder.path().display().to_string() });
    }
    let marks = Arc::new(BrokerMarks::new(Arc::clone(metadata.coordinator()), folder.broker_name()?));
    let (store, cluster) = loop {
        let began = tokio::time::Instant::now();
        let opened = async {
            let (clock, marks) = (Arc::new(SystemClock::default()), Arc::clone(&marks));
            let store = HBaseStore::open(hbase.clone(), clock, marks).await?;
            let cluster = store.cluster_id().await?;
            Ok((store, cluster))
        };
        let late = || StoreError::Remote {
            what: "opening the store",
            reason: format!("the gateway is reachable, but HBase did not answer within {OPEN_PATIENCE:?}"),
            retryable: true,
        };
        match tokio::time::timeout(OPEN_PATIENCE, opened).await.unwrap_or_else(|_| Err(late())) {
            Ok(opened) => break opened,
            Err(error @ StoreError::Remote { retryable: true, .. }) => {
                tracing::warn!(event = "hbase_waiting", "waiting for HBase: {error}")
            }
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep_until(began + WAIT_LOG_INTERVAL).await;
    };
    let kind = store_kind::hbase(cluster, store.namespace(), hbase.own_tables);
    store_kind::check(metadata, &kind).await?;
    Ok(Arc::new(store))
}

fn open_log(durability: Durability, memory: &MemoryPlan, folder: &DataFolder) -> Result<Arc<dyn StoreAdmin>, StoreError> {
    let log = StoreOptions {
        durability,
        tail_cache_bytes: memory.tail_cache,
        window_cache_bytes: memory.max(Use::ReadCache),
        index_cache_bytes: memory.max(Use::IndexCache) as u64,
        ..StoreOptions::new(folder.path())
    };
    Ok(Arc::new(SegmentStore::open(log, Arc::new(SystemClock::default()), Arc::new(RealDisk))?))
}
