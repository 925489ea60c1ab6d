//! The part of a worker's state that concerns dead letters.

pub mod gate;
pub mod removal;
mod replayed;
pub mod writer;

use std::collections::BTreeMap;

use hqueue_protocol::id::MessageId;
use tokio::sync::oneshot;

use self::replayed::ReplayedIds;
use super::commands::cancellation::Cancellations;
use crate::subscription::report::HeldTrace;

/// A message that an operator wants dead-lettered, and where to report whether that was stored.
type Skip = (MessageId, oneshot::Sender<Result<(), String>>);

/// The state of the task in `sweeper`.
#[derive(Debug, Default)]
pub(super) struct Sweeping {
    /// There is a skip for which it has not started.
    pub is_due: bool,
    pub is_running: bool,
    /// It has found no job that is left to condemn.
    pub is_complete: bool,
}

#[derive(Debug, Default)]
pub(super) struct Letters {
    pub skip: Option<Box<Skip>>,
    pub sweeping: Sweeping,
    pub cancellations: Cancellations,
    /// A task is writing them.
    pub is_storing: bool,
    /// A task is removing those that were redriven or replayed, and accepted.
    pub is_removing: bool,
    pub replayed: ReplayedIds,
    /// The last write failed or is overdue.
    pub are_delayed: bool,
    /// The stack traces of the letters that are not stored yet.
    pub traces: BTreeMap<MessageId, HeldTrace>,
}
