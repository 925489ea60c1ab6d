//! Puts: appended to the local store, or forwarded to the partition's owner.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::{FutureExt, TryFutureExt};
use hqueue_protocol::generated::TPublishResult;
use hqueue_protocol::key::partition_of_key;
use hqueue_protocol::stored::{PublishOptions, PutBatch, PutRequest, with_key_header};
use hqueue_storage::store::StoreError;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::RequestContext;
use super::append::{PutReceipt, PutResult, rejected, store};
use super::forward::{EncodedPut, needs_publish};
use super::put_order::{PutOrder, Ticket};
use crate::catalog::{Queue, QueueRegistry};
use crate::cluster::Stay;
use crate::refusal::Refusal;
use crate::routing::{Access, CLAIM_TIMEOUT, Origin, PeerError, Route, Router, not_owner};

/// The longest pause before a waiting put tries an unchanged route again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// During a handover, a forwarded put is returned to its sender after this time. Waiting longer would delay every other reply on the
/// connection between the two brokers.
const RETURN_AFTER: Duration = Duration::from_millis(200);

/// A put that could not be appended immediately.
struct DeferredPut {
    origin: Origin,
    requested: Option<i16>,
    /// The partition picked on arrival.
    picked: Option<i16>,
    batch: PutBatch,
    options: PublishOptions,
    encoded: Option<EncodedPut>,
    ticket: Option<Ticket>,
}

impl DeferredPut {
    /// A request that only asks whether `partition` has this put.
    fn lookup(&self, partition: i16) -> Self {
        let (batch, mut options) = (self.batch.clone(), self.options.clone());
        options.lookup_only = true;
        Self { origin: self.origin, requested: Some(partition), picked: None, batch, options, encoded: None, ticket: None }
    }

    async fn turn(&mut self, address: Option<&str>) {
        if let Some(ticket) = &self.ticket {
            ticket.turn(address).await;
        }
        if address.is_some() && self.requested.is_none() {
            // The owner picks the partition, so later puts need not wait for its reply.
            self.ticket = None;
        }
    }
}

#[derive(Clone, Debug)]
pub struct Producer {
    registry: Arc<QueueRegistry>,
    router: Arc<Router>,
    order: Arc<PutOrder>,
    stop: CancellationToken,
}

impl Producer {
    pub(super) fn new(registry: Arc<QueueRegistry>, router: Arc<Router>, stop: CancellationToken) -> Self {
        Self { registry, router, order: Arc::default(), stop }
    }

    /// Puts a batch. Its place among the connection's puts is fixed when this returns; the future resolves once it is durable.
    pub fn put(
        &self,
        context: RequestContext,
        request: PutRequest<'_>,
        encoded: Option<EncodedPut>,
    ) -> impl Future<Output = PutResult> + Send + use<> {
        self.submit(context, request, PublishOptions::default(), encoded)
    }

    /// Like [`put`](Self::put), with a key, deduplication or a delay.
    pub fn publish(
        &self,
        context: RequestContext,
        mut request: PutRequest<'_>,
        options: PublishOptions,
        encoded: Option<EncodedPut>,
    ) -> impl Future<Output = Result<TPublishResult, Refusal>> + Send + use<> {
        if let Err(refusal) = prepare(&mut request, &options) {
            self.count_rejected(context, request.queue);
            return ready(Err(refusal)).right_future();
        }
        let encoded = encoded.filter(|_| needs_publish(&options));
        self.submit(context, request, options, encoded).map_ok(TPublishResult::from).left_future()
    }

    fn submit(
        &self,
        context: RequestContext,
        request: PutRequest<'_>,
        options: PublishOptions,
        encoded: Option<EncodedPut>,
    ) -> impl Future<Output = PutResult> + Send + use<> {
        let PutRequest { queue: name, partition: requested, batch } = request;
        let mut picked = None;
        // An unknown partition may have just been added through another broker.
        if let Some(queue) = self.registry.get(name).filter(|queue| requested < Some(queue.partitions())) {
            let (selected, former) = select(&queue, requested, &options);
            let partition = match self.pick(context.origin, &queue, selected, &[]) {
                Ok(partition) => partition,
                Err(refusal) => return ready(Err(rejected(&queue, refusal))).boxed().right_future(),
            };
            if former.is_empty()
                && self.order.is_clear(context.peer, name, requested)
                && let Some(guard) = self.enter(&queue, partition, &batch)
            {
                return store(queue, partition, guard, batch, &options).left_future();
            }
            picked = Some(partition);
        }
        let ticket = Some(self.order.join(context.peer, name, requested));
        let mut put = DeferredPut { origin: context.origin, requested, picked, batch, options, encoded, ticket };
        let (producer, name) = (self.clone(), name.to_vec());
        let deferred = async move {
            let queue = match put.origin {
                Origin::Client => producer.registry.find(&name).await?,
                Origin::Broker => producer.registry.find_within(&name, CLAIM_TIMEOUT).await?,
            };
            let former;
            (put.requested, former) = select(&queue, requested, &put.options);
            if put.requested != requested {
                // The owner is told the partition, because it may know another partition count.
                (put.picked, put.encoded) = (None, None);
            }
            for partition in former {
                let found = TPublishResult::from(producer.complete(Arc::clone(&queue), put.lookup(partition)).await?);
                if found.duplicate == Some(true) {
                    return Ok(PutReceipt::Complete(found));
                }
            }
            producer.complete(queue, put).await
        };
        deferred.boxed().right_future()
    }

    async fn complete(&self, queue: Arc<Queue>, mut put: DeferredPut) -> PutResult {
        match self.place(&queue, &mut put).await.map_err(|refusal| rejected(&queue, refusal))? {
            Placed::Forwarded(result) => Ok(PutReceipt::Complete(TPublishResult {
                forwarded: Some(true),
                partitions: Some(queue.partitions().into()),
                ..result
            })),
            Placed::Local(partition, guard) => {
                let durable = store(queue, partition, guard, put.batch, &put.options);
                drop(put.ticket);
                durable.await
            }
        }
    }

    /// Counts a put that the transport rejected while decoding it.
    pub fn count_rejected(&self, _: RequestContext, queue: &[u8]) {
        if let Some(queue) = self.registry.get(queue) {
            queue.puts.refused.fetch_add(1, Relaxed);
        }
    }

    /// Validates a put and returns its partition: the requested one, or a random one that a reachable broker serves.
    fn pick(&self, origin: Origin, queue: &Queue, requested: Option<i16>, unreachable: &[String]) -> Result<i16, Refusal> {
        queue.check_enabled()?;
        if queue.letters.is_some() {
            return Err(Refusal::invalid(format!("queue {} takes dead letters only and does not accept puts", queue.name)));
        }
        if let Some(partition) = requested {
            return queue.check_partition(partition).map(|()| partition);
        }
        let route = |p: i16| self.router.route(queue, p, Access::Write);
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
        let is_lost = self.router.placement().partitions_move()
            && matches!(queue.store.committed(partition), Err(StoreError::NotHeld { .. }));
        (!is_lost && (batch.count() == 0 || queue.store.ready(partition, batch.count()).is_none())).then_some(guard)
    }

    /// Follows the partition's route until the put can be appended here or another broker has acknowledged it.
    async fn place(&self, queue: &Queue, put: &mut DeferredPut) -> Result<Placed, Refusal> {
        if let Some(partition) = put.requested {
            self.registry.find_partition(queue, partition).await?;
        }
        let arrived = Instant::now();
        let if_moving = |timeout| if self.router.expects_new_owners(queue) { timeout } else { Duration::ZERO };
        let mut unreachable = Vec::new();
        loop {
            let partition = put.picked.take().map_or_else(|| self.pick(put.origin, queue, put.requested, &unreachable), Ok)?;
            let misrouted = not_owner(queue, put.requested.unwrap_or(0));
            let route = self.router.route(queue, partition, Access::Write);
            let (refusal, timeout) = match &route {
                Route::Local => {
                    put.turn(None).await;
                    if let Some(reserving_ids) = queue.store.ready(partition, put.batch.count()) {
                        match reserving_ids.await {
                            Ok(()) | Err(StoreError::NotHeld { .. }) => {}
                            Err(error) => return Err(error.into()),
                        }
                    }
                    queue.check_enabled()?;
                    match self.enter(queue, partition, &put.batch) {
                        Some(guard) => return Ok(Placed::Local(partition, guard)),
                        None => (misrouted.clone(), self.router.put_timeout(queue)),
                    }
                }
                Route::Remote(_) if put.origin == Origin::Broker => {
                    (misrouted.clone(), if_moving(self.router.put_timeout(queue)))
                }
                Route::Remote(address) => match self.forward(queue, put, address).await? {
                    Ok(result) => return Ok(Placed::Forwarded(result)),
                    Err(error) if error.unsent && put.requested.is_none() && !unreachable.contains(address) => {
                        unreachable.push(address.clone());
                        continue;
                    }
                    Err(error) if error.unsent => (error.refusal, if_moving(CLAIM_TIMEOUT)),
                    Err(error) if error.refusal == misrouted => (error.refusal, if_moving(self.router.put_timeout(queue))),
                    Err(error) => return Err(error.refusal),
                },
                Route::Pending(reason) => (Refusal::offline(reason), self.router.put_timeout(queue)),
                Route::Offline(reason) => return Err(Refusal::offline(reason)),
            };
            put.ticket.iter_mut().filter(|_| matches!(route, Route::Remote(_))).for_each(Ticket::returned);
            let (refusal, deadline) = if put.origin == Origin::Broker && timeout > CLAIM_TIMEOUT {
                // The puts of one pipeline are returned together, so that none overtakes another.
                (misrouted.clone(), put.ticket.as_ref().map_or(arrived, Ticket::busy_since) + RETURN_AFTER)
            } else {
                (refusal, arrived + timeout)
            };
            let has_moved = || self.router.route(queue, partition, Access::Write) != route;
            self.registry.wait_until(RETRY_INTERVAL.min(deadline.saturating_duration_since(Instant::now())), has_moved).await;
            put.turn(None).await;
            if self.stop.is_cancelled() {
                return Err(misrouted);
            }
            if put.ticket.as_ref().is_some_and(Ticket::is_overtaken) || (Instant::now() >= deadline && !has_moved()) {
                return Err(refusal);
            }
        }
    }

    /// Sends the put to another broker. The outer error is final; after the inner one the put may be routed again.
    async fn forward(
        &self,
        queue: &Queue,
        put: &mut DeferredPut,
        address: &str,
    ) -> Result<Result<TPublishResult, PeerError>, Refusal> {
        let encode = || EncodedPut::new(&queue.wire_name(), put.requested, &put.batch, &put.options);
        let encoded = put.encoded.clone().map_or_else(encode, Ok)?;
        put.turn(Some(address)).await;
        encoded.send(self.router.peer(address)?).await
    }
}

enum Placed {
    Local(i16, Stay),
    Forwarded(TPublishResult),
}

/// Validates the options and sets the key header.
fn prepare(request: &mut PutRequest<'_>, options: &PublishOptions) -> Result<(), Refusal> {
    options.check(request.partition).map_err(Refusal::invalid)?;
    if let Some(key) = &options.key {
        check_key_copies(&request.batch, key)?;
        request.batch = with_key_header(&request.batch, key).map_err(|error| Refusal::new(error.code(), error))?;
    }
    Ok(())
}

/// Memory is reserved by the size of a request, so copying its key into each message must not multiply that size.
fn check_key_copies(batch: &PutBatch, key: &[u8]) -> Result<(), Refusal> {
    let (count, length) = (batch.count(), key.len());
    let limit = batch.byte_len().saturating_mul(4).max(1 << 20);
    if count > 1 && count.saturating_mul(length) > limit {
        return Err(Refusal::invalid(format!(
            "{count} copies of a key of {length} bytes exceed the limit of {limit} bytes; use a shorter key or a smaller batch"
        )));
    }
    Ok(())
}

/// The partition that a request selects, if any. If that follows from a key and partitions were added recently, also the other
/// partitions that may have an earlier attempt.
fn select(queue: &Queue, requested: Option<i16>, options: &PublishOptions) -> (Option<i16>, Vec<i16>) {
    let Some(key) = options.key.as_ref().or(options.idempotency_key.as_ref()).filter(|_| requested.is_none()) else {
        return (requested, Vec::new());
    };
    let among = |count: i16| partition_of_key(key, count.unsigned_abs());
    let partition = among(queue.partitions());
    let former = if options.idempotency_key.is_some() { queue.former_partitions() } else { Vec::new() };
    (Some(partition), former.into_iter().map(among).filter(|other| *other != partition).collect())
}
