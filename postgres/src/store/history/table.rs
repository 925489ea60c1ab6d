//! The layout of a history's table, and the statements on it as a whole.

use hqueue_storage::HistoryRow;
use uuid::Uuid;

use crate::error::Error;
use crate::store::columns::{Bytea, column};
use crate::store::pool::{OnLock, Pool, Role};
use crate::store::queue::Queue;
use crate::store::tables::{LONG_STATEMENT, Table, drop_table, give_to_group};

/// Values are not compressed, which would cost more CPU than the rest of an insert. Retention uses the second index. Because of its
/// cast, each statement matches only one index, so a plan that was made for an empty table stays good.
pub(in crate::store) fn definition(table: &Table) -> String {
    let name = &table.history;
    format!(
        "CREATE TABLE {name} (
            message_ms bigint NOT NULL,
            partition smallint,
            key bytea,
            value bytea NOT NULL,
            PRIMARY KEY (partition, key)
        ) WITH (toast_tuple_target = 8160, autovacuum_vacuum_scale_factor = 0.05);
        ALTER TABLE {name} ALTER value SET STORAGE EXTERNAL;
        CREATE INDEX ON {name} ((partition::int4), message_ms);
        {}",
        give_to_group(name)
    )
}

pub(in crate::store) fn insert_statement(table: &Table) -> String {
    format!(
        "INSERT INTO {} SELECT unnest($1::int8[]), unnest($2::int2[]), unnest($3::bytea[]), unnest($4::bytea[])",
        table.history
    )
}

/// The parameters of the [`insert_statement`], in order.
pub(in crate::store) struct Columns {
    pub(in crate::store) times: Vec<i64>,
    pub(in crate::store) partitions: Vec<i16>,
    pub(in crate::store) keys: Vec<Bytea>,
    pub(in crate::store) values: Vec<Bytea>,
}

impl Columns {
    pub(in crate::store) fn of(rows: &[HistoryRow]) -> Self {
        Self {
            times: column(rows, |row| row.message_ms),
            partitions: column(rows, |row| row.partition),
            keys: column(rows, |row| Bytea(row.key.clone())),
            values: column(rows, |row| Bytea(row.value.clone())),
        }
    }
}

/// Asking first keeps errors about a missing table out of the server's log.
pub(super) async fn exists(queue: &Queue, role: Role) -> Result<bool, Error> {
    let rows = queue.client().query(role, "SELECT WHERE to_regclass($1) IS NOT NULL", &[&queue.table.history]).await?;
    Ok(!rows.is_empty())
}

/// Frees the table's space at once if the queue has no messages. The check runs under the table's lock, so no later row is removed.
pub(in crate::store) async fn truncate(queue: &Queue) -> Result<(), Error> {
    truncate_unless(queue, Role::Admin, &queue.table.live_blocks()).await
}

/// `rows` is the part of a query after `FROM`.
pub(super) async fn truncate_unless(queue: &Queue, role: Role, rows: &str) -> Result<(), Error> {
    let name = &queue.table.history;
    let sql = format!(
        "DO $$ BEGIN
            IF to_regclass('{name}') IS NULL THEN RETURN; END IF;
            IF EXISTS (SELECT FROM {rows}) THEN RETURN; END IF;
            LOCK TABLE {name};
            IF NOT EXISTS (SELECT FROM {rows}) THEN TRUNCATE {name}; END IF;
        END $$"
    );
    queue.client().on_lock(OnLock::Fail).script(role, &sql, LONG_STATEMENT).await
}

/// Drops the histories whose queues are gone.
pub(in crate::store) async fn drop_orphans(pool: &Pool) -> Result<(), Error> {
    const ORPHANS: &str = "
        SELECT substr(tablename::text, 9) FROM pg_tables WHERE schemaname = current_schema() AND tablename ~ '^history_[0-9a-f]{32}$'
        EXCEPT SELECT encode(uid, 'hex') FROM queues";
    for row in pool.for_store().alone().query(Role::Upkeep, ORPHANS, &[]).await? {
        let Ok(uid) = Uuid::try_parse(row.get(0)) else { continue };
        drop_table(pool.for_queue(uid), &Table::of(uid).history).await?;
    }
    Ok(())
}
