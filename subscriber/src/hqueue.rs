//! The way in: a connection to a broker.

use std::collections::HashMap;
use std::fmt;
use std::num::NonZeroU16;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_coordination::zookeeper::{DEFAULT_SESSION_TIMEOUT, ZooKeeperOptions};
use hqueue_protocol::client::{ClientOptions, Credentials, RpcClient};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::admin::Admin;
use crate::background::{BackgroundError, ErrorCallback};
use crate::cluster::Cluster;
use crate::error::Error;
use crate::identity::Identity;
use crate::subscriber::{Group, Hub, Limit};
use crate::url::{self, Way};

/// A broker that answers no ping for this long is left, if there is another.
const SILENCE: Duration = Duration::from_millis(2500);

/// A client for a broker or a cluster. Cloning is cheap and shares the connections.
///
/// When a connection breaks, the call that detects it fails and the next one reconnects. Of several brokers, one that is
/// frozen or cut off from ZooKeeper is left for another. With `zk://`, all clones and the handles
/// created from them share one ZooKeeper session, which closes when the last of them is dropped.
#[derive(Clone, Debug)]
pub struct HQueue {
    /// For puts and administration.
    client: RpcClient,
    /// For scans, which are long and would hold up others: replies of a connection come in the order of the calls.
    reader: RpcClient,
    /// For the status calls and cancels of tasks. One that waits for another would hold up the puts behind it.
    lookups: RpcClient,
    brokers: Brokers,
    pub(crate) callback: ErrorCallback,
    pub(crate) subscribers: Arc<Group>,
    pub(crate) limit: Option<Arc<Limit>>,
    pub(crate) hub: Arc<Hub>,
    sharing: Arc<Sharing>,
}

/// What the producers of different queues share.
#[derive(Debug, Default)]
struct Sharing {
    first_queue: OnceLock<String>,
    /// The clients for owners, by address and cluster id.
    owners: Mutex<HashMap<(String, String), Weak<RpcClient>>>,
}

/// How brokers are reached.
#[derive(Clone, Debug)]
struct Brokers {
    options: ClientOptions,
    credentials: Credentials,
    /// Never connects. The clients made from it share what they learn about the brokers.
    template: RpcClient,
    /// Where they meet, if they are found there.
    cluster: Option<Arc<Cluster>>,
}

/// How [`HQueue::connect_with`] connects. Its `Debug` form hides the password.
#[derive(Clone, PartialEq, Eq)]
pub struct ConnectOptions {
    /// The timeout for connecting and reconnecting, to ZooKeeper too. Default 3 s.
    pub connect_timeout: Duration,
    /// With `zk://`: how long a dead or disconnected subscriber stays registered. 3 s to 1 h; default 10 s. ZooKeeper may grant
    /// less.
    pub session_timeout: Duration,
    /// With `zk://`: user and password of ZooKeeper's digest scheme; needed if the brokers use them.
    pub zookeeper_auth: Option<(String, String)>,
}

impl Default for ConnectOptions {
    fn default() -> Self {
        Self { connect_timeout: Duration::from_secs(3), session_timeout: DEFAULT_SESSION_TIMEOUT, zookeeper_auth: None }
    }
}

impl fmt::Debug for ConnectOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectOptions")
            .field("connect_timeout", &self.connect_timeout)
            .field("session_timeout", &self.session_timeout)
            .field("zookeeper_auth", &self.zookeeper_auth.as_ref().map(|(user, _)| user))
            .finish()
    }
}

impl HQueue {
    /// Connects with a timeout of 3 s. Calls time out after 30 s.
    ///
    /// * `hqueue://host:port[,host:port]`: to the first of these brokers that answers.
    /// * `zk://host:port[,host:port][/root]`: to one of the brokers registered in this ZooKeeper (default root `/hqueue`).
    ///   The client tracks brokers as they join and leave, and subscribers register directly in ZooKeeper.
    pub async fn connect(url: &str) -> Result<Self, Error> {
        Self::connect_with(url, ConnectOptions::default()).await
    }

    /// Like [`connect`](Self::connect), with a custom timeout for connecting and reconnecting.
    pub async fn connect_within(url: &str, connect_timeout: Duration) -> Result<Self, Error> {
        Self::connect_with(url, ConnectOptions { connect_timeout, ..ConnectOptions::default() }).await
    }

    /// Like [`connect`](Self::connect), with options.
    pub async fn connect_with(url: &str, options: ConnectOptions) -> Result<Self, Error> {
        Self::connect_secured(url, options, Credentials::default()).await
    }

    /// Like [`connect_with`](Self::connect_with), with TLS and a token or client certificate for every connection to a broker.
    ///
    /// `hqueue auth init` writes `ca.pem`, and `hqueue auth add` prints a token. [`Credentials::reloading`] reads them again for
    /// every new connection, so that they can be rotated without a restart.
    ///
    #[cfg_attr(doc, doc = concat!("```no_run\n", include_str!("../tests/sdk/manual/secured.rs"), "```"))]
    pub async fn connect_secured(url: &str, options: ConnectOptions, credentials: Credentials) -> Result<Self, Error> {
        let deadline = Instant::now() + options.connect_timeout;
        let brokers = Brokers::find(url, options, credentials, deadline).await?;
        let client = brokers.client();
        client.replace_silent_connections();
        match timeout_at(deadline, client.local_address()).await {
            Ok(connected) => connected?,
            Err(_) => return Err(Error::Unreachable(brokers.nobody())),
        };
        let lookups = brokers.client();
        lookups.replace_silent_connections();
        let (callback, subscribers, hub, sharing) = Default::default();
        Ok(Self { client, reader: brokers.client(), lookups, brokers, callback, subscribers, limit: None, hub, sharing })
    }

    /// Calls `callback` when a producer drops messages and, at a limited rate, when a subscriber is disconnected or refused. This applies
    /// to the [queues](Self::queue) of the returned client.
    ///
    /// The callback has a thread of its own, and may block or panic. While 1,024 errors are waiting for it, further ones are only logged.
    ///
    /// If `tracing` is not set up, refusals and dropped messages are written to standard error.
    #[must_use]
    pub fn on_error(self, callback: impl FnMut(BackgroundError) + Send + 'static) -> Self {
        Self { callback: ErrorCallback::start(callback), ..self }
    }

    /// Runs at most `count` listeners at a time, over all [queues](Self::queue) of the returned client. This also limits the threads
    /// of [blocking listeners](crate::Listeners::blocking). Subscribers take turns, and waiting costs a message no attempt.
    ///
    /// Unlike [`connections`](crate::HQueueSubscriber::connections), the limit also counts jobs that were abandoned or have outlived
    /// their connection.
    #[must_use]
    pub fn limit_listeners(self, count: NonZeroU16) -> Self {
        Self { limit: Some(Arc::new(Limit::new(count.get()))), ..self }
    }

    /// Waits for `shutdown`, such as `tokio::signal::ctrl_c()`, and then [stops](crate::HQueueSubscriber::stop) all started subscribers
    /// of this client and its clones together. Keep their handles until it returns.
    ///
    /// If a background task of a subscriber dies, this stops the others and returns the error.
    ///
    /// The SDK installs no signal handler, and `ctrl_c()` does not cover the SIGTERM that systemd and Kubernetes send. Wait for that
    /// with `tokio::signal::unix`.
    ///
    /// This service turns orders into invoices. It acknowledges an order only once its invoice is stored, so a crash can repeat an
    /// invoice but cannot lose one.
    ///
    #[cfg_attr(doc, doc = concat!("```no_run\n", include_str!("../tests/sdk/manual/service.rs"), "```"))]
    pub async fn run(&self, shutdown: impl Future) -> Result<(), Error> {
        self.subscribers.run(shutdown).await
    }

    /// Returns a client for managing queues and subscribers and reading their status.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::new(self.client.clone())
    }

    pub(crate) const fn client(&self) -> &RpcClient {
        &self.client
    }

    pub(crate) const fn reader(&self) -> &RpcClient {
        &self.reader
    }

    pub(crate) const fn lookups(&self) -> &RpcClient {
        &self.lookups
    }

    /// With a second queue, replies may overtake each other, so that one queue cannot delay the other.
    pub(crate) fn note_queue(&self, name: &str) {
        if self.sharing.first_queue.get_or_init(|| name.to_owned()) != name {
            self.client.reorder_replies();
        }
    }

    /// A client for an address that a broker has named. It uses only connections that lead to the given cluster.
    pub(crate) fn client_to(&self, address: &str, cluster: Arc<Identity>) -> Arc<RpcClient> {
        let (mut owners, key) = (self.sharing.owners.lock(), (address.to_owned(), cluster.0.clone()));
        if let Some(shared) = owners.get(&key).and_then(Weak::upgrade) {
            shared.reorder_replies();
            return shared;
        }
        let options = ClientOptions { addresses: vec![address.to_owned()], ..self.brokers.options.clone() };
        let client = Arc::new(RpcClient::new(options).with_credentials(self.brokers.credentials.clone().with_check(cluster)));
        client.replace_silent_connections();
        client.ping_idle_connections();
        client.leave_silent_brokers(SILENCE);
        owners.retain(|_, client| client.strong_count() > 0);
        owners.insert(key, Arc::downgrade(&client));
        client
    }

    /// A client with a connection of its own.
    pub(crate) fn new_client(&self) -> RpcClient {
        self.brokers.client()
    }

    /// The brokers' addresses, the credentials and the connect timeout, for a connection that is not an [`RpcClient`].
    pub(crate) fn dial_settings(&self) -> (watch::Receiver<Vec<String>>, Credentials, Duration) {
        let Brokers { options, credentials, cluster, .. } = &self.brokers;
        let fixed = || watch::channel(options.addresses.clone()).1;
        (
            cluster.as_ref().map_or_else(fixed, |cluster| Cluster::addresses(cluster).list),
            credentials.clone(),
            options.connect_timeout,
        )
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.brokers.credentials.uses_tls()
    }

    /// Where the brokers meet, if they were found there.
    pub(crate) fn cluster(&self) -> Option<Arc<Cluster>> {
        self.brokers.cluster.clone()
    }
}

impl Brokers {
    fn find(
        url: &str,
        options: ConnectOptions,
        credentials: Credentials,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let ConnectOptions { connect_timeout, session_timeout, zookeeper_auth } = options;
            let (addresses, cluster) = match url::parse(url)? {
                Way::Brokers(addresses) => (addresses, None),
                Way::ZooKeeper(zookeeper) => {
                    let zookeeper = ZooKeeperOptions { session_timeout, auth: zookeeper_auth, ..zookeeper };
                    zookeeper.check().map_err(|error| Error::Invalid(error.to_string()))?;
                    (Vec::new(), Some(Arc::new(Cluster::join(zookeeper, deadline).await?)))
                }
            };
            let options = ClientOptions { connect_timeout, ..ClientOptions::new(addresses) };
            let (template, credentials) = match cluster.clone() {
                None => (RpcClient::new(options.clone()), credentials),
                Some(cluster) => (RpcClient::following(Cluster::addresses(&cluster), &options), credentials.with_check(cluster)),
            };
            template.ping_idle_connections();
            if cluster.is_some() || options.addresses.len() > 1 {
                template.leave_silent_brokers(SILENCE);
            }
            Ok(Self { options, credentials, template, cluster })
        })
    }

    fn client(&self) -> RpcClient {
        self.template.with_credentials(self.credentials.clone())
    }

    /// Why nobody was reached in time.
    fn nobody(&self) -> String {
        let within = self.options.connect_timeout;
        match &self.cluster {
            None => format!("cannot connect to {} within {within:?}", self.options.addresses.join(", ")),
            Some(cluster) => format!("no broker could be reached within {within:?}: {}", cluster.who_is_there()),
        }
    }
}
