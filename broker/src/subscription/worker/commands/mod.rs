//! Carries out an operator's commands about the messages of one partition, such as `skip`, `resume`, `jobs` and a redrive.
//!
//! A command's message can be in memory, only in the record, or still unread. It has to be brought into memory before
//! `Delivery` can act on it. Delivery continues meanwhile, memory stays bounded, and every wait ends before a client's timeout of 30 s.
//! A command cancels a running handler only after a restart can no longer run that job again.
//!
//! For example, `skip --task mail` arrives in `by_task`. It counts the matching jobs with an `inventory`, and stores the selection in the
//! checkpoint, so that none of them is sent from then on. `sweeper` then makes dead letters of them in the background, a page at a time.
//!
//! `by_id` stores a job's id as `by_task` stores a selection, and `stopped_ids` sweeps those jobs. Both can also interrupt running handlers,
//! whose calls `cancellation` follows. `by_message` skips a blocking message or ends its wait, and `redrive` sends a message once more.
//! `retry` offers the attempts of dead jobs. `jobs` and `candidates` list jobs, and `unfinished` says what
//! a seek would drop.

pub mod by_id;
pub mod by_message;
pub mod by_task;
mod cancellation;
mod candidates;
pub mod inventory;
pub mod jobs;
pub mod redrive;
mod retry;
pub mod stopped_ids;
pub mod sweeper;
pub mod unfinished;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use hqueue_delivery::{CallId, Delivery, Event, Selection};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use self::cancellation::Cancellations;
use self::stopped_ids::StoppedIds;
use super::subscription_worker::SubscriptionWorker;

/// The commands about single messages.
#[derive(Debug)]
pub struct Commands<'a>(pub &'a Arc<SubscriptionWorker>);

#[derive(Debug)]
pub struct CommandState {
    sweeping: Sweeping,
    cancellations: Cancellations,
    stopped_ids: StoppedIds,
}

/// The state of the task in `sweeper`.
#[derive(Debug)]
struct Sweeping {
    /// There is a selection for which it has not started.
    is_due: bool,
    is_running: bool,
    completed: Completed,
    /// The calls with cancelled jobs that it has left alone. It runs again when one of them has changed.
    awaited_calls: BTreeSet<CallId>,
}

/// The selections that have no unfinished job left, and can make room for others.
#[derive(Debug, Default)]
struct Completed {
    skips: Vec<Selection>,
    cancels: Vec<Selection>,
}

impl Sweeping {
    #[inline]
    fn observe(&mut self, event: &Event<'_>) {
        match event {
            Event::Completed { call, .. } | Event::Kept { call, .. } => self.is_due |= self.awaited_calls.remove(call),
            // These can make a job unfinished again.
            Event::Seek(..) | Event::Replay(_) | Event::RecordLost => self.completed = Completed::default(),
            _ => {}
        }
    }
}

/// Wakes the commands that wait for redriven messages or for dead letters.
#[derive(Debug, Default)]
pub struct CommandSignal(Notify);

impl CommandState {
    pub fn new(delivery: &Delivery) -> Self {
        let details = delivery.details();
        let is_due = !(details.skips().is_empty() && details.cancels().is_empty());
        let sweeping = Sweeping { is_due, is_running: false, completed: Completed::default(), awaited_calls: BTreeSet::new() };
        Self { sweeping, cancellations: Cancellations::default(), stopped_ids: StoppedIds::new(delivery) }
    }

    pub const fn can_rest(&self) -> bool {
        !self.sweeping.is_running && self.stopped_ids.can_rest()
    }

    /// Whether an operator has interrupted a message that this call still has.
    pub fn interrupts(&self, call: CallId) -> bool {
        self.cancellations.includes(call)
    }

    pub fn for_each_interrupted(&self, visit: impl FnMut(CallId)) {
        self.cancellations.for_each_call(visit);
    }

    #[inline]
    pub fn observe(&mut self, event: &Event<'_>) {
        self.sweeping.observe(event);
        self.cancellations.observe(event);
        self.stopped_ids.observe(event);
    }
}

impl CommandSignal {
    pub fn notify(&self) {
        self.0.notify_waiters();
    }

    async fn wait_until(&self, deadline: Instant, is_done: impl Fn() -> bool) {
        loop {
            let mut progress = pin!(self.0.notified());
            progress.as_mut().enable();
            if is_done() || timeout_at(deadline, progress).await.is_err() {
                return;
            }
        }
    }
}
