//! The store's tables, and creating and dropping those of a queue.
//!
//! | Table | One row per | Changes |
//! |---|---|---|
//! | `queues` | queue whose table was created | on create and drop |
//! | `owners` | partition | on a takeover, and when retention advances; a put only locks it |
//! | `blocks_<uid>` | run of messages of a partition, in the stored format | inserted by puts, deleted by retention |
//! | `receipts` | batch of receipts that were copied out of `blocks` | with `owners` |
//! | `delayed` | row of a partition's delay table | by delayed puts and their release |

use std::time::Duration;

use hqueue_storage::store::{Leftover, QueueSpec, StoreError, StoredQueue};
use tokio_postgres::error::SqlState;
use uuid::Uuid;

use super::columns::unsigned;
use super::pool::{Pool, Role};
use super::shared::failed;
use crate::connection::DEADLINE;
use crate::error::Error;
use crate::schema::quoted;

const LONG_STATEMENT: Duration = Duration::from_secs(120);

/// A queue's identity in the database.
#[derive(Clone, Debug)]
pub(super) struct Table {
    /// The value of the `queue` columns.
    pub(super) key: Vec<u8>,
    /// The quoted name of its table of blocks.
    pub(super) name: String,
}

impl Table {
    pub(super) fn of(uid: Uuid) -> Self {
        Self { key: uid.as_bytes().to_vec(), name: quoted(&format!("blocks_{}", uid.simple())) }
    }

    /// Creates the table unless the queue has had one. Other brokers may do the same concurrently.
    pub(super) async fn open(pool: &Pool, spec: &QueueSpec) -> Result<Self, StoreError> {
        const FIND: &str = "SELECT EXISTS (SELECT FROM queues WHERE uid = $1), to_regclass($2) IS NOT NULL";
        const REGISTER: &str = "INSERT INTO queues VALUES ($1, $2) ON CONFLICT DO NOTHING";
        let (table, what) = (Self::of(spec.uid), "opening a queue in PostgreSQL");
        let found = pool.query(Role::Read, FIND, &[&table.key, &table.name]).await.map_err(failed(what))?;
        match found.first().map_or((false, false), |row| (row.get(0), row.get(1))) {
            (true, true) => return Ok(table),
            (true, false) => return Err(StoreError::Remote { what, reason: table.missing(), retryable: true }),
            (false, _) => {}
        }
        if let Some(other) = leftover(pool, &spec.name).await?.filter(|other| other.stored.uid != spec.uid) {
            let reason = format!("{} holds the messages of another queue of this name", other.stored.path.display());
            return Err(StoreError::Remote { what, reason, retryable: false });
        }
        table.create(pool).await.map_err(failed(what))?;
        pool.query(Role::Write, REGISTER, &[&table.key, &spec.name]).await.map_err(failed(what))?;
        Ok(table)
    }

    pub(super) fn missing(&self) -> String {
        format!(
            "table {} is missing, although the queue was not dropped. Restore it from a backup, or give up its messages: \
             disable and drop the queue, then create it again",
            self.name
        )
    }

    async fn create(&self, pool: &Pool) -> Result<(), Error> {
        const HAS_LZ4: &str = "SELECT FROM pg_settings WHERE name = 'default_toast_compression' AND 'lz4' = ANY(enumvals)";
        // The default compression costs four times the CPU of none.
        let storage = if pool.query(Role::Read, HAS_LZ4, &[]).await?.is_empty() { "STORAGE EXTERNAL" } else { "COMPRESSION lz4" };
        let name = &self.name;
        let sql = format!(
            "CREATE TABLE {name} (
                 number bigint NOT NULL,
                 byte_offset bigint NOT NULL,
                 arrival_ms bigint NOT NULL,
                 ordinal bigint NOT NULL,
                 messages integer NOT NULL,
                 partition smallint,
                 first_id bytea NOT NULL,
                 last_id bytea,
                 topics bytea,
                 receipts bytea,
                 body bytea NOT NULL,
                 PRIMARY KEY (partition, last_id)
             ) WITH (autovacuum_vacuum_scale_factor = 0.05, toast.autovacuum_vacuum_scale_factor = 0.05);
             ALTER TABLE {name} ALTER body SET {storage}"
        );
        let exists = [SqlState::DUPLICATE_TABLE, SqlState::DUPLICATE_OBJECT, SqlState::UNIQUE_VIOLATION];
        match pool.lend(Role::Write).await?.batch(&sql, DEADLINE).await {
            Err(error) if error.code().is_some_and(|code| exists.contains(code)) => Ok(()),
            result => result,
        }
    }

    /// Safe to repeat. The table goes first, which makes room on a full disk.
    pub(super) async fn destroy(&self, pool: &Pool) -> Result<(), Error> {
        pool.lend(Role::Write).await?.batch(&format!("DROP TABLE IF EXISTS {}", self.name), LONG_STATEMENT).await?;
        pool.query(Role::Write, "DELETE FROM queues WHERE uid = $1", &[&self.key]).await?;
        const DELAYED: &str =
            "DELETE FROM delayed WHERE ctid = ANY(ARRAY(SELECT ctid FROM delayed WHERE queue = $1 LIMIT 2000)) RETURNING 1";
        while !pool.query(Role::Write, DELAYED, &[&self.key]).await?.is_empty() {}
        Ok(())
    }

    /// Frees the table's space at once if every row is below its partition's floor. Otherwise retention deletes the rows later.
    ///
    /// The check runs under the table's lock, so a broker that was paused here cannot remove what a later owner has stored.
    pub(super) async fn truncate(&self, pool: &Pool) -> Result<(), Error> {
        let (name, lent) = (&self.name, pool.lend(Role::Write).await?);
        // An interrupted transaction must not return to the pool.
        let close = CloseOnDrop(lent.connection());
        lent.batch(&format!("BEGIN; SET LOCAL lock_timeout = '500ms'; LOCK TABLE {name}"), DEADLINE).await?;
        let live = format!(
            "SELECT FROM owners o, LATERAL (SELECT FROM {name} WHERE partition = o.partition AND last_id > o.floor LIMIT 1) b
             WHERE queue = $1 LIMIT 1"
        );
        let is_gone = lent.query(&live, &[&self.key]).await?.is_empty();
        lent.batch(&if is_gone { format!("TRUNCATE {name}; COMMIT") } else { "ROLLBACK".to_owned() }, LONG_STATEMENT).await?;
        std::mem::forget(close);
        Ok(())
    }

    /// Makes the space of deleted rows reusable. With `shrinks`, empty pages at the end go back to the file system.
    pub(super) async fn vacuum(&self, pool: &Pool, shrinks: bool) -> Result<(), Error> {
        pool.lend(Role::Upkeep)
            .await?
            .batch(&format!("VACUUM (SKIP_LOCKED, TRUNCATE {shrinks}) {}", self.name), LONG_STATEMENT)
            .await
    }
}

struct CloseOnDrop<'a>(&'a crate::connection::Connection);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Finds messages under a name whose queue is no longer in the metadata.
pub(super) async fn leftover(pool: &Pool, name: &str) -> Result<Option<Leftover>, StoreError> {
    const NAMED: &str = "SELECT uid FROM queues WHERE name = $1 AND to_regclass('blocks_' || encode(uid, 'hex')) IS NOT NULL";
    let failed = failed("looking for an existing table in PostgreSQL");
    for row in pool.query(Role::Read, NAMED, &[&name]).await.map_err(&failed)? {
        let Ok(uid) = Uuid::from_slice(row.get(0)) else { continue };
        let table = Table::of(uid);
        let sql = format!(
            "SELECT sum(messages) AS messages, sum(octet_length(body)) AS bytes, min(arrival_ms) AS oldest_ms,
                    (SELECT max(partition) FROM owners WHERE queue = $1) AS partition
             FROM owners o JOIN {} b USING (partition) WHERE queue = $1 AND last_id > floor HAVING count(*) > 0",
            table.name
        );
        if let Some(row) = pool.query(Role::Read, &sql, &[&table.key]).await.map_err(&failed)?.first() {
            let path = format!("PostgreSQL table {}", table.name).into();
            let stored = StoredQueue::new(name.to_owned(), uid, path, unsigned(row, "bytes"));
            let partitions = row.get::<_, i16>("partition").saturating_add(1);
            return Ok(Some(Leftover::new(stored, unsigned(row, "messages"), partitions, row.get("oldest_ms"))));
        }
    }
    Ok(None)
}
