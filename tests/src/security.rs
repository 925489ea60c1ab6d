//! Secured brokers and their clients. The helpers on [`Broker`] use plaintext, so call a secured one through [`Security`].

use std::sync::LazyLock;

use hqueue_protocol::client::{ClientError, ClientOptions, Credentials, RpcClient};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::rpc::{self, Method};
use hqueue_protocol::tls::{Identity, Roots, TlsConnector};
use hqueue_protocol::wire::Protocol;
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use crate::command::signal;
use crate::{Broker, Done, PATIENCE, Setup, run, wait};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

/// A security directory for 127.0.0.1 with the principal `admin`. Each principal's token is kept in it as `NAME.token`.
#[derive(Debug)]
pub struct Security(TempDir);

impl Security {
    pub fn init() -> Self {
        let security = Self(tempfile::tempdir().unwrap());
        std::fs::write(security.path("admin.token"), security.auth("init", &["--host", "127.0.0.1"]).text()).unwrap();
        security
    }

    pub fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    /// Runs `hqueue auth ACTION DIR WORDS...`.
    pub fn auth(&self, action: &str, words: &[&str]) -> Done {
        run(["auth", action, &self.path("")].iter().chain(words), b"")
    }

    /// Adds a principal and returns its token. A running broker needs [`reload`].
    pub fn add(&self, name: &str, grants: &[&str]) -> String {
        let added = self.auth("add", &[&[name, "--grant"], grants].concat());
        std::fs::write(self.path(&format!("{name}.token")), added.text()).unwrap();
        self.token(name)
    }

    pub fn token(&self, principal: &str) -> String {
        std::fs::read_to_string(self.path(&format!("{principal}.token"))).unwrap().trim().to_owned()
    }

    /// Issues a certificate for 127.0.0.1, and returns the paths of the certificate and its key.
    pub fn certificate(&self, name: &str, kind: &str) -> [String; 2] {
        let issued = self.auth("cert", &[name, "--kind", kind, "--host", "127.0.0.1"]);
        [0, 1].map(|n| issued.text().lines().nth(n).unwrap().to_owned())
    }

    /// `--security DIR`, followed by `extra`.
    pub fn flags(&self, extra: &[&str]) -> Vec<String> {
        ["--security", &self.path("")].iter().chain(extra).map(ToString::to_string).collect()
    }

    /// Starts a standalone broker with extra flags.
    pub fn broker(&self, extra: &[&str]) -> Broker {
        let mut broker = Broker::prepared(Setup { flags: self.flags(extra), ..Setup::default() });
        self.start(&mut broker);
        broker
    }

    /// Launches a stopped broker and waits until it serves.
    pub fn start(&self, broker: &mut Broker) {
        broker.launch();
        wait("the broker serves", PATIENCE, || {
            self.client(broker, "admin").call::<rpc::ListQueues>(rpc::ListQueuesArgs {}).is_ok()
        });
    }

    /// A command line against the broker, as a principal.
    pub fn words(&self, broker: &Broker, principal: &str, words: &[&str]) -> Vec<String> {
        let (ca, token) = (self.path("ca.pem"), self.path(&format!("{principal}.token")));
        broker.words(&[words, &["--tls-ca", &ca, "--token-file", &token]].concat())
    }

    pub fn run(&self, broker: &Broker, principal: &str, words: &[&str]) -> Done {
        run(self.words(broker, principal, words), b"")
    }

    /// Trusts the CA, and presents a certificate if one is given.
    pub fn connector(&self, certificate: Option<[String; 2]>) -> TlsConnector {
        let identity = certificate.map(|[chain, key]| Identity::from_files(chain, key).unwrap());
        TlsConnector::new(Roots::from_file(self.path("ca.pem")).unwrap(), identity.as_ref()).unwrap()
    }

    /// A client with the principal's token.
    pub fn client(&self, broker: &Broker, principal: &str) -> Client {
        Client::new(broker, Credentials::tls(self.connector(None)).with_token(self.token(principal)))
    }
}

/// Sends SIGHUP and waits until the reload has succeeded or failed.
pub fn reload(broker: &Broker) {
    let reloads = || broker.log().lines().filter(|line| line.contains("security reload") && line.contains("Signal")).count();
    let before = reloads();
    signal(broker.pid(), Signal::HUP);
    wait("the broker reloads", PATIENCE, || reloads() > before);
}

/// The error code of a call, or `None` if it succeeded. Panics if the broker did not reply.
#[track_caller]
pub fn code<T>(result: Result<T, ClientError>) -> Option<TErrorCode> {
    let error = result.err()?;
    assert!(error.code().is_some(), "{error}");
    error.code()
}

/// A blocking client on one connection.
#[derive(Debug)]
pub struct Client(RpcClient);

impl Client {
    pub fn new(broker: &Broker, credentials: Credentials) -> Self {
        Self(RpcClient::new(ClientOptions::new(vec![broker.address()])).with_credentials(credentials))
    }

    pub fn call<M: Method>(&self, args: M::Args) -> Result<M::Success, ClientError> {
        RUNTIME.block_on(self.0.call::<M>(&args))
    }

    /// Calls any method with binary-encoded arguments, and discards a successful result.
    pub fn call_encoded(&self, method: &'static str, args: Vec<u8>) -> Result<(), ClientError> {
        let reply = RUNTIME.block_on(self.0.call_encoded(method, args.into()))?;
        if method == rpc::OpenChannels::NAME {
            // That connection takes no further calls.
            RUNTIME.block_on(self.0.leave_broker());
        }
        Ok(rpc::PutMessage::decode_result(Protocol::Binary, &reply).unwrap()?)
    }

    pub fn create(&self, queue: &str, partitions: i32) {
        self.call::<rpc::CreateQueue>(rpc::CreateQueueArgs { spec: crate::queue_spec(queue, partitions, 3600) }).unwrap();
    }

    pub fn put(&self, queue: &str, partition: i16, value: &str) -> Result<(), ClientError> {
        let message = crate::message::to_put("t", value);
        self.call::<rpc::PutMessageWithPid>(rpc::PutMessageWithPidArgs { queue_name: queue.into(), partition, message })
    }
}
