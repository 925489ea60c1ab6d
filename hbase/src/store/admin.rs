//! Table operations, as the broker sees them through [`StoreAdmin`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_storage::admin::{Capabilities, Properties, StoreAdmin};
use hqueue_storage::store::{CommitListener, QueueSpec, QueueStore, StoreError};
use tokio::time::timeout;
use uuid::Uuid;

use super::policy::no_ttl_warnings;
use super::shared::failed;
use super::{HBaseStore, TableFacts, TableSettings, history, settings};
use crate::table::{self, MayGoOn};

/// Informational requests give up early, so that `describe` still answers while HBase is down.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);

impl StoreAdmin for HBaseStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities::shared("HBase")
    }

    fn check_size_limit(&self, max_bytes: u64) -> Result<(), String> {
        Err(settings::no_size_limit(max_bytes))
    }

    fn notices(&self, settings: &Properties) -> Vec<String> {
        let unknown = settings.keys().filter(|key| !settings::known_keys().any(|known| known == *key));
        unknown.map(|key| format!("{key} is stored as a table attribute; HBase may ignore it")).collect()
    }

    fn warnings(&self, name: &str) -> Vec<String> {
        let mut warnings = self.engine.backend(name).map(|queue| queue.table.policy.warnings()).unwrap_or_default();
        warnings.extend(self.state_tables.iter().flat_map(no_ttl_warnings));
        warnings
    }

    fn check_settings(&self, settings: &Properties) -> Result<(), String> {
        TableSettings::parse(settings).map(drop)
    }

    fn open_configured<'a>(
        &'a self,
        spec: QueueSpec,
        settings: &'a Properties,
        listener: Arc<dyn CommitListener>,
    ) -> BoxFuture<'a, Result<Arc<dyn QueueStore>, StoreError>> {
        let invalid = |reason| StoreError::Remote { what: "opening a queue in HBase", reason, retryable: false };
        Box::pin(async move { self.open_with(spec, &TableSettings::parse(settings).map_err(invalid)?, listener).await })
    }

    fn detach<'a>(&'a self, name: &'a str, uid: Uuid) -> BoxFuture<'a, ()> {
        Box::pin(self.close_queue(name, uid))
    }

    fn destroy<'a>(&'a self, name: &'a str, uid: Uuid, partitions: i16) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(self.remove_table(name, uid, partitions))
    }

    fn ensure_writable<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(self.enable(name))
    }

    fn truncate_unowned<'a>(&'a self, name: &'a str, uid: Uuid, has_lock: MayGoOn<'a>) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(self.empty(name, uid, has_lock))
    }

    fn set_storage_ttl<'a>(&'a self, name: &'a str, ttl_ms: i64) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let (shared, table) = (&self.shared, self.table(name));
            let set = table::set_ttl(&shared.gateways, &table, shared.options.family_ttl(ttl_ms), shared.table_deadline());
            set.await.map_err(failed("changing the TTL of an HBase table"))?;
            history::follow_ttl(shared, &table).await;
            Ok(())
        })
    }

    fn properties<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Option<Properties>> {
        let unknown = |reason: String| [("hbase.unknown".to_owned(), reason)].into();
        Box::pin(async move {
            Some(match timeout(DESCRIBE_TIMEOUT, self.facts(name)).await {
                Ok(Ok(facts)) => properties(&facts),
                Ok(Err(error)) => unknown(error.to_string()),
                Err(_) => unknown(format!("HBase does not answer within {DESCRIBE_TIMEOUT:?}")),
            })
        })
    }

    fn data_hosts<'a>(&'a self, name: &'a str, partitions: i16) -> BoxFuture<'a, Result<Option<Vec<String>>, StoreError>> {
        let timed_out = |_| StoreError::Remote {
            what: "asking HBase for regions",
            reason: format!("no answer within {DESCRIBE_TIMEOUT:?}"),
            retryable: true,
        };
        Box::pin(
            async move { timeout(DESCRIBE_TIMEOUT, self.region_servers(name, partitions)).await.map_err(timed_out)?.map(Some) },
        )
    }
}

fn properties(facts: &TableFacts) -> Properties {
    let servers: BTreeSet<String> =
        facts.regions.iter().map(|region| format!("{}:{}", region.host, region.port.unwrap_or_default())).collect();
    let ttl = facts.ttl_seconds.map_or_else(|| "forever".to_owned(), |seconds| seconds.to_string());
    let ours = [
        ("hbase.table", facts.table.clone()),
        ("hbase.state", if facts.is_enabled { "enabled" } else { "disabled" }.to_owned()),
        ("hbase.regions", facts.regions.len().to_string()),
        ("hbase.region_servers", servers.into_iter().collect::<Vec<_>>().join(",")),
        ("hbase.ttl_seconds", ttl),
        ("hbase.compression", facts.compression.clone()),
    ];
    let attributes = facts.attributes.iter().map(|(name, value)| (format!("hbase.attribute.{name}"), value.clone()));
    ours.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(attributes).collect()
}
