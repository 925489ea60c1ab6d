//! The task that runs one subscriber's retries. It works in cycles: it fills its window, offers it, and stores what has ended.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::JobId;
use hqueue_protocol::generated::TMessage;
use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::HEADER;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::Subject;
use super::cancellation::remove_unless_running;
use super::owners::Owners;
use super::window::{Stage, Window};
use crate::catalog::letter_format::{self, Key, Origin, Removal, dead_letter_queue};
use crate::catalog::{PendingLetters, Queue, RetryMark};
use crate::dead_letters::offers::slice_of;
use crate::dead_letters::{DeadLetters, store};
use crate::memory::{Budget, Tenant, cost};
use crate::peer::job_calls::{AttemptEnding, Attempted, OfferedAttempt};
use crate::problem::redaction::redacted;
use crate::refusal::Refusal;
use crate::wire::to_i64;

/// The pause between two cycles is this short while attempts keep ending, so that the workers do not run dry.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
/// It grows to this while jobs run or wait for a worker.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// While all jobs wait for their due times, the clock is read this often, because timers do not follow its steps.
const MAX_SLEEP: Duration = Duration::from_secs(10);
/// A cycle reads this much to offer, and as much to replace. It makes a few copies of either, within [`cost::REDRIVE`].
pub(super) const PAGE_BYTES: usize = 1 << 20;
/// Offers have to be renewed even while redrives have all the memory.
const MEMORY_PATIENCE: Duration = Duration::from_secs(1);
/// A shorter wait that is no attempt is kept only in memory. Otherwise a job that is often deferred would fill the disk with copies.
const MIN_STORED_WAIT: Duration = Duration::from_secs(3600);
/// A pending letter becomes an ordinary one when this part of its TTL is left, so that it does not expire unseen.
const EXPIRY_FRACTION: i64 = 10;
/// Looking for those takes a pass over the index.
const EXPIRY_CHECK: Duration = Duration::from_secs(5);

pub(super) struct Driver<'a> {
    shared: &'a DeadLetters,
    memory: &'a Budget,
    queue: &'a str,
    subscriber: &'a str,
    owners: Owners<'a>,
    window: Window,
    /// The cancelled letters whose attempts were running.
    cancelled: Vec<Origin>,
    next_due_ms: Option<i64>,
    next_expiry_check: Instant,
}

impl<'a> Driver<'a> {
    pub fn new(shared: &'a DeadLetters, memory: &'a Budget, (queue, subscriber): &'a Subject) -> Self {
        let owners = Owners::new(&shared.router, subscriber);
        let window = Window::default();
        Self {
            shared,
            memory,
            queue,
            subscriber,
            owners,
            window,
            cancelled: Vec::new(),
            next_due_ms: None,
            next_expiry_check: Instant::now(),
        }
    }

    /// Returns when no letter is pending, or the dead-letter queue has another owner.
    pub async fn run(mut self, wakeup: &Notify) {
        let mut pause = SHORTEST_PAUSE;
        let mut has_failed = false;
        while let Some(letters) = self.fill() {
            let result = self.cycle(&letters).await;
            if let Err(refusal) = &result
                && !has_failed
            {
                tracing::info!(queue = self.queue, subscriber = self.subscriber, "retried jobs have to wait: {refusal}");
            }
            has_failed = result.is_err();
            pause = if matches!(result, Ok(true)) { SHORTEST_PAUSE } else { LONGEST_PAUSE.min(2 * pause) };
            let due_in =
                self.next_due_ms.map(|due_ms| due_ms.saturating_sub(letters.store.now().earliest_ms).try_into().unwrap_or(0));
            let longest =
                if self.window.is_active() || !self.cancelled.is_empty() || pause == SHORTEST_PAUSE { pause } else { MAX_SLEEP };
            let wait = due_in.map_or(longest, Duration::from_millis).clamp(SHORTEST_PAUSE, longest);
            drop(letters);
            if timeout(wait, wakeup.notified()).await.is_ok() {
                pause = SHORTEST_PAUSE;
            }
        }
    }

    /// Returns the dead-letter queue, unless the task has to end.
    fn fill(&mut self) -> Option<Arc<Queue>> {
        let letters = self.shared.registry.get(dead_letter_queue(self.queue).as_bytes()).filter(|letters| letters.owns(0))?;
        let now_ms = letters.store.now().earliest_ms;
        self.next_due_ms = letters.letters.as_ref()?.with_pending(self.subscriber, |pending| {
            self.cancelled = pending.cancelled().collect();
            self.window.follow(pending);
            self.window.fill(pending, now_ms, Instant::now())
        })?;
        Some(letters)
    }

    /// Returns whether an attempt has ended.
    async fn cycle(&mut self, letters: &Queue) -> Result<bool, Refusal> {
        let queue = self.shared.registry.find(self.queue.as_bytes()).await?;
        let unsent = self.ids_where(|stage| matches!(stage, Stage::Unsent(at) if *at <= Instant::now()));
        let memory = if unsent.is_empty() { None } else { self.reserve().await };
        let mut offers = if memory.is_some() { self.read_offers(&queue, letters, &unsent).await } else { Ok(Vec::new()) };
        let mut all = offers.as_mut().map(std::mem::take).unwrap_or_default();
        let offered = self.window.places.iter().filter(|(_, place)| matches!(place.stage, Stage::Offered { .. }));
        all.extend(offered.filter_map(|(origin, _)| self.offer(*origin, Bytes::new())));
        // A cancellation may have come during the reads.
        let is_pending = |pending: &mut PendingLetters| {
            all.retain(|offer| pending.get((offer.partition, offer.id)).is_some_and(|letter| !letter.mark.is_cancelled()));
        };
        if store::index_of(letters)?.with_pending(self.subscriber, is_pending).is_none() || !letters.owns(0) {
            return Ok(true);
        }
        all.sort_unstable_by_key(|offer| offer.id);
        let (answers, offered) = self.owners.offer(&queue, all).await;
        // The room of a deferred key can be filled at once.
        let has_room = answers.iter().any(|(_, answer)| matches!(answer, Attempted::Ended(ending) if ending.is_key_waiting));
        for (origin, answer) in answers {
            self.window.apply(origin, answer, Instant::now());
        }
        drop(memory);
        let has_accepted = self.remove_accepted(letters).await?;
        let has_postponed = self.postpone(letters)?;
        let has_ended = self.replace_ended(letters).await?;
        self.end_expiring(letters).await?;
        if !self.cancelled.is_empty() {
            let keys = self.cancelled.iter().map(|origin| self.key(*origin)).collect();
            remove_unless_running(&self.owners, &queue, letters, keys).await?;
        }
        offers.and(offered).map(|()| has_room || has_accepted || has_postponed || has_ended)
    }

    async fn reserve(&self) -> Option<impl Sized + use<>> {
        timeout(MEMORY_PATIENCE, self.memory.reserve(Tenant::of(self.queue), cost::REDRIVE)).await.ok()
    }

    /// The letters of the window in such a stage, in the order in which they are stored.
    fn ids_where(&self, is_wanted: impl Fn(&Stage) -> bool) -> Vec<(MessageId, Origin)> {
        let places = self.window.places.iter().filter(|(_, place)| is_wanted(&place.stage));
        let mut ids: Vec<_> = places.map(|(origin, place)| (place.letter.id, *origin)).collect();
        ids.sort_unstable();
        ids
    }

    fn offer(&self, origin @ (partition, id): Origin, stored: Bytes) -> Option<OfferedAttempt> {
        let letter = self.window.places.get(&origin)?.letter;
        let RetryMark { attempts, crashes, .. } = letter.mark;
        Some(OfferedAttempt { partition, id, letter: letter.id, attempts, waits: letter.waits, crashes, stored })
    }

    fn key(&self, (partition, id): Origin) -> Key {
        Key { subscriber: self.subscriber.into(), partition, id }
    }

    /// Reads the first of these letters. One that has expired or is damaged stays in the window until the index drops it.
    async fn read(
        &mut self,
        letters: &Queue,
        wanted: &[(MessageId, Origin)],
    ) -> Result<Vec<(MessageId, Origin, TMessage)>, Refusal> {
        let ids: Vec<_> = wanted.iter().map(|(id, _)| *id).collect();
        let mut found = Vec::new();
        for (&(id, origin), letter) in wanted.iter().zip(store::read_many(letters, &ids, PAGE_BYTES).await?) {
            match (letter, self.window.places.get_mut(&origin)) {
                (Some(letter), _) => found.push((id, origin, letter)),
                (None, Some(place)) => place.stage = Stage::Unsent(Instant::now() + MAX_SLEEP),
                (None, None) => {}
            }
        }
        Ok(found)
    }

    /// A letter whose subscriber has been deleted becomes an ordinary one instead.
    async fn read_offers(
        &mut self,
        queue: &Queue,
        letters: &Queue,
        unsent: &[(MessageId, Origin)],
    ) -> Result<Vec<OfferedAttempt>, Refusal> {
        let mut created =
            queue.subscription(self.subscriber).ok().and_then(|subscription| subscription.reporter().calls.created());
        let found = self.read(letters, unsent).await?;
        if found.iter().any(|(.., letter)| RetryMark::of(letter).map(|mark| mark.subscriber_created) != created) {
            // This broker may be behind the one that has stored the letter.
            created = self.shared.recipient(self.queue, self.subscriber).await?.map(|recipient| recipient.created);
        }
        let mut offers = Vec::new();
        let mut orphans = Vec::new();
        for (id, origin, mut letter) in found {
            if RetryMark::take(&mut letter).map(|mark| mark.subscriber_created) != created {
                orphans.push((id, letter));
            } else if let Some(slice) = slice_of(origin.0, vec![letter_format::original(letter, &self.key(origin))])? {
                offers.extend(self.offer(origin, slice.bytes));
            }
        }
        store::replace(letters, orphans).await?;
        Ok(offers)
    }

    async fn remove_accepted(&self, letters: &Queue) -> Result<bool, Refusal> {
        let keys: Vec<_> =
            self.ids_where(|stage| *stage == Stage::Accepted).into_iter().map(|(_, origin)| self.key(origin)).collect();
        if !keys.is_empty() {
            store::remove(letters, &keys, Removal::Accepted).await?;
        }
        Ok(!keys.is_empty())
    }

    fn postpone(&mut self, letters: &Queue) -> Result<bool, Refusal> {
        let now_ms = letters.store.now().earliest_ms;
        let offered = self.window.places.len();
        store::index_of(letters)?.with_pending(self.subscriber, |pending| {
            self.window.places.retain(|origin, place| match place.stage {
                Stage::Ended(AttemptEnding { is_attempt: false, wait: Some(wait), crashes, .. })
                    if wait < MIN_STORED_WAIT && crashes <= place.letter.mark.crashes =>
                {
                    // A command may have replaced the letter, so that it runs now.
                    if pending.get(*origin).is_some_and(|letter| letter.id == place.letter.id) {
                        pending.postpone(*origin, now_ms.saturating_add(to_i64(wait.as_millis())));
                    }
                    false
                }
                _ => true,
            });
        });
        Ok(self.window.places.len() < offered)
    }

    async fn replace_ended(&mut self, letters: &Queue) -> Result<bool, Refusal> {
        let ended = self.ids_where(|stage| matches!(stage, Stage::Ended(_)));
        if ended.is_empty() {
            return Ok(false);
        }
        let Some(_memory) = self.reserve().await else { return Ok(false) };
        let mut copies = Vec::new();
        let mut dead = Vec::new();
        for (id, origin, mut letter) in self.read(letters, &ended).await? {
            let Some(Stage::Ended(ending)) = self.window.places.get(&origin).map(|place| &place.stage) else { continue };
            apply_ending(&mut letter, ending, letters.store.now().earliest_ms);
            if ending.wait.is_none() {
                let stamp = letter.headers.as_ref().and_then(|headers| headers.get(HEADER));
                let job_id = JobId::of_message(origin.0, origin.1, stamp.map(Vec::as_slice));
                dead.push((origin, job_id, letter_format::attempts_and_error(&letter)));
            }
            copies.push((id, letter));
        }
        store::replace(letters, copies).await?;
        for ((partition, id), job_id, (attempts, error)) in dead {
            let (queue, subscriber) = (self.queue, self.subscriber);
            let error = redacted(&error);
            tracing::warn!(
                queue, subscriber, partition, %id, attempts, count = 1, event = "dead_lettered", %job_id,
                "dead-lettered: {error}"
            );
        }
        Ok(true)
    }

    async fn end_expiring(&mut self, letters: &Queue) -> Result<(), Refusal> {
        if Instant::now() < self.next_expiry_check {
            return Ok(());
        }
        let ttl_ms = letters.record().0.ttl_seconds.saturating_mul(1000);
        let stored_before = letters.store.now().latest_ms.saturating_sub(ttl_ms - ttl_ms / EXPIRY_FRACTION);
        let is_expiring = |id: MessageId| id.timestamp < stored_before;
        let has_expiring =
            |pending: &mut PendingLetters| pending.iter_from(MessageId::MIN).any(|(_, letter)| is_expiring(letter.id));
        if store::index_of(letters)?.with_pending(self.subscriber, has_expiring) == Some(true) {
            let Some(_memory) = self.reserve().await else { return Ok(()) };
            super::commands::end_retries(letters, self.subscriber, is_expiring).await?;
        }
        self.next_expiry_check = Instant::now() + EXPIRY_CHECK;
        Ok(())
    }
}

/// Turns a pending letter into the one that follows an attempt.
fn apply_ending(letter: &mut TMessage, ending: &AttemptEnding, now_ms: i64) {
    let Some(mark) = RetryMark::take(letter) else { return };
    if ending.is_attempt || ending.wait.is_none() {
        letter_format::add_failure(letter, &ending.error, ending.trace.as_deref());
    }
    if let Some(wait) = ending.wait {
        let attempts = mark.attempts.saturating_add(ending.is_attempt.into());
        let crashes = mark.crashes.max(ending.crashes);
        RetryMark { attempts, crashes, due_ms: now_ms.saturating_add(to_i64(wait.as_millis())), ..mark }.put_on(letter);
    }
}
