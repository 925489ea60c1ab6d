//! Keeps the corrections of the store's clock in the metadata, so that they outlive a restart and reach a partition's next owner.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::{CoordinationError, Node, Watched, create_all};
use hqueue_metadata::{MetadataStore, Record};
use hqueue_storage::expiry::{Correction, GuardedClock};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::pace::{Pace, retry_startup};
use crate::tasks::TaskScope;

const PARENT: &str = "/store/clock";
/// Only a reading finds a jump or a sleep, so an idle broker reads the clock this often. What came due during a sleep waits that long.
const READ_INTERVAL: Duration = Duration::from_secs(1);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default, Deserialize, Serialize)]
struct ClockRecord {
    corrections: Vec<Period>,
}

#[derive(Deserialize, Serialize)]
struct Period {
    start: i64,
    end: i64,
    behind_ms: i64,
}

impl Record for ClockRecord {}

#[derive(Debug)]
pub struct ClockKeeper {
    clock: Arc<GuardedClock>,
    metadata: MetadataStore,
    path: String,
    /// What the node had when it was last read or written.
    stored: Vec<Correction>,
}

impl ClockKeeper {
    /// Restores the corrections, which must happen before a queue is opened. `local_to` names the broker if each has its own store.
    pub async fn start(
        clock: Arc<GuardedClock>,
        metadata: MetadataStore,
        local_to: Option<&str>,
        scope: &TaskScope,
    ) -> Result<(), CoordinationError> {
        let mut keeper = Self::restore(clock, metadata, local_to).await?;
        let stop = scope.stop.clone();
        scope.spawn(async move {
            stop.run_until_cancelled(keeper.run()).await;
            if keeper.unsaved().is_some() && !matches!(timeout(SHUTDOWN_TIMEOUT, keeper.synchronize()).await, Ok(Ok(()))) {
                tracing::warn!("cannot record the jump of the clock: what was put before it may expire or be released early");
            }
        });
        Ok(())
    }

    /// Like [`start`](Self::start), but does not store later corrections.
    pub async fn restore(
        clock: Arc<GuardedClock>,
        metadata: MetadataStore,
        local_to: Option<&str>,
    ) -> Result<Self, CoordinationError> {
        let path = format!("{PARENT}/{}", local_to.unwrap_or("all"));
        let node = retry_startup(|| metadata.coordinator().get(&path)).await?;
        let mut keeper = Self { clock, metadata, path, stored: Vec::new() };
        keeper.load(node.as_ref());
        Ok(keeper)
    }

    async fn run(&mut self) {
        let mut watched = Watched::new(Arc::clone(self.metadata.coordinator()));
        let mut pace = Pace::new("recording a jump of the clock");
        while let Ok(node) = watched.node(&self.path).await {
            self.load(node.as_ref());
            while self.unsaved().is_some()
                && let Some(pause) = pace.after(&self.synchronize().await)
            {
                sleep(pause).await;
            }
            tokio::select! {
                changed = watched.changed() => if changed.is_err() { return },
                () = self.next_jump() => {}
            }
        }
    }

    async fn next_jump(&self) {
        while timeout(READ_INTERVAL, self.clock.jumped()).await.is_err() {
            self.clock.read();
        }
    }

    fn load(&mut self, node: Option<&Node>) {
        let node = node.filter(|node| !node.payload.is_empty());
        match node.map(|node| ClockRecord::from_node(&self.path, node)).transpose() {
            Ok(record) => {
                let correction = |Period { start, end, behind_ms }| Correction { start_ms: start, end_ms: end, behind_ms };
                self.stored = record.unwrap_or_default().corrections.into_iter().map(correction).collect();
                self.clock.merge(self.stored.clone());
            }
            Err(error) => tracing::warn!("cannot read the corrections of the clock: {error}"),
        }
    }

    /// The record to write, if the node is out of date.
    fn unsaved(&self) -> Option<ClockRecord> {
        self.clock.read();
        let wanted = self.clock.merge(self.stored.clone());
        let period = |Correction { start_ms, end_ms, behind_ms }| Period { start: start_ms, end: end_ms, behind_ms };
        (wanted != self.stored).then(|| ClockRecord { corrections: wanted.into_iter().map(period).collect() })
    }

    /// Updates the node by compare-and-set until it has this process's corrections.
    async fn synchronize(&mut self) -> Result<(), CoordinationError> {
        let coordinator = Arc::clone(self.metadata.coordinator());
        create_all(&*coordinator, &self.path).await?;
        loop {
            let node = coordinator.get(&self.path).await?;
            self.load(node.as_ref());
            let Some(record) = self.unsaved() else { return Ok(()) };
            match coordinator.set(&self.path, &record.to_payload(), Some(node.map_or(0, |node| node.version))).await {
                Ok(_) => tracing::info!("recorded the jump of the clock"),
                Err(CoordinationError::BadVersion { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
}
