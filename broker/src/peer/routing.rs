//! Decides which broker serves a partition, and calls other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use hqueue_protocol::client::ClientError;
use hqueue_protocol::generated::TErrorReason;
use hqueue_protocol::rpc::Method;
use hqueue_protocol::wire::Protocol;

use super::client::{Peer, PeerError, decode};
use crate::catalog::{Queue, QueueRegistry};
use crate::cluster::{Lease, Peers};
pub use crate::origin::Origin;
use crate::placement::Placement;
use crate::refusal::Refusal;
use crate::time::Moment;

/// How long a request waits for a partition that is about to be claimed.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a command that has succeeded waits for it to take effect on the other brokers.
pub const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a put waits for a handover. A broker that is stopping may spend 8 seconds draining its calls.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(12);

/// What a request does to a partition. Reads of the local log continue without a ZooKeeper session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

/// Where a partition is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    Local,
    /// By the broker at this address.
    Remote(String),
    /// Nowhere, for the given reason, but a broker is expected to claim it shortly.
    Pending(String),
    /// Nowhere, for the given reason.
    Offline(String),
}

const IS_OFFLINE: &str = " is offline: ";

impl Route {
    /// Why no broker serves the partition, if none does.
    pub fn offline_reason(self) -> Option<String> {
        match self {
            Self::Pending(reason) | Self::Offline(reason) => Some(reason),
            Self::Local | Self::Remote(_) => None,
        }
    }

    /// The same without the partition's name, so that partitions with one cause can be listed together.
    pub fn offline_cause(self) -> Option<String> {
        self.offline_reason().map(|reason| reason.split_once(IS_OFFLINE).map_or(&*reason, |(_, cause)| cause).to_owned())
    }
}

#[derive(Debug)]
pub struct Router {
    registry: Arc<QueueRegistry>,
    placement: Placement,
    lease: Lease,
    /// When this broker started.
    pub started: Moment,
}

impl Router {
    pub fn new(registry: Arc<QueueRegistry>, placement: Placement, lease: Lease) -> Self {
        Self { registry, placement, lease, started: Moment::now() }
    }

    pub const fn placement(&self) -> &Placement {
        &self.placement
    }

    pub const fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Whether this broker's metadata session is certain to be alive.
    pub fn has_session(&self) -> bool {
        self.lease.session().is_some()
    }

    pub fn conflict(&self) -> Option<String> {
        self.placement.cluster()?.conflict()
    }

    /// Fails without a session: what this broker knows about the cluster may then be outdated.
    pub fn require_session(&self) -> Result<(), Refusal> {
        if self.has_session() { Ok(()) } else { Err(Refusal::no_session(self.lease.cut_off())) }
    }

    /// The error for a partition that this broker cannot serve or reach.
    pub fn offline(&self, message: impl std::fmt::Display) -> Refusal {
        if self.has_session() { Refusal::offline(message) } else { Refusal::no_session(message) }
    }

    /// The partition's route at this moment.
    pub fn route(&self, queue: &Queue, partition: i16, access: Access) -> Route {
        if queue.owns(partition) {
            return Route::Local;
        }
        let unserved = |expected: bool, why: &str| {
            let reason = format!("partition {partition} of queue {}{IS_OFFLINE}{why}", queue.name);
            if expected && self.has_session() { Route::Pending(reason) } else { Route::Offline(reason) }
        };
        let moves = self.placement.partitions_move();
        if let Some(cluster) = self.placement.cluster() {
            let Some(broker) = queue.assigned_broker(partition) else { return unserved(true, "no broker owns it yet") };
            if *broker != *cluster.members.name() {
                return match cluster.members.brokers().get(&*broker) {
                    Some(info) => Route::Remote(info.address.clone()),
                    None => unserved(moves, &format!("its broker {broker} is down")),
                };
            }
        }
        match self.placement {
            _ if access == Access::Read && !moves => Route::Local,
            Placement::Standalone => unserved(false, "the broker is stopping"),
            _ if self.has_session() => unserved(true, "it is assigned to this broker, which has not claimed it yet"),
            _ => unserved(false, &format!("this broker owns it, but is cut off from {}", self.lease.service_and_outage())),
        }
    }

    /// Like [`route`](Self::route), but a partition's former owner takes its puts until it has handed it over.
    pub fn put_route(&self, queue: &Queue, partition: i16) -> Route {
        let former = || {
            let (owners, brokers) = (queue.former_owners.read(), self.placement.cluster()?.members.brokers());
            let info = brokers.get(owners.get(&partition)?).filter(|info| info.reaches_store == Some(true))?;
            Some(Route::Remote(info.address.clone()))
        };
        match self.route(queue, partition, Access::Write) {
            route @ (Route::Remote(_) | Route::Pending(_)) => former().unwrap_or(route),
            route => route,
        }
    }

    /// The broker to forward a request to, or `None` to serve it here. Waits briefly for a pending partition.
    pub async fn owner(&self, origin: Origin, queue: &Queue, partition: i16, access: Access) -> Result<Option<Peer>, Refusal> {
        self.registry.find_partition(queue, partition).await?;
        let route = || self.route(queue, partition, access);
        let settled = self.registry.wait_for(CLAIM_TIMEOUT, || Some(route()).filter(|r| !matches!(r, Route::Pending(_))));
        match settled.await.unwrap_or_else(route) {
            Route::Local => Ok(None),
            Route::Remote(address) if origin == Origin::Client => self.peer_for(queue, &address).map(Some),
            Route::Remote(_) => Err(not_owner(queue, partition)),
            Route::Pending(reason) | Route::Offline(reason) => Err(self.offline(reason)),
        }
    }

    /// How long a put may wait for one of the queue's partitions to get an owner.
    pub fn put_timeout(&self, queue: &Queue) -> Duration {
        let is_healthy = self.registry.error(queue.name.as_str()).is_none();
        if self.expects_new_owners(queue) && is_healthy { HANDOVER_TIMEOUT } else { CLAIM_TIMEOUT }
    }

    /// Whether the queue's partitions can move, or some are being added.
    pub fn expects_new_owners(&self, queue: &Queue) -> bool {
        self.placement.partitions_move() || queue.growing_from().is_some()
    }

    /// Whether all `partitions` are served.
    pub fn is_online(&self, queue: &Queue, partitions: &[i16]) -> bool {
        partitions.iter().all(|p| self.route(queue, *p, Access::Write).offline_reason().is_none())
    }

    /// Groups partitions by the address of their owner, which is `None` for this broker. The error starts with `consequence`.
    pub fn by_owner(
        &self,
        queue: &Queue,
        partitions: Vec<i16>,
        consequence: &str,
    ) -> Result<BTreeMap<Option<String>, Vec<i16>>, Refusal> {
        let mut groups = BTreeMap::<_, Vec<i16>>::new();
        for partition in partitions {
            let owner = match self.route(queue, partition, Access::Write) {
                Route::Local => None,
                Route::Remote(address) => Some(address),
                Route::Pending(why) | Route::Offline(why) => return Err(self.offline(format!("{consequence}: {why}"))),
            };
            groups.entry(owner).or_default().push(partition);
        }
        Ok(groups)
    }

    /// Fails unless all `partitions` are served. The error starts with `consequence`.
    pub fn check_online(&self, queue: &Queue, partitions: &[i16], consequence: &str) -> Result<(), Refusal> {
        let reason = partitions.iter().find_map(|p| self.route(queue, *p, Access::Write).offline_reason());
        reason.map_or(Ok(()), |reason| Err(Refusal::offline(format!("{consequence}: {reason}"))))
    }

    pub fn peer(&self, address: &str) -> Result<Peer, Refusal> {
        Ok(Peer::new(self.peers()?, address, None))
    }

    /// A peer for calls that use a queue's messages. In a shared store these can hang for one queue alone.
    pub fn peer_for(&self, queue: &Queue, address: &str) -> Result<Peer, Refusal> {
        Ok(Peer::new(self.peers()?, address, Some(queue.uid)))
    }

    /// A peer that keeps a queue's puts in order. No other call may use it, because the puts would wait for its reply.
    pub fn peer_for_puts(&self, queue: &Queue, address: &str) -> Result<Peer, Refusal> {
        Ok(self.peer_for(queue, address)?.for_puts(matches!(self.placement, Placement::Shared(_))))
    }

    fn peers(&self) -> Result<&Peers, Refusal> {
        Ok(&self.placement.cluster().ok_or_else(|| Refusal::offline("there are no other brokers"))?.peers)
    }

    /// Calls every other live broker and returns each one's name and result.
    pub async fn broadcast<M: Method>(&self, args: &M::Args, timeout: Duration) -> Vec<(String, Result<M::Success, Refusal>)> {
        let mut results = Vec::new();
        for (name, reply) in
            self.send_to_all(M::owner_name_for(args), M::encode_args(Protocol::Binary, args).into(), timeout).await
        {
            let result = reply.and_then(|body| decode::<M>(&name, &body)).map_err(|error| PeerError::new(&name, error).refusal);
            results.push((name, result));
        }
        results
    }

    /// Returns the results of the other live brokers that have the method. Fails unless each of them answers.
    pub async fn gather<M: Method>(&self, args: &M::Args, timeout: Duration) -> Result<Vec<M::Success>, Refusal> {
        let replies = self.send_to_all(M::owner_name_for(args), M::encode_args(Protocol::Binary, args).into(), timeout).await;
        let mut results = Vec::new();
        for (name, reply) in replies {
            match reply.and_then(|body| decode::<M>(&name, &body)) {
                Ok(result) => results.push(result),
                Err(error) if error.is_unknown_method() => {}
                Err(error) => return Err(PeerError::new(&name, error).refusal),
            }
        }
        Ok(results)
    }

    fn send_to_all(
        &self,
        method: &'static str,
        args: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'_, Vec<(String, Result<Bytes, ClientError>)>> {
        Box::pin(async move {
            let Some(cluster) = self.placement.cluster() else { return Vec::new() };
            let (brokers, args) = (cluster.members.brokers(), &args);
            let calls = brokers.iter().filter(|(name, _)| *name != cluster.members.name()).map(|(name, info)| async move {
                let clients = cluster.peers.clients(&info.address);
                (name.clone(), clients.pool.call(None, method, args.clone(), timeout).await)
            });
            join_all(calls).await
        })
    }

    /// Waits until the other brokers have applied a stored change. One that does not answer in time follows when it reads the change.
    pub async fn settle<M: Method>(&self, args: &M::Args) {
        let _ = tokio::time::timeout(SETTLE_TIMEOUT, self.broadcast::<M>(args, SETTLE_TIMEOUT)).await;
    }

    /// Broadcasts a call that every broker has to complete.
    pub async fn broadcast_all<M: Method<Success = ()>>(&self, args: &M::Args, timeout: Duration) -> Result<(), Refusal> {
        self.broadcast::<M>(args, timeout).await.into_iter().try_for_each(|(_, result)| result)
    }

    /// Broadcasts a call about something that only some brokers have, and returns whether any had it. Failures are logged.
    pub async fn broadcast_any<M: Method<Success = ()>>(&self, args: &M::Args, timeout: Duration) -> bool {
        let results = self.broadcast::<M>(args, timeout).await;
        for (broker, result) in &results {
            if let Some(refusal) = result.as_ref().err().filter(|refusal| !refusal.is_not_found()) {
                tracing::warn!(broker, "{refusal}");
            }
        }
        results.iter().any(|(_, result)| result.is_ok())
    }
}

/// The answer to a request that was forwarded to the wrong broker, which has done nothing. The sender routes a put again.
pub fn not_owner(queue: &Queue, partition: i16) -> Refusal {
    Refusal::offline(format!(
        "partition {partition} of queue {} is offline: the broker that was asked does not hold it",
        queue.name
    ))
    .because(TErrorReason::NOT_OWNER)
}
