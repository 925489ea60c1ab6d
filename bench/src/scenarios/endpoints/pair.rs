//! The two brokers on PostgreSQL.

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use super::measure::PARTITIONS;
use crate::driver::queue_name;
use crate::failure::{Doing, Failure, Outcome};
use crate::host::{Process, free_port, wait_for_port};
use crate::scenarios::Bench;
use crate::scenarios::flow::PATIENCE;
use crate::scenarios::postgres::{SCHEMA, connect};

/// This wait is not measured, so it can be coarse.
const POLL: Duration = Duration::from_millis(200);

pub(super) struct Broker {
    pub(super) process: Process,
    pub(super) address: SocketAddr,
    _directory: tempfile::TempDir,
}

impl Broker {
    pub(super) async fn start(bench: &Bench, url: &str) -> Outcome<Self> {
        let directory = tempfile::tempdir_in(&bench.places.data).doing(|| "creating a data directory".to_owned())?;
        let address = free_port()?;
        let mut command = Command::new(&bench.places.hqueue);
        command.args(["broker", "--postgres", &format!("{url}?schema={SCHEMA}"), "--listen", &address.to_string()]);
        command.args(["--http", &free_port()?.to_string(), "--data"]).arg(directory.path().join("data"));
        let mut process = Process::start_command(command, directory.path().join("hqueue.out"))?;
        wait_for_port(&mut process, address).await?;
        Ok(Self { process, address, _directory: directory })
    }

    /// Stops it with SIGTERM, and starts it again once the other broker has all partitions.
    pub(super) async fn replace(&mut self, url: &str) -> Outcome<()> {
        self.process.stop().await?;
        wait_for_owners(url, 1).await?;
        self.process.kill_and_restart()?;
        wait_for_port(&mut self.process, self.address).await?;
        wait_for_owners(url, 2).await
    }
}

/// Waits until this many brokers own all partitions between them. It asks the database, so that the brokers have no extra work.
pub(super) async fn wait_for_owners(url: &str, brokers: u16) -> Outcome<()> {
    let client = connect(url).await?;
    let paths: Vec<_> = (0..PARTITIONS).map(|partition| format!("/queues/{}/{partition}/owner", queue_name(0))).collect();
    let deadline = Instant::now() + PATIENCE;
    loop {
        let rows = client.query("SELECT count(*) FROM nodes WHERE path = ANY($1) GROUP BY session", &[&paths]).await?;
        let shares: Vec<i64> = rows.iter().map(|row| row.get(0)).collect();
        if shares.len() == usize::from(brokers) && shares.iter().sum::<i64>() == i64::from(PARTITIONS) {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Failure::Invalid(format!("after {PATIENCE:?}, {brokers} brokers own {shares:?} partitions")));
        }
        tokio::time::sleep(POLL).await;
    }
}
