//! Creates and watches the two tables that all queues of a store share: partition records and delayed messages.

use std::sync::Arc;

use uuid::Uuid;

use super::policy::no_ttl_warnings;
use super::record::FAMILY;
use super::shared::Shared;
use super::watched::WatchedTable;
use crate::gateway::GatewayError;
use crate::table::{self, TableName, TableSpec};

/// Creates one of them, unless it exists.
pub(super) async fn ensure(shared: &Shared, name: &TableName) -> Result<(), GatewayError> {
    let (gateways, deadline) = (&shared.gateways, shared.table_deadline());
    if !table::exists(gateways, name, deadline).await? {
        table::ensure_namespace(gateways, &name.namespace, deadline).await?;
        let spec = TableSpec { families: vec![FAMILY.to_vec()], ..TableSpec::default() };
        table::create(gateways, name, &spec, Uuid::nil(), deadline).await?;
    }
    Ok(())
}

/// Starts to watch their settings, and logs what is wrong with them.
pub(super) async fn watch(shared: &Arc<Shared>) -> Vec<WatchedTable> {
    let mut watched = Vec::new();
    for name in [&shared.tables.records, &shared.tables.delayed] {
        // After a failure, the next refresh tries again.
        let descriptor = table::find_descriptor(&shared.gateways, name, shared.read_deadline()).await.ok().flatten();
        watched.push(WatchedTable::new(shared, name.clone(), descriptor));
    }
    watched.iter().flat_map(no_ttl_warnings).for_each(|warning| tracing::warn!("{warning}"));
    watched
}
