//! Table settings that others control and that affect a queue's guarantees: durability and TTL.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::shared::Shared;
use crate::gateway::GatewayError;
use crate::generated::{TDurability, TTableDescriptor};
use crate::schema::{HEADERS, MESSAGE};
use crate::table::{self, TableName};

/// The settings of a table in use are read again after this time, because an operator can alter them.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// The durability that a put to this table requests. A put's own value overrides the table's in both directions.
///
/// `USE_DEFAULT` is left alone: it means `SYNC_WAL`, or `FSYNC_WAL` on region servers with `hbase.wal.hsync`.
pub(super) fn put_durability(table: &TTableDescriptor) -> Option<TDurability> {
    match table.durability {
        Some(TDurability::USE_DEFAULT) => None,
        Some(TDurability::FSYNC_WAL) => Some(TDurability::FSYNC_WAL),
        _ => Some(TDurability::SYNC_WAL),
    }
}

/// The last known settings of a queue's table.
#[derive(Debug)]
pub(super) struct TablePolicy {
    shared: Arc<Shared>,
    table: TableName,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    ttl_ms: i64,
    /// The queue's TTL has changed since `descriptor` was read.
    is_stale: bool,
    descriptor: TTableDescriptor,
    read_at: Instant,
    refresh: JoinSet<Result<TTableDescriptor, GatewayError>>,
}

impl TablePolicy {
    pub(super) async fn read(shared: &Arc<Shared>, table: &TableName, ttl_ms: i64) -> Result<Self, GatewayError> {
        let descriptor = table::descriptor(&shared.gateways, table, shared.table_deadline()).await?;
        let state = Mutex::new(State { ttl_ms, is_stale: false, descriptor, read_at: Instant::now(), refresh: JoinSet::new() });
        Ok(Self { shared: Arc::clone(shared), table: table.clone(), state })
    }

    pub(super) fn set_ttl(&self, ttl_ms: i64) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.ttl_ms, ttl_ms) != ttl_ms {
            (state.is_stale, state.read_at, state.refresh) = (true, Instant::now(), JoinSet::new());
        }
    }

    pub(super) fn durability(&self) -> Option<TDurability> {
        self.with_descriptor(put_durability)
    }

    /// One line for each family whose TTL does not match the queue's.
    pub(super) fn warnings(&self) -> Vec<String> {
        let families = self.with_descriptor(|table| table.columns.clone()).unwrap_or_default();
        let State { ttl_ms, is_stale: false, .. } = *self.state.lock() else { return Vec::new() };
        let families = families.iter().filter(|family| family.name == MESSAGE || family.name == HEADERS);
        let (table, wanted) = (&self.table, self.shared.options.family_ttl(ttl_ms).unwrap_or(i32::MAX));
        let mismatches = families.filter_map(|family| {
            let (name, ttl) = (String::from_utf8_lossy(&family.name), family.time_to_live.unwrap_or(i32::MAX));
            let effect = match ttl {
                _ if ttl < wanted && i64::from(ttl) * 1000 < ttl_ms => "deletes data before it expires",
                _ if ttl > wanted => "keeps expired data",
                _ => return None,
            };
            let ttl = if ttl == i32::MAX { "no TTL".to_owned() } else { format!("a TTL of {ttl} s") };
            Some(format!(
                "TTL mismatch: family {name} of table {table} has {ttl} and the queue has {} s, so HBase {effect}. \
                 Fix it in the HBase shell: alter '{table}', NAME => '{name}', TTL => {wanted}",
                ttl_ms / 1000
            ))
        });
        mismatches.collect()
    }

    /// Refreshes in the background, because puts must not depend on the HBase master.
    fn with_descriptor<R>(&self, read: impl FnOnce(&TTableDescriptor) -> R) -> R {
        let mut state = self.state.lock();
        if let Some(Ok(Ok(descriptor))) = state.refresh.try_join_next() {
            (state.descriptor, state.is_stale) = (descriptor, false);
        }
        if state.refresh.is_empty() && state.read_at.elapsed() >= REFRESH_INTERVAL {
            state.read_at = Instant::now();
            let (shared, table) = (Arc::clone(&self.shared), self.table.clone());
            let refresh = async move { table::descriptor(&shared.background, &table, shared.read_deadline()).await };
            state.refresh.spawn_on(refresh, &self.shared.runtime);
        }
        read(&state.descriptor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generated::TTableName;

    #[test]
    fn puts_raise_a_weak_durability_and_never_lower_one() {
        for (table, put) in [
            (TDurability::SKIP_WAL, Some(TDurability::SYNC_WAL)),
            (TDurability::ASYNC_WAL, Some(TDurability::SYNC_WAL)),
            (TDurability::SYNC_WAL, Some(TDurability::SYNC_WAL)),
            (TDurability::FSYNC_WAL, Some(TDurability::FSYNC_WAL)),
            (TDurability::USE_DEFAULT, None),
        ] {
            assert_eq!(put_durability(&TTableDescriptor::new(TTableName::new(None, Vec::new()), None, None, table)), put);
        }
    }
}
