//! What `retry` and `cancel` do to letters, at the owner of the dead-letter queue.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use hqueue_json::JobSelector;
use hqueue_protocol::generated::{TErrorCode, TMessage};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use tokio::time::{Instant, timeout};

use super::cancellation::cancel;
use super::driver::PAGE_BYTES;
use super::owners::Owners;
use crate::catalog::letter_format::{self, Key, Removal};
use crate::catalog::{PendingLetters, Queue, RetryMark};
use crate::dead_letters::{Confirmation, DeadLetters, Location, store};
use crate::memory::{Budget, Tenant, cost};
use crate::partition::{MessageScanner, TopicFilter};
use crate::peer::job_calls::{ChangeLetters, ChangedLetters, LetterChange, LetterRange, Verb};
use crate::peer::{Origin, ask};
use crate::refusal::Refusal;
use crate::subscription::Recipient;

/// A call starts on no further page after this time, so that the other parts of its command fit a client's timeout of 30 s.
const TIME_LIMIT: Duration = Duration::from_secs(4);
const PEER_TIMEOUT: Duration = Duration::from_secs(20);
/// This many letters share a sync, and new dead letters wait for no more than that.
const PAGE_LETTERS: u32 = 1000;

/// One call of a command.
struct Command<'a> {
    shared: &'a DeadLetters,
    queue: &'a Queue,
    letters: &'a Queue,
    subscriber: &'a str,
}

impl DeadLetters {
    pub async fn change(&self, origin: Origin, memory: &Budget, question: ChangeLetters) -> Result<ChangedLetters, Refusal> {
        let queue = self.registry.find(question.queue.as_bytes()).await?;
        let letters = match self.locate(origin, &queue).await? {
            Location::Absent => return Ok(ChangedLetters::default()),
            Location::Local(letters) => letters,
            Location::Remote(owner) => return ask(&owner.within(PEER_TIMEOUT), question).await,
        };
        let subscriber = question.subscriber.as_deref().unwrap_or_default();
        if !matches!(question.change, LetterChange::EndRetries) {
            self.own_letters(&letters, subscriber.as_bytes()).await?;
        }
        let command = Command { shared: self, queue: &queue, letters: &letters, subscriber };
        let reserve = || async {
            let memory = timeout(TIME_LIMIT, memory.reserve(Tenant::of(queue.name.as_str()), cost::REDRIVE)).await;
            memory.map_err(|_| Refusal::busy("too many redrives and retries are running: try again"))
        };
        match question.change {
            LetterChange::One { verb, partition, id } => {
                let _memory = if verb == Verb::Retry { Some(reserve().await?) } else { None };
                let count = command.change_one(verb, Key { subscriber: subscriber.into(), partition, id }).await?;
                Ok(ChangedLetters { count: count as u64, ..ChangedLetters::default() })
            }
            LetterChange::Selected { verb, selector, is_dry_run, left } => {
                let _memory = reserve().await?;
                command.change_selected(verb, &selector, is_dry_run, left).await
            }
            LetterChange::EndRetries => {
                let mut subscribers = store::index_of(&letters)?.subscribers_with_pending();
                subscribers.retain(|name| question.subscriber.as_ref().is_none_or(|wanted| wanted == name));
                for name in subscribers {
                    let _memory = reserve().await?;
                    end_retries(&letters, &name, |_| true).await?;
                }
                Ok(ChangedLetters::default())
            }
        }
    }
}

impl Command<'_> {
    async fn change_one(&self, verb: Verb, key: Key) -> Result<usize, Refusal> {
        if verb == Verb::Cancel {
            return Ok(store::remove(self.letters, &[key], Removal::Cancelled).await?.len());
        }
        // The driver may replace the letter between the read and the write.
        while let Some(id) = store::index_of(self.letters)?.any_id_of(&key) {
            let Some(letter) = store::read_many(self.letters, &[id], PAGE_BYTES).await?.pop().flatten() else { break };
            let recipient = self.recipient().await?.ok_or_else(|| self.no_subscriber())?;
            if recipient.leaves_out(id, |name| letter_format::header(&letter, name)) {
                let name = self.subscriber;
                let text = format!(
                    "the job is not retried: it belongs to an earlier subscriber {name}, and the present one's filter excludes it"
                );
                return Err(Refusal::new(TErrorCode::WRONG_STATE, text));
            }
            if self.retry(&recipient, vec![(id, letter)]).await? > 0 {
                return Ok(1);
            } else if store::index_of(self.letters)?.any_id_of(&key) == Some(id) {
                break;
            }
        }
        Ok(0)
    }

    async fn recipient(&self) -> Result<Option<Recipient>, Refusal> {
        self.shared.recipient(self.queue.name.as_str(), self.subscriber).await
    }

    fn no_subscriber(&self) -> Refusal {
        Refusal::no_subscriber(self.queue.name.as_str(), self.subscriber)
    }

    async fn retry(&self, recipient: &Recipient, mut letters: Vec<(MessageId, TMessage)>) -> Result<usize, Refusal> {
        let dead = letters.iter().filter(|(_, letter)| RetryMark::of(letter).is_none());
        let dead: Vec<_> = dead.filter_map(|(id, letter)| Some((*id, letter_format::key(letter)?))).collect();
        let mut confirmation = Confirmation::new(&self.shared.router, self.queue, self.subscriber);
        confirmation.obtain(self.letters, dead.iter().map(|(id, key)| (*id, key)).collect()).await?;
        // The driver is about to remove these.
        letters.retain(|(_, letter)| !RetryMark::of(letter).is_some_and(RetryMark::is_cancelled));
        let mark = RetryMark { attempts: 0, crashes: 0, due_ms: RetryMark::AT_ONCE, subscriber_created: recipient.created };
        for (_, letter) in &mut letters {
            RetryMark::take(letter);
            mark.put_on(letter);
        }
        let count = store::replace(self.letters, letters).await?;
        self.shared.registry.has_retries.notify_one();
        Ok(count)
    }

    async fn change_selected(
        &self,
        verb: Verb,
        selector: &JobSelector,
        is_dry_run: bool,
        left: Option<LetterRange>,
    ) -> Result<ChangedLetters, Refusal> {
        let deadline = Instant::now() + TIME_LIMIT;
        let mut changed = ChangedLetters::default();
        let Some(LetterRange { from, to }) = self.range(verb, left)? else { return Ok(changed) };
        // A cancellation has to follow the letters that fail again meanwhile.
        let end = if verb == Verb::Cancel { MessageId::MAX } else { to };
        let mut scanner = MessageScanner::new(Arc::clone(&self.letters.store), 0, TopicFilter::default(), from, end);
        let mut retried_since = HashSet::new();
        loop {
            scanner.fill_cold(PAGE_LETTERS, PAGE_BYTES).await?;
            let slices = scanner.take(PAGE_LETTERS, PAGE_BYTES)?;
            let Some(last) = slices.last().map(|slice| slice.last) else { return Ok(changed) };
            let stored = slices.iter().flat_map(StoredSlice::messages).flatten();
            let selected = stored.filter(|letter| {
                let origin =
                    letter_format::origin(|name| letter.header(name)).filter(|_| letter.topic == self.subscriber.as_bytes());
                retried_since.extend(origin.filter(|_| is_retried_since(letter, to)));
                origin.is_some_and(|origin| !retried_since.contains(&origin)) && self.selects(verb, selector, letter)
            });
            let mut letters: Vec<_> =
                selected.filter_map(|letter| Some((letter.id, letter_format::decode(&letter).ok()?))).collect();
            let recipient = if verb == Verb::Retry && !letters.is_empty() { self.recipient().await? } else { None };
            if let Some(recipient) = &recipient {
                let left_out =
                    letters.extract_if(.., |(id, letter)| recipient.leaves_out(*id, |name| letter_format::header(letter, name)));
                changed.left_out += left_out.count() as u64;
            }
            let errors = letters.iter().map(|(_, letter)| letter_format::attempts_and_error(letter).1);
            changed.set_aside += errors.filter(|error| letter_format::is_set_aside(error)).count() as u64;
            let count = match verb {
                _ if is_dry_run || letters.is_empty() => letters.len(),
                Verb::Retry => self.retry(&recipient.ok_or_else(|| self.no_subscriber())?, letters).await?,
                Verb::Cancel => self.cancel(letters).await?,
            };
            changed.count += count as u64;
            // The next call would not know which of the later letters follow a later retry.
            if Instant::now() >= deadline && retried_since.is_empty() {
                return Ok(ChangedLetters { left: Some(LetterRange { from: last.successor(), to }), ..changed });
            }
            tokio::task::yield_now().await;
        }
    }

    /// The range ends after the last letter that existed at the command's first call.
    fn range(&self, verb: Verb, left: Option<LetterRange>) -> Result<Option<LetterRange>, Refusal> {
        let index = store::index_of(self.letters)?;
        let end = self.letters.store.committed(0)?.last.map_or(MessageId::MIN, MessageId::successor);
        let oldest = |pending: &mut PendingLetters| pending.iter_from(MessageId::MIN).map(|(_, letter)| letter.id).min();
        let pending = index.with_pending(self.subscriber, oldest).flatten();
        Ok(match verb {
            Verb::Cancel => pending.map(|from| left.unwrap_or(LetterRange { from, to: end })),
            Verb::Retry => {
                let from = pending.into_iter().chain(index.oldest(self.subscriber)).min();
                left.or(from.map(|from| LetterRange { from, to: end }))
            }
        })
    }

    /// A cancellation takes the pending letters. A retry takes the others, and the pending ones that wait for another attempt.
    fn selects(&self, verb: Verb, selector: &JobSelector, letter: &StoredMessage<'_>) -> bool {
        let Some((partition, id)) = letter_format::origin(|name| letter.header(name)) else { return false };
        let Some(index) = &self.letters.letters else { return false };
        let mark =
            index.with_pending(self.subscriber, |pending| pending.get((partition, id))).flatten().map(|pending| pending.mark);
        let is_in_state = match verb {
            _ if mark.is_some_and(RetryMark::is_cancelled) => false,
            Verb::Cancel => mark.is_some(),
            Verb::Retry => mark.is_none_or(|mark| mark.attempts > 0 || mark.due_ms > self.letters.store.now().earliest_ms),
        };
        let key = Key { subscriber: self.subscriber.into(), partition, id };
        is_in_state
            && selector.matches(letter.header(letter_format::TOPIC).unwrap_or_default(), letter.header(KEY_HEADER))
            && index.any_id_of(&key) == Some(letter.id)
    }

    async fn cancel(&self, letters: Vec<(MessageId, TMessage)>) -> Result<usize, Refusal> {
        let count = cancel(&Owners::new(&self.shared.router, self.subscriber), self.queue, self.letters, letters).await;
        self.shared.registry.has_retries.notify_one();
        count
    }
}

/// Whether a `retry` has stored this letter at or after `start`. The copies that follow an attempt have a due time.
fn is_retried_since(letter: &StoredMessage<'_>, start: MessageId) -> bool {
    letter.id >= start && RetryMark::read(|name| letter.header(name)).is_some_and(|mark| mark.due_ms == RetryMark::AT_ONCE)
}

/// Makes ordinary letters of a subscriber's pending ones that have such an id.
pub(super) async fn end_retries(letters: &Queue, subscriber: &str, is_wanted: impl Fn(MessageId) -> bool) -> Result<(), Refusal> {
    let list = |pending: &mut PendingLetters| {
        let uncancelled = pending.iter_from(MessageId::MIN).filter(|(_, letter)| !letter.mark.is_cancelled());
        uncancelled.map(|(_, letter)| letter.id).collect::<Vec<_>>()
    };
    let mut ids = store::index_of(letters)?.with_pending(subscriber, list).unwrap_or_default();
    ids.retain(|id| is_wanted(*id));
    ids.sort_unstable();
    let mut left = ids.as_slice();
    while !left.is_empty() {
        let page = left.get(..PAGE_LETTERS as usize).unwrap_or(left);
        let found = store::read_many(letters, page, PAGE_BYTES).await?;
        left = left.get(found.len()..).unwrap_or_default();
        let mut copies: Vec<_> = page.iter().zip(found).filter_map(|(id, letter)| Some((*id, letter?))).collect();
        for (_, letter) in &mut copies {
            RetryMark::take(letter);
        }
        store::replace(letters, copies).await?;
    }
    Ok(())
}
