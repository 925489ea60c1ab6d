//! `hqueue broker`

use std::time::Duration;

use clap::Args;
use hqueue_broker::Coordination;
use hqueue_coordination::zookeeper::{MAX_SESSION_TIMEOUT, MIN_SESSION_TIMEOUT, ZooKeeperOptions};

use super::serving::Serving;
use crate::connection::{UserAndPassword, UserAndPasswordParser};
use crate::failure::Failure;
use crate::output::warn;
use crate::{paths, values};

/// Run a broker in a cluster coordinated by ZooKeeper.
///
/// A queue's partitions are assigned to the brokers that are running when it is created. Each broker stores its partitions in its
/// data directory, so they are offline while it is down. With --store hbase, messages are stored in HBase and partitions move
/// when a broker joins or leaves. SIGTERM or SIGINT starts a graceful shutdown; a second signal exits immediately.
#[derive(Args, Debug)]
pub(crate) struct Broker {
    /// ZooKeeper servers and root znode: HOST:PORT[,HOST:PORT][/ROOT]. The root is created if it does not exist.
    #[arg(long, value_name = "HOSTS[/ROOT]", value_parser = zookeeper)]
    zookeeper: ZooKeeperOptions,
    /// ZooKeeper session timeout, at least 3s. A disconnected broker stops serving within this time, and the others wait this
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
        if paths::has_variable(&self.zookeeper.root) {
            warn(format_args!("variables are not expanded, so the ZooKeeper root is {:?}", self.zookeeper.root));
        }
        let zookeeper = ZooKeeperOptions {
            session_timeout: self.session_timeout,
            auth: self.zookeeper_auth.map(UserAndPassword::into_pair),
            ..self.zookeeper
        };
        self.serving.run(Coordination::ZooKeeper(zookeeper), self.advertise).await
    }
}
