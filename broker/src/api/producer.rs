//! Puts: appended to the local store, or forwarded to the partition's owner.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use hqueue_protocol::generated::{TErrorCode, TMessage, TPutResult};
use hqueue_protocol::rpc::{Method, PutMessage, PutMessagesForIds, PutMessagesForIdsArgs};
use hqueue_protocol::stored::{PutBatch, PutRequest};
use hqueue_protocol::wire::Protocol;
use hqueue_storage::store::{IdRuns, StoreError};
use thrift::protocol::{TBinaryInputProtocol, TSerializable};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::RequestContext;
use super::put_order::{PutOrder, Ticket};
use crate::catalog::{Queue, QueueRegistry};
use crate::cluster::Stay;
use crate::refusal::Refusal;
use crate::routing::{Access, CLAIM_TIMEOUT, Origin, PeerError, Route, Router, not_owner};
use crate::trace::Parents;
use crate::wire::wire_id;

/// The longest pause before a waiting put tries an unchanged route again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// During a handover, a forwarded put is returned to its sender after this time. Waiting longer would delay every other reply on the
/// connection between the two brokers.
const RETURN_AFTER: Duration = Duration::from_millis(200);

/// A put in Thrift's binary encoding, which can be forwarded as it is.
#[derive(Clone, Debug)]
pub struct EncodedPut {
    pub owner_method: &'static str,
    pub args: Bytes,
}

/// An acknowledged put.
#[derive(Debug)]
pub enum PutReceipt {
    Local(i16, IdRuns),
    /// The owner's result, which is empty if the [`EncodedPut`] did not ask for ids.
    Forwarded(TPutResult),
}

impl From<PutReceipt> for TPutResult {
    fn from(receipt: PutReceipt) -> Self {
        match receipt {
            PutReceipt::Local(p, ids) => Self { partition_i_d: Some(p), ids: Some(ids.iter().map(wire_id).collect()) },
            PutReceipt::Forwarded(result) => result,
        }
    }
}

type PutResult = Result<PutReceipt, Refusal>;

/// A put that could not be appended immediately.
struct DeferredPut {
    origin: Origin,
    requested: Option<i16>,
    /// The partition picked on arrival.
    picked: Option<i16>,
    batch: PutBatch,
    encoded: Option<EncodedPut>,
    ticket: Option<Ticket>,
}

impl DeferredPut {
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
        let PutRequest { queue: name, partition: requested, batch } = request;
        let mut picked = None;
        if let Some(queue) = self.registry.get(name) {
            let partition = match self.pick(context.origin, &queue, requested, &[]) {
                Ok(partition) => partition,
                Err(refusal) => return ready(Err(rejected(&queue, refusal))).boxed().right_future(),
            };
            if self.order.is_clear(context.peer, name, requested)
                && let Some(guard) = self.enter(&queue, partition, &batch)
            {
                return append(queue, partition, guard, batch).left_future();
            }
            picked = Some(partition);
        }
        let ticket = Some(self.order.join(context.peer, name, requested));
        let mut put = DeferredPut { origin: context.origin, requested, picked, batch, encoded, ticket };
        let (producer, name) = (self.clone(), name.to_vec());
        let deferred = async move {
            let queue = match put.origin {
                Origin::Client => producer.registry.find(&name).await?,
                Origin::Broker => producer.registry.find_within(&name, CLAIM_TIMEOUT).await?,
            };
            match producer.place(&queue, &mut put).await.map_err(|refusal| rejected(&queue, refusal))? {
                Placed::Forwarded(result) => Ok(PutReceipt::Forwarded(result)),
                Placed::Local(partition, guard) => {
                    let durable = append(queue, partition, guard, put.batch);
                    drop(put.ticket);
                    durable.await
                }
            }
        };
        deferred.boxed().right_future()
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
        let arrived = Instant::now();
        let if_moving = |timeout| if self.router.placement().partitions_move() { timeout } else { Duration::ZERO };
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
    ) -> Result<Result<TPutResult, PeerError>, Refusal> {
        let EncodedPut { owner_method, args } = put.encoded.clone().map_or_else(|| encode(queue, put), Ok)?;
        put.turn(Some(address)).await;
        let reply = match self.router.peer(address)?.call_encoded(owner_method, args).await {
            Ok(reply) => reply,
            Err(error) => return Ok(Err(error)),
        };
        let result = if owner_method == PutMessagesForIds::AT_OWNER {
            PutMessagesForIds::decode_result(Protocol::Binary, &reply)
        } else {
            PutMessage::decode_result(Protocol::Binary, &reply).map(|result| result.map(|()| TPutResult::default()))
        };
        Ok(result.map_err(Refusal::failed)?.map_err(|error| {
            let refusal = Refusal::new(error.code.map_or(TErrorCode::FAILED, TErrorCode), error.message.unwrap_or_default());
            PeerError { refusal, unsent: false }
        }))
    }
}

enum Placed {
    Local(i16, Stay),
    Forwarded(TPutResult),
}

/// Encodes a put that did not arrive in the binary protocol.
fn encode(queue: &Queue, put: &DeferredPut) -> Result<EncodedPut, Refusal> {
    let mut messages = Vec::with_capacity(put.batch.count());
    for stored in put.batch.messages() {
        let mut input = TBinaryInputProtocol::new(stored.map_err(Refusal::failed)?.raw, true);
        let message = TMessage::read_from_in_protocol(&mut input).map_err(Refusal::failed)?;
        messages.push(TMessage { id: None, partition_i_d: None, ..message });
    }
    let args = PutMessagesForIdsArgs { queue_name: queue.wire_name(), partition: put.requested.unwrap_or(-1), messages };
    let args = PutMessagesForIds::encode_args(Protocol::Binary, &args).into();
    Ok(EncodedPut { owner_method: PutMessagesForIds::AT_OWNER, args })
}

/// Appends the batch before returning. The future waits for the commit.
fn append(queue: Arc<Queue>, partition: i16, guard: Stay, batch: PutBatch) -> impl Future<Output = PutResult> {
    let (messages, bytes, parents) = (batch.count() as u64, batch.byte_len() as u64, Parents::of(&batch));
    let appended = (messages > 0).then(|| queue.store.append(partition, batch));
    async move {
        let committed = match appended {
            Some(Ok(append)) => append.done.await.unwrap_or(Err(StoreError::Closed)).map(|()| append.ids),
            Some(Err(error)) => Err(error),
            None => Ok(IdRuns::default()),
        };
        let ids = committed.map_err(|error| rejected(&queue, error.into()))?;
        if !guard.still() {
            let outcome = "it is stored, but not acknowledged, and may be delivered";
            let message = format!("partition {partition} of queue {} went offline during the put: {outcome}", queue.name);
            return Err(rejected(&queue, Refusal::offline(message)));
        }
        queue.puts.messages.fetch_add(messages, Relaxed);
        queue.puts.bytes.fetch_add(bytes, Relaxed);
        parents.put(queue.name.as_str(), partition, &ids);
        Ok(PutReceipt::Local(partition, ids))
    }
}

fn rejected(queue: &Queue, refusal: Refusal) -> Refusal {
    queue.puts.refused.fetch_add(1, Relaxed);
    refusal
}
