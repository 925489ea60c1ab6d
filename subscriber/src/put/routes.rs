//! Where a producer sends a batch: to the partition's owner if that can be reached, otherwise to the configured broker.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::rpc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::{Published, Target};
use crate::error::{Error, ErrorCode};
use crate::hqueue::HQueue;
use crate::queue::Queue;

/// An owner counts as healthy for this long after it has acknowledged a put.
const HEALTHY_FOR: Duration = Duration::from_secs(2);
const PICK_TIMEOUT: Duration = Duration::from_secs(3);
const LINK_TIMEOUT: Duration = Duration::from_secs(6);
/// The least time between two refreshes, normally and while an owner cannot be reached.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);
const RELINK_INTERVAL: Duration = Duration::from_secs(5);

/// Direct connections, by address.
type Links = HashMap<String, RpcClient>;
type Refresh = JoinSet<Result<(Vec<String>, Links), Error>>;

pub(super) struct Routes {
    hqueue: HQueue,
    queue: Queue,
    /// By partition; an empty address if there is no owner.
    owners: Vec<String>,
    links: Links,
    healthy_until: HashMap<String, Instant>,
    /// Until a put has been forwarded, advertised addresses are not dialled: the configured broker may be the only one.
    wants_links: bool,
    /// A task of its own: while it connects, it holds a lock that the sender may be waiting for.
    refresh: Refresh,
    next_refresh: Instant,
}

impl Routes {
    pub(super) fn new(hqueue: HQueue, queue: Queue) -> Self {
        let (owners, links, healthy_until) = Default::default();
        Self {
            hqueue,
            queue,
            owners,
            links,
            healthy_until,
            wants_links: false,
            refresh: JoinSet::new(),
            next_refresh: Instant::now(),
        }
    }

    /// Reads the owners, unless they are known.
    pub(super) async fn load(&mut self) -> Result<(), Error> {
        if self.owners.is_empty() {
            let owners = locate(&self.hqueue, self.queue.name()).await?;
            self.set_owners(owners);
        }
        Ok(())
    }

    pub(super) fn queue_name(&self) -> &str {
        self.queue.name()
    }

    pub(super) fn partitions(&self) -> usize {
        self.owners.len()
    }

    pub(super) fn connections(&self) -> usize {
        self.links.len() + 1
    }

    pub(super) fn gateway(&self) -> &RpcClient {
        self.hqueue.client()
    }

    pub(super) fn client(&self, partition: i16) -> &RpcClient {
        self.links.get(self.owner(partition)).unwrap_or_else(|| self.gateway())
    }

    /// Chooses a random partition. A batch cannot change its partition once sent, so the owner should be up.
    pub(super) async fn pick(&mut self) -> Result<i16, Error> {
        let all = 0..i16::try_from(self.owners.len()).unwrap_or(i16::MAX).max(1);
        let random = fastrand::i16(all.clone());
        if all.len() == 1 {
            return Ok(random);
        }
        if self.is_healthy(random) {
            let Some(link) = self.links.get(self.owner(random)) else { return Ok(random) };
            match link.local_address().await {
                Ok(_) => return Ok(random),
                Err(error) => self.failed(random, &error.into()),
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
        if let Ok(Ok((owners, links))) = refresh {
            self.links.extend(links);
            self.set_owners(owners);
        }
        let is_cut_off = self.wants_links && self.owners.iter().any(|owner| !owner.is_empty() && !self.links.contains_key(owner));
        self.next_refresh = Instant::now() + if is_cut_off { RELINK_INTERVAL } else { REFRESH_INTERVAL };
    }

    fn start_refresh(&mut self) {
        if !self.refresh.is_empty() {
            return;
        }
        let (hqueue, queue, start) = (self.hqueue.clone(), self.queue.name().to_owned(), self.next_refresh);
        let linked: Option<HashSet<String>> = self.wants_links.then(|| self.links.keys().cloned().collect());
        let refresh = async move {
            sleep_until(start).await;
            let owners = locate(&hqueue, &queue).await?;
            let mut missing: HashSet<String> = owners.iter().cloned().collect();
            missing.retain(|owner| !owner.is_empty() && linked.as_ref().is_some_and(|linked| !linked.contains(owner)));
            let links = if missing.is_empty() { Links::new() } else { link(&hqueue, &queue, missing).await? };
            Ok((owners, links))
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

fn owner_of(owners: &[String], partition: i16) -> &str {
    usize::try_from(partition).ok().and_then(|index| owners.get(index)).map_or("", String::as_str)
}

async fn locate(hqueue: &HQueue, queue: &str) -> Result<Vec<String>, Error> {
    let owners = hqueue.client().call::<rpc::GetQueueLocations>(&rpc::GetQueueLocationsArgs { queue_name: queue.into() }).await?;
    Ok(owners.iter().map(|owner| String::from_utf8_lossy(owner).into_owned()).collect())
}

/// Connects to the addresses that serve this very queue. Behind NAT or a tunnel, an advertised address may lead to another cluster.
async fn link(hqueue: &HQueue, queue: &str, addresses: HashSet<String>) -> Result<Links, Error> {
    let args = &rpc::DescribeQueueArgs { queue_name: queue.into() };
    let created_ms = hqueue.reader().call::<rpc::DescribeQueue>(args).await?.created_ms;
    let attempts = addresses.into_iter().map(|address| async move {
        let client = hqueue.client_to(&address);
        let described = timeout(LINK_TIMEOUT, client.call::<rpc::DescribeQueue>(args)).await.ok()?.ok()?;
        (described.created_ms == created_ms).then_some((address, client))
    });
    Ok(join_all(attempts).await.into_iter().flatten().collect())
}
