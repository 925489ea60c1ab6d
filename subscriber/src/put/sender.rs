//! The producer's task: sends batches, and retries them in order.
//!
//! A batch carries the producer's id and a sequence number. The broker recognizes a repeat by them, and stores a pipelined batch only
//! directly after its predecessor.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use hqueue_protocol::client::ClientError;
use hqueue_protocol::rpc::{Method, Publish};
use hqueue_protocol::stored::PublishOptions;
use tokio::time::{Instant, sleep_until};

use super::PlacedBatch;
use super::args::{ANY_PARTITION, PutArgs};
use super::buffer::Buffer;
use super::gather::Batch;
use super::lane::{Lane, Sequenced};
use super::result::{lacks_publish, read_published};
use super::routes::Routes;
use crate::error::{Error, ErrorCode};

/// Per owner, so that one that hangs does not stall the others.
const MAX_IN_FLIGHT: usize = 4;

struct Reply {
    sent: Sequenced,
    /// Sent without a sequence number, so a retry could store it twice.
    is_plain: bool,
    body: Result<Bytes, ClientError>,
}

pub(super) struct Sender {
    buffer: Arc<Buffer>,
    routes: Routes,
    retry_for: Duration,
    options: PublishOptions,
    lanes: HashMap<i16, Lane>,
    /// The partitions whose lanes have waiting batches.
    stalled: HashSet<i16>,
    in_flight: FuturesUnordered<BoxFuture<'static, Reply>>,
    /// The requested and the chosen partition of each batch in flight.
    busy: Vec<(i16, i16)>,
    /// The latest error that was retried.
    last_failure: Option<(Instant, Error)>,
}

impl Sender {
    pub(super) fn new(buffer: Arc<Buffer>, routes: Routes, retry_for: Duration) -> Self {
        let (mut options, random) = (PublishOptions::default(), RandomState::new());
        // Seeded by the operating system, unlike `fastrand`, which an application may seed with a constant.
        options.producer_id = Some([0, 1].map(|half| random.hash_one(half).to_be_bytes()).concat());
        Self {
            buffer,
            routes,
            retry_for,
            options,
            lanes: HashMap::new(),
            stalled: HashSet::new(),
            in_flight: FuturesUnordered::new(),
            busy: Vec::new(),
            last_failure: None,
        }
    }

    pub(super) async fn run(mut self) {
        // Nothing is retried until a broker has answered, so a wrong address or name fails at once.
        while !self.retry_for.is_zero()
            && let Err(error) = self.routes.load().await
        {
            while let Some(batch) = self.buffer.pop(|_| true) {
                self.buffer.settle(batch, Err(error.clone()));
            }
            self.buffer.changed().await;
        }
        loop {
            while self.has_room() && self.advance().await {}
            let has_room = self.has_room();
            let due = self.next_due().filter(|_| has_room).map(|(due, _)| due);
            tokio::select! {
                Some(reply) = self.in_flight.next() => self.receive(reply),
                () = self.buffer.changed(), if has_room => {}
                () = self.routes.refreshed() => {}
                () = async { if let Some(due) = due { sleep_until(due).await } }, if due.is_some() => {}
            }
        }
    }

    fn has_room(&self) -> bool {
        self.busy.len() < MAX_IN_FLIGHT * self.routes.connections()
    }

    fn has_room_for(&self, partition: i16) -> bool {
        let competes = |(requested, chosen): &&(i16, i16)| match partition {
            ANY_PARTITION => *requested == ANY_PARTITION,
            _ => self.routes.owner(*chosen) == self.routes.owner(partition),
        };
        self.busy.iter().filter(competes).count() < MAX_IN_FLIGHT
    }

    /// The error for an unsent batch whose time ran out while others were failing.
    fn expired(&self, batch: &Batch) -> Option<Error> {
        let (_, error) =
            self.last_failure.as_ref().filter(|(at, _)| *at >= batch.created && batch.created.elapsed() >= self.retry_for)?;
        Some(Error::NotSent(format!("not sent within {:?}, because an earlier batch failed: {error}", self.retry_for)))
    }

    fn next_due(&self) -> Option<(Instant, i16)> {
        let now = (!self.stalled.is_empty()).then(Instant::now)?;
        self.stalled
            .iter()
            .filter(|partition| self.has_room_for(**partition))
            .filter_map(|partition| Some((self.lanes.get(partition)?.due(now)?, *partition)))
            .min()
    }

    /// Handles one retry or one new batch. Returns false if there is none.
    async fn advance(&mut self) -> bool {
        if let Some((_, partition)) = self.next_due().filter(|(due, _)| *due <= Instant::now()) {
            self.retry(partition).await;
            return true;
        }
        let batch = self.buffer.pop(|partition| match partition {
            _ if !self.has_room_for(partition) => false,
            ANY_PARTITION => self.stalled.len() < self.routes.partitions().max(1),
            _ => self.lanes.get(&partition).is_none_or(Lane::is_ready),
        });
        let Some(batch) = batch else { return false };
        self.start(batch).await;
        true
    }

    async fn start(&mut self, batch: Batch) {
        if let Some(error) = self.expired(&batch) {
            return self.buffer.settle(batch, Err(error));
        }
        let picks = batch.partition == ANY_PARTITION && !self.retry_for.is_zero();
        let partition = match if picks { self.routes.pick().await } else { Ok(batch.partition) } {
            Ok(partition) => partition,
            Err(error) => return self.buffer.settle(batch, Err(error)),
        };
        let lane = self.lanes.entry(partition).or_default();
        let (is_ready, batch) = (lane.is_ready(), lane.assign(batch, partition));
        if is_ready { self.send(batch).await } else { self.defer(batch) }
    }

    async fn retry(&mut self, partition: i16) {
        let lane = self.lanes.entry(partition).or_default();
        let Some(mut next) = lane.pop() else { return };
        if !lane.has_waiting() {
            self.stalled.remove(&partition);
        }
        match next.last_error.take().or_else(|| self.expired(&next.batch)) {
            Some(error) if next.batch.created.elapsed() >= self.retry_for => self.fail(next, error),
            _ => self.send(next).await,
        }
    }

    /// Returns once the call is queued on its connection, so that batches leave in order.
    async fn send(&mut self, mut sent: Sequenced) {
        let lane = self.lanes.entry(sent.partition).or_default();
        (self.options.sequence, self.options.pipelined) = (sent.sequence, lane.start(sent.sequence));
        let is_plain = self.retry_for.is_zero() || (lane.is_legacy() && !sent.may_be_stored);
        sent.batch.outcome.sent();
        let (client, method, args) = if is_plain {
            (self.routes.gateway(), PutArgs::METHOD, sent.batch.args.as_put(sent.partition))
        } else {
            (self.routes.client(sent.partition), Publish::NAME, sent.batch.args.as_publish(Some(sent.partition), &self.options))
        };
        let call = client.start(method, args).await;
        self.busy.push((sent.batch.partition, sent.partition));
        self.in_flight.push(Box::pin(async move { Reply { sent, is_plain, body: async { call?.reply().await }.await } }));
    }

    fn receive(&mut self, Reply { mut sent, is_plain, body }: Reply) {
        if let Some(index) = self.busy.iter().position(|entry| *entry == (sent.batch.partition, sent.partition)) {
            self.busy.swap_remove(index);
        }
        let lane = self.lanes.entry(sent.partition).or_default();
        if body.as_ref().is_err_and(lacks_publish) && !sent.may_be_stored {
            lane.finish(sent.sequence, false);
            lane.set_legacy();
            return self.defer(sent);
        }
        let result = body.map_err(Error::from).and_then(|body| read_published(&body, sent.batch.args.count() as usize));
        lane.finish(sent.sequence, result.is_err());
        match &result {
            _ if self.retry_for.is_zero() => {}
            Ok(published) => self.routes.succeeded(published),
            Err(error) => self.routes.failed(sent.partition, error),
        }
        match result {
            Ok(published) => {
                self.buffer.settle(sent.batch, Ok(PlacedBatch { partition: published.partition, ids: published.ids }))
            }
            // A full queue is the caller's to handle: it may stay full for days.
            Err(error) if is_plain || !error.is_retryable() || error.code() == Some(ErrorCode::NoSpace) => self.fail(sent, error),
            Err(error) => {
                tracing::debug!(partition = sent.partition, %error, "retrying a put");
                self.buffer.set_retrying(Some(error.clone()));
                sent.may_be_stored |= is_uncertain(&error);
                self.last_failure = Some((Instant::now(), error.clone()));
                sent.last_error = Some(error);
                self.defer(sent);
            }
        }
        if self.stalled.is_empty() {
            self.buffer.set_retrying(None);
        }
    }

    fn defer(&mut self, batch: Sequenced) {
        self.stalled.insert(batch.partition);
        self.lanes.entry(batch.partition).or_default().defer(batch);
    }

    fn fail(&self, failed: Sequenced, mut error: Error) {
        if failed.may_be_stored && !error.may_have_been_carried_out() {
            error = Error::Unknown(format!("{error}; an earlier attempt may have been carried out"));
        }
        self.buffer.set_retrying(None);
        self.buffer.settle(failed.batch, Err(error));
    }
}

/// `Offline` includes an owner that failed during the put.
fn is_uncertain(error: &Error) -> bool {
    error.may_have_been_carried_out() || error.code() == Some(ErrorCode::Offline)
}
