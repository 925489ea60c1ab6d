//! Fills a new schema with a copy of another store.
//!
//! The schema has the format [`UNFINISHED_COPY`] from its first commit to the last, so no broker starts on it. One
//! connection holds a lock and makes all writes. It is never replaced, so a failover cannot leave a hole in a finished copy.

mod blocks;
mod queue;

use std::time::Duration;

use hqueue_coordination::{Node, parent_of};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use uuid::Uuid;

pub use self::queue::{QueueLoader, RowKind};
use super::columns::{column, unsigned};
use super::tables::Table;
use crate::config::PostgresUrl;
use crate::connection::{Connection, Parameters};
use crate::error::{Error, ErrorKind};
use crate::schema::{self, FORMAT, IfMissing, UNFINISHED_COPY};
use crate::server::Server;

/// Counting a queue reads its whole table. TCP keepalives notice a lost server much earlier.
const STATEMENT_DEADLINE: Duration = Duration::from_secs(3600);
/// A node has at most 64 KiB, so a statement has at most 16 MiB.
const NODES_PER_STATEMENT: usize = 256;

/// A copy in progress. Dropping it leaves the copy unfinished.
#[derive(Debug)]
pub struct Loader {
    connection: Connection,
}

impl Loader {
    /// Creates the schema, or empties an unfinished copy. Fails if the schema has a cluster, or if another copy is running.
    pub async fn begin(url: PostgresUrl) -> Result<Self, Error> {
        let server = Server::new(url);
        let (connection, _) = server.connect(None, None).await?;
        let loader = Self { connection };
        loader.claim(&server.url.schema).await.map_err(|error| error.context(&server.url))?;
        Ok(loader)
    }

    async fn claim(&self, schema: &str) -> Result<(), Error> {
        // It waits for `lock_timeout`, in which the backend of a killed copy can end.
        const LOCK: &str = "SELECT pg_advisory_lock(hashtext('hqueue migrate'), hashtext($1))";
        self.query(LOCK, &[&schema]).await.map_err(|error| match error.code() {
            Some(&SqlState::LOCK_NOT_AVAILABLE) => {
                Error::new(ErrorKind::Unavailable, "another `hqueue migrate` is writing to it")
            }
            _ => error,
        })?;
        schema::ensure(&self.connection, schema, IfMissing::BeginCopy).await?;
        // One transaction would run out of locks with thousands of queues.
        for row in self.query("SELECT uid FROM queues", &[]).await? {
            let Ok(uid) = Uuid::from_slice(row.get(0)) else { continue };
            let Table { name, history, .. } = Table::of(uid);
            self.script(&format!("DROP TABLE IF EXISTS {name}, {history}")).await?;
        }
        self.script("TRUNCATE queues, owners, receipts, delayed; DELETE FROM nodes WHERE path <> '/'").await
    }

    /// Stores all nodes below the root, by their paths. They keep their versions, on which the records of waiting messages depend.
    pub async fn store_nodes(&self, nodes: &[(String, Node)]) -> Result<(), Error> {
        const INSERT: &str = "INSERT INTO nodes (path, parent, payload, version) SELECT * FROM unnest($1::text[], $2::text[], $3::bytea[], $4::int4[])";
        for nodes in nodes.chunks(NODES_PER_STATEMENT) {
            let parameters: Parameters<'_> = &[
                &column(nodes, |(path, _)| path),
                &column(nodes, |(path, _)| parent_of(path)),
                &column(nodes, |(_, node)| &node.payload),
                &column(nodes, |(_, node)| node.version),
            ];
            self.query(INSERT, parameters).await?;
        }
        self.compare("metadata nodes", nodes.len() as u64, "count(*)", "nodes WHERE path <> '/'", &[]).await
    }

    /// Records that a queue has data. Unless a [`QueueLoader`] stores that, brokers take the queue offline.
    pub async fn register_queue(&self, name: &str, uid: Uuid) -> Result<(), Error> {
        self.query("INSERT INTO queues VALUES ($1, $2)", &[&Table::of(uid).key, &name]).await.map(drop)
    }

    /// Lets brokers start.
    pub async fn finish(self) -> Result<(), Error> {
        self.query("UPDATE hqueue_format SET version = $1 WHERE version = $2", &[&FORMAT, &UNFINISHED_COPY]).await.map(drop)
    }

    /// Fails unless the aggregate `sum` over `rows` has the expected value.
    async fn compare(&self, what: &str, expected: u64, sum: &str, rows: &str, parameters: Parameters<'_>) -> Result<(), Error> {
        let answer = self.query(&format!("SELECT coalesce({sum}, 0) AS found FROM {rows}"), parameters).await?;
        let found = answer.first().map_or(0, |row| unsigned(row, "found"));
        if found == expected {
            return Ok(());
        }
        Err(Error::new(ErrorKind::Rejected, format!("the source has {expected} {what}, but the copy has {found}")))
    }

    async fn query(&self, sql: &str, parameters: Parameters<'_>) -> Result<Vec<Row>, Error> {
        let statement = self.connection.prepare(sql).await?;
        self.connection.run(STATEMENT_DEADLINE, self.connection.client().query(&statement, parameters)).await
    }

    async fn script(&self, sql: &str) -> Result<(), Error> {
        self.connection.run(STATEMENT_DEADLINE, self.connection.client().batch_execute(sql)).await
    }
}
