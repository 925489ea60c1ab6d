//! Asks the server about what endangers messages or wastes space. It needs no privileges.

use super::pool::{Pool, Role};
use super::tables::Table;
use crate::error::Error;

/// Smaller tables are never reported as bloated.
const MIN_DEAD_ROWS: i64 = 10_000;
const MIN_BLOATED_BYTES: i64 = 32 << 20;
/// The shared tables wait for autovacuum, so a burst leaves them with many dead rows for a minute.
const MIN_BLOATED_SHARED_BYTES: i64 = 512 << 20;

/// Neon turns `fsync` off, because a commit waits for its storage service, which is also listed as the standby `walproposer`.
const SETTINGS: &str = "
    SELECT current_setting('fsync') = 'off' AND NOT is_neon,
           current_setting('autovacuum') = 'off',
           current_setting('synchronous_standby_names') = '' AND NOT is_neon AND EXISTS (
               SELECT FROM pg_stat_replication r
               WHERE application_name NOT IN ('pg_basebackup', 'pg_receivewal')
                 AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = r.pid AND slot_type = 'logical')),
           EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query_start < now() - interval '3s')
    FROM (SELECT current_setting('synchronous_standby_names') = 'walproposer'
              OR concat(current_setting('neon.safekeepers', true), current_setting('neon.timeline_id', true)) <> '') AS s (is_neon)";

const MISSING: &str = "SELECT name FROM unnest($1::text[]) AS name WHERE to_regclass(name) IS NULL";

/// Only a table's owner can drop or vacuum it.
const NOT_OWNED: &str = "
    SELECT current_user::text, pg_get_userbyid(relowner)::text FROM pg_class
    WHERE relkind = 'r' AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = current_schema())
      AND relname ~ '^(hqueue_format|(blocks|history)_[0-9a-f]{32})$' AND NOT pg_has_role(relowner, 'USAGE')
    GROUP BY relowner ORDER BY 2 LIMIT 10";

/// Large bodies are in a table's TOAST relation.
const BLOATED: &str = "
    SELECT coalesce('queue ' || q.name, 'table ' || relname), pg_size_pretty(pg_total_relation_size(t.oid)) FROM (
        SELECT oid, relname, pg_stat_get_dead_tuples(oid) + pg_stat_get_dead_tuples(reltoastrelid) AS dead,
               reltuples + coalesce((SELECT reltuples FROM pg_class WHERE oid = c.reltoastrelid), 0) AS live
        FROM pg_class c WHERE relkind = 'r' AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = current_schema())) t
    LEFT JOIN queues q ON relname = 'blocks_' || encode(uid, 'hex')
    WHERE CASE WHEN dead >= $1 AND dead > 2 * live THEN pg_total_relation_size(t.oid) >= CASE WHEN uid IS NULL THEN $3::int8 ELSE $2::int8 END END
    ORDER BY dead DESC LIMIT 10";

/// `open` has the name and the table of each open queue.
pub(super) async fn inspect(pool: &Pool, open: &[(String, Table)]) -> Result<Vec<String>, Error> {
    let (client, mut warnings) = (pool.for_store(), Vec::new());
    for row in client.attempt(Role::Read, SETTINGS, &[]).await?.rows {
        let texts = [
            "PostgreSQL runs with fsync = off: a crash of its machine can lose acknowledged messages",
            "PostgreSQL runs with autovacuum = off: its tables will grow without bound",
            "PostgreSQL has only asynchronous standbys: a failover can lose acknowledged messages. Set synchronous_standby_names, \
             unless they are read replicas that are never promoted",
            "PostgreSQL is waiting for its synchronous standby: nothing is committed until that is back or replaced",
        ];
        warnings.extend(texts.into_iter().enumerate().filter(|(column, _)| row.get(*column)).map(|(_, text)| text.to_owned()));
    }
    for row in client.attempt(Role::Read, NOT_OWNED, &[]).await?.rows {
        let (role, owner): (&str, &str) = (row.get(0), row.get(1));
        warnings.push(format!(
            "the PostgreSQL role {role:?} cannot drop or vacuum the tables whose owner is {owner:?}: \
             make it a member of that role, or change their owner"
        ));
    }
    let shared = ["queues", "owners", "receipts", "delayed"];
    let tables: Vec<String> = open.iter().map(|(_, table)| &*table.name).chain(shared).map(str::to_owned).collect();
    for row in client.attempt(Role::Read, MISSING, &[&tables]).await?.rows {
        let name: &str = row.get(0);
        warnings.push(match open.iter().find(|(_, table)| table.name == name) {
            Some((queue, table)) => format!("queue {queue} is offline: {}", table.missing()),
            None => return Ok([warnings, vec![format!("PostgreSQL table {name} is missing: restore it from a backup")]].concat()),
        });
    }
    for row in client.attempt(Role::Read, BLOATED, &[&MIN_DEAD_ROWS, &MIN_BLOATED_BYTES, &MIN_BLOATED_SHARED_BYTES]).await?.rows {
        // A table that is dropped during the query has no size.
        let Some(size) = row.get::<_, Option<&str>>(1) else { continue };
        let what: &str = row.get(0);
        warnings.push(format!(
            "{what} is bloated: most of its {size} in PostgreSQL are deleted rows that vacuum has not freed. \
             If this lasts, look for a long transaction or an unused replication slot"
        ));
    }
    Ok(warnings)
}
