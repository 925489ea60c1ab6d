//! Connections to the other brokers.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::{ClientOptions, Credentials, RpcClient};
use hqueue_protocol::dial::DialOptions;
use hqueue_protocol::tls::TlsConnector;
use parking_lot::Mutex;

use super::lines::Lines;
use super::members::Members;
use super::pool::Pool;
use super::trust::Trust;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a broker that has left the cluster may be silent before its calls fail.
const DEPARTED_SILENCE: Duration = Duration::from_secs(1);
/// A reply is counted only once it has arrived, so few large ones may be arriving from one broker, on all connections together.
const LARGE_REPLIES: usize = 2;

/// The clients for each broker. A client connects on its first call and keeps the connection.
#[derive(Debug)]
pub struct Peers {
    members: Arc<Members>,
    pub trust: Arc<Trust>,
    /// Every connection between brokers is opened with these, so a simulation can replace the network.
    dial: DialOptions,
    tls: Option<TlsConnector>,
    /// Whether a broker that does not announce TLS is called in plaintext.
    allow_plaintext: bool,
    by_address: Mutex<HashMap<String, Arc<Clients>>>,
}

/// The connections to one broker. Puts share theirs with no other call.
#[derive(Debug)]
pub struct Clients {
    /// For the puts to local logs. The other clients are derived from it.
    pub common: RpcClient,
    /// For the puts to a shared store.
    pub puts: Lines,
    /// For other calls that have to keep their order.
    pub ordered: Lines,
    pub pool: Pool,
    credentials: Credentials,
    uses_tls: bool,
}

impl Clients {
    /// A client whose connection no other call uses.
    pub fn dedicated(&self) -> RpcClient {
        self.common.with_credentials(self.credentials.clone())
    }
}

impl Peers {
    pub fn new(members: Arc<Members>, trust: Trust, dial: DialOptions, tls: Option<TlsConnector>, allow_plaintext: bool) -> Self {
        Self { members, trust: Arc::new(trust), dial, tls, allow_plaintext, by_address: Mutex::default() }
    }

    #[must_use]
    pub fn clients(&self, address: &str) -> Arc<Clients> {
        let tls = self.connector(address);
        let mut known = self.by_address.lock();
        if let Some(clients) = known.get(address).filter(|clients| clients.uses_tls == tls.is_some()) {
            return Arc::clone(clients);
        }
        let credentials = self.checked(tls);
        let common = client(address, &self.dial).with_large_replies(LARGE_REPLIES).with_credentials(credentials.clone());
        let clients = Arc::new(Clients {
            puts: Lines::new(common.clone(), credentials.clone()),
            ordered: Lines::new(common.clone(), credentials.clone()),
            pool: Pool::new(address, common.clone(), credentials.clone()),
            common,
            credentials,
            uses_tls: tls.is_some(),
        });
        known.insert(address.to_owned(), Arc::clone(&clients));
        clients
    }

    #[must_use]
    pub fn credentials(&self, address: &str) -> Credentials {
        self.checked(self.connector(address))
    }

    /// A connection of its own that is not checked, for finding out who answers at an address.
    pub(super) fn probe(&self, address: &str) -> RpcClient {
        client(address, &self.dial).with_credentials(credentials(self.connector(address)))
    }

    fn checked(&self, tls: Option<&TlsConnector>) -> Credentials {
        credentials(tls).with_check(Arc::clone(&self.trust) as _)
    }

    /// Drops the clients of all other addresses. Their calls go on only while that broker responds.
    pub fn keep(&self, is_live: impl Fn(&str) -> bool) {
        for (_, clients) in self.by_address.lock().extract_if(|address, _| !is_live(address)) {
            // The lines and the pool share this setting.
            clients.common.leave_silent_brokers(DEPARTED_SILENCE);
        }
    }

    fn connector(&self, address: &str) -> Option<&TlsConnector> {
        let is_plaintext = || self.members.brokers().values().any(|broker| broker.address == address && !broker.tls);
        self.tls.as_ref().filter(|_| !(self.allow_plaintext && is_plaintext()))
    }
}

fn client(address: &str, dial: &DialOptions) -> RpcClient {
    RpcClient::with_dial_options(
        &ClientOptions { connect_timeout: CONNECT_TIMEOUT, ..ClientOptions::new(vec![address.to_owned()]) },
        dial.clone(),
    )
}

fn credentials(tls: Option<&TlsConnector>) -> Credentials {
    tls.cloned().map(Credentials::tls).unwrap_or_default()
}
