//! `hqueue broker`

use std::time::Duration;

use clap::{ArgGroup, Args};
use hqueue_broker::{Coordination, PostgresOptions};
use hqueue_coordination::zookeeper::{MAX_SESSION_TIMEOUT, MIN_SESSION_TIMEOUT, ZooKeeperOptions};

use super::postgres_url::ParsedUrl;
use super::serving::Serving;
use crate::connection::{UserAndPassword, UserAndPasswordParser};
use crate::failure::Failure;
use crate::stderr::warn;
use crate::{paths, values};

/// Run a broker in a cluster on PostgreSQL or ZooKeeper.
///
/// With --postgres, the database holds the messages and the metadata, and partitions move when a broker joins or leaves. With
/// --zookeeper, a queue's partitions are assigned to the brokers that are running when it is created. Each broker stores its
/// partitions in its data directory, so they are offline while it is down; with --store hbase they are in HBase and move. SIGTERM or
/// SIGINT starts a graceful shutdown; a second signal exits immediately.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("cluster").required(true).args(["postgres", "zookeeper"])))]
pub(crate) struct Broker {
    /// Keep messages and metadata in this PostgreSQL database.
    ///
    /// The form is postgres://USER@HOST:PORT[,HOST:PORT]/DATABASE[?sslmode=MODE&schema=NAME]. Brokers with the same database and
    /// schema form a cluster. Other users can see a command line, so keep the password in PGPASSWORD, a password file or the
    /// environment variable.
    #[arg(long, value_name = "URL", env = "HQUEUE_POSTGRES", hide_env_values = true,
          conflicts_with_all = ["store", "hbase", "hbase_namespace", "hbase_own_tables"])]
    postgres: Option<ParsedUrl>,
    /// Keep metadata in this ZooKeeper.
    ///
    /// The form is HOST:PORT[,HOST:PORT][/ROOT]. Brokers with the same root znode form a cluster. The root is /hqueue by default,
    /// and is created if it does not exist.
    #[arg(long, value_name = "HOSTS[/ROOT]", value_parser = zookeeper)]
    zookeeper: Option<ZooKeeperOptions>,
    /// Consider this broker dead after it has been silent for this long, from 3s to 1h.
    ///
    /// A disconnected broker stops serving within this time. A shorter time speeds up failover, but lets a brief stall take
    /// partitions offline. ZooKeeper may adjust it.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::length(MIN_SESSION_TIMEOUT, MAX_SESSION_TIMEOUT))]
    #[arg(hide_short_help = true)]
    session_timeout: Duration,
    /// Log in to ZooKeeper with these digest credentials.
    ///
    /// New znodes then belong to this user. By default, anyone who can reach ZooKeeper can change them. Prefer the environment
    /// variable, because other users can see a command line.
    #[arg(long, value_name = "USER:PASSWORD", env = "HQUEUE_ZOOKEEPER_AUTH", hide_env_values = true, value_parser = UserAndPasswordParser)]
    #[arg(hide_short_help = true)]
    zookeeper_auth: Option<UserAndPassword>,
    /// Tell clients and other brokers to connect to this address.
    ///
    /// Set it behind NAT or on a machine with several addresses. By default, it is the --listen address or, if that is a
    /// wildcard, an address of this machine.
    #[arg(long, value_name = "HOST:PORT", value_parser = values::address)]
    advertise: Option<String>,
    #[command(flatten)]
    serving: Serving,
}

fn zookeeper(text: &str) -> Result<ZooKeeperOptions, String> {
    ZooKeeperOptions::parse(text).map_err(|error| error.to_string())
}

impl Broker {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let url = self.postgres.map(|ParsedUrl(url)| url).transpose().map_err(Failure::Usage)?;
        let postgres = url.map(|url| PostgresOptions { url, session_timeout: self.session_timeout });
        let coordination = self.zookeeper.map_or(Coordination::Embedded, |zookeeper| {
            if paths::has_variable(&zookeeper.root) {
                warn(format_args!("variables are not expanded, so the ZooKeeper root is {:?}", zookeeper.root));
            }
            if self.zookeeper_auth.is_none() && std::env::var_os("HQUEUE_ZOOKEEPER_AUTH").is_some() {
                crate::stderr::warn("HQUEUE_ZOOKEEPER_AUTH is empty, so the broker uses ZooKeeper without credentials");
            }
            let auth = self.zookeeper_auth.map(UserAndPassword::into_pair);
            Coordination::ZooKeeper(ZooKeeperOptions { session_timeout: self.session_timeout, auth, ..zookeeper })
        });
        self.serving.run(coordination, postgres, self.advertise).await
    }
}
