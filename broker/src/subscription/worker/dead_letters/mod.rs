//! Copies the messages that `Delivery` has given up to the dead-letter queue, and removes the copies once they have succeeded.
//!
//! A message is finished only when its dead letter is durable, so the checkpoint waits for that write. A letter is removed only after a
//! later success or cancellation, and that removal must never take the letter of a still later failure.
//!
//! For example, a job fails its last attempt. `writer` reads it from the log, appends it to the dead-letter queue with its error and stack
//! trace, and finishes it with `Event::DeadLettered`. If that write takes long, the later jobs of its key go ahead. When an operator
//! redrives the job and it succeeds, `removal` deletes the letter, even if the command has ended.
//!
//! `gate` lets the letters of several partitions share a sync. A message can also succeed after a seek or a crash, so `replayed` lists those
//! messages for `removal`. Three related things are elsewhere: whether a failure is the last (`fail/judge.rs` in `hqueue_delivery`), a
//! letter's headers (`broker/src/catalog/letter_format.rs`), and the dead-letter queue itself (`broker/src/dead_letters/`).

mod cause;
pub mod gate;
pub mod removal;
mod replayed;
pub mod writer;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use hqueue_delivery::Delivery;
use hqueue_metadata::Replayed;
use hqueue_protocol::id::MessageId;
use tokio::sync::{Mutex, oneshot};

use self::replayed::ReplayedIds;
use crate::subscription::letter::Resolution;
use crate::subscription::report::HeldTrace;

/// Gets to know whether a letter was stored.
type Requester = oneshot::Sender<Result<(), String>>;

#[derive(Debug, Default)]
pub struct Letters {
    /// The message that a `skip` command is waiting for.
    skip: Option<Box<(MessageId, Requester)>>,
    /// The task in `writer` is running.
    is_storing: bool,
    /// The task in `removal` is running.
    is_removing: bool,
    /// The messages whose letters have yet to be removed. Without a history, only the tombstone tells these two kinds apart.
    accepted: ReplayedIds,
    cancelled: ReplayedIds,
    /// The subscriber was found to have no letters, so no job has one from before this owner.
    pub has_none_inherited: bool,
    /// The last write failed or is overdue.
    are_delayed: bool,
    /// The stack traces of the letters that are not stored yet.
    traces: BTreeMap<MessageId, HeldTrace>,
}

/// Locked while dead letters are removed. The letter of a later failure waits for that, or it could be removed too.
#[derive(Debug, Default)]
pub struct RemovalLock(Mutex<()>);

impl Letters {
    pub const fn can_rest(&self) -> bool {
        !self.is_storing && !self.is_removing && self.skip.is_none()
    }

    pub fn bytes(&self) -> usize {
        self.accepted.bytes() + self.cancelled.bytes()
    }

    /// Answers the requester once the write of this message's letter has ended.
    pub fn watch_skip(&mut self, id: MessageId, requester: Requester) {
        self.skip = Some(Box::new((id, requester)));
    }

    /// Drops the requester if its message has ended without a letter, or the worker has stopped.
    pub fn review_skip(&mut self, delivery: &Delivery, is_closed: bool) {
        self.skip.take_if(|skip| is_closed || delivery.details().state_of(skip.0).is_none());
    }

    pub fn keep_trace(&mut self, id: MessageId, trace: HeldTrace) {
        self.traces.insert(id, trace);
    }

    /// Has the letters of these messages removed, if they have succeeded or were cancelled in this replay.
    pub fn on_resolved(&mut self, ids: &[RangeInclusive<MessageId>], replay: Replayed, why: Resolution) {
        self.resolved(why).add(ids, replay);
    }

    /// Whether that has yet to happen to this message's letter.
    pub fn awaits_removal(&self, id: MessageId, why: Resolution) -> bool {
        match why {
            Resolution::Accepted => self.accepted.contains(id),
            Resolution::Cancelled => self.cancelled.contains(id),
        }
    }

    const fn resolved(&mut self, why: Resolution) -> &mut ReplayedIds {
        match why {
            Resolution::Accepted => &mut self.accepted,
            Resolution::Cancelled => &mut self.cancelled,
        }
    }
}
