//! The part of a worker's state that concerns dead letters.

use std::collections::BTreeMap;

use hqueue_protocol::id::MessageId;
use tokio::sync::oneshot;

use super::cancellation::Cancellations;
use super::replayed::ReplayedIds;
use crate::subscription::report::HeldTrace;

/// A message that an operator wants dead-lettered, and where to report whether that was stored.
type Skip = (MessageId, oneshot::Sender<Result<(), String>>);

/// The state of the task in `sweeper`.
#[derive(Debug, Default)]
pub(super) struct Sweeping {
    /// There is a skip for which it has not started.
    pub(super) is_due: bool,
    pub(super) is_running: bool,
    /// It has found no job that is left to condemn.
    pub(super) is_complete: bool,
}

#[derive(Debug, Default)]
pub(super) struct Letters {
    pub(super) skip: Option<Box<Skip>>,
    pub(super) sweeping: Sweeping,
    pub(super) cancellations: Cancellations,
    /// A task is writing them.
    pub(super) is_storing: bool,
    /// A task is removing those that were redriven or replayed, and accepted.
    pub(super) is_removing: bool,
    pub(super) replayed: ReplayedIds,
    /// The last write failed or is overdue.
    pub(super) are_delayed: bool,
    /// The stack traces of the letters that are not stored yet.
    pub(super) traces: BTreeMap<MessageId, HeldTrace>,
}
