//! Checks that all brokers of a cluster use the same store. Otherwise a broker would own partitions without having their messages.

use hqueue_coordination::CoordinationError;
use hqueue_metadata::{MetadataError, MetadataStore, StoreKind, paths};

use crate::cluster::retry_startup;

#[derive(Debug, thiserror::Error)]
pub enum StoreKindError {
    #[error(transparent)]
    Coordination(#[from] CoordinationError),
    #[error(
        "this cluster stores messages {}, but this broker was started to store them {}: start it like the others, or with another root",
        describe(known),
        describe(ours)
    )]
    Other { known: StoreKind, ours: StoreKind },
}

/// Marks a cluster with its own state tables. It is stored as a suffix of the namespace.
const OWN_TABLES: &str = "/own-tables";

pub fn hbase(cluster: String, namespace: &str, has_own_tables: bool) -> StoreKind {
    StoreKind::HBase { cluster, namespace: [namespace, if has_own_tables { OWN_TABLES } else { "" }].concat() }
}

fn describe(kind: &StoreKind) -> String {
    match kind {
        StoreKind::Log => "in the log of each broker (--store log)".to_owned(),
        StoreKind::HBase { cluster, namespace } => {
            let (namespace, flag) =
                namespace.strip_suffix(OWN_TABLES).map_or((&namespace[..], ""), |name| (name, " --hbase-own-tables"));
            format!("in HBase {cluster}, namespace {namespace} (--store hbase --hbase-namespace {namespace}{flag})")
        }
    }
}

/// The first broker records its store, and the others compare theirs with it.
pub async fn check(metadata: &MetadataStore, ours: &StoreKind) -> Result<(), StoreKindError> {
    let known = retry_startup(|| get_or_create(metadata, ours)).await?;
    if known == *ours { Ok(()) } else { Err(StoreKindError::Other { known, ours: ours.clone() }) }
}

async fn get_or_create(metadata: &MetadataStore, ours: &StoreKind) -> Result<StoreKind, MetadataError> {
    loop {
        if let Some(known) = metadata.get(paths::STORE).await? {
            return Ok(known.record);
        }
        // Metadata that has queues but not this node is that of local logs.
        metadata.create(paths::STORE, if metadata.queue_names().await?.is_empty() { ours } else { &StoreKind::Log }).await?;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hqueue_coordination::embedded::EmbeddedCoordinator;
    use hqueue_storage::disk::RealDisk;

    use super::*;

    fn hbase(cluster: &str) -> StoreKind {
        StoreKind::HBase { cluster: cluster.to_owned(), namespace: "default".to_owned() }
    }

    #[tokio::test]
    async fn brokers_of_different_kinds_refuse_each_other() {
        let folder = tempfile::tempdir().unwrap();
        let metadata = MetadataStore::new(Arc::new(EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap()));
        check(&metadata, &hbase("one")).await.unwrap();
        check(&metadata, &hbase("one")).await.unwrap();
        for other in [StoreKind::Log, hbase("two"), super::hbase("one".to_owned(), "default", true)] {
            let error = check(&metadata, &other).await.unwrap_err().to_string();
            assert!(error.contains("HBase one") && error.contains(&describe(&other)), "{error}");
        }
    }

    #[tokio::test]
    async fn queues_without_a_recorded_store_are_in_logs() {
        let folder = tempfile::tempdir().unwrap();
        let metadata = MetadataStore::new(Arc::new(EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap()));
        metadata.create_node(&paths::queue("q"), &[]).await.unwrap();
        assert!(check(&metadata, &hbase("one")).await.unwrap_err().to_string().contains("--store log"));
        check(&metadata, &StoreKind::Log).await.unwrap();
    }
}
