//! A broker with one queue, with or without `--security`.

use std::net::SocketAddr;
use std::process::Command;

use hqueue::tls::{ClientAuth, Identity, Roots, TlsAcceptor, TlsConnector};
use hqueue::{ConnectOptions, Credentials, HQueue, QueueSpec};
use tempfile::TempDir;

use super::{PARTITIONS, failed};
use crate::failure::Outcome;
use crate::sides::{Places, Process, free_port, wait_for_port};

pub(super) const QUEUE: &str = "bench";

#[derive(Debug)]
pub(super) struct Broker {
    pub(super) http: SocketAddr,
    /// What a subscriber of a secured broker serves with.
    pub(super) acceptor: Option<TlsAcceptor>,
    address: SocketAddr,
    credentials: Credentials,
    _process: Process,
    _directory: TempDir,
}

impl Broker {
    pub(super) async fn start(places: &Places, is_secured: bool) -> Outcome<Self> {
        rustix::fs::sync();
        let (directory, address, http) = (tempfile::tempdir_in(&places.data).map_err(failed)?, free_port()?, free_port()?);
        let mut command = Command::new(&places.hqueue);
        command.args(["standalone", "--listen", &address.to_string(), "--http", &http.to_string(), "--data"]);
        command.arg(directory.path().join("data"));
        let (mut credentials, mut acceptor) = (Credentials::default(), None);
        if is_secured {
            let security = directory.path().join("security");
            let init = Command::new(&places.hqueue).args(["auth", "init"]).arg(&security).args(["--host", "127.0.0.1"]).output();
            let token = String::from_utf8(init.map_err(failed)?.stdout).map_err(failed)?;
            let roots = Roots::from_file(security.join("ca.pem")).map_err(failed)?;
            let identity = Identity::from_files(security.join("broker.pem"), security.join("broker.key")).map_err(failed)?;
            credentials = Credentials::tls(TlsConnector::new(roots.clone(), None).map_err(failed)?).with_token(token.trim());
            acceptor = Some(TlsAcceptor::new(&identity, ClientAuth::Brokers { roots, names: Vec::new() }).map_err(failed)?);
            command.arg("--security").arg(security);
        }
        let mut process = Process::start_command(command, places.data.join("hqueue.out"))?;
        wait_for_port(&mut process, address).await?;
        let broker = Self { http, acceptor, address, credentials, _process: process, _directory: directory };
        let spec =
            QueueSpec { name: QUEUE.to_owned(), partitions: PARTITIONS.into(), ttl_seconds: 86_400, ..QueueSpec::default() };
        broker.connect().await?.admin().create_queue(&spec).await.map_err(failed)?;
        Ok(broker)
    }

    pub(super) async fn connect(&self) -> Outcome<HQueue> {
        let url = format!("hqueue://{}", self.address);
        HQueue::connect_secured(&url, ConnectOptions::default(), self.credentials.clone()).await.map_err(failed)
    }
}
