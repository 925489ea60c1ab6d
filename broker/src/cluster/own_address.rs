//! Checks where this broker's advertised address leads. No answer is not a fault, because NAT often keeps a host from reaching itself.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hqueue_protocol::rpc::Identify;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::members::Members;
use super::peers::Peers;
use super::trust::ANY_QUEUE;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const CONFLICT_INTERVAL: Duration = Duration::from_secs(1);
/// A conflict that lasts this long costs the broker its partitions. Until then, a member may still be about to reach it.
const GIVE_UP_AFTER: Duration = Duration::from_secs(5);

enum Answerer {
    Member(String),
    Outsider,
}

#[derive(Debug)]
pub struct OwnAddress {
    /// `None` if the broker advertises an address that it listens on.
    address: Option<String>,
    is_reached: AtomicBool,
    has_reached_itself: AtomicBool,
    conflict: Mutex<Option<String>>,
}

impl OwnAddress {
    pub fn new(address: Option<String>) -> Self {
        Self { address, is_reached: false.into(), has_reached_itself: false.into(), conflict: Mutex::default() }
    }

    /// Notes that another broker has reached this one. That outweighs an outsider, if this broker has never been able to dial itself.
    pub fn set_reached(&self) {
        self.is_reached.store(true, Ordering::Relaxed);
    }

    pub fn conflict(&self) -> Option<String> {
        self.conflict.lock().clone()
    }

    /// Fails if a broker of this cluster answers at the address. Call it before the port is open.
    pub async fn check_unused(&self, peers: &Peers) -> Result<(), String> {
        match self.probe(peers).await {
            Some(Answerer::Member(name)) => Err(self.describe("this broker", &format!("{name:?}"))),
            Some(Answerer::Outsider) | None => Ok(()),
        }
    }

    /// Updates the conflict.
    pub async fn check(&self, members: &Members, peers: &Peers) {
        let is_excused = self.is_reached.load(Ordering::Relaxed) && !self.has_reached_itself.load(Ordering::Relaxed);
        let other = match self.probe(peers).await {
            Some(Answerer::Member(name)) if name != members.name() => Some(format!("{name:?}")),
            Some(Answerer::Member(_)) => {
                self.has_reached_itself.store(true, Ordering::Relaxed);
                None
            }
            Some(Answerer::Outsider) if !is_excused => Some("of another cluster or release".to_owned()),
            _ => None,
        };
        let conflict = other.map(|other| self.describe(members.name(), &other));
        let before = std::mem::replace(&mut *self.conflict.lock(), conflict.clone());
        if let (None, Some(conflict)) = (before, conflict) {
            tracing::error!(event = "cluster_mismatch", "not ready: {conflict}");
        }
    }

    /// Repeats the check, because a name or a forwarded port can change at any time.
    pub async fn keep_checking(&self, members: &Members, peers: &Peers) {
        let mut fine_at = Instant::now();
        while self.address.is_some() {
            let is_fine = self.conflict().is_none();
            members.set_misaddressed(!is_fine && fine_at.elapsed() >= GIVE_UP_AFTER);
            sleep(if is_fine { CHECK_INTERVAL } else { CONFLICT_INTERVAL }).await;
            if is_fine {
                fine_at = Instant::now();
            }
            self.check(members, peers).await;
        }
    }

    async fn probe(&self, peers: &Peers) -> Option<Answerer> {
        match peers.probe(self.address.as_ref()?).with_call_timeout(PROBE_TIMEOUT).call::<Identify>(&ANY_QUEUE).await {
            Ok(found) if found.cluster_i_d.as_deref() == Some(peers.trust.cluster_id()) => found.broker.map(Answerer::Member),
            Ok(_) => Some(Answerer::Outsider),
            Err(error) => error.is_unknown_method().then_some(Answerer::Outsider),
        }
    }

    fn describe(&self, us: &str, other: &str) -> String {
        let address = self.address.as_deref().unwrap_or_default();
        format!("the advertised address {address} of {us} leads to another broker, {other}: give each broker its own --advertise")
    }
}
