//! TLS and authentication, between this crate's server and its two clients.

mod certificates;
mod optional_identity;
mod sessions;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::client::{ClientError, ClientOptions, Credentials, RpcClient};
use hqueue_protocol::generated::{HQueueError, TErrorCode};
use hqueue_protocol::rpc::{Authenticate, ConsumeMessages, Method};
use hqueue_protocol::server::{
    Call, Reply, ReplyFuture, Server, ServerCounters, ServerOptions, ServerSecurity, Service, Session,
};
use hqueue_protocol::tls::{ClientAuth, Identity, Roots, TlsAcceptor, TlsConnector};
use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::net::TcpListener;

use crate::support::{PATIENCE, bytes_struct, pattern};

const TOKEN: &str = "right-token";

struct Ca(CertifiedIssuer<'static, KeyPair>);

impl Ca {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn roots(&self) -> Roots {
        Roots::from_pem(self.0.pem().as_bytes()).unwrap()
    }

    fn issue(&self, host: &str, change: impl FnOnce(&mut CertificateParams)) -> Identity {
        let (mut params, key) = (CertificateParams::new([host.to_owned()]).unwrap(), KeyPair::generate().unwrap());
        change(&mut params);
        Identity::from_pem(params.signed_by(&key, &self.0).unwrap().pem().as_bytes(), key.serialize_pem().as_bytes()).unwrap()
    }

    fn security(&self, clients: ClientAuth) -> ServerSecurity {
        ServerSecurity::new(TlsAcceptor::new(&self.issue("127.0.0.1", |_| {}), clients).unwrap())
    }

    fn connector(&self, identity: Option<&Identity>) -> TlsConnector {
        TlsConnector::new(self.roots(), identity).unwrap()
    }

    fn credentials(&self) -> Credentials {
        Credentials::tls(self.connector(None))
    }
}

/// Authenticates by any certificate or by `TOKEN`. `wait` is a long poll, and other methods echo their arguments.
#[derive(Debug, Default)]
struct Echo {
    sessions: Mutex<Vec<Session>>,
}

impl Service for Echo {
    fn open(self: Arc<Self>, session: &Session) -> Option<Arc<dyn Service>> {
        self.sessions.lock().push(session.clone());
        if session.certificate().is_some() {
            session.set_authenticated();
        }
        Some(Arc::new(Self { sessions: Mutex::new(vec![session.clone()]) }))
    }

    fn overlaps(&self, _: &[u8]) -> bool {
        true
    }

    fn waits(&self, method: &[u8]) -> bool {
        method == b"wait"
    }

    fn call(&self, call: Call) -> ReplyFuture {
        let session = self.sessions.lock()[0].clone();
        Box::pin(async move {
            tokio::task::yield_now().await;
            Reply::Result(vec![match &call.method[..] {
                b"authenticate" => {
                    let is_right = Authenticate::decode_args(call.protocol, &call.args).unwrap().token == TOKEN;
                    let wrong = HQueueError::new(TErrorCode::UNAUTHENTICATED.0, "unknown token".to_owned(), None);
                    Authenticate::encode_result(call.protocol, &is_right.then(|| session.set_authenticated()).ok_or(wrong)).into()
                }
                b"consumeMessages" => ConsumeMessages::encode_result(call.protocol, &Ok(0)).into(),
                b"wait" => {
                    call.hurry.told().await;
                    call.args
                }
                _ => call.args,
            }])
        })
    }
}

/// Runs until the test's runtime ends.
struct Running {
    address: SocketAddr,
    service: Arc<Echo>,
    counters: Arc<ServerCounters>,
}

impl Running {
    async fn start(security: ServerSecurity) -> Self {
        Self::with(ServerOptions::default(), Some(security)).await
    }

    async fn with(options: ServerOptions, security: Option<ServerSecurity>) -> Self {
        let (listener, service) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(Echo::default()));
        let server = security.into_iter().fold(Server::new(options, service.clone()).unwrap(), Server::secured);
        let running = Self { address: listener.local_addr().unwrap(), service, counters: server.counters() };
        tokio::spawn(server.run(listener, std::future::pending()));
        running
    }

    fn client(&self, credentials: Credentials) -> RpcClient {
        let options = ClientOptions { connect_timeout: PATIENCE, ..ClientOptions::new(vec![self.address.to_string()]) };
        RpcClient::new(options).with_credentials(credentials)
    }

    fn sessions(&self) -> Vec<Session> {
        self.service.sessions.lock().clone()
    }
}

async fn echo(client: &RpcClient, size: usize) -> Result<(), ClientError> {
    let args = Bytes::from(bytes_struct(&pattern(size)));
    let reply = client.call_encoded("echo", args.clone()).await?;
    if reply == args {
        return Ok(());
    }
    Err(Authenticate::decode_result(hqueue_protocol::wire::Protocol::Binary, &reply).unwrap().unwrap_err().into())
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, impl ToString>, cause: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(cause), "{cause:?} is not in: {error}");
}
