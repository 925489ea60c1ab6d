//! Drives the schedule of one partition.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::time::Duration;

use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::generated::{TErrorCode, TErrorReason};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::names::QueueName;
use hqueue_storage::delayed::GROUP_BYTES;
use hqueue_storage::delayed::{
    Cancellation, DelayTable, DelayedPut, Handle, NewPut, PutKey, PutName, Rejection, Schedule, Scheduled, SuspensionEvent,
};
use hqueue_storage::store::StoreError;
use tokio::time::{Instant, sleep};

use super::context::Context;
use super::mailbox::{Found, Listed, Mailbox, NameAction, Reply, Report, Request};
use super::search;
use super::shared_reads::SharedReads;
use crate::refusal::Refusal;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// Timers do not follow steps of the wall clock, so it is read at least this often.
const MAX_SLEEP: Duration = Duration::from_secs(10);
/// One release takes at most `1 / LIMIT_FRACTION` of the size limit.
const LIMIT_FRACTION: u64 = 64;

#[derive(Debug)]
pub(super) struct Releaser {
    context: Arc<Context>,
    mailbox: Arc<Mailbox>,
    partition: i16,
    schedule: Schedule,
    /// This partition's part of `Context::pending_bytes`.
    counted_bytes: u64,
    failure: Option<Failure>,
}

#[derive(Debug)]
struct Failure {
    message: String,
    count: u32,
    retry_at: Instant,
}

impl Releaser {
    pub(super) fn new(context: Arc<Context>, mailbox: Arc<Mailbox>, partition: i16, table: Arc<dyn DelayTable>) -> Self {
        let schedule = Schedule::new(table, Arc::clone(&context.store), partition).following(Arc::clone(&context.declarations));
        Self { context, mailbox, partition, schedule, counted_bytes: 0, failure: None }
    }

    /// Returns when there is nothing to wait for.
    pub(super) async fn run(&mut self) {
        loop {
            // Boxed, so that the task is small while it sleeps.
            Box::pin(self.step()).await;
            match self.pause() {
                None if self.mailbox.try_finish() => return,
                None | Some(Duration::ZERO) => {}
                Some(pause) => tokio::select! {
                    () = sleep(pause) => {}
                    () = self.mailbox.woken() => {}
                    () = self.context.stop.cancelled() => {}
                },
            }
        }
    }

    /// The time until the next step, if one is needed without a request.
    fn pause(&self) -> Option<Duration> {
        self.context.ownership.claim_of(self.partition).filter(|_| self.may_release())?;
        // A lease can recover without a new claim, and so without a wakeup.
        if self.context.ownership.held(self.partition).is_none() {
            return Some(BACKOFF.max);
        }
        if let Some(failure) = &self.failure {
            return Some(failure.retry_at.saturating_duration_since(Instant::now()));
        }
        let wait_ms = self.schedule.next_release_ms()?.saturating_sub(self.now_ms());
        Some(Duration::from_millis(wait_ms.try_into().unwrap_or(0)).min(MAX_SLEEP))
    }

    /// The time by which puts are due and keys expire.
    fn now_ms(&self) -> i64 {
        self.context.store.now().earliest_ms
    }

    fn may_release(&self) -> bool {
        !self.context.stop.is_cancelled() && !self.context.disabled.load(Acquire)
    }

    async fn step(&mut self) {
        let context = Arc::clone(&self.context);
        let _step = context.steps.read().await;
        let (requests, is_stale) = self.mailbox.begin_step();
        if is_stale {
            self.schedule.reset();
            self.failure = None;
        }
        self.serve(requests).await;
        if self.may_release()
            && self.failure.as_ref().is_none_or(|failure| failure.retry_at <= Instant::now())
            && let Some(_owner) = context.ownership.enter(self.partition)
        {
            let result = self.release().await;
            self.record(result);
        }
        self.report();
    }

    /// Makes the schedule usable. This needs no I/O unless it is new or an operation has failed.
    async fn prepare(&mut self) -> Result<(), Refusal> {
        self.check_owned()?;
        self.schedule.load().await?;
        self.check_owned()?;
        let store = &self.context.store;
        let ttl_ms = self.context.ttl_ms.load(Relaxed);
        let now = store.now();
        self.schedule.set_key_window(self.context.key_window_ms.load(Relaxed));
        self.schedule.keep_keys_until(if now.grace_ms() > 0 { now.earliest_ms.saturating_add(now.grace_ms()) } else { i64::MIN });
        // While expiry is in doubt, an interrupted release is repeated rather than taken for expired.
        let cutoff = if store.may_delete_expired() { now.cutoff_ms(ttl_ms) } else { i64::MIN };
        let recovered = self.schedule.recover(cutoff.max(self.context.former_cutoff_ms.load(Relaxed))).await;
        self.report();
        Ok(recovered?)
    }

    fn check_owned(&self) -> Result<(), Refusal> {
        let partition = self.partition;
        let queue = &self.context.queue;
        if self.context.ownership.owned(partition).is_none() || self.mailbox.is_stale() {
            return Err(Refusal::offline(format!("partition {partition} of queue {queue} is no longer owned by this broker")));
        }
        Ok(())
    }

    async fn serve(&mut self, requests: Vec<Request>) {
        if !requests.is_empty()
            && let Err(refusal) = self.prepare().await
        {
            for request in requests {
                request.fail(refusal.clone());
            }
            return;
        }
        let mut puts = Vec::with_capacity(requests.len());
        let mut put_replies = Vec::with_capacity(requests.len());
        let mut lookups = Vec::new();
        let mut cancellations = Vec::new();
        let mut named_cancellations = Vec::new();
        let mut releases = Vec::new();
        let mut finds = SharedReads::new();
        let mut listings = SharedReads::new();
        for request in requests {
            if request.among().is_some_and(|count| count < self.context.ownership.partitions()) {
                request.fail(partitions_added(&self.context.queue));
                continue;
            }
            match request {
                Request::Put { put, reply, .. } => {
                    puts.push(put);
                    put_replies.push(reply);
                }
                Request::Cancel(handle, reply) => cancellations.push((handle, reply)),
                Request::Release(handle, reply) => releases.push((handle, reply)),
                Request::Name { name, action: NameAction::Cancel, reply, .. } => named_cancellations.push((name, reply)),
                Request::Name { name, action, reply, .. } => finds.add((name, action), reply),
                Request::List(listed, after, limit, reply) => listings.add((listed, after, limit), reply),
                Request::Read(handle, reply) => drop(reply.send(self.schedule.read(handle).await.map_err(Refusal::from))),
                Request::Match(selector, puts, reply) => {
                    drop(reply.send(search::read_matches(&self.context, &self.schedule, &selector, puts).await));
                }
                Request::NextSequence(reply) => drop(reply.send(Ok(self.schedule.next_sequence()))),
                Request::Lookup(key, reply) => lookups.push((key, reply)),
            }
        }
        finds.answer(|(name, action)| self.find(name, action)).await;
        listings.answer(|(listed, after, limit)| self.list(listed, after, limit)).await;
        if !puts.is_empty() {
            let results = self.put(puts).await;
            self.reply(put_replies, results, |put| put.replaced > 0);
        }
        // A lookup must find the puts that arrived before it.
        for (key, reply) in lookups {
            let found = self.lookup(key).await;
            drop(reply.send(found));
        }
        if !cancellations.is_empty() {
            let (handles, replies) = cancellations.into_iter().unzip();
            let results = self.cancel(handles).await;
            self.reply(replies, results, |result| matches!(result, Cancellation::Cancelled(_)));
        }
        if !named_cancellations.is_empty() {
            let (names, replies) = named_cancellations.into_iter().unzip();
            let results = self.cancel_named(names).await;
            self.reply(replies, results, Option::is_some);
        }
        for (handle, reply) in releases {
            // A search would not look for the messages before their due time, so the reply waits for the history.
            let result = self.release_early(handle).await;
            self.reply(vec![reply], Ok(vec![result]), |was_pending| *was_pending);
        }
    }

    async fn release_early(&mut self, handle: Handle) -> Result<bool, Refusal> {
        self.prepare().await.map_err(Refusal::not_stored)?;
        let context = Arc::clone(&self.context);
        let _memory = context.memory.reserve(context.queue.as_str(), GROUP_BYTES).await;
        let start = self.end_of_partition()?;
        let released = self.schedule.release_early(handle, self.now_ms()).await;
        if released.is_err() {
            // Only this process knows that the append failed, so record that now if possible.
            drop(self.prepare().await);
        }
        let messages = released?;
        if messages > 0 {
            self.context.released.fetch_add(messages as u64, Relaxed);
            self.context.history.note_release(&self.schedule.take_removed(), start..self.end_of_partition()?);
        }
        Ok(messages > 0)
    }

    async fn lookup(&mut self, key: PutKey) -> Result<Option<Scheduled>, Refusal> {
        // A failed put may have left the schedule in doubt.
        self.prepare().await?;
        self.schedule.lookup(key, self.now_ms()).await?.transpose().map_err(Refusal::invalid)
    }

    async fn find(&self, name: PutName, action: NameAction) -> Result<Found, Refusal> {
        let Some(put) = self.schedule.find(&name).await? else { return Ok(None) };
        let messages = if action == NameAction::Read { self.schedule.read(put.handle).await? } else { None };
        Ok(Some((put, messages)))
    }

    async fn list(&self, listed: Listed, after: Option<Handle>, limit: usize) -> Result<Vec<DelayedPut>, Refusal> {
        Ok(match listed {
            Listed::All => self.schedule.list(after, limit).await?,
            Listed::Schedules => self.schedule.list_recurring(after, limit).await?,
        })
    }

    /// Reports first, so that a client sees its change in the status. A request that has cancelled a put waits for the history too.
    fn reply<T: Send + 'static>(
        &mut self,
        replies: Vec<Reply<T>>,
        results: Result<Vec<Result<T, Refusal>>, Refusal>,
        has_cancelled: fn(&T) -> bool,
    ) {
        self.report();
        match results {
            Ok(results) => {
                let mut later = Vec::new();
                for (reply, result) in replies.into_iter().zip(results) {
                    if result.as_ref().is_ok_and(has_cancelled) {
                        later.push((reply, result));
                    } else {
                        drop(reply.send(result));
                    }
                }
                if !later.is_empty() {
                    self.context.history.after_flush(move || {
                        for (reply, result) in later {
                            drop(reply.send(result));
                        }
                    });
                }
            }
            Err(refusal) => {
                for reply in replies {
                    drop(reply.send(Err(refusal.clone())));
                }
            }
        }
    }

    async fn put(&mut self, puts: Vec<NewPut>) -> Result<Vec<Result<Scheduled, Refusal>>, Refusal> {
        let now_ms = self.now_ms();
        let Context { queue, pending_bytes, max_bytes, .. } = &*self.context;
        let limit = max_bytes.load(Relaxed);
        let counted = &mut self.counted_bytes;
        let admit = |bytes| {
            #[allow(deprecated, reason = "`try_update` needs Rust 1.95")]
            let reserved = pending_bytes.fetch_update(Relaxed, Relaxed, |used| Some(used + bytes).filter(|sum| *sum <= limit));
            reserved.map(|_| *counted += bytes).is_ok()
        };
        let results = self.schedule.put(puts, now_ms, admit).await.map_err(|error| match error {
            StoreError::NoSpace { .. } => {
                let mut refusal = Refusal::from(error);
                refusal.message.push_str("; a delayed put must leave room to release all pending ones, about twice their size");
                refusal
            }
            _ => Refusal::from(error),
        })?;
        self.note_cancelled(results.iter().flatten().map(|put| u64::from(put.replaced)).sum());
        let refusal = |rejection| match rejection {
            Rejection::Full(_) => {
                let usage =
                    format!("{} bytes of delayed messages are pending, the limit is {limit}", pending_bytes.load(Relaxed));
                Refusal::new(TErrorCode::NO_SPACE, format!("queue {queue} is full: {rejection}; {usage}"))
            }
            Rejection::TooLarge(_) => Refusal::new(TErrorCode::TOO_LARGE, rejection),
            Rejection::EarlierFailed => Refusal::busy(rejection).because(TErrorReason::EARLIER_FAILED),
            Rejection::NotPending => Refusal::not_found(rejection),
            Rejection::NameInUse(_) => Refusal::new(TErrorCode::EXISTS, rejection),
            _ => Refusal::invalid(rejection),
        };
        Ok(results.into_iter().map(|result| result.map_err(refusal)).collect())
    }

    async fn cancel(&mut self, handles: Vec<Handle>) -> Result<Vec<Result<Cancellation, Refusal>>, Refusal> {
        self.prepare().await.map_err(Refusal::not_stored)?;
        let before = self.schedule.totals().messages;
        let results = self.schedule.cancel(&handles).await?;
        self.note_cancelled(before - self.schedule.totals().messages);
        Ok(results.into_iter().map(Ok).collect())
    }

    async fn cancel_named(&mut self, names: Vec<PutName>) -> Result<Vec<Result<Found, Refusal>>, Refusal> {
        self.prepare().await.map_err(Refusal::not_stored)?;
        let puts = self.schedule.cancel_named(&names).await?;
        self.note_cancelled(puts.iter().flatten().map(|put| u64::from(put.messages)).sum());
        Ok(puts.into_iter().map(|put| Ok(put.map(|put| (put, None)))).collect())
    }

    /// Accounts for an operation that has just cancelled or replaced this many messages.
    fn note_cancelled(&self, messages: u64) {
        if messages > 0 {
            self.context.cancelled.fetch_add(messages, Relaxed);
            self.context.history.note_cancellations(&self.schedule.take_removed(), self.context.store.now().latest_ms);
        }
    }

    /// No message that is appended from now on has a lower id.
    fn end_of_partition(&self) -> Result<MessageId, StoreError> {
        Ok(self.context.store.committed(self.partition)?.last.map_or(MessageId::MIN, MessageId::successor))
    }

    async fn release(&mut self) -> Result<(), Refusal> {
        self.prepare().await?;
        if self.schedule.next_release_ms().is_none_or(|at_ms| at_ms > self.now_ms()) {
            return Ok(());
        }
        let context = Arc::clone(&self.context);
        let _permit = context.releases.acquire().await;
        // After a failure a single put is tried, which may fit where a batch does not.
        let max_bytes = if self.failure.is_some() { 0 } else { context.max_bytes.load(Relaxed) / LIMIT_FRACTION };
        let max_bytes = max_bytes.try_into().unwrap_or(usize::MAX);
        let reserve = |bytes| context.memory.reserve(context.queue.as_str(), bytes);
        let start = self.end_of_partition()?;
        let released = self.schedule.release_with(self.now_ms(), max_bytes, reserve).await;
        if released.is_err() {
            // Only this process knows that the append failed, so record that now if possible.
            drop(self.prepare().await);
        }
        if let Err(error @ StoreError::QueueFull { .. }) = &released
            && let Some(next) = self.schedule.list(None, 1).await?.pop()
        {
            return Err(Refusal::new(TErrorCode::NO_SPACE, format!("put {} and later ones wait: {error}", next.handle)));
        }
        let messages = released?;
        if messages > 0 {
            context.released.fetch_add(messages as u64, Relaxed);
            context.history.note_release(&self.schedule.take_removed(), start..self.end_of_partition()?);
        }
        self.log_suspensions();
        Ok(())
    }

    fn log_suspensions(&mut self) {
        let queue = self.context.queue.as_str();
        for (name, event) in self.schedule.take_suspension_events() {
            let what = match event {
                SuspensionEvent::Suspended => "suspended, because the workers of its task run without it",
                SuspensionEvent::Resumed => "no longer suspended",
                SuspensionEvent::Deleted => "deleted, because it has been suspended for seven days",
            };
            tracing::info!(queue, schedule = ?name.name(), "a schedule is {what}");
        }
    }

    fn record(&mut self, result: Result<(), Refusal>) {
        let queue = self.context.queue.as_str();
        let partition = self.partition;
        let count = self.failure.take().map_or(0, |failure| failure.count).saturating_add(1);
        let Err(Refusal { message, .. }) = result else { return };
        // A former owner finds the rows gone that its successor has released.
        if count == 1 && self.context.ownership.owned(partition).is_some() {
            tracing::warn!(queue, partition, "cannot release delayed messages: {message}");
        }
        let retry_at = Instant::now() + BACKOFF.jittered(count, fastrand::f64());
        self.failure = Some(Failure { message, count, retry_at });
    }

    fn report(&mut self) {
        let totals = self.schedule.totals();
        let change = totals.bytes.wrapping_sub(std::mem::replace(&mut self.counted_bytes, totals.bytes));
        self.context.pending_bytes.fetch_add(change, Relaxed);
        let error = self.failure.as_ref().map(|failure| failure.message.clone()).or_else(|| self.schedule.renewal_error());
        self.mailbox.set_report(Report { totals, next_due_ms: self.schedule.next_due_ms(), error });
    }
}

/// Refuses a request whose partition was chosen by an outdated count.
pub fn partitions_added(queue: &QueueName) -> Refusal {
    let message = format!("nothing was changed, because partitions were added to queue {queue} meanwhile; retry");
    Refusal::busy(message).because(TErrorReason::EARLIER_FAILED)
}
