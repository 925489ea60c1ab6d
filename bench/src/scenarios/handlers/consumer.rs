//! Consumers whose handler sleeps. A value starts with its lane (key or partition) and its number in that lane, 4 bytes each.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, TryGetError};
use hqueue::{DeliveryOrder, HQueueSubscriber, Listeners, Message, Position, Queue, Subscription};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::Semaphore;

use crate::failure::{Doing, Failure, Outcome};
use crate::sides::{Process, free_port, wait_for_port};

/// Handlers that a consumer runs at a time.
pub(super) const CONCURRENCY: u16 = 32;
pub(super) const SUBSCRIBER: &str = "handlers";

/// What a consumer has done since it started.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct Tally {
    pub(super) seconds: f64,
    /// Time inside handlers. Like `handled`, it excludes redeliveries.
    pub(super) busy_seconds: f64,
    pub(super) handled: u32,
    pub(super) repeated: u32,
    /// Messages that a later one of their lane overtook.
    pub(super) skipped: u32,
}

#[derive(Debug, Default)]
pub(super) struct Recorder {
    tally: Tally,
    expected: HashMap<u32, u32>,
}

impl Recorder {
    fn record(&mut self, lane: u32, number: u32, took: Duration) {
        let next = self.expected.entry(lane).or_default();
        if number < *next {
            self.tally.repeated += 1;
            return;
        }
        self.tally.skipped += number - *next;
        *next = number + 1;
        self.tally.handled += 1;
        self.tally.busy_seconds += took.as_secs_f64();
    }
}

#[derive(Debug)]
pub(super) enum Consumer {
    Sdk { _subscriber: Box<HQueueSubscriber>, recorder: Arc<Mutex<Recorder>>, started: Instant },
    Java { output: PathBuf },
}

impl Consumer {
    /// The handler blocks a thread, because Tokio's timer would round 1 ms up to 2.
    pub(super) async fn sdk(queue: &Queue, handler: Duration, order: DeliveryOrder) -> Result<Self, hqueue::Error> {
        let recorder = Arc::<Mutex<Recorder>>::default();
        let (shared, slots, runtime) =
            (Arc::clone(&recorder), Semaphore::new(CONCURRENCY.into()), tokio::runtime::Handle::current());
        let listeners = Listeners::blocking(move |message: &Message| {
            let slot = runtime.block_on(slots.acquire());
            let began = Instant::now();
            std::thread::sleep(handler);
            let (took, mut value) = (began.elapsed(), &message.value[..]);
            drop(slot);
            shared.lock().record(value.try_get_u32()?, value.try_get_u32()?, took);
            Ok::<_, TryGetError>(())
        });
        let mut subscriber =
            queue.create_subscriber(Subscription::new(SUBSCRIBER).from(Position::Earliest), listeners).ordering(order);
        subscriber.start().await?;
        Ok(Self::Sdk { _subscriber: Box::new(subscriber), recorder, started: Instant::now() })
    }

    /// Starts the server and adds its process to `processes`, whose owner stops it.
    pub(super) async fn java(directory: &Path, handler: Duration, processes: &mut Vec<Process>) -> Outcome<(Self, SocketAddr)> {
        let (address, output) = (free_port()?, directory.join("handlers.out"));
        let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("handlers/run"));
        command.args([address.port().to_string(), handler.as_millis().to_string(), CONCURRENCY.to_string()]);
        processes.push(Process::start_command(command, output.clone())?);
        if let Some(process) = processes.last_mut() {
            wait_for_port(process, address).await?;
        }
        Ok((Self::Java { output }, address))
    }

    pub(super) fn tally(&self) -> Outcome<Tally> {
        match self {
            Self::Sdk { recorder, started, .. } => {
                Ok(Tally { seconds: started.elapsed().as_secs_f64(), ..recorder.lock().tally })
            }
            Self::Java { output } => {
                let printed = std::fs::read_to_string(output).doing(|| format!("reading {}", output.display()))?;
                let latest = printed.lines().rev().find_map(|line| serde_json::from_str(line).ok());
                latest.ok_or_else(|| Failure::Side("the Java consumer has printed no tally".to_owned()))
            }
        }
    }
}
