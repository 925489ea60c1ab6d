//! Starts HQueue's release binary and sets it up.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::places::Places;
use super::setup::Setup;
use crate::driver::{Admin, queue_name};
use crate::failure::{Doing, Failure, Outcome};
use crate::hbase::NAMESPACE;
use crate::host::{Process, Running, free_port, wait_for_port};
use crate::setting::Durability;

const SUBSCRIBER: &str = "receiver";

pub(super) async fn start(places: &Places, program: &Path, durability: Durability) -> Outcome<Running> {
    let data = places.data.join("hqueue");
    std::fs::create_dir_all(&data).doing(|| format!("making {}", data.display()))?;
    let address = free_port()?;
    serving(spawn(places, program, &data, address, durability)?, address, data).await
}

async fn serving(process: Process, address: SocketAddr, data: PathBuf) -> Outcome<Running> {
    let (others, clients, beside) = (Vec::new(), Vec::new(), Vec::new());
    let mut running = Running { process, others, clients, beside, address, data };
    wait_for_port(&mut running.process, address).await?;
    Ok(running)
}

fn spawn(places: &Places, program: &Path, data: &Path, address: SocketAddr, durability: Durability) -> Outcome<Process> {
    let class = ["--durability".into(), durability.name().into()];
    spawn_with(places, program, data, address, &class)
}

fn spawn_with(places: &Places, program: &Path, data: &Path, address: SocketAddr, more: &[OsString]) -> Outcome<Process> {
    let args: [OsString; 7] = [
        "standalone".into(),
        "--data".into(),
        data.into(),
        "--listen".into(),
        address.to_string().into(),
        "--http".into(),
        free_port()?.to_string().into(),
    ];
    let args: Vec<_> = args.iter().chain(more).map(OsString::as_os_str).collect();
    Process::start(program, &args, places.data.join("hqueue.out"))
}

/// A broker with queues and subscribers of everything.
pub(super) async fn start_with(places: &Places, program: &Path, setup: &Setup) -> Outcome<Running> {
    let running = start(places, program, setup.durability).await?;
    set_up(running.address, setup).await?;
    Ok(running)
}

/// The same with further flags.
pub(crate) async fn broker_with_flags(places: &Places, setup: &Setup, flags: &[OsString]) -> Outcome<Running> {
    let data = places.data.join("hqueue");
    std::fs::create_dir_all(&data).doing(|| format!("making {}", data.display()))?;
    let address = free_port()?;
    let mut flags = flags.to_vec();
    flags.extend(["--durability", setup.durability.name()].map(OsString::from));
    let running = serving(spawn_with(places, &places.hqueue, &data, address, &flags)?, address, data).await?;
    set_up(running.address, setup).await?;
    Ok(running)
}

/// The same with messages in HBase.
pub(super) async fn start_in_hbase(places: &Places, setup: &Setup) -> Outcome<Running> {
    let Some(hbase) = &places.hbase else {
        return Err(Failure::Usage("no HBase was named".to_owned()));
    };
    let data = places.data.join("hqueue-in-hbase");
    std::fs::create_dir_all(&data).doing(|| format!("making {}", data.display()))?;
    let address = free_port()?;
    let flags = ["--store", "hbase", "--hbase", &hbase.gateway, "--hbase-namespace", NAMESPACE].map(OsString::from);
    let process = spawn_with(places, &places.hqueue, &data, address, &flags)?;
    let mut running = serving(process, address, data).await?;
    running.beside = hbase.ids()?;
    set_up(running.address, setup).await?;
    Ok(running)
}

/// The only broker of a cluster on PostgreSQL.
pub(super) async fn start_on_postgres(places: &Places, setup: &Setup, url: &str) -> Outcome<Running> {
    let (data, address) = (places.data.join("hqueue-on-postgres"), free_port()?);
    std::fs::create_dir_all(&data).doing(|| format!("making {}", data.display()))?;
    let mut command = Command::new(&places.hqueue);
    command.args(["broker", "--postgres", url, "--listen", &address.to_string(), "--http", &free_port()?.to_string()]);
    command.arg("--data").arg(&data);
    let running = serving(Process::start_command(command, places.data.join("hqueue.out"))?, address, data).await?;
    set_up(running.address, setup).await?;
    Ok(running)
}

/// The queues; the subscribers, of all of each.
async fn set_up(broker: SocketAddr, setup: &Setup) -> Outcome<()> {
    let mut admin = Admin::connect(broker).await?;
    for queue in (0..setup.queues).map(queue_name) {
        admin.create_queue(&queue, setup.partitions).await?;
        for (number, addresses) in setup.subscribers.iter().enumerate() {
            admin.subscribe(&queue, &format!("{SUBSCRIBER}{number}"), addresses).await?;
        }
    }
    Ok(())
}

impl Running {
    /// Ends the broker as a crash would, starts it again on the same data and returns at once.
    pub fn restart(&mut self, places: &Places, durability: Durability) -> Outcome<()> {
        self.process.kill()?;
        self.process = spawn(places, &places.hqueue, &self.data, self.address, durability)?;
        Ok(())
    }

    /// Stops the broker in order, starts it again on the same data and returns at once.
    pub async fn restart_in_order(&mut self, places: &Places, durability: Durability) -> Outcome<()> {
        self.process.stop().await?;
        self.process = spawn(places, &places.hqueue, &self.data, self.address, durability)?;
        Ok(())
    }
}

/// A broker without queues.
pub async fn bare_broker(places: &Places, durability: Durability) -> Outcome<Running> {
    start(places, &places.hqueue, durability).await
}
