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
    /// The database for messages and metadata: postgres://USER@HOST:PORT[,HOST:PORT]/DATABASE[?sslmode=MODE&schema=NAME]. A password
    /// is best kept in PGPASSWORD, a password file or the environment variable.
    #[arg(long, value_name = "URL", env = "HQUEUE_POSTGRES", hide_env_values = true,
          conflicts_with_all = ["store", "hbase", "hbase_namespace", "hbase_own_tables"])]
    postgres: Option<ParsedUrl>,
    /// ZooKeeper servers and root znode: HOST:PORT[,HOST:PORT][/ROOT]. The root is created if it does not exist.
    #[arg(long, value_name = "HOSTS[/ROOT]", value_parser = zookeeper)]
    zookeeper: Option<ZooKeeperOptions>,
    /// Session timeout, at least 3s. A disconnected broker stops serving within this time, and the others wait this
    /// long for a broker that died. ZooKeeper may adjust it.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::length(MIN_SESSION_TIMEOUT, MAX_SESSION_TIMEOUT))]
    session_timeout: Duration,
    /// ZooKeeper digest credentials. New znodes belong to this user. Prefer the environment variable.
    #[arg(long, value_name = "USER:PASSWORD", env = "HQUEUE_ZOOKEEPER_AUTH", hide_env_values = true, value_parser = UserAndPasswordParser)]
    zookeeper_auth: Option<UserAndPassword>,
    /// The address given to clients and other brokers, if it differs from the listen address.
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
        let postgres = url.map(|url| PostgresOptions::new(url, self.session_timeout));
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
