//! The record of the cluster that may relay an outbox.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::locks::Fingerprint;
use super::session::Session;
use super::source::{Source, query};
use crate::error::{Error, ErrorKind};

/// The values of `hqueue_outbox.version()` with which a relay works.
const VERSIONS: [&str; 2] = ["1", "2"];
/// Longer than the session of a frozen relay lasts.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(15);
/// A waiting relay tries the lock twice a second.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_secs(5);
const HAND_OVER_POLL: Duration = Duration::from_millis(100);

const ADOPT: &str = "INSERT INTO hqueue_outbox.owner (cluster) VALUES ($1) ON CONFLICT DO NOTHING";
const REPLACE: &str = "
    INSERT INTO hqueue_outbox.owner (cluster) VALUES ($1)
    ON CONFLICT (single) DO UPDATE SET cluster = $1, since = excluded.since WHERE owner.cluster <> $1";

#[derive(Debug)]
pub enum Owner {
    /// The schema has version 1, which cannot record one.
    Unsupported,
    Nobody,
    Cluster(String),
}

impl Session {
    /// Fails if there is no outbox, if it needs a newer relay, or if this role may not see all of it.
    pub async fn owner(&self) -> Result<Owner, Error> {
        let connection = &self.connection;
        if connection.text("SELECT to_regprocedure('hqueue_outbox.version()')").await?.is_none() {
            let message = "the database has no outbox: run the script that `hqueue outbox sql` prints";
            return Err(Error::new(ErrorKind::Missing, message));
        }
        let version = connection.text("SELECT hqueue_outbox.version()").await?.unwrap_or_default();
        if !VERSIONS.contains(&version.as_str()) {
            let message = format!("the outbox has version {version}, and this broker supports version 2: upgrade the broker");
            return Err(Error::new(ErrorKind::Configuration, message));
        }
        self.check_policies().await?;
        if connection.text("SELECT to_regclass('hqueue_outbox.owner')").await?.is_none() {
            return Ok(Owner::Unsupported);
        }
        let mut clusters =
            query(connection, "SELECT cluster FROM hqueue_outbox.owner WHERE single", &[], |row| row.try_get(0)).await?;
        Ok(clusters.pop().map_or(Owner::Nobody, Owner::Cluster))
    }

    /// Makes the cluster the owner unless there is one, and returns the owner.
    pub async fn adopt(&self, cluster: &str) -> Result<Owner, Error> {
        self.execute(ADOPT, &[&cluster]).await?;
        self.owner().await
    }
}

/// Makes the cluster the owner, waits until no other one relays, and returns the former owner.
pub async fn hand_over(source: &Source, cluster: &str) -> Result<Owner, Error> {
    let session = Session::open(source).await?;
    let former = session.owner().await?;
    if matches!(former, Owner::Unsupported) {
        let message = "the outbox has version 1, which has no owner: run the script that `hqueue outbox sql` prints first";
        return Err(Error::new(ErrorKind::Configuration, message));
    }
    // A mistyped id would stop all relays.
    let fingerprint = Fingerprint::of_cluster(cluster);
    if !session.has_relay_of(fingerprint).await? {
        let message = format!(
            "no broker of cluster {cluster:?} is connected to this database: start one with --outbox, and take the id from its status"
        );
        return Err(Error::new(ErrorKind::Configuration, message));
    }
    session.execute(REPLACE, &[&cluster]).await?;
    let began = Instant::now();
    while let Some(holder) = session.holder().await?.filter(|holder| holder.cluster != Some(fingerprint)) {
        if began.elapsed() > HAND_OVER_TIMEOUT {
            let holder = holder.description;
            let message = format!("the new owner is recorded, but {holder} still relays the outbox: stop that broker");
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        sleep(HAND_OVER_POLL).await;
    }
    // Until the new owner has noticed, its status says that it is refused.
    let released = Instant::now();
    while released.elapsed() < TAKE_OVER_TIMEOUT && session.holder().await?.is_none() {
        sleep(HAND_OVER_POLL).await;
    }
    Ok(former)
}
