//! Puts: appended to the local store, or forwarded to the partition's owner.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::FutureExt;
use hqueue_protocol::stored::{PublishOutcome, PublishPart};

use super::append::{PutResult, rejected};
use super::checks::{check_call, check_put};
use super::forward::EncodedPut;
use super::many::start_call;
use super::place::{DeferredPut, Placer, Transport};
use super::put_order::Stage;
use super::select::select;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::catalog::Queue;
use crate::memory::limit::Limit;
use crate::memory::{Budget, PutBudget, Reservation, Tenant, Use, cost};
use crate::peer::{CLAIM_TIMEOUT, Origin};
use crate::refusal::Refusal;

/// A call with this many requests is always admitted, so that large ones cannot lock out ordinary producers.
const SMALL_CALL: usize = 1024;

#[derive(Debug)]
pub struct Producer {
    placer: Placer,
    /// The decoded requests of large `publishMany` calls.
    bulk: Budget,
}

impl Producer {
    pub fn new(broker: Arc<Context>) -> Self {
        let bulk = broker.memory.budget(Use::LargeBatches);
        let memory = PutBudget(broker.memory.budget(Use::AbandonedPuts));
        Self { placer: Placer { broker, order: Arc::default(), outages: Arc::default(), memory }, bulk }
    }

    /// Stores one request. Its place among the connection's puts is fixed when this returns; the future resolves once it is durable.
    /// `encoded` is the request as the client sent it, which can be forwarded without a copy.
    ///
    /// It takes the steps of a part of [`publish_many`](Self::publish_many), but needs no chain. So pipelined puts can follow each other to
    /// their owner without waiting for its replies.
    pub fn publish(
        &self,
        context: RequestContext,
        name: &[u8],
        mut part: PublishPart,
        encoded: Option<EncodedPut>,
    ) -> impl Future<Output = PutResult> + Send + use<> {
        // Single puts always keep their connection's order.
        part.options.ordered_by_key = false;
        self.with_queue(context, name, move |placer, queue| {
            let router = &placer.broker.router;
            let selection = select(router, &queue, context.origin, &part);
            // The owner is told a key's partition, because it may know another partition count.
            let transport = Transport::Alone(encoded.filter(|_| selection.partition == part.partition));
            match check_call(std::slice::from_ref(&part)).and_then(|()| check_put(part, selection)) {
                Ok(put) => placer.start(context, queue, DeferredPut::new(context, put, transport)).left_future(),
                Err(refusal) => ready(Err(rejected(&queue, refusal))).right_future(),
            }
        })
    }

    /// Like [`publish`](Self::publish) for each part. Once a part fails, the later ones in its chain fail without being stored.
    pub fn publish_many(
        &self,
        context: RequestContext,
        name: &[u8],
        parts: Vec<PublishPart>,
    ) -> impl Future<Output = Result<Vec<PublishOutcome>, Refusal>> + Send + use<> {
        let permit = match check_call(&parts).and_then(|()| self.admit(parts.len())) {
            Ok(permit) => permit,
            Err(refusal) => {
                self.count_rejected(context, name);
                return ready(Err(refusal.not_stored())).right_future();
            }
        };
        self.with_queue(context, name, move |placer, queue| start_call(placer, context, queue, parts).map(Ok))
            .inspect(move |_| drop(permit))
            .left_future()
    }

    /// A call cannot wait for room, since its decoded requests are what takes the memory.
    fn admit(&self, requests: usize) -> Result<Option<Reservation>, Refusal> {
        let busy = || {
            Limit::PublishRequests.busy(None, "not stored: too many large batches are in progress; retry, or send smaller ones")
        };
        (requests > SMALL_CALL)
            .then(|| self.bulk.try_reserve(Tenant::BROKER, requests * cost::BATCHED_REQUEST).ok_or_else(busy))
            .transpose()
    }

    /// Calls `start` with the queue: at once if it is open, and in any case after the connection's earlier puts have started.
    fn with_queue<T, F, S>(
        &self,
        context: RequestContext,
        name: &[u8],
        start: S,
    ) -> impl Future<Output = Result<T, Refusal>> + Send + use<T, F, S>
    where
        S: FnOnce(&Placer, Arc<Queue>) -> F + Send + 'static,
        F: Future<Output = Result<T, Refusal>> + Send,
    {
        if let Some(queue) =
            self.placer.broker.registry.get(name).filter(|_| self.placer.order.is_clear(context.peer, name, Stage::Queue))
        {
            return start(&self.placer, queue).left_future();
        }
        let placer = self.placer.clone();
        let ticket = self.placer.order.join(context.peer, name, Stage::Queue);
        let name = name.to_vec();
        let deferred = async move {
            let found = match context.origin {
                Origin::Client => placer.broker.registry.find(&name).await,
                Origin::Broker => placer.broker.registry.find_within(&name, CLAIM_TIMEOUT).await,
            };
            let queue = found.map_err(Refusal::not_stored)?;
            ticket.turn(None).await;
            let started = start(&placer, queue);
            drop(ticket);
            started.await
        };
        Box::pin(deferred).right_future()
    }

    /// Counts a put that the transport rejected while decoding it.
    pub fn count_rejected(&self, _: RequestContext, queue: &[u8]) {
        if let Some(queue) = self.placer.broker.registry.get(queue) {
            queue.puts.refused.fetch_add(1, Relaxed);
        }
    }
}
