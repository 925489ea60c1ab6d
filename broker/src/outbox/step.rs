//! Moves one batch of a queue's rows into the queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use futures_util::{FutureExt, StreamExt, stream};
use hqueue_postgres::Error;
use hqueue_postgres::outbox::{Batch, Claim, Row, Selection, Session};
use tokio::time::Instant;
use uuid::Uuid;

use super::message::Message;
use super::progress::Progress;
use super::request::Request;
use super::search::split_stored;
use super::target::{Outcome, Target};
use crate::api::{Api, Caller, Context, OutboxReport};
use crate::memory::{Budget, Reservation, Tenant};
use crate::refusal::Refusal;
use crate::wire::to_i64;

const CONCURRENT_PUTS: usize = 256;
/// A batch is in memory as the database's reply, as rows and as requests.
const COPIES: usize = 3;

/// What a relay needs from its broker.
#[derive(Clone)]
pub struct Host {
    pub api: Arc<Api>,
    pub broker: Arc<Context>,
    pub principal: String,
    pub caller: Caller,
    pub memory: Budget,
    pub max_message_bytes: usize,
    pub report: Arc<OutboxReport>,
}

impl Host {
    /// The name of the principal, if the broker is secured and does not know it.
    pub fn unknown_principal(&self) -> Option<&str> {
        self.broker.access.security()?.policy().by_name(&self.principal).is_none().then_some(&self.principal)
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
        let selection = progress.begin_turn();
        let is_parked_turn = selection.is_delayed == Some(true);
        if is_parked_turn && progress.parking_cause().is_some() {
            self.undelay_due(&queue, selection, progress).await?;
        }
        let rows = loop {
            let room = to_i64(memory.size() / COPIES);
            match self.session.read(&queue, selection, to_i64(target.batch_bytes()), room).await? {
                Batch::Rows(rows) => break rows,
                Batch::TooLarge(bytes) => self.make_room(memory, bytes).await,
            }
        };
        progress.have_read(rows.first().map_or(floor, |first| floor.min(first.id - 1)), rows.len());
        if rows.is_empty() {
            // The undelayed rows have not had their turn.
            return Ok(if is_parked_turn { Step::Moved } else { Step::Empty });
        }
        let messages = self.validate(target, rows, self.host.max_message_bytes, memory).await?;
        let rows = target.place(&messages);
        let positions = match target.ends(rows.values().copied().collect()).boxed().await {
            // It may be only a delayed row that needs the offline partition.
            Err(refusal) if messages.iter().any(|message| message.row.deliver_at_ms.is_some()) => {
                progress.park(refusal);
                return Ok(Step::Moved);
            }
            positions => positions?,
        };
        let sequence = self.sequence.fetch_add(1, Relaxed);
        let due_ms = Some(messages.iter().filter_map(|message| Some((message.row.id, message.row.deliver_at_ms?))).collect());
        let queue_uid = target.queue.uid.to_string();
        let claim = Claim { producer: self.producer.clone(), sequence, queue, queue_uid, rows, positions, due_ms };
        let requests = Request::all_of(&claim, messages);
        let since = Instant::now();
        self.session.claim(progress.claim.insert(claim)).await?;
        self.session.confirm(since).await?;
        self.put(target, progress, requests, Vec::new()).await
    }

    /// Turns the parked rows that are due into undelayed ones, which need no room among the pending messages.
    async fn undelay_due(&self, queue: &str, selection: Selection, progress: &mut Progress) -> Result<(), Error> {
        let began = Instant::now();
        if let Some(first_id) = self.session.undelay_due(queue, selection.after).await? {
            progress.rewind_undelayed(first_id - 1);
        }
        // That has read all parked rows, which may take a tenth of the connection's time.
        progress.set_min_pause(9 * began.elapsed());
        Ok(())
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
        let mut failed = Vec::new();
        let mut obstacle = None;
        let mut lack_of_room = None;
        let mut outcomes = stream::iter(requests).map(|request| target.put(request)).buffer_unordered(CONCURRENT_PUTS).boxed();
        while let Some((ids, outcome)) = outcomes.next().await {
            match (outcome, ids.as_slice()) {
                (Outcome::Stored, _) => stored.extend(ids),
                (Outcome::Unknown(refusal), _) => obstacle = Some(refusal),
                (Outcome::NoRoom(refusal), _) => {
                    if let Some(claim) = &mut progress.claim {
                        for id in &ids {
                            claim.rows.remove(id);
                        }
                    }
                    lack_of_room = Some(refusal);
                }
                (Outcome::Rejected(refusal), [id]) => failed.push((*id, refusal.message)),
                // The rows are claimed again in smaller batches, until they fit or the faulty one is alone.
                (Outcome::Rejected(_), _) => progress.limit(ids.len() / 2),
            }
        }
        self.fail(target, failed).await?;
        let relayed = stored.len() as u64;
        if let Some(claim) = &progress.claim {
            self.session.settle(claim, stored, obstacle.is_none()).await?;
        }
        self.host.report.relayed.fetch_add(relayed, Relaxed);
        match lack_of_room {
            Some(refusal) => progress.park(refusal),
            None => progress.have_stored(),
        }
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
        self.host.report.warn_of_failures(target.queue.name.as_str(), rows.len(), error);
        self.session.fail(rows).await
    }
}
