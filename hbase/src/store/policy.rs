//! Table settings that others control and that affect a queue's guarantees: durability and TTL.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use super::shared::Shared;
use super::watched::WatchedTable;
use crate::gateway::GatewayError;
use crate::generated::{TDurability, TTableDescriptor};
use crate::schema::{HEADERS, INDEX, MESSAGE};
use crate::table::{self, TableName};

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
    table: WatchedTable,
    /// How long the queue needs its rows.
    ttl_ms: AtomicI64,
}

impl TablePolicy {
    pub(super) async fn read(shared: &Arc<Shared>, table: &TableName, ttl_ms: i64) -> Result<Self, GatewayError> {
        let descriptor = table::descriptor(&shared.gateways, table, shared.table_deadline()).await?;
        Ok(Self { table: WatchedTable::new(shared, table.clone(), Some(descriptor)), ttl_ms: ttl_ms.into() })
    }

    pub(super) fn set_ttl(&self, ttl_ms: i64) {
        if self.ttl_ms.load(Relaxed) != ttl_ms {
            self.table.invalidate();
            self.ttl_ms.store(ttl_ms, Relaxed);
        }
    }

    pub(super) fn durability(&self) -> Option<TDurability> {
        self.table.read(put_durability).flatten()
    }

    /// One line for each family whose TTL does not match the queue's.
    pub(super) fn warnings(&self) -> Vec<String> {
        let (table, ttl_ms) = (&self.table.name, self.ttl_ms.load(Relaxed));
        let wanted = self.table.shared.options.family_ttl(ttl_ms).unwrap_or(i32::MAX);
        let families = self.table.ttls().into_iter().filter(|(name, _)| [MESSAGE, HEADERS, INDEX].contains(&name.as_bytes()));
        let mismatches = families.filter_map(|(name, ttl)| {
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
}

/// One line for each family with a TTL, in a table whose rows must never expire.
pub(super) fn no_ttl_warnings(table: &WatchedTable) -> impl Iterator<Item = String> {
    let name = &table.name;
    table.ttls().into_iter().filter(|(_, ttl)| *ttl < i32::MAX).map(move |(family, ttl)| {
        format!(
            "TTL mismatch: table {name} has a TTL of {ttl} s and must have none, so HBase deletes data that is still needed. \
             Fix it in the HBase shell: alter '{name}', NAME => '{family}', TTL => 'FOREVER'"
        )
    })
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
