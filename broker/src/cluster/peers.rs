//! Connections to the other brokers.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::{ClientOptions, Credentials, RpcClient};
use hqueue_protocol::tls::TlsConnector;
use parking_lot::Mutex;

use super::Members;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// One client per broker. It connects on its first call and keeps the connection.
#[derive(Debug)]
pub struct Peers {
    members: Arc<Members>,
    tls: Option<TlsConnector>,
    /// Whether a broker that does not announce TLS is called in plaintext.
    allow_plaintext: bool,
    /// Each client, and whether it uses TLS.
    by_address: Mutex<HashMap<String, (RpcClient, bool)>>,
}

impl Peers {
    pub fn new(members: Arc<Members>, tls: Option<TlsConnector>, allow_plaintext: bool) -> Self {
        Self { members, tls, allow_plaintext, by_address: Mutex::default() }
    }

    #[must_use]
    pub fn client(&self, address: &str) -> RpcClient {
        let tls = self.connector(address);
        let mut known = self.by_address.lock();
        if let Some((client, _)) = known.get(address).filter(|(_, uses_tls)| *uses_tls == tls.is_some()) {
            return client.clone();
        }
        let options = ClientOptions { connect_timeout: CONNECT_TIMEOUT, ..ClientOptions::new(vec![address.to_owned()]) };
        let client = RpcClient::new(options).with_credentials(credentials(tls));
        known.insert(address.to_owned(), (client.clone(), tls.is_some()));
        client
    }

    #[must_use]
    pub fn credentials(&self, address: &str) -> Credentials {
        credentials(self.connector(address))
    }

    /// Drops the clients of all other addresses.
    pub fn keep(&self, is_live: impl Fn(&str) -> bool) {
        self.by_address.lock().retain(|address, _| is_live(address));
    }

    fn connector(&self, address: &str) -> Option<&TlsConnector> {
        let is_plaintext = || self.members.brokers().values().any(|broker| broker.address == address && !broker.tls);
        self.tls.as_ref().filter(|_| !(self.allow_plaintext && is_plaintext()))
    }
}

fn credentials(tls: Option<&TlsConnector>) -> Credentials {
    tls.cloned().map(Credentials::tls).unwrap_or_default()
}
