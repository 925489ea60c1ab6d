//! Gathers the parts of one `publishMany` call that go to the same broker.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hqueue_protocol::generated::{TPublishOutcome, TPublishResult};
use hqueue_protocol::rpc::{Method, PublishMany};
use hqueue_protocol::stored::{PublishOptions, PublishPart, PutBatch};
use hqueue_protocol::wire::Protocol;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::forward::write_messages;
use crate::catalog::Queue;
use crate::peer::{Peer, PeerError};
use crate::refusal::Refusal;

/// A parcel takes parts until it has this size. A larger part travels alone, so a parcel stays below the limit of a request.
const PARCEL_BYTES: usize = 4 << 20;

/// `None`: nothing was stored, and the part has to be sent in a call of its own.
type Delivery = Result<Option<TPublishResult>, PeerError>;

pub(super) struct Bundler {
    queue: Arc<Queue>,
    parcels: Mutex<Vec<Parcel>>,
}

/// A call to another broker.
struct Parcel {
    peer: Peer,
    args: Vec<u8>,
    replies: Vec<oneshot::Sender<Delivery>>,
}

impl Bundler {
    pub(super) fn new(queue: Arc<Queue>) -> Self {
        Self { queue, parcels: Mutex::default() }
    }

    /// Forwards a put with the next parcel. Must be called from within [`run`](Self::run).
    pub(super) async fn send(&self, peer: &Peer, requested: Option<i16>, batch: &PutBatch, options: &PublishOptions) -> Delivery {
        if batch.byte_len() > PARCEL_BYTES {
            return Ok(None);
        }
        self.add(peer, requested, batch, options)?.await.map_err(Refusal::failed)?
    }

    fn add(
        &self,
        peer: &Peer,
        requested: Option<i16>,
        batch: &PutBatch,
        options: &PublishOptions,
    ) -> Result<oneshot::Receiver<Delivery>, Refusal> {
        let mut parcels = self.parcels.lock();
        let open = parcels.iter().position(|parcel| parcel.peer.address() == peer.address() && parcel.args.len() < PARCEL_BYTES);
        let mut parcel = open.map_or_else(
            || Parcel { peer: peer.clone(), args: self.head(0), replies: Vec::new() },
            |index| parcels.swap_remove(index),
        );
        options.write_request_head(&mut parcel.args, requested, u32::try_from(batch.count()).unwrap_or(u32::MAX));
        // On failure the parcel is dropped, which fails its other parts too.
        write_messages(&mut parcel.args, batch)?;
        parcel.args.push(0);
        let (reply, delivery) = oneshot::channel();
        parcel.replies.push(reply);
        parcels.push(parcel);
        Ok(delivery)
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

    async fn ship(&self, Parcel { peer, mut args, replies }: Parcel) {
        let head = self.head(replies.len());
        args.splice(..head.len(), head);
        args.push(0);
        let deliveries = call(&peer, args, replies.len()).await.unwrap_or_else(|error| vec![Err(error); replies.len()]);
        for (reply, delivery) in replies.into_iter().zip(deliveries) {
            // The receiver is gone only if the whole call was dropped.
            drop(reply.send(delivery));
        }
    }
}

async fn call(peer: &Peer, args: Vec<u8>, requests: usize) -> Result<Vec<Delivery>, PeerError> {
    let Some(body) = peer.call_encoded_if_supported(PublishMany::AT_OWNER, args.into()).await? else {
        return Ok(vec![Ok(None); requests]);
    };
    let outcomes = PublishMany::decode_result(Protocol::Binary, &body).map_err(Refusal::failed)?.map_err(Refusal::from)?;
    let delivery = |TPublishOutcome { result, error, .. }| match result {
        Some(result) => Ok(Some(result)),
        None => Err(Refusal::from(error.unwrap_or_default()).into()),
    };
    Ok(outcomes.into_iter().map(delivery).collect())
}
