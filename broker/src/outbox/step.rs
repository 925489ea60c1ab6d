//! Moves one batch of a queue's rows into the queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use futures_util::{FutureExt, StreamExt, stream};
use hqueue_postgres::Error;
use hqueue_postgres::outbox::{Batch, Claim, Row, Session};
use tokio::time::Instant;
use uuid::Uuid;

use super::message::Message;
use super::request::Request;
use super::search::split_stored;
use super::target::{Outcome, Target};
use crate::api::{Api, Caller, Context, OutboxReport};
use crate::memory::{Budget, Reservation, Tenant};
use crate::refusal::Refusal;
use crate::wire::to_i64;

const FIRST_BATCH_ROWS: i64 = 256;
const MAX_BATCH_ROWS: i64 = 8192;
const CONCURRENT_PUTS: usize = 256;
/// A batch is in memory as the database's reply, as rows and as requests.
const COPIES: usize = 3;

/// What a relay needs from its broker.
#[derive(Clone)]
pub struct Host {
    pub api: Arc<Api>,
    pub broker: Arc<Context>,
    pub caller: Caller,
    pub memory: Budget,
    pub max_message_bytes: usize,
    pub report: Arc<OutboxReport>,
}

/// What one step of a queue leaves for the next.
#[derive(Debug)]
pub struct Progress {
    /// The queue has no row up to this id, and cannot get one.
    pub after: i64,
    /// A batch that is not known to be stored.
    pub claim: Option<Claim>,
    max_rows: i64,
}

impl Progress {
    pub const fn new(after: i64, claim: Option<Claim>) -> Self {
        Self { after, claim, max_rows: FIRST_BATCH_ROWS }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Moved,
    Empty,
    Blocked(Refusal),
}

#[derive(Debug, thiserror::Error)]
enum Interruption {
    #[error(transparent)]
    Database(#[from] Error),
    #[error(transparent)]
    Queue(#[from] Refusal),
}

/// The time during which a relay holds the lock. Any error of the database ends it.
pub struct Term {
    pub session: Session,
    host: Host,
    /// It is never reused, so a restored database cannot repeat a sequence number for other rows.
    producer: String,
    sequence: AtomicI64,
}

impl Term {
    pub fn new(session: Session, host: Host) -> Self {
        Self { session, host, producer: Uuid::new_v4().to_string(), sequence: AtomicI64::new(1) }
    }

    /// Finishes the queue's claim, or else relays its next rows. Rows can still appear above `floor`.
    pub async fn step(&self, queue: &str, progress: &mut Progress, floor: i64) -> Result<Step, Error> {
        let Host { api, broker, caller, memory, .. } = &self.host;
        let target = match Target::open(api, broker, caller, queue).await {
            Ok(target) => target,
            Err(refusal) => return Ok(Step::Blocked(refusal)),
        };
        let mut memory = memory.reserve(Tenant::BROKER, COPIES * target.batch_bytes()).await;
        let result = match progress.claim {
            Some(_) => self.resume(&target, progress, &mut memory).await,
            None => self.advance(&target, progress, floor, &mut memory).await,
        };
        match result {
            Ok(step) => Ok(step),
            Err(Interruption::Queue(refusal)) => Ok(Step::Blocked(refusal)),
            Err(Interruption::Database(error)) => Err(error),
        }
    }

    async fn advance(
        &self,
        target: &Target<'_>,
        progress: &mut Progress,
        floor: i64,
        memory: &mut Reservation,
    ) -> Result<Step, Interruption> {
        let queue = target.queue.name.to_string();
        let rows = loop {
            let (max_bytes, room) = (to_i64(target.batch_bytes()), to_i64(memory.size() / COPIES));
            match self.session.read(&queue, progress.after, progress.max_rows, max_bytes, room).await? {
                Batch::Rows(rows) => break rows,
                Batch::TooLarge(bytes) => self.make_room(memory, bytes).await,
            }
        };
        progress.after = rows.first().map_or(floor, |first| floor.min(first.id - 1));
        if rows.is_empty() {
            return Ok(Step::Empty);
        }
        progress.max_rows = to_i64(2 * rows.len()).max(FIRST_BATCH_ROWS).min(2 * progress.max_rows).min(MAX_BATCH_ROWS);
        let messages = self.validate(target, rows, self.host.max_message_bytes, memory).await?;
        let rows = target.place(&messages);
        let positions = target.ends(rows.values().copied().collect()).boxed().await?;
        let (producer, sequence) = (self.producer.clone(), self.sequence.fetch_add(1, Relaxed));
        let claim = Claim { producer, sequence, queue, queue_uid: target.queue.uid.to_string(), rows, positions };
        let (requests, since) = (Request::all_of(&claim, messages), Instant::now());
        self.session.claim(progress.claim.insert(claim)).await?;
        self.session.confirm(since).await?;
        self.put(target, progress, requests, Vec::new()).await
    }

    async fn resume(&self, target: &Target<'_>, progress: &mut Progress, memory: &mut Reservation) -> Result<Step, Interruption> {
        let uid = target.queue.uid.to_string();
        let Some(claim) = progress.claim.as_mut().filter(|claim| claim.queue_uid == uid) else {
            // The queue was recreated, so it has none of the rows. They are claimed again for its partitions.
            return self.put(target, progress, Vec::new(), Vec::new()).await;
        };
        let bytes = self.session.claimed_bytes(claim).await?;
        self.make_room(memory, bytes).await;
        let since = Instant::now();
        // The broker that claimed the rows has accepted their size.
        let messages = self.validate(target, self.session.read_claimed(claim).await?, usize::MAX, memory).await?;
        let requests = Request::all_of(claim, messages);
        let (stored, missing) = split_stored(target, &mut claim.positions, requests).await?;
        self.session.confirm(since).await?;
        self.put(target, progress, missing, stored.into_iter().flat_map(|request| request.ids).collect()).await
    }

    /// Waits until `memory` is large enough to read rows of this size.
    async fn make_room(&self, memory: &mut Reservation, bytes: i64) {
        let size = COPIES * usize::try_from(bytes).unwrap_or(0);
        if size > memory.size() {
            // Steps that kept their memory while they waited for more could deadlock.
            memory.set(0);
            *memory = self.host.memory.reserve(Tenant::BROKER, size).await;
        }
    }

    /// Sends the requests, deletes the stored rows, and ends the claim unless an outcome is unknown.
    async fn put(
        &self,
        target: &Target<'_>,
        progress: &mut Progress,
        requests: Vec<Request>,
        mut stored: Vec<i64>,
    ) -> Result<Step, Interruption> {
        let (mut failed, mut obstacle) = (Vec::new(), None);
        let mut outcomes = stream::iter(requests).map(|request| target.put(request)).buffer_unordered(CONCURRENT_PUTS).boxed();
        while let Some((ids, outcome)) = outcomes.next().await {
            match (outcome, ids.as_slice()) {
                (Outcome::Stored, _) => stored.extend(ids),
                (Outcome::Unknown(refusal), _) => obstacle = Some(refusal),
                (Outcome::Rejected(refusal), [id]) => failed.push((*id, refusal.message)),
                // The rows are claimed again in smaller batches, until they fit or the faulty one is alone.
                (Outcome::Rejected(_), _) => progress.max_rows = to_i64(ids.len() / 2),
            }
        }
        self.fail(target, failed).await?;
        if let Some(claim) = &progress.claim {
            self.session.settle(claim, &stored, obstacle.is_none()).await?;
        }
        self.host.report.relayed.fetch_add(stored.len() as u64, Relaxed);
        progress.claim.take_if(|_| obstacle.is_none());
        Ok(obstacle.map_or(Step::Moved, Step::Blocked))
    }

    /// Moves invalid rows to the table of failures, and charges the memory of the others.
    async fn validate(
        &self,
        target: &Target<'_>,
        rows: Vec<Row>,
        max_value_bytes: usize,
        memory: &mut Reservation,
    ) -> Result<Vec<Message>, Error> {
        let (mut messages, mut failed) = (Vec::with_capacity(rows.len()), Vec::new());
        for row in rows {
            match Message::new(row, max_value_bytes) {
                Ok(message) => messages.push(message),
                Err(failure) => failed.push(failure),
            }
        }
        memory.set(messages.iter().map(Message::bytes).sum());
        self.fail(target, failed).await.map(|()| messages)
    }

    async fn fail(&self, target: &Target<'_>, rows: Vec<(i64, String)>) -> Result<(), Error> {
        let Some((_, error)) = rows.first() else { return Ok(()) };
        if self.host.report.log_gate.pass_reason("failed").is_some() {
            tracing::warn!(queue = %target.queue.name, rows = rows.len(), error, "moving rows to hqueue_outbox.failed");
        }
        self.session.fail(rows).await
    }
}
