//! Connects to the database that has an outbox.

use std::time::Duration;

use crate::config::{Host, PostgresUrl};
use crate::connection::{Connection, Parameters};
use crate::error::Error;
use crate::server::Server;

/// Allows for a scan of a large backlog, and for the statements that wait behind it.
const DEADLINE: Duration = Duration::from_secs(60);

/// The table's statistics are always stale, and only a plain index scan skips its dead rows cheaply.
const SETTINGS: &str = "
    SET search_path = pg_catalog;
    SET enable_seqscan = off;
    SET enable_bitmapscan = off;
    SET enable_sort = off;
    SET max_parallel_workers_per_gather = 0;
    SET plan_cache_mode = force_generic_plan";

#[derive(Debug)]
pub struct Source(Server);

impl Source {
    #[must_use]
    pub fn new(url: PostgresUrl) -> Self {
        Self(Server::new(url))
    }

    /// The hosts and the database.
    #[must_use]
    pub fn name(&self) -> String {
        let hosts: Vec<_> = self.0.url.hosts.iter().map(Host::to_string).collect();
        hqueue_protocol::text::escaped(format!("{}/{}", hosts.join(","), self.0.url.database).as_bytes()).into_owned()
    }

    pub(super) async fn connect(&self) -> Result<Connection, Error> {
        let (connection, _) = self.0.connect(None, None).await?;
        connection.batch(SETTINGS).await?;
        Ok(connection)
    }
}

/// Runs a statement and decodes its rows. The application owns the tables, so an unexpected type is an error and not a panic.
pub(super) async fn query<T>(
    connection: &Connection,
    sql: &str,
    parameters: Parameters<'_>,
    decode: fn(&tokio_postgres::Row) -> Result<T, tokio_postgres::Error>,
) -> Result<Vec<T>, Error> {
    let statement = connection.prepare(sql).await?;
    let rows = connection.run(DEADLINE, connection.client().query(&statement, parameters)).await?;
    rows.into_iter().map(|row| decode(&row).map_err(|error| Error::of_statement(&error))).collect()
}
