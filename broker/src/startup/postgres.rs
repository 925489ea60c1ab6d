//! Starts a broker whose messages and metadata are both in PostgreSQL.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::{BoxFuture, SharedCoordinator};
use hqueue_postgres::{Database, ErrorKind, PostgresCoordinator, PostgresStore, StoreOptions};
use hqueue_protocol::log_gate::LogGate;
use hqueue_storage::admin::StoreAdmin;
use hqueue_storage::clock::SystemClock;
use hqueue_storage::marks::{Mark, MarkError, Marks};
use hqueue_storage::store::StoreError;
use tokio::time::sleep;

use super::data_folder::DataFolder;
use crate::cluster::Lease;
use crate::options::PostgresOptions;

const RETRY_DELAY: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

type Opened = (SharedCoordinator, Arc<dyn StoreAdmin>);

/// Waits for the server indefinitely, unless it rejects the URL.
pub fn open<'a>(
    postgres: &'a PostgresOptions,
    folder: &'a DataFolder,
    tail_bytes: usize,
) -> BoxFuture<'a, Result<Opened, StoreError>> {
    let refuse = |reason| StoreError::Remote { what: "--postgres", reason, retryable: false };
    Box::pin(async move {
        if folder.has_queues() {
            let data = folder.path().display();
            return Err(refuse(format!(
                "the data directory {data} contains the messages of a local log: use another directory. `hqueue migrate` copies them into PostgreSQL"
            )));
        }
        for setting in postgres.url.ignored_settings() {
            tracing::warn!("this PostgreSQL setting has no effect on HQueue: {setting}");
        }
        let cluster = folder.cluster_id().map_err(|error| refuse(error.to_string()))?.filter(|_| folder.has_been_member());
        let (database, coordinator) = connect(postgres, cluster.is_some()).await.map_err(|error| match cluster {
            Some(id) if error.kind() == ErrorKind::Missing => refuse(format!(
                "{error}, but this broker belongs to cluster {id}: check the URL, or restore the database first. To start a new, \
                 empty cluster, remove {}",
                folder.cluster_file().display()
            )),
            _ => refuse(error.to_string()),
        })?;
        let limits = StoreOptions { tail_bytes, ..StoreOptions::default() };
        let session = Arc::new(SessionOnly(Lease::new(&coordinator)));
        let store = PostgresStore::new(database, limits, Arc::new(SystemClock::default()), session);
        store.remember_ids_in(folder.path().join("acknowledged"));
        store.inspect().await.iter().for_each(|warning| tracing::warn!("{warning}"));
        Ok((Arc::new(coordinator) as _, Arc::new(store) as _))
    })
}

async fn connect(
    postgres: &PostgresOptions,
    must_exist: bool,
) -> Result<(Database, PostgresCoordinator), hqueue_postgres::Error> {
    let warnings = LogGate::new(LOG_INTERVAL);
    loop {
        let attempt = async {
            let url = postgres.url.clone();
            let database = if must_exist { Database::open_existing(url).await? } else { Database::open(url).await? };
            let coordinator = PostgresCoordinator::connect(&database, postgres.session_timeout).await?;
            Ok::<_, hqueue_postgres::Error>((database, coordinator))
        };
        match attempt.await {
            Err(error) if error.is_retryable() => {
                if warnings.pass().is_some() {
                    tracing::warn!("waiting for PostgreSQL: {error}");
                }
                sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}

/// Allows every id while the session lives. The store fences its writes, so it needs no reservations.
#[derive(Debug)]
struct SessionOnly(Lease);

impl Marks for SessionOnly {
    fn current(&self) -> Option<Mark> {
        self.0.session().map(|session| Mark { session: session.cast_unsigned(), below_ms: i64::MAX })
    }

    fn reserve(&self, _: i64) -> BoxFuture<'_, Result<Mark, MarkError>> {
        Box::pin(async { self.current().ok_or_else(|| MarkError { reason: "there is no session".to_owned() }) })
    }

    fn highest_and_unconfirmed(&self) -> BoxFuture<'_, Result<(i64, i64), MarkError>> {
        Box::pin(async { Ok((0, 0)) })
    }
}
