//! The store's tables, and creating and dropping those of a queue.
//!
//! | Table | One row per | Changes |
//! |---|---|---|
//! | `queues` | queue whose table was created | on create and drop |
//! | `owners` | partition | on a takeover, and when retention advances; a put only locks it |
//! | `blocks_<uid>` | run of messages of a partition, in the stored format | inserted by puts, deleted by retention |
//! | `history_<uid>` | entry of a queue's history, if it has one | inserted by subscribers, deleted by retention |
//! | `receipts` | batch of receipts that were copied out of `blocks` | with `owners` |
//! | `delayed` | row of a partition's delayed or waiting messages | by delayed puts and their release, and with checkpoints |

use std::time::Duration;

use hqueue_storage::store::{Leftover, QueueSpec, StoreError, StoredQueue};
use tokio_postgres::error::SqlState;
use uuid::Uuid;

use super::columns::unsigned;
use super::outsiders::warn_of_new_table;
use super::pool::{Client, Parameters, Pool, Role};
use super::shared::failed;
use crate::connection::DEADLINE;
use crate::error::Error;
use crate::schema::quoted;

pub(super) const LONG_STATEMENT: Duration = Duration::from_secs(120);
/// Returns a row if the server can compress with lz4.
pub(super) const HAS_LZ4: &str = "SELECT FROM pg_settings WHERE name = 'default_toast_compression' AND 'lz4' = ANY(enumvals)";

/// A queue's identity in the database.
#[derive(Clone, Debug)]
pub(super) struct Table {
    pub(super) uid: Uuid,
    /// The value of the `queue` columns.
    pub(super) key: Vec<u8>,
    /// The quoted name of its table of blocks.
    pub(super) name: String,
    /// The quoted name of its table of history, which need not exist.
    pub(super) history: String,
}

impl Table {
    pub(super) fn of(uid: Uuid) -> Self {
        Self {
            uid,
            key: uid.as_bytes().to_vec(),
            name: quoted(&format!("blocks_{}", uid.simple())),
            history: quoted(&format!("history_{}", uid.simple())),
        }
    }

    /// The value of `delayed.queue` for its waiting messages.
    pub(super) fn waiting_key(&self) -> Vec<u8> {
        [self.key.as_slice(), b"w".as_slice()].concat()
    }

    /// Creates the table unless the queue has had one. Other brokers may do the same concurrently.
    pub(super) async fn open(pool: &Pool, spec: &QueueSpec) -> Result<Self, StoreError> {
        const FIND: &str = "SELECT EXISTS (SELECT FROM queues WHERE uid = $1), to_regclass($2) IS NOT NULL";
        const REGISTER: &str = "INSERT INTO queues VALUES ($1, $2) ON CONFLICT DO NOTHING";
        let (table, what) = (Self::of(spec.uid), "opening a queue in PostgreSQL");
        let found = pool.for_queue(spec.uid).query(Role::Read, FIND, &[&table.key, &table.name]).await.map_err(failed(what))?;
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
        pool.for_queue(spec.uid).query(Role::Write, REGISTER, &[&table.key, &spec.name]).await.map_err(failed(what))?;
        Ok(table)
    }

    pub(super) fn missing(&self) -> String {
        format!(
            "table {} is missing, although the queue was not dropped. Restore it from a backup, or give up its messages: \
             disable and drop the queue, then create it again",
            self.name
        )
    }

    pub(super) fn definition(&self, has_lz4: bool) -> String {
        // The default compression costs four times the CPU of none.
        let storage = if has_lz4 { "COMPRESSION lz4" } else { "STORAGE EXTERNAL" };
        let name = &self.name;
        format!(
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
             ALTER TABLE {name} ALTER body SET {storage};
             {}",
            give_to_group(name)
        )
    }

    async fn create(&self, pool: &Pool) -> Result<(), Error> {
        let client = pool.for_queue(self.uid);
        let sql = self.definition(!client.query(Role::Read, HAS_LZ4, &[]).await?.is_empty());
        create_table(client, Role::Write, &self.name, &sql).await
    }

    /// Safe to repeat. The tables go first, which makes room on a full disk.
    pub(super) async fn destroy(&self, pool: &Pool) -> Result<(), Error> {
        let client = pool.for_queue(self.uid);
        drop_table(client, &self.name).await?;
        drop_table(client, &self.history).await?;
        client.query(Role::Write, "DELETE FROM queues WHERE uid = $1", &[&self.key]).await?;
        Self::delete_rows(client, &self.key, "true", &[]).await?;
        Self::delete_rows(client, &self.waiting_key(), "true", &[]).await
    }

    /// Deletes the rows under `queue` in `delayed` that match `condition`, whose parameters start at `$4`. Each batch continues after the
    /// previous one, and so does not visit its dead rows.
    pub(super) async fn delete_rows(
        client: Client<'_>,
        queue: &[u8],
        condition: &str,
        more: Parameters<'_>,
    ) -> Result<(), Error> {
        let sql = format!(
            "WITH deleted AS (
                 DELETE FROM delayed WHERE ctid = ANY(ARRAY(
                     SELECT ctid FROM delayed WHERE (queue, partition, key) > ($1, $2, $3) AND queue <= $1 AND ({condition}) IS TRUE
                     ORDER BY queue, partition, key LIMIT 2000))
                 RETURNING partition, key)
             SELECT * FROM deleted ORDER BY partition DESC, key DESC LIMIT 1"
);
        let (mut partition, mut key) = (-1_i16, Vec::<u8>::new());
        loop {
            let usual: Parameters<'_> = &[&queue.to_vec(), &partition, &key];
            let answer = client.alone().attempt(Role::Admin, &sql, &[usual, more].concat()).await?;
            let Some(last) = answer.rows.first() else { return Ok(()) };
            (partition, key) = (last.get(0), last.get(1));
        }
    }

    /// The part after `FROM` of a query that has a row for each partition with a block above its floor.
    pub(super) fn live_blocks(&self) -> String {
        format!(
            "owners o, LATERAL (SELECT FROM {} WHERE partition = o.partition AND last_id > o.floor LIMIT 1) b
            WHERE queue = decode('{}', 'hex')",
            self.name,
            self.uid.simple()
        )
    }

    /// Frees the table's space at once if every row is below its partition's floor. Otherwise retention deletes the rows later.
    ///
    /// The check runs under the table's lock, so a broker that was paused here cannot remove what a later owner has stored.
    pub(super) async fn truncate(&self, pool: &Pool) -> Result<(), Error> {
        let name = &self.name;
        let live_blocks = self.live_blocks();
        let sql = format!(
            "DO $$ BEGIN
                 SET LOCAL lock_timeout = '500ms';
                 LOCK TABLE {name};
                 PERFORM FROM {live_blocks} LIMIT 1;
                 IF NOT FOUND THEN TRUNCATE {name}; END IF;
             EXCEPTION WHEN lock_not_available THEN NULL;
             END $$"
        );
        pool.for_queue(self.uid).script(Role::Admin, &sql, LONG_STATEMENT).await
    }

    /// Makes the space of deleted rows reusable. With `shrinks`, empty pages at the end go back to the file system.
    pub(super) async fn vacuum(&self, pool: &Pool, shrinks: bool) -> Result<(), Error> {
        let sql = format!("VACUUM (SKIP_LOCKED, TRUNCATE {shrinks}) {}", self.name);
        pool.for_queue(self.uid).script(Role::Upkeep, &sql, LONG_STATEMENT).await
    }
}

/// A statement that gives a table to the owner of the shared tables if possible, so that every login role of that group can use it.
pub(super) fn give_to_group(name: &str) -> String {
    format!(
        "DO $$ BEGIN
            EXECUTE 'ALTER TABLE {name} OWNER TO ' || (SELECT relowner::regrole FROM pg_class WHERE oid = 'queues'::regclass);
        EXCEPTION WHEN insufficient_privilege THEN NULL;
        END $$"
    )
}

/// Runs a table's definition. It is no error if another broker was faster.
pub(super) async fn create_table(client: Client<'_>, role: Role, name: &str, sql: &str) -> Result<(), Error> {
    let exists = [SqlState::DUPLICATE_TABLE, SqlState::DUPLICATE_OBJECT, SqlState::UNIQUE_VIOLATION];
    match client.script(role, sql, DEADLINE).await {
        Err(error) if error.code().is_some_and(|code| exists.contains(code)) => return Ok(()),
        result => result?,
    }
    warn_of_new_table(client, role, name.trim_matches('"')).await;
    Ok(())
}

/// Drops a table if it exists.
pub(super) async fn drop_table(client: Client<'_>, name: &str) -> Result<(), Error> {
    // Autovacuum gives up its lock only for a statement that has waited for a second. No other lock is worth that wait.
    let sql = format!(
        "SELECT set_config('lock_timeout', '5s', true) WHERE NOT EXISTS (
             SELECT FROM pg_locks WHERE relation = to_regclass('{name}') AND mode <> 'ShareUpdateExclusiveLock');
         DROP TABLE IF EXISTS {name}"
    );
    match client.script(Role::Admin, &sql, LONG_STATEMENT).await {
        Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
            client.script(Role::Admin, &format!("TRUNCATE {name}"), LONG_STATEMENT).await?;
            tracing::warn!(table = %name, "a dropped queue leaves an empty table, which only its owner can drop");
        }
        result => result?,
    }
    Ok(())
}

/// Finds messages under a name whose queue is no longer in the metadata.
pub(super) async fn leftover(pool: &Pool, name: &str) -> Result<Option<Leftover>, StoreError> {
    const NAMED: &str = "SELECT uid FROM queues WHERE name = $1 AND to_regclass('blocks_' || encode(uid, 'hex')) IS NOT NULL";
    let failed = failed("looking for an existing table in PostgreSQL");
    for row in pool.for_store().query(Role::Read, NAMED, &[&name.to_owned()]).await.map_err(&failed)? {
        let Ok(uid) = Uuid::from_slice(row.get(0)) else { continue };
        let table = Table::of(uid);
        let sql = format!(
            "SELECT sum(messages) AS messages, sum(octet_length(body)) AS bytes, min(arrival_ms) AS oldest_ms,
                    (SELECT max(partition) FROM owners WHERE queue = $1) AS partition
             FROM owners o JOIN {} b USING (partition) WHERE queue = $1 AND last_id > floor HAVING count(*) > 0",
            table.name
        );
        if let Some(row) = pool.for_queue(uid).alone().query(Role::Read, &sql, &[&table.key]).await.map_err(&failed)?.first() {
            let path = format!("PostgreSQL table {}", table.name).into();
            let stored = StoredQueue::new(name.to_owned(), uid, path, unsigned(row, "bytes"));
            let partitions = row.get::<_, i16>("partition").saturating_add(1);
            return Ok(Some(Leftover::new(stored, unsigned(row, "messages"), partitions, row.get("oldest_ms"))));
        }
    }
    Ok(None)
}
