//! The identity of a worker, and the watch on its heartbeats.

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hqueue_delivery::{TaskList, Topic};
use hqueue_protocol::client::Deadline;
use hqueue_protocol::duration;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::contract::CONNECTION_BYTES;
use super::spec::EndpointSpec;
use crate::subscription::flow::{ConnectionAccount, DeliveryBudget};

/// After this many missed heartbeats a worker gets no more pushes, since each would have to wait for its timeout.
const SILENT_AFTER: u32 = 3;

#[derive(Debug)]
pub struct Worker {
    /// A hash of the id that it has on all its streams. Checkpoints store it.
    pub id: u64,
    /// The `id` of its process's main attachment to this subscriber, which may be this one.
    pub main_id: u64,
    /// What all workers of its process have in common. Those of other processes on its host may share it too.
    pub process: String,
    /// The address of its endpoint, unless it is absent.
    pub(super) address: Option<Arc<str>>,
    /// `None` if it takes every topic.
    pub tasks: Option<Arc<TaskList>>,
    /// Sorted.
    pub task_names: Vec<Arc<Topic>>,
    /// Replaces the `connections` of its registration, which is at most 256.
    pub slots: Option<u32>,
    timeout: Mutex<Duration>,
    is_silent: AtomicBool,
}

impl Worker {
    /// The names of this many running jobs still fit into one registration.
    pub const MAX_SLOTS: u32 = 10_000;

    /// How many jobs of one worker the broker has the memory to follow, if nothing else needs it.
    pub fn slots_within(budget: &DeliveryBudget) -> u32 {
        ConnectionAccount::limit_within(budget.connections.max(), CONNECTION_BYTES)
    }

    pub fn new(id: &str, main_id: Option<&str>, consumer_id: &str, host: IpAddr) -> Self {
        let id = hash_id(id);
        let main_id = main_id.map_or(id, hash_id);
        // The SDKs name a consumer HOST-PID-RANDOM.
        let process = consumer_id.rsplit_once('-').map_or(consumer_id, |(process, _)| process);
        let address = Some(EndpointSpec::attached(consumer_id, 0).address.into());
        Self { main_id, process: format!("{host}-{process}"), address, ..Self::absent(id) }
    }

    pub(super) const fn absent(id: u64) -> Self {
        Self {
            id,
            main_id: id,
            process: String::new(),
            address: None,
            tasks: None,
            task_names: Vec::new(),
            slots: None,
            timeout: Mutex::new(Duration::MAX),
            is_silent: AtomicBool::new(false),
        }
    }

    /// Whether it is an additional attachment, which gives a task slots of its own.
    pub const fn has_own_slots(&self) -> bool {
        self.main_id != self.id
    }

    /// Sets the silence after which its stream ends.
    pub fn set_timeout(&self, timeout: Duration) {
        *self.timeout.lock() = timeout;
    }

    pub(super) fn is_silent(&self) -> bool {
        self.is_silent.load(Relaxed)
    }

    /// Waits for its next frame, and notifies `news` when a silence begins or ends.
    pub(super) async fn listen<T>(
        &self,
        frame: impl Future<Output = io::Result<T>>,
        heartbeat: Duration,
        deadline: &mut Deadline,
        news: &Notify,
    ) -> io::Result<T> {
        let mut frame = pin!(frame);
        // Intervals are counted instead of the time, so that a pause of the broker itself is only one of them.
        let mut missed = 0;
        loop {
            let received = deadline.within(heartbeat, &mut frame).await;
            missed += 1;
            let is_silent = received.is_none() && missed >= SILENT_AFTER;
            if self.is_silent.swap(is_silent, Relaxed) != is_silent {
                news.notify_one();
            }
            if let Some(result) = received {
                return result;
            }
            let timeout = *self.timeout.lock();
            if heartbeat * missed >= timeout {
                let reason = format!("no heartbeat for {} (--worker-timeout)", duration::format(timeout));
                return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
            }
        }
    }
}

/// FNV-1a, which is the same in every release.
fn hash_id(id: &str) -> u64 {
    id.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}
