//! The interface that each peer implements.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use crate::driver::{Intake, Link, Load, Plan};
use crate::failure::{Doing, Failure, Outcome};
use crate::host::{Process, Running};
use crate::messages::Keys;
use crate::setting::Durability;

/// How a peer is run and used.
pub(super) trait Adapter: Debug + Send + Sync {
    /// Starts its processes on a data folder, new or used, and returns at once. The last one serves clients.
    fn spawn(&self, at: &Site) -> Outcome<Vec<Process>>;

    /// Waits until it serves, and makes what the plan needs, unless it is there.
    fn set_up<'a>(&'a self, at: &'a Site, plan: &'a Plan) -> BoxFuture<'a, Outcome<()>>;

    /// Producer settings to choose from.
    fn settings(&self, _load: &Load) -> &'static [&'static str] {
        &[]
    }

    /// Connects a producer, with one of its settings or the default.
    fn connect<'a>(
        &'a self,
        address: SocketAddr,
        load: &'a Load,
        setting: Option<&'a str>,
    ) -> BoxFuture<'a, Outcome<Box<dyn Link>>>;

    /// Lets every subscriber listen to everything.
    fn listen<'a>(
        &'a self,
        at: &'a Site,
        running: &'a mut Running,
        plan: &'a Plan,
        intakes: &'a [Arc<Intake>],
    ) -> BoxFuture<'a, Outcome<Vec<Hearing>>>;

    /// Creates more queues, and consumes all their partitions with one client.
    fn add_queues<'a>(
        &'a self,
        _address: SocketAddr,
        _queues: Range<u16>,
        _plan: &'a Plan,
        _intake: &'a Arc<Intake>,
    ) -> BoxFuture<'a, Outcome<Hearing>> {
        Box::pin(async { Err(cannot_add_queues()) })
    }

    /// Connects a producer to queues that were added later.
    fn connect_keyed<'a>(
        &'a self,
        _address: SocketAddr,
        _load: &'a Load,
        _keys: Keys,
        _setting: Option<&'a str>,
    ) -> BoxFuture<'a, Outcome<Box<dyn Link>>> {
        Box::pin(async { Err(cannot_add_queues()) })
    }

    /// What was set, and why: name, value, reason.
    fn knobs(&self, durability: Durability) -> Vec<[String; 3]>;
}

fn cannot_add_queues() -> Failure {
    Failure::Usage("this peer gets its queues only when it starts".to_owned())
}

/// What listens to a peer, until it is dropped.
pub(crate) type Hearing = Box<dyn Debug + Send + Sync>;

/// Where a peer runs.
#[derive(Clone, Debug)]
#[allow(dead_code, reason = "every peer needs some of it, and a build has some of them")]
pub(super) struct Site {
    /// What `bench/peers/install` has installed.
    pub(super) installed: PathBuf,
    pub(super) data: PathBuf,
    /// What it prints goes here.
    pub(super) output: PathBuf,
    pub(super) address: SocketAddr,
    /// Ports that it needs beside the one for clients.
    pub(super) more_ports: [u16; 3],
    pub(super) durability: Durability,
}

#[allow(dead_code, reason = "every peer needs some of it, and a build has some of them")]
impl Site {
    pub(super) fn output(&self, name: &str) -> PathBuf {
        self.output.join(format!("{name}.out"))
    }

    /// Writes a configuration file into the data folder.
    pub(super) fn write(&self, name: &str, text: &str) -> Outcome<PathBuf> {
        let path = self.data.join(name);
        std::fs::write(&path, text).doing(|| format!("writing {}", path.display()))?;
        Ok(path)
    }
}
