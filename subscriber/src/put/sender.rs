//! Sends the batches of a producer or of jobs, and retries them in order.
//!
//! A batch carries the producer's id and a sequence number. The broker recognizes a repeat by them, and stores a pipelined batch only
//! directly after its predecessor.

use std::collections::{HashMap, HashSet};
use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_protocol::client::{ClientError, FutureSet, Pipeline};
use hqueue_protocol::stored::{PublishOptions, PublishPart};
use tokio::time::{Instant, sleep, sleep_until};

use super::args::{ANY_PARTITION, PUBLISH_OVERHEAD, PutArgs};
use super::buffer::Buffer;
use super::call::{CallKind, Reply};
use super::gather::Batch;
use super::lane::{Lane, Sequenced};
use super::routes::Routes;
use super::{Job, MIN_TRY, PlacedBatch, Producer, ProducerOptions, Published};
use crate::error::{Error, ErrorCode};
use crate::identity::unverified;
use crate::queue::Queue;

/// Calls per owner, so that one that hangs does not stall the others.
const MAX_IN_FLIGHT: usize = 4;
/// Batches share a call up to this size.
const CALL_BYTES: usize = 1 << 20;
const LOAD_INTERVAL: Duration = Duration::from_millis(250);
/// How often the first lookup is repeated after its broker has gone silent or closed the connection.
const LOST_LOOKUPS: u32 = 3;

pub(crate) struct Sender {
    buffer: Arc<Buffer>,
    pub(crate) routes: Routes,
    /// Jobs go through the configured broker, and their feeder limits the calls and reads the routes.
    is_for_jobs: bool,
    /// The jobs of the batches that have ended, for their feeder to take.
    pub(crate) returned: Vec<(Vec<Job>, Result<PlacedBatch, Error>)>,
    retry_for: Duration,
    options: PublishOptions,
    lanes: HashMap<i16, Lane>,
    /// The partitions whose lanes have waiting batches.
    stalled: HashSet<i16>,
    in_flight: FutureSet<BoxFuture<'static, Reply>>,
    /// The requested and the chosen partition of the first batch of each call in flight.
    busy: Vec<(i16, i16)>,
    /// The latest error that was retried.
    last_failure: Option<(Instant, Error)>,
    /// The calls without sequence numbers, which only their connection keeps in order.
    plain: Pipeline,
}

impl Sender {
    pub(super) fn new(buffer: Arc<Buffer>, queue: &Queue, retry_for: Duration) -> Self {
        let random = RandomState::new();
        // Seeded by the operating system, unlike `fastrand`, which an application may seed with a constant.
        let producer_id = Some([0, 1].map(|half| random.hash_one(half).to_be_bytes()).concat());
        Self {
            buffer,
            routes: Routes::new(queue.clone()),
            is_for_jobs: false,
            returned: Vec::new(),
            retry_for,
            options: PublishOptions { producer_id, ..PublishOptions::default() },
            lanes: HashMap::new(),
            stalled: HashSet::new(),
            in_flight: FutureSet::default(),
            busy: Vec::new(),
            last_failure: None,
            plain: Pipeline::default(),
        }
    }

    pub(crate) fn for_jobs(queue: &Queue) -> Self {
        let buffer = Arc::new(Buffer::new(queue, &ProducerOptions::default()));
        Self { is_for_jobs: true, ..Self::new(buffer, queue, Producer::MAX_RETRY_FOR) }
    }

    pub(crate) fn add_jobs(&mut self, partition: i16, jobs: Vec<Job>) {
        let bytes = jobs.iter().map(|job| PutArgs::message_len(&job.message)).sum();
        let mut args = PutArgs::new(self.routes.queue.name().into(), PUBLISH_OVERHEAD, bytes);
        match jobs.iter().try_for_each(|job| args.push(&job.message)) {
            Ok(()) => self.buffer.add(Batch { jobs, ..Batch::new(partition, args) }),
            Err(error) => self.returned.push((jobs, Err(error))),
        }
    }

    pub(crate) fn is_idle(&self, partition: i16) -> bool {
        self.lanes.get(&partition).is_none_or(|lane| !lane.has_in_flight() && !lane.has_waiting())
    }

    pub(super) async fn run(mut self) {
        if !self.retry_for.is_zero() {
            self.load_routes().await;
        }
        loop {
            self.send_ready().await;
            self.wait().await;
        }
    }

    pub(crate) async fn send_ready(&mut self) {
        while self.has_room() && self.advance().await {}
    }

    /// Waits until there may be something to send. Cancel-safe.
    pub(crate) async fn wait(&mut self) {
        let has_room = self.has_room();
        let due = self.next_due().filter(|_| has_room).map(|(due, _)| due);
        tokio::select! {
            reply = poll_fn(|cx| self.in_flight.poll_next(cx)) => self.receive(reply),
            () = self.buffer.changed(), if has_room => {}
            () = self.routes.refreshed() => {}
            () = async { if let Some(due) = due { sleep_until(due).await } }, if due.is_some() => {}
        }
    }

    /// A wrong address or name fails at once. A broker that is lost during the lookup is left for another.
    async fn load_routes(&mut self) {
        let (mut failing_since, mut lost) = (None, 0);
        while let Err(error) = self.routes.load().await {
            let is_lost = matches!(error, Error::Unknown(_));
            lost += u32::from(is_lost);
            if (matches!(error.code(), Some(ErrorCode::Offline | ErrorCode::Busy)) || (is_lost && lost <= LOST_LOOKUPS))
                && failing_since.get_or_insert_with(Instant::now).elapsed() < self.retry_for
            {
                self.buffer.set_retrying(Some(error));
                sleep(LOAD_INTERVAL).await;
                continue;
            }
            (failing_since, lost) = (None, 0);
            self.buffer.set_retrying(None);
            while let Some(batch) = self.buffer.pop(|_| true) {
                self.settle(batch, Err(error.clone()));
            }
            self.buffer.changed().await;
        }
        self.buffer.set_retrying(None);
    }

    fn has_room(&self) -> bool {
        self.is_for_jobs || self.busy.len() < MAX_IN_FLIGHT * self.routes.connections()
    }

    fn has_room_for(&self, partition: i16) -> bool {
        let competes = |(requested, chosen): &&(i16, i16)| match partition {
            ANY_PARTITION => *requested == ANY_PARTITION,
            _ => self.routes.owner(*chosen) == self.routes.owner(partition),
        };
        match self.busy.iter().filter(competes).count() {
            0 => true,
            _ if self.is_for_jobs => true,
            MAX_IN_FLIGHT.. => false,
            // When many producers fill the connection, messages are better off waiting in a batch that can still grow.
            _ => !self.routes.client(partition).is_full(),
        }
    }

    /// Without sequence numbers, a broker would store a batch although the one in flight before it fails.
    fn is_ready(&self, lane: &Lane) -> bool {
        lane.is_ready() && !(self.retry_for.is_zero() && lane.has_in_flight() && self.buffer.stops_on_failure())
    }

    /// The error for an unsent batch if the producer has stopped, or if its time ran out while others were failing.
    fn expired(&self, batch: &Batch) -> Option<Error> {
        if let Some(error) = self.buffer.stopped() {
            return Some(error);
        }
        let (_, error) =
            self.last_failure.as_ref().filter(|(at, _)| *at >= batch.created && batch.created.elapsed() >= self.retry_for)?;
        Some(Error::NotSent(format!("not sent within {:?}, because an earlier batch failed: {error}", self.retry_for)))
    }

    /// A batch of jobs is repeated only while a caller waits for it.
    fn time_left(&self, Sequenced { batch, rest, .. }: &Sequenced) -> Duration {
        let now = Instant::now();
        let jobs = batch.jobs.iter().chain(rest.iter().flat_map(|rest| &rest.jobs));
        let wanted_for = jobs.map(|job| job.ticket.time_left(now)).max();
        self.retry_for.saturating_sub(now - batch.created).min(wanted_for.unwrap_or(Duration::MAX))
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
            _ => self.lanes.get(&partition).is_none_or(|lane| self.is_ready(lane)),
        });
        let Some(batch) = batch else { return false };
        self.start(batch).await;
        true
    }

    async fn start(&mut self, batch: Batch) {
        if let Some(error) = self.expired(&batch) {
            return self.settle(batch, Err(error));
        }
        let picks = batch.partition == ANY_PARTITION && !self.retry_for.is_zero();
        let partition = match if picks { self.routes.pick().await } else { Ok(batch.partition) } {
            Ok(partition) => partition,
            Err(error) => return self.settle(batch, Err(error)),
        };
        let lane = self.lanes.entry(partition).or_default();
        let (is_ready, batch) = (lane.is_ready(), lane.assign(batch, partition));
        if !is_ready {
            return self.defer(batch);
        }
        let mut batches = self.companions(&batch);
        if batches.is_empty() {
            return self.send(batch).await;
        }
        batches.insert(0, batch);
        self.send_many(batches).await;
    }

    /// Takes the batches that can share a call with `first`: those for other partitions of the same owner.
    fn companions(&mut self, first: &Sequenced) -> Vec<Sequenced> {
        let is_open = |partition| self.lanes.get(&partition).is_none_or(Lane::is_ready);
        if self.retry_for.is_zero() {
            return Vec::new();
        }
        let (owner, room) = (self.routes.owner(first.partition), CALL_BYTES.saturating_sub(first.batch.args.byte_len()));
        let fits = |p| p != ANY_PARTITION && p != first.partition && self.routes.owner(p) == owner && is_open(p);
        let mut companions = Vec::new();
        for batch in self.buffer.pop_each(room, fits) {
            let partition = batch.partition;
            match self.expired(&batch) {
                Some(error) => self.settle(batch, Err(error)),
                None => companions.push(self.lanes.entry(partition).or_default().assign(batch, partition)),
            }
        }
        companions
    }

    async fn retry(&mut self, partition: i16) {
        let lane = self.lanes.entry(partition).or_default();
        let Some(mut next) = lane.pop() else { return };
        if next.needs_split {
            return lane.split(next);
        }
        if !lane.has_waiting() {
            self.stalled.remove(&partition);
        }
        if let Some(error) = self.buffer.stopped() {
            return self.fail(next, error);
        }
        let now = Instant::now();
        for job in next.batch.jobs.iter().filter(|job| !job.ticket.time_left(now).is_zero()) {
            job.ticket.begin_try(now);
        }
        match next.last_error.take().or_else(|| self.expired(&next.batch)) {
            Some(error) if self.time_left(&next).is_zero() => self.fail(next, error),
            _ => self.send(next).await,
        }
    }

    /// Marks a batch as in flight, and sets `self.options` for it.
    fn begin(&mut self, sent: &mut Sequenced) {
        let lane = self.lanes.entry(sent.partition).or_default();
        (self.options.sequence, self.options.pipelined) = (sent.sequence, lane.start(sent.sequence));
        sent.batch.outcome.sent();
    }

    async fn send(&mut self, mut sent: Sequenced) {
        self.begin(&mut sent);
        let (kind, args) = if self.retry_for.is_zero() {
            (CallKind::Plain, sent.batch.args.as_put(sent.partition))
        } else {
            (CallKind::One, sent.batch.args.as_publish(Some(sent.partition), &self.options))
        };
        self.call(kind, args, vec![sent]).await;
    }

    async fn send_many(&mut self, mut batches: Vec<Sequenced>) {
        let mut args = Vec::with_capacity(batches.iter().map(|sent| sent.batch.args.byte_len()).sum());
        PublishPart::write_call_head(&mut args, self.routes.queue.name().as_bytes(), batches.len());
        for sent in &mut batches {
            self.begin(sent);
            sent.batch.args.write_request(&mut args, Some(sent.partition), &self.options);
        }
        args.push(0);
        self.call(CallKind::Many, args.into(), batches).await;
    }

    /// Returns once the call is queued on its connection, so that batches leave in order.
    async fn call(&mut self, kind: CallKind, args: Bytes, sent: Vec<Sequenced>) {
        let Some(slot @ (_, partition)) = slot_of(&sent) else { return };
        // Giving up on a reply is useful only if there is time left for a retry.
        let leaves_time = |patience: &Duration| sent.iter().all(|sent| *patience * 3 / 2 < self.time_left(sent));
        let longest = sent.iter().map(|sent| sent.patience).max();
        // Once its callers have given up, a batch of jobs must not hold up the next one.
        let last_wait = longest.filter(|_| self.is_for_jobs).map(|patience| MIN_TRY.max(patience * 3 / 2));
        let patience = longest.filter(leaves_time).or(last_wait);
        let call = match self.routes.link(partition) {
            _ if kind == CallKind::Plain => self.routes.gateway().start_in(&mut self.plain, kind.method(), args).await,
            Some(link) => {
                let call = link.with_patience(patience).start(kind.method(), args).await;
                call.map_err(|error| unverified(self.routes.owner(partition), error))
            }
            None => self.routes.gateway().with_patience(patience).start(kind.method(), args).await,
        };
        self.busy.push(slot);
        self.in_flight.push(Box::pin(async move { Reply { kind, sent, body: async { call?.reply().await }.await } }));
    }

    fn receive(&mut self, reply: Reply) {
        if let Some(index) = self.busy.iter().position(|entry| Some(*entry) == slot_of(&reply.sent)) {
            self.busy.swap_remove(index);
        }
        for (result, mut sent) in reply.results().into_iter().zip(reply.sent) {
            if matches!(reply.body, Err(ClientError::Timeout { after, .. }) if after >= sent.patience) {
                sent.patience *= 2;
            }
            self.conclude(sent, result);
        }
        if self.stalled.is_empty() {
            self.buffer.set_retrying(None);
        }
    }

    fn conclude(&mut self, mut sent: Sequenced, result: Result<Published, Error>) {
        let is_plain = self.retry_for.is_zero();
        let lane = self.lanes.entry(sent.partition).or_default();
        let result = match result {
            // A full queue is the caller's to handle: it may stay full for days.
            Err(error) if !is_plain && may_be_for_one_message(&error, &sent.batch) => {
                lane.finish(sent.sequence, false);
                if error.code() == Some(ErrorCode::TooLarge) && sent.is_in_doubt() {
                    return self.probe(sent, error);
                }
                sent.needs_split = lane.should_split(&sent, &error);
                return if sent.needs_split { self.defer(sent) } else { self.fail(sent, error) };
            }
            other => other,
        };
        lane.finish(sent.sequence, result.is_err());
        // Jobs that are certainly not stored can be withdrawn or moved, unless the rest of a split batch would overtake them.
        let can_return = self.is_for_jobs && !sent.is_in_doubt() && !lane.has_waiting();
        match &result {
            _ if is_plain || self.is_for_jobs => {}
            Ok(published) => self.routes.succeeded(published),
            Err(error) => self.routes.failed(sent.partition, error),
        }
        match result {
            Ok(published) => {
                if let Some(rest) = sent.take_rest() {
                    // The whole batch was not stored, and no longer can be.
                    self.defer(Sequenced { may_be_stored: false, needs_split: true, ..rest });
                }
                self.settle(sent.batch, Ok(PlacedBatch { partition: published.partition, ids: published.ids }));
            }
            Err(error) if is_plain || !error.is_retryable() => self.fail(sent, error),
            Err(error) if can_return && !error.may_have_been_carried_out() => self.fail(sent, error),
            Err(error) => {
                tracing::debug!(partition = sent.partition, %error, "retrying a put");
                self.buffer.set_retrying(Some(error.clone()));
                sent.may_be_stored |= error.may_have_been_carried_out();
                self.last_failure = Some((Instant::now(), error.clone()));
                sent.last_error = Some(error);
                self.defer(sent);
            }
        }
    }

    /// Handles a batch or a probe that is too large, but may be stored.
    fn probe(&mut self, mut rejected: Sequenced, error: Error) {
        if rejected.batch.args.count() > 1 {
            return self.defer(rejected.probe());
        }
        // If the probe itself may be stored, the broker would take the next one for its repeat.
        if !rejected.may_be_stored
            && let Some(rest) = rejected.take_rest()
        {
            self.defer(rest.probe());
        }
        self.fail(rejected, error);
    }

    fn defer(&mut self, batch: Sequenced) {
        self.stalled.insert(batch.partition);
        self.lanes.entry(batch.partition).or_default().defer(batch);
    }

    fn settle(&mut self, batch: Batch, result: Result<PlacedBatch, Error>) {
        if self.is_for_jobs {
            self.returned.push((batch.jobs, result));
        } else {
            self.buffer.settle(batch, result);
        }
    }

    fn fail(&mut self, mut failed: Sequenced, error: Error) {
        if let Some(rest) = failed.take_rest() {
            self.fail(rest, error.clone());
        }
        let error = if failed.may_be_stored { error.after_unknown() } else { error };
        self.buffer.set_retrying(None);
        self.settle(failed.batch, Err(error));
    }
}

fn may_be_for_one_message(error: &Error, batch: &Batch) -> bool {
    match error.code() {
        // One caller's job must not fail another's. The first refusal may only mean that the partition is gone.
        Some(ErrorCode::Invalid) => batch.jobs.iter().any(|job| job.tries.is_recounted),
        code => matches!(code, Some(ErrorCode::TooLarge | ErrorCode::NoSpace)),
    }
}

/// A call's entry in [`Sender::busy`].
fn slot_of(sent: &[Sequenced]) -> Option<(i16, i16)> {
    sent.first().map(|first| (first.batch.partition, first.partition))
}
