//! `skip --interrupt` in one partition.
//!
//! 1. The messages are condemned: they become dead letters unless a call in flight consumes them.
//! 2. The record is stored, with the checkpoint that names it, so that a crash cannot run them again.
//! 3. Their senders find the calls in `Cancellations`, cancel them, and give back the other messages without an attempt.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Event, Occasion, Rows, Target, Whereabouts};
use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::stored::StoredMessage;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use super::Commands;
use super::by_message::{KeyUnskippable, READ_WAIT, SKIP_WAIT};
use super::cancellation::Cancellation;
use crate::subscription::worker::progress::keeper::Keeper;
use crate::subscription::worker::read::ahead;
use crate::subscription::worker::state::WorkerState;

/// Spares a store that is failing.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// See `TInterrupted`. Its JSON is sent between brokers.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Interrupted {
    pub messages: u64,
    pub running: u64,
    pub remaining: u64,
}

/// Why no handler was cancelled.
#[derive(Debug)]
pub enum Uninterrupted {
    Unskippable(KeyUnskippable),

    /// The messages are condemned, but a restart would forget that.
    NotStored(String),
}

impl From<KeyUnskippable> for Uninterrupted {
    fn from(why: KeyUnskippable) -> Self {
        Self::Unskippable(why)
    }
}

impl Commands<'_> {
    /// Dead-letters an unfinished message, and cancels its call.
    pub async fn interrupt(&self, message: &StoredMessage<'_>, is_dry_run: bool) -> Result<Interrupted, Uninterrupted> {
        if !self.0.context.can_dead_letter() {
            return Err(KeyUnskippable::NoDeadLetterQueue.into());
        }
        let target = Target::Message(message.id);
        let Some(cancellation) = self.condemn(message, is_dry_run).await? else { return Ok(Interrupted::default()) };
        if is_dry_run {
            return Ok(self.preview(target, 1));
        }
        let remaining = |state: &WorkerState| u64::from(state.delivery.details().whereabouts(message) == Whereabouts::InLane);
        self.cancel(target, 1, &cancellation, remaining).await
    }

    /// Like [`skip_key`](Self::skip_key), and cancels the calls of the key, including those of a redrive.
    pub async fn interrupt_key(&self, key: &[u8], is_dry_run: bool) -> Result<Interrupted, Uninterrupted> {
        let target = Target::Key(key);
        let ordinary = self.condemn_key(key, is_dry_run).await?;
        let messages = ordinary + self.0.lock().delivery.details().redriven_of_key(key);
        if is_dry_run {
            return Ok(self.preview(target, messages));
        } else if messages == 0 {
            return Ok(Interrupted::default());
        }
        let cancellation = self.0.update(|state| {
            state.handle(Event::SkipRedriven(key));
            state.commands.cancellations.begin(state.delivery.running(target))
        });
        self.cancel(target, messages, &cancellation, |state| state.delivery.details().dead_of_key(key)).await
    }

    fn preview(&self, target: Target<'_>, messages: u64) -> Interrupted {
        let running = self.0.lock().delivery.running(target).len() as u64;
        Interrupted { messages, running: running.min(messages), remaining: messages }
    }

    /// Finds the message in memory, the record or the log. Returns `None` if it is finished.
    pub(super) async fn condemn(
        &self,
        message: &StoredMessage<'_>,
        is_dry_run: bool,
    ) -> Result<Option<Arc<Mutex<Cancellation>>>, Uninterrupted> {
        let worker = self.0;
        let deadline = Instant::now() + READ_WAIT;
        while Instant::now() < deadline {
            let mut keeper = Keeper::new(worker).await;
            keeper.load(Rows::Of { ids: &[message.id], message: Some(message) }).await.ok_or(KeyUnskippable::NotYet)?;
            let (mut found, mut cancellation) = worker.update(|state| try_condemn(state, message, is_dry_run))?;
            // The keeper is held, so nothing that is loaded is evicted again.
            while found == Whereabouts::InRecord && !is_dry_run && Instant::now() < deadline {
                keeper.load(Rows::Needed).await.ok_or(KeyUnskippable::NotYet)?;
                tokio::task::yield_now().await;
                (found, cancellation) = worker.update(|state| try_condemn(state, message, false))?;
            }
            if found == Whereabouts::AwaitsWrite && !is_dry_run {
                keeper.write(Occasion::Final).await.ok_or(KeyUnskippable::NotYet)?;
                tokio::task::yield_now().await;
                continue;
            }
            drop(keeper);
            match found {
                Whereabouts::Finished => return Ok(None),
                Whereabouts::InLane => return Ok(Some(cancellation)),
                Whereabouts::InRecord | Whereabouts::AwaitsWrite if is_dry_run => return Ok(Some(cancellation)),

                _ => {}
            }
            let key = message.header(KEY_HEADER).unwrap_or_default();
            ahead::collect(worker, Some(key), message.id, deadline).await.map_err(KeyUnskippable::from)?;
            let is_sorted = |state: &WorkerState| state.delivery.details().whereabouts(message) != Whereabouts::Unsorted;
            timeout_at(deadline, worker.until(is_sorted)).await.map_err(|_| KeyUnskippable::NotYet)?;
        }
        Err(KeyUnskippable::NotYet.into())
    }

    /// Stores the command, lets the senders cancel its calls, and waits a while for the dead letters.
    async fn cancel(
        &self,
        target: Target<'_>,
        messages: u64,
        cancellation: &Mutex<Cancellation>,
        remaining: impl Fn(&WorkerState) -> u64,
    ) -> Result<Interrupted, Uninterrupted> {
        let worker = self.0;
        let deadline = Instant::now() + SKIP_WAIT;
        let in_calls = {
            let begun = cancellation.lock();
            begun.running.len() as u64 + begun.consumed + begun.unstarted
        };
        while !self.store(target).await {
            if timeout_at(deadline, sleep(RETRY_DELAY)).await.is_err() {
                let failure = worker.lock().progress.failure().map(|failure| format!("its record of waiting messages {failure}"));
                return Err(Uninterrupted::NotStored(failure.unwrap_or_else(|| "its checkpoint is not stored".to_owned())));
            }
        }
        self.recall(cancellation);
        let running = || cancellation.lock().running.len() as u64;
        // The command reports what remains at the deadline.
        let _ = timeout_at(deadline, worker.until(|state| running() == 0 && remaining(state) == 0)).await;
        worker.context.checkpoints.write_now(worker).await;
        let remaining = remaining(&worker.lock()).max(running());
        let Cancellation { consumed, unstarted, .. } = *cancellation.lock();
        let messages = messages.saturating_sub(consumed);
        Ok(Interrupted { messages, running: in_calls.saturating_sub(consumed + unstarted), remaining: remaining.min(messages) })
    }

    /// Tells the senders to cancel its calls, which requires that a restart would not repeat them.
    pub(super) fn recall(&self, cancellation: &Mutex<Cancellation>) {
        let _state = self.0.lock();
        cancellation.lock().is_durable = true;
    }

    /// Returns whether a restart would find the target condemned.
    async fn store(&self, target: Target<'_>) -> bool {
        let worker = self.0;
        worker.context.checkpoints.write_now(worker).await;
        let commit = {
            let state = worker.lock();
            let is_unstored = state.delivery.running(target).iter().any(|message| message.is_condemned && !message.is_stored);
            if is_unstored || state.progress.has_failed_to_write() {
                return false;
            }
            state.checkpoint.commit(state.checkpoint.current().id)
        };
        // Other calls keep changing the checkpoint, so only a write that begins now shows that the node names the record.
        worker.context.checkpoints.write_now(worker).await;
        worker.state.checkpoint().is_stored(commit)
    }
}

/// The cancellation begins under the same lock, so that it sees whether the message finishes first.
fn try_condemn(
    state: &mut WorkerState,
    message: &StoredMessage<'_>,
    is_dry_run: bool,
) -> Result<(Whereabouts, Arc<Mutex<Cancellation>>), KeyUnskippable> {
    if state.is_closed() || !state.delivery.report().phase.uses_record() {
        return Err(KeyUnskippable::NotYet);
    }
    let found = state.delivery.details().whereabouts(message);
    if is_dry_run {
        return Ok((found, Arc::default()));
    }
    state.handle(Event::Interrupt(message));
    let running = state.delivery.running(Target::Message(message.id));
    Ok((found, state.commands.cancellations.begin(running)))
}
