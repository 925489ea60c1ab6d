//! Where a producer sends a batch: to the partition's owner if that can be reached, otherwise to the configured broker.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::log_gate::LogGate;
use hqueue_protocol::rpc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::{Published, Target};
use crate::error::{Error, ErrorCode};
use crate::hqueue::HQueue;
use crate::identity::{Identity, WILDCARD, is_wildcard, unverified};
use crate::queue::Queue;

/// An owner counts as healthy for this long after it has acknowledged a put.
const HEALTHY_FOR: Duration = Duration::from_secs(2);
const PICK_TIMEOUT: Duration = Duration::from_secs(3);
/// An owner that is out of reach costs only a hop, and may stay so for good.
const UNREACHABLE_LOG_INTERVAL: Duration = Duration::from_secs(600);
/// The least time between two refreshes, normally and while an owner cannot be reached.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);
const RELINK_INTERVAL: Duration = Duration::from_secs(5);

/// Direct connections, by address.
type Links = HashMap<String, Arc<RpcClient>>;

/// The result of a refresh.
struct Located {
    owners: Vec<String>,
    /// That of the configured broker, if links are wanted.
    identity: Option<Arc<Identity>>,
    /// For each owner that had no link, a new one or the reason why there is none.
    links: Vec<(String, Result<Arc<RpcClient>, String>)>,
}

pub(crate) struct Routes {
    pub(crate) queue: Queue,
    /// By partition; an empty address if there is no owner.
    pub(crate) owners: Vec<String>,
    links: Links,
    /// The cluster that every connection of the links must lead to.
    identity: Option<Arc<Identity>>,
    unreachable: LogGate,
    healthy_until: HashMap<String, Instant>,
    /// Until a put has been forwarded, advertised addresses are not dialled: the configured broker may be the only one.
    wants_links: bool,
    /// A task of its own: while it connects, it holds a lock that the sender may be waiting for.
    refresh: JoinSet<Result<Located, Error>>,
    next_refresh: Instant,
}

impl Routes {
    pub(super) fn new(queue: Queue) -> Self {
        let (owners, links, healthy_until) = Default::default();
        Self {
            queue,
            owners,
            links,
            healthy_until,
            identity: None,
            unreachable: LogGate::new(UNREACHABLE_LOG_INTERVAL),
            wants_links: false,
            refresh: JoinSet::new(),
            next_refresh: Instant::now(),
        }
    }

    /// Reads the owners.
    pub(crate) async fn load(&mut self) -> Result<(), Error> {
        let owners = locate(&self.queue.hqueue, self.queue.name()).await?;
        self.set_owners(owners);
        Ok(())
    }

    pub(super) fn partitions(&self) -> usize {
        self.owners.len()
    }

    pub(super) fn connections(&self) -> usize {
        self.links.len() + 1
    }

    pub(crate) fn gateway(&self) -> &RpcClient {
        self.queue.hqueue.client()
    }

    pub(super) fn client(&self, partition: i16) -> &RpcClient {
        self.link(partition).unwrap_or_else(|| self.gateway())
    }

    pub(super) fn link(&self, partition: i16) -> Option<&RpcClient> {
        self.links.get(self.owner(partition)).map(Arc::as_ref)
    }

    /// Chooses a random partition. A batch cannot change its partition once sent, so the owner should be up.
    pub(super) async fn pick(&mut self) -> Result<i16, Error> {
        let all = 0..i16::try_from(self.owners.len()).unwrap_or(i16::MAX).max(1);
        let random = fastrand::i16(all.clone());
        if all.len() == 1 {
            return Ok(random);
        }
        if self.is_healthy(random) {
            let Some(link) = self.link(random) else { return Ok(random) };
            match link.local_address().await {
                Ok(_) => return Ok(random),
                Err(error) => self.failed(random, &unverified(self.owner(random), error).into()),
            }
        }
        // An empty put stores nothing, and the broker routes it to an owner that it can reach.
        match timeout(PICK_TIMEOUT, self.queue.put_all(Target::Any, &[])).await {
            Ok(Ok(placed)) => Ok(placed.partition),
            Ok(Err(error)) if !error.is_retryable() => Err(error),
            _ => Ok(fastrand::choice(all.filter(|p| self.is_healthy(*p)).collect::<Vec<_>>()).unwrap_or(random)),
        }
    }

    pub(super) fn succeeded(&mut self, result: &Published) {
        if (1..self.owners.len()).contains(&result.partitions.into()) {
            // The queue may have been created again with fewer partitions.
            self.owners.truncate(result.partitions.into());
            self.start_refresh();
        }
        let (owner, until) = (owner_of(&self.owners, result.partition), Instant::now() + HEALTHY_FOR);
        let is_outdated = result.forwarded || owner.is_empty() || usize::from(result.partitions) > self.owners.len();
        if let Some(known) = self.healthy_until.get_mut(owner) {
            *known = until;
        } else if !owner.is_empty() {
            self.healthy_until.insert(owner.to_owned(), until);
        }
        // Spares a busy producer the wait for a refresh. A lower count may come from a broker that lags.
        if self.queue.known_partitions().is_some_and(|(known, _)| result.partitions >= known) {
            self.queue.set_partitions(result.partitions);
        }
        self.wants_links |= result.forwarded;
        if is_outdated {
            self.start_refresh();
        }
    }

    pub(super) fn failed(&mut self, partition: i16, error: &Error) {
        let owner = owner_of(&self.owners, partition);
        self.healthy_until.remove(owner);
        if matches!(error.code(), None | Some(ErrorCode::Offline)) {
            self.links.remove(owner);
        }
        self.start_refresh();
    }

    /// Completes a refresh, or never if none is running. Cancel-safe.
    pub(super) async fn refreshed(&mut self) {
        let Some(refresh) = self.refresh.join_next().await else { return std::future::pending().await };
        if let Ok(Ok(Located { owners, identity, links })) = refresh {
            if self.identity.as_ref().zip(identity.as_ref()).is_some_and(|(old, new)| old != new) {
                self.links.clear();
            }
            self.identity = identity;
            for (owner, link) in links {
                match link {
                    Ok(link) => _ = self.links.insert(owner, link),
                    Err(reason) if self.unreachable.pass().is_some() => {
                        tracing::warn!(
                            queue = self.queue.name(),
                            owner,
                            reason,
                            "sending an owner's puts through the configured broker"
                        );
                    }
                    Err(_) => {}
                }
            }
            self.set_owners(owners);
        }
        let is_cut_off = self.wants_links && self.owners.iter().any(|owner| !owner.is_empty() && !self.links.contains_key(owner));
        self.next_refresh = Instant::now() + if is_cut_off { RELINK_INTERVAL } else { REFRESH_INTERVAL };
    }

    fn start_refresh(&mut self) {
        if !self.refresh.is_empty() {
            return;
        }
        let (hqueue, queue, start) = (self.queue.hqueue.clone(), self.queue.name().to_owned(), self.next_refresh);
        let linked: Option<HashSet<String>> = self.wants_links.then(|| self.links.keys().cloned().collect());
        let refresh = async move {
            sleep_until(start).await;
            let owners = locate(&hqueue, &queue).await?;
            let Some(linked) = linked else { return Ok(Located { owners, identity: None, links: Vec::new() }) };
            let identity = Arc::new(Identity::of(&mut hqueue.client()).await?);
            let mut missing: HashSet<String> = owners.iter().cloned().collect();
            missing.retain(|owner| !owner.is_empty() && !linked.contains(owner));
            let links = join_all(missing.into_iter().map(|owner| link(&hqueue, owner, &identity))).await;
            Ok(Located { owners, identity: Some(identity), links })
        };
        self.refresh.spawn(refresh);
    }

    fn set_owners(&mut self, owners: Vec<String>) {
        self.queue.set_partitions(u16::try_from(owners.len()).unwrap_or(u16::MAX));
        self.links.retain(|address, _| owners.contains(address));
        self.healthy_until.retain(|address, _| owners.contains(address));
        self.owners = owners;
    }

    pub(super) fn owner(&self, partition: i16) -> &str {
        owner_of(&self.owners, partition)
    }

    fn is_healthy(&self, partition: i16) -> bool {
        self.healthy_until.get(self.owner(partition)).is_some_and(|until| Instant::now() < *until)
    }
}

pub(crate) fn owner_of(owners: &[String], partition: i16) -> &str {
    usize::try_from(partition).ok().and_then(|index| owners.get(index)).map_or("", String::as_str)
}

async fn locate(hqueue: &HQueue, queue: &str) -> Result<Vec<String>, Error> {
    let owners = hqueue.client().call::<rpc::GetQueueLocations>(&rpc::GetQueueLocationsArgs { queue_name: queue.into() }).await?;
    Ok(owners.iter().map(|owner| String::from_utf8_lossy(owner).into_owned()).collect())
}

async fn link(hqueue: &HQueue, owner: String, identity: &Arc<Identity>) -> (String, Result<Arc<RpcClient>, String>) {
    if is_wildcard(&owner) {
        return (owner, Err(WILDCARD.to_owned()));
    }
    let client = hqueue.client_to(&owner, Arc::clone(identity));
    (owner, client.local_address().await.map(|_| client).map_err(|error| error.to_string()))
}
