//! Gathers the parts of one `publishMany` call that go to the same broker.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hqueue_protocol::generated::{TPublishOutcome, TPublishResult};
use hqueue_protocol::rpc::{Method, PublishMany, PublishNamedMany};
use hqueue_protocol::stored::{Naming, PublishPart};
use hqueue_protocol::wire::Protocol;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::forward::{EncodedPut, write_messages};
use super::place::DeferredPut;
use crate::catalog::Queue;
use crate::peer::{Peer, PeerError};
use crate::refusal::Refusal;

/// A parcel takes parts until it has this size. A larger part travels alone, so a parcel stays below the limit of a request.
const PARCEL_BYTES: usize = 4 << 20;

pub(super) type Delivery = Result<TPublishResult, PeerError>;

pub(super) struct Bundler {
    queue: Arc<Queue>,
    parcels: Mutex<Vec<Parcel>>,
}

/// A call to another broker.
struct Parcel {
    peer: Peer,
    args: Vec<u8>,
    /// One for each request of `publishNamedMany`, and none for `publishMany`.
    namings: Vec<Naming>,
    naming_bytes: usize,
    replies: Vec<oneshot::Sender<Delivery>>,
}

impl Parcel {
    fn add(&mut self, put: &DeferredPut) -> Result<oneshot::Receiver<Delivery>, Refusal> {
        put.options.write_request_head(&mut self.args, put.requested, u32::try_from(put.batch.count()).unwrap_or(u32::MAX));
        write_messages(&mut self.args, &put.batch)?;
        self.args.push(0);
        if let Some(naming) = put.options.naming.as_deref() {
            self.naming_bytes += naming.encoded_len();
            self.namings.push(naming.clone());
        }
        let (reply, delivery) = oneshot::channel();
        self.replies.push(reply);
        Ok(delivery)
    }
}

impl Bundler {
    pub(super) fn new(queue: Arc<Queue>) -> Self {
        Self { queue, parcels: Mutex::default() }
    }

    /// Forwards a put with the next parcel, or alone if it is too large for one. Must be called from within [`run`](Self::run).
    pub(super) async fn send(&self, peer: &Peer, put: &DeferredPut) -> Delivery {
        if parcel_bytes(put) > PARCEL_BYTES {
            return EncodedPut::new(&self.queue.wire_name(), put.requested, &put.batch, &put.options)?.send(peer).await;
        }
        self.send_all(peer, &[put]).await.pop().unwrap_or_else(|| Err(Refusal::failed("the put was not forwarded").into()))
    }

    /// Like [`send`](Self::send), for puts that have to travel in the same call. They fit a parcel, and all or none of them have names.
    pub(super) async fn send_all(&self, peer: &Peer, puts: &[&DeferredPut]) -> Vec<Delivery> {
        let replies = match self.add(peer, puts) {
            Ok(replies) => replies,
            Err(refusal) => return vec![Err(refusal.into()); puts.len()],
        };
        let mut deliveries = Vec::with_capacity(replies.len());
        for reply in replies {
            deliveries.push(reply.await.unwrap_or_else(|error| Err(Refusal::failed(error).into())));
        }
        deliveries
    }

    fn add(&self, peer: &Peer, puts: &[&DeferredPut]) -> Result<Vec<oneshot::Receiver<Delivery>>, Refusal> {
        let are_unnamed = puts.iter().all(|put| put.options.naming.is_none());
        let is_open = |parcel: &Parcel| {
            parcel.peer.address() == peer.address()
                && parcel.namings.is_empty() == are_unnamed
                && parcel.args.len() + parcel.naming_bytes < PARCEL_BYTES
        };
        let mut parcels = self.parcels.lock();
        let mut parcel = match parcels.iter().position(is_open) {
            Some(index) => parcels.swap_remove(index),
            None => Parcel { peer: peer.clone(), args: self.head(0), namings: Vec::new(), naming_bytes: 0, replies: Vec::new() },
        };
        // On failure the parcel is dropped, which fails its other parts too.
        let replies = puts.iter().map(|put| parcel.add(put)).collect::<Result<_, _>>()?;
        parcels.push(parcel);
        Ok(replies)
    }

    fn head(&self, requests: usize) -> Vec<u8> {
        let mut head = Vec::new();
        PublishPart::write_call_head(&mut head, self.queue.name.as_str().as_bytes(), requests);
        head
    }

    /// Runs `work`, and sends what it has added whenever it waits.
    pub(super) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        // Yielding to the runtime in between would split the parcels.
        let mut work = pin!(tokio::task::unconstrained(work));
        let mut calls = FuturesUnordered::new();
        poll_fn(|context| {
            let progress = work.as_mut().poll(context);
            calls.extend(self.parcels.lock().drain(..).map(|parcel| self.ship(parcel)));
            while calls.poll_next_unpin(context) == Poll::Ready(Some(())) {}
            progress
        })
        .await
    }

    async fn ship(&self, Parcel { peer, mut args, namings, replies, .. }: Parcel) {
        let head = self.head(replies.len());
        args.splice(..head.len(), head);
        let method = if namings.is_empty() {
            PublishMany::AT_OWNER
        } else {
            Naming::write_many(&mut args, &namings);
            PublishNamedMany::AT_OWNER
        };
        args.push(0);
        let deliveries = call(&peer, method, args).await.unwrap_or_else(|error| vec![Err(error); replies.len()]);
        for (reply, delivery) in replies.into_iter().zip(deliveries) {
            // The receiver is gone only if the whole call was dropped.
            drop(reply.send(delivery));
        }
    }
}

/// About the size of a put in a parcel.
pub(super) fn parcel_bytes(put: &DeferredPut) -> usize {
    put.batch.byte_len() + put.options.naming.as_deref().map_or(0, Naming::encoded_len)
}

/// Both methods have the same result.
async fn call(peer: &Peer, method: &'static str, args: Vec<u8>) -> Result<Vec<Delivery>, PeerError> {
    let body = peer.call_encoded(method, args.into()).await?;
    let outcomes = PublishMany::decode_result(Protocol::Binary, &body).map_err(Refusal::failed)?.map_err(Refusal::from)?;
    let delivery = |TPublishOutcome { result, error, .. }| match result {
        Some(result) => Ok(result),
        None => Err(Refusal::from(error.unwrap_or_default()).into()),
    };
    Ok(outcomes.into_iter().map(delivery).collect())
}
