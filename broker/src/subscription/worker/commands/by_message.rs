//! An operator's commands about single messages and keys of one partition.

use std::time::Duration;

use hqueue_delivery::{Event, KeyPage, Need, Occasion, Rows};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::Commands;
use crate::subscription::report::Standing;
use crate::subscription::worker::progress::keeper::Keeper;
use crate::subscription::worker::read::ahead::{self, Unread};

pub(super) const SKIP_WAIT: Duration = Duration::from_secs(8);
/// Together with the wait for the letters, this stays below a client's timeout of 30 s.
pub(super) const READ_WAIT: Duration = Duration::from_secs(15);

/// Why a message was not dead-lettered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unskippable {
    NothingBlocks,
    /// This message blocks the partition, and not the expected one.
    Other(MessageId),
    /// The subscriber reads a dead-letter queue.
    NoDeadLetterQueue,
    NotStored(String),
}

/// Why the messages of a key or a task were not dead-lettered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyUnskippable {
    /// The subscriber does not have key ordering.
    NotKeyed,
    NoDeadLetterQueue,
    /// `--max-span` keeps some messages from being read.
    SpanIsFull,
    /// The partition is still being read, or its record is unavailable. Asking again continues the work.
    NotYet,
    /// The checkpoint has no room for another unfinished skip.
    TooManySkips,
    /// The skip applies, but a restart would forget it.
    NotStored,
}

impl From<Unread> for KeyUnskippable {
    fn from(why: Unread) -> Self {
        match why {
            Unread::SpanIsFull => Self::SpanIsFull,
            Unread::TimedOut => Self::NotYet,
        }
    }
}

/// The messages of a key that [`Commands::skip_key`] applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SkippedKey {
    pub messages: u64,
    /// How many of them are not stored as dead letters yet. The broker goes on with those, also after a restart.
    pub remaining: u64,
}

impl Commands<'_> {
    /// The delivery status of a message, for which its lane is loaded.
    pub async fn standing(&self, id: MessageId, message: Option<&StoredMessage<'_>>) -> Standing {
        let mut keeper = Keeper::new(self.0).await;
        let is_loaded = Box::pin(keeper.load(Rows::Of { ids: &[id], message })).await.is_some();
        self.0.lock().standing(id, message, is_loaded, Instant::now())
    }

    /// Dead-letters the oldest message that has failed or was deferred. An `expected` message must be that one, or be blocked.
    pub async fn skip(&self, expected: Option<MessageId>) -> Result<MessageId, Unskippable> {
        let worker = self.0;
        let (requester, reply) = oneshot::channel();
        let mut keeper = Keeper::new(worker).await;
        keeper.load(Rows::Of { ids: expected.as_slice(), message: None }).await;
        let id = worker.update(|state| {
            let id = state.delivery.details().skippable(expected).ok_or(Unskippable::NothingBlocks)?;
            if state.is_closed() {
                return Err(Unskippable::NothingBlocks);
            } else if !worker.context.can_dead_letter() {
                return Err(Unskippable::NoDeadLetterQueue);
            } else if expected.is_some_and(|expected| expected != id) {
                return Err(Unskippable::Other(id));
            }
            state.handle(Event::Skip(id));
            state.letters.watch_skip(id, requester);
            Ok(id)
        })?;
        drop(keeper);
        let reason = match timeout(SKIP_WAIT, reply).await {
            Ok(Ok(result)) => return result.map(|()| id).map_err(Unskippable::NotStored),
            Ok(Err(_)) if self.standing(id, None).await.is_finished => return Err(Unskippable::NothingBlocks),
            Ok(Err(_)) => "another command or a handover came in between",
            Err(_) if !worker.lock().calls().is_empty() => "it is in a call, and is dead-lettered unless that call consumes it",
            Err(_) => "the dead-letter queue is slow; the broker keeps trying",
        };
        Err(Unskippable::NotStored(reason.to_owned()))
    }

    /// Dead-letters every unfinished message that a key has now, except for those that a call in flight consumes.
    pub async fn skip_key(&self, key: &[u8], is_dry_run: bool) -> Result<SkippedKey, KeyUnskippable> {
        let messages = self.condemn_key(key, is_dry_run).await?;
        if is_dry_run {
            return Ok(SkippedKey { messages, remaining: messages });
        }
        let remaining = || self.0.lock().delivery.details().dead_of_key(key);
        self.0.command_signal.wait_until(Instant::now() + SKIP_WAIT, || remaining() == 0).await;
        Ok(SkippedKey { messages, remaining: remaining() })
    }

    /// The same without waiting for the letters. Returns the number of messages.
    pub(super) async fn condemn_key(&self, key: &[u8], is_dry_run: bool) -> Result<u64, KeyUnskippable> {
        let worker = self.0;
        let context = &self.0.context;
        if context.options().ordering != hqueue_metadata::Ordering::Key {
            return Err(KeyUnskippable::NotKeyed);
        } else if !context.can_dead_letter() {
            return Err(KeyUnskippable::NoDeadLetterQueue);
        }
        let last = context.store.committed(worker.partition()).map_err(|_| KeyUnskippable::NotYet)?.last;
        ahead::collect(worker, Some(key), last.unwrap_or(MessageId::MIN), Instant::now() + READ_WAIT).await?;
        let command = |page| (!is_dry_run).then_some(Event::SkipKey(page));
        let (messages, _) = self.visit_key(key, command).await.ok_or(KeyUnskippable::NotYet)?;
        Ok(messages)
    }

    /// Ends a message's wait, and returns whether it had one. Returns `None` if its lane cannot be found yet.
    pub async fn resume_message(&self, message: &StoredMessage<'_>) -> Option<bool> {
        let mut keeper = Keeper::new(self.0).await;
        keeper.load(Rows::Of { ids: &[message.id], message: Some(message) }).await?;
        self.0.update(|state| {
            let is_waiting = state.delivery.details().is_waiting(message.id);
            if state.is_closed() || !(is_waiting || state.delivery.report().phase.reads()) {
                return None;
            }
            state.handle(Event::ResumeMessage(message.id));
            Some(is_waiting)
        })
    }

    /// Ends a key's waits, and returns how many it had. Returns `None` if its lanes cannot be found yet.
    pub async fn resume_key(&self, key: &[u8]) -> Option<u64> {
        let (_, waits) = self.visit_key(key, |page| Some(Event::ResumeKey(page))).await?;
        Some(waits)
    }

    /// Applies a command to all lanes of a key, a page at a time. Returns how many messages and waits they had.
    async fn visit_key<'k>(&self, key: &'k [u8], command: impl Fn(KeyPage<'k>) -> Option<Event<'k>>) -> Option<(u64, u64)> {
        let mut messages = 0;
        let mut waits = 0;
        let mut page = KeyPage::first(key);
        loop {
            let mut keeper = Keeper::new(self.0).await;
            keeper.load(Rows::Key(page)).await?;
            let backlog = self.0.update(|state| {
                if state.is_closed() || !state.delivery.report().phase.reads() {
                    return None;
                }
                let backlog = state.delivery.details().key(page);
                if let Some(event) = command(page) {
                    state.handle(event);
                }
                Some(backlog)
            })?;
            messages += backlog.messages;
            waits += backlog.waits;
            match backlog.next {
                Some(next) => page = next,
                None => return Some((messages, waits)),
            }
            if self.0.lock().delivery.needs(Need::Eviction) {
                keeper.write(Occasion::Memory).await?;
            }
        }
    }

    /// The id up to which a new filter would not apply, because those messages are finished, excluded or being delivered.
    pub fn passed(&self) -> MessageId {
        self.0.lock().delivery.filter_boundary()
    }
}
