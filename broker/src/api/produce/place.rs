//! Gets a put to its partition: it is appended at once, waits for an owner, or is forwarded.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use hqueue_protocol::generated::{TErrorReason, TPublishResult};
use hqueue_protocol::stored::{PublishOptions, PutBatch};
use hqueue_storage::store::StoreError;
use tokio::time::Instant;

use super::append::{PutReceipt, PutResult, rejected, store};
use super::bundler::Bundler;
use super::checks::CheckedPut;
use super::forward::EncodedPut;
use super::outages::Outages;
use super::patience::{Patience, RouteFault, patience};
use super::put_order::{PutOrder, Stage, Ticket};
use super::select::Selector;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::catalog::Queue;
use crate::cluster::Stay;
use crate::delayed::partitions_added;
use crate::memory::PutBudget;
use crate::peer::{Access, CLAIM_TIMEOUT, Origin, PeerError, Route, not_owner};
use crate::refusal::Refusal;

/// The longest pause before a waiting put tries an unchanged route again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The time after which [`Patience::Return`] returns a put.
const RETURN_AFTER: Duration = Duration::from_millis(200);
/// How long a put waits for this broker to open partitions that the owner already has. A put to such a partition waits as long.
const GROWTH_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct DeferredPut {
    pub(super) context: RequestContext,
    pub(super) requested: Option<i16>,
    /// The other partitions that may have an earlier attempt, or the pending put of its name.
    pub(super) former: Vec<i16>,
    selector: Option<Selector>,
    pub(super) batch: PutBatch,
    pub(super) options: PublishOptions,
    pub(super) transport: Transport,
    pub(super) ticket: Option<Ticket>,
}

/// How a put is forwarded.
#[derive(Clone)]
pub(super) enum Transport {
    /// In a call of its own, if possible as the client encoded it.
    Alone(Option<EncodedPut>),
    /// With the other parts of its call. Later puts to its partition wait for the reply.
    Together(Arc<Bundler>),
}

impl DeferredPut {
    pub(super) fn new(context: RequestContext, put: CheckedPut, transport: Transport) -> Self {
        let CheckedPut { selection, selector, batch, options } = put;
        Self {
            context,
            requested: selection.partition,
            former: selection.former,
            selector,
            batch,
            options,
            transport,
            ticket: None,
        }
    }

    /// Whether it comes from a producer or an enqueue, which repeat a put that is refused.
    const fn is_retried(&self) -> bool {
        self.options.producer_id.is_some() || self.options.ordered_by_key
    }

    /// Whether the refusal says that the partition of this idempotent put was selected by an outdated count.
    pub(super) fn is_outdated_by(&self, refusal: &Refusal) -> bool {
        self.options.partitions.is_some() && refusal.reason == Some(TErrorReason::EARLIER_FAILED)
    }

    /// A request that only asks whether `partition` has this put. A named one also replaces what it finds.
    fn lookup(&self, partition: i16) -> Self {
        let mut lookup = self.with_batch(self.batch.clone());
        lookup.requested = Some(partition);
        lookup.transport = Transport::Alone(None);
        lookup.options.lookup_only = true;
        lookup
    }

    /// A put of other messages to the same place. It has no ticket, so the caller keeps it in order.
    pub(super) fn with_batch(&self, batch: PutBatch) -> Self {
        let options = self.options.clone();
        let transport = self.transport.clone();
        Self {
            context: self.context,
            requested: self.requested,
            former: Vec::new(),
            selector: None,
            batch,
            options,
            transport,
            ticket: None,
        }
    }

    /// Reserves its place among the connection's puts. One that is ordered by its key needs none, since its chain keeps the order.
    pub(super) fn join(&mut self, order: &Arc<PutOrder>, queue: &Queue) {
        if !self.options.ordered_by_key {
            self.ticket = Some(order.join(self.context.peer, queue.name.as_str().as_bytes(), Stage::Partition(self.requested)));
        }
    }

    pub(super) async fn turn(&mut self, address: Option<&str>) {
        if let Some(ticket) = &self.ticket {
            ticket.turn(address).await;
        }
        if address.is_some() && self.requested.is_none() {
            // The owner picks the partition, so later puts need not wait for its reply.
            self.ticket = None;
        }
    }
}

/// Whether a put can be appended without waiting.
pub(super) enum Entry {
    /// To this partition, under this ownership guard.
    Now(i16, Stay),
    /// With the partition to try first, if one was picked.
    Later(Option<i16>),
}

enum Placed {
    Local(i16, Stay),
    Forwarded(TPublishResult),
}

/// An attempt that did not place a put.
struct Unplaced {
    refusal: Refusal,
    /// `None` if the refusal is final.
    fault: Option<RouteFault>,
}

/// A refusal by this broker, before the put has gone anywhere.
impl From<Refusal> for Unplaced {
    fn from(refusal: Refusal) -> Self {
        Self { refusal: refusal.not_stored(), fault: None }
    }
}

impl From<PeerError> for Unplaced {
    fn from(PeerError { refusal, unsent }: PeerError) -> Self {
        let misrouted = (refusal.reason == Some(TErrorReason::NOT_OWNER)).then_some(RouteFault::Misrouted);
        Self { refusal, fault: unsent.then_some(RouteFault::Unreachable).or(misrouted) }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Placer {
    pub(super) broker: Arc<Context>,
    pub(super) order: Arc<PutOrder>,
    /// Kept only for delayed and named puts.
    pub(super) outages: Arc<Outages>,
    pub(super) memory: PutBudget,
}

impl Placer {
    /// Appends the put now if it can, or else reserves its place in the order.
    pub(super) fn start(
        &self,
        context: RequestContext,
        queue: Arc<Queue>,
        mut put: DeferredPut,
    ) -> impl Future<Output = PutResult> + Send + use<> {
        let placed_in = put.options.partitions.map(|_| Arc::clone(&queue));
        let _same_count = placed_in.as_deref().map(Queue::keep_partition_count);
        match self.enter_now(context, &queue, put.requested, &put.former, &put.batch, &put.options) {
            Ok(Entry::Now(partition, guard)) => {
                store(self, context, queue, partition, guard, put.batch, &put.options).left_future()
            }
            Ok(Entry::Later(picked)) => {
                put.join(&self.order, &queue);
                self.clone().deliver(queue, put, picked).boxed().right_future()
            }
            Err(refusal) => ready(Err(rejected(&queue, refusal))).boxed().right_future(),
        }
    }

    /// A put has to wait for its lookups, for partitions that were just added through another broker, and for earlier puts.
    #[inline]
    pub(super) fn enter_now(
        &self,
        context: RequestContext,
        queue: &Queue,
        requested: Option<i16>,
        former: &[i16],
        batch: &PutBatch,
        options: &PublishOptions,
    ) -> Result<Entry, Refusal> {
        let is_next = former.is_empty()
            && !is_outdated(queue, options)
            && last_partition(requested, options) < Some(queue.partitions())
            && self.order.is_clear(context.peer, queue.name.as_str().as_bytes(), Stage::Partition(requested));
        if !is_next {
            return Ok(Entry::Later(None));
        }
        let partition = self.pick(context.origin, queue, requested, &[])?;
        Ok(match self.enter(queue, partition, batch) {
            Some(guard) => Entry::Now(partition, guard),
            None => Entry::Later(Some(partition)),
        })
    }

    /// Validates a put and returns its partition: the requested one, or a random one that a reachable broker serves.
    pub(super) fn pick(
        &self,
        origin: Origin,
        queue: &Queue,
        requested: Option<i16>,
        unreachable: &[String],
    ) -> Result<i16, Refusal> {
        queue.check_enabled()?;
        if queue.letters.is_some() {
            return Err(Refusal::invalid(format!("queue {} takes dead letters only and does not accept puts", queue.name)));
        }
        if let Some(partition) = requested {
            return queue.check_partition(partition).map(|()| partition);
        }
        let route = |p: i16| self.broker.router.route(queue, p, Access::Write);
        let is_served = |p: &i16| match route(*p) {
            Route::Remote(address) => origin == Origin::Client && !unreachable.contains(&address),
            route => route == Route::Local,
        };
        let all = || 0..queue.partitions();
        let picked = Some(fastrand::i16(all()))
            .filter(is_served)
            .or_else(|| fastrand::choice(all().filter(is_served).collect::<Vec<_>>()))
            .or_else(|| all().find(|p| matches!(route(*p), Route::Pending(_))));
        // With no candidate, routing the first partition produces the error.
        Ok(picked.unwrap_or(0))
    }

    /// Returns the ownership guard if the batch can be appended right now.
    fn enter(&self, queue: &Queue, partition: i16, batch: &PutBatch) -> Option<Stay> {
        let guard = queue.ownership.enter(partition)?;
        let is_lost = self.broker.router.placement().partitions_move()
            && matches!(queue.store.committed(partition), Err(StoreError::NotHeld { .. }));
        (!is_lost && (batch.count() == 0 || queue.store.ready(partition, batch.count()).is_none())).then_some(guard)
    }

    /// Stores the put, and places it again whenever partitions were added meanwhile. `picked` is the partition to try first.
    pub(super) async fn deliver(self, queue: Arc<Queue>, mut put: DeferredPut, mut picked: Option<i16>) -> PutResult {
        let mut barrier = None;
        loop {
            let refusal = match self.store_unless_found(&queue, &mut put, picked.take()).await {
                Err(refusal) if put.is_outdated_by(&refusal) => refusal,
                result => return result,
            };
            if barrier.is_none() {
                // The connection's next puts would select the new partition, and get there first.
                barrier = Some(self.order.join(put.context.peer, queue.name.as_str().as_bytes(), Stage::Queue));
            }
            if !self.select_again(&queue, &mut put).await {
                return Err(rejected(&queue, refusal));
            }
        }
    }

    /// Waits for a higher partition count, and selects by it. Returns false if the put has to fail instead.
    ///
    /// The put keeps its ticket, so those that were refused together stay in order.
    async fn select_again(&self, queue: &Queue, put: &mut DeferredPut) -> bool {
        let Some(selector) = &put.selector else { return false };
        if let Some(ticket) = &mut put.ticket {
            ticket.returned();
        }
        let outdated = put.options.partitions;
        if !self.broker.registry.wait_until(GROWTH_TIMEOUT, || outdated < Some(queue.partitions())).await {
            return false;
        }
        let selection = selector.select(&self.broker.router, queue, &put.batch, &put.options);
        let has_moved = selection.partition != put.requested;
        put.requested = selection.partition;
        put.former = selection.former;
        put.options.partitions = selection.among;
        put.turn(None).await;
        has_moved || !put.ticket.as_ref().is_some_and(Ticket::is_overtaken)
    }

    /// Stores the put, unless a former partition has it.
    async fn store_unless_found(&self, queue: &Arc<Queue>, put: &mut DeferredPut, picked: Option<i16>) -> PutResult {
        // Waiting for its turn counts, or each of a connection's puts for a dead owner would add its own timeout.
        let arrived = Instant::now();
        if put.options.naming.is_some() {
            // Its lookups change what they find, so they must not overtake an earlier put of the name.
            put.turn(None).await;
        }
        for partition in std::mem::take(&mut put.former) {
            let found = match self.complete(queue, &mut put.lookup(partition), None, arrived).await {
                Err(refusal) if put.options.naming.is_none() => return Err(refusal.not_stored()),
                found => TPublishResult::from(found?),
            };
            if found.duplicate == Some(true) || found.replaced == Some(true) {
                return Ok(PutReceipt::Complete(found));
            }
        }
        self.complete(queue, put, picked, arrived).await
    }

    /// A put with an outdated count keeps its batch and its ticket, and is not yet counted as rejected.
    async fn complete(&self, queue: &Arc<Queue>, put: &mut DeferredPut, picked: Option<i16>, arrived: Instant) -> PutResult {
        match self.place(queue, put, picked, arrived).await {
            Err(refusal) if put.is_outdated_by(&refusal) => Err(refusal),
            Err(refusal) => Err(rejected(queue, refusal)),
            Ok(Placed::Forwarded(result)) => Ok(PutReceipt::forwarded(queue, result)),
            Ok(Placed::Local(partition, guard)) => {
                let durable = {
                    let _same_count = queue.keep_partition_count();
                    if is_outdated(queue, &put.options) {
                        return Err(partitions_added(&queue.name));
                    }
                    let batch = std::mem::take(&mut put.batch);
                    store(self, put.context, Arc::clone(queue), partition, guard, batch, &put.options)
                };
                put.selector = None;
                put.ticket = None;
                durable.await
            }
        }
    }

    /// Follows the partition's route until the put can be appended here or another broker has acknowledged it.
    async fn place(
        &self,
        queue: &Queue,
        put: &mut DeferredPut,
        mut picked: Option<i16>,
        arrived: Instant,
    ) -> Result<Placed, Refusal> {
        if let Some(partition) = last_partition(put.requested, &put.options) {
            self.broker.registry.find_partition(queue, partition).await.map_err(Refusal::not_stored)?;
        }
        let mut unreachable = Vec::new();
        loop {
            let partition =
                picked.take().map_or_else(|| self.pick(put.context.origin, queue, put.requested, &unreachable), Ok)?;
            let route = self.broker.router.put_route(queue, partition);
            let (refusal, fault) = match self.attempt(queue, put, partition, &route).await {
                Ok(placed) => return Ok(placed),
                Err(Unplaced { refusal, fault: None }) => return Err(refusal),
                Err(Unplaced { refusal, fault: Some(fault) }) => (refusal.not_stored(), fault),
            };
            let mut is_retried = put.is_retried();
            if let Route::Remote(address) = &route {
                if fault == RouteFault::Unreachable && put.options.is_delayed() {
                    is_retried |= self.outages.confirm(address, Instant::now()).elapsed() >= CLAIM_TIMEOUT;
                }
                if let Some(ticket) = &mut put.ticket {
                    ticket.returned();
                }
                if fault == RouteFault::Unreachable && put.requested.is_none() && !unreachable.contains(address) {
                    unreachable.push(address.clone());
                    continue;
                }
            }
            let moves = self.broker.router.expects_new_owners(queue);
            let timeout = self.broker.router.put_timeout(queue);
            let (refusal, deadline) = match patience(fault, put.context.origin, moves, timeout, is_retried) {
                Patience::For(timeout) => (refusal, arrived + timeout),
                // The puts of one pipeline are returned together, so that none overtakes another.
                Patience::Return => {
                    (misrouted(queue, put), put.ticket.as_ref().map_or(arrived, Ticket::busy_since) + RETURN_AFTER)
                }
            };
            let has_moved = || self.broker.router.put_route(queue, partition) != route;
            self.broker
                .registry
                .wait_until(RETRY_INTERVAL.min(deadline.saturating_duration_since(Instant::now())), has_moved)
                .await;
            put.turn(None).await;
            if self.broker.scope.stop.is_cancelled() {
                return Err(misrouted(queue, put));
            }
            if put.ticket.as_ref().is_some_and(Ticket::is_overtaken) || (Instant::now() >= deadline && !has_moved()) {
                return Err(refusal);
            }
        }
    }

    async fn attempt(&self, queue: &Queue, put: &mut DeferredPut, partition: i16, route: &Route) -> Result<Placed, Unplaced> {
        let unplaced = |refusal, fault| Unplaced { refusal, fault: Some(fault) };
        match route {
            Route::Local => {
                put.turn(None).await;
                if let Some(reserving_ids) = queue.store.ready(partition, put.batch.count()) {
                    match reserving_ids.await {
                        Ok(()) | Err(StoreError::NotHeld { .. }) => {}
                        Err(error) => return Err(Refusal::from(error).into()),
                    }
                }
                queue.check_enabled()?;
                let guard = self.enter(queue, partition, &put.batch);
                guard
                    .map(|guard| Placed::Local(partition, guard))
                    .ok_or_else(|| unplaced(misrouted(queue, put), RouteFault::Unclaimed))
            }
            Route::Remote(_) if put.context.origin == Origin::Broker => {
                Err(unplaced(misrouted(queue, put), RouteFault::Misrouted))
            }
            Route::Remote(address) => {
                let result = self.forward(queue, put, address).await?;
                if put.options.is_delayed() {
                    self.outages.end(address);
                }
                Ok(Placed::Forwarded(result))
            }
            Route::Pending(reason) => Err(unplaced(Refusal::offline(reason), RouteFault::Unclaimed)),
            Route::Offline(reason) => Err(self.broker.router.offline(reason).into()),
        }
    }

    async fn forward(&self, queue: &Queue, put: &mut DeferredPut, address: &str) -> Result<TPublishResult, PeerError> {
        let peer = self.broker.router.peer_for_puts(queue, address)?;
        let encoded = match &put.transport {
            Transport::Alone(encoded) => encoded.clone(),
            Transport::Together(bundler) => {
                let bundler = Arc::clone(bundler);
                put.turn(None).await;
                return bundler.send(&peer, put).await;
            }
        };
        let encoded = encoded.map_or_else(|| EncodedPut::new(&queue.wire_name(), put.requested, &put.batch, &put.options), Ok)?;
        put.turn(Some(address)).await;
        encoded.send(&peer).await
    }
}

fn is_outdated(queue: &Queue, options: &PublishOptions) -> bool {
    options.partitions.is_some_and(|count| count < queue.partitions())
}

/// The last partition that this broker must know of before it serves a put.
fn last_partition(requested: Option<i16>, options: &PublishOptions) -> Option<i16> {
    requested.max(options.placed_among().map(|count| count - 1))
}

fn misrouted(queue: &Queue, put: &DeferredPut) -> Refusal {
    not_owner(queue, put.requested.unwrap_or(0))
}
