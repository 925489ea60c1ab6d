//! The part of a worker's state that concerns the task that keeps its record.

mod checkpointed;
pub mod keeper;
pub mod pull_cursor;
pub mod pulls;
pub mod record_loss;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Keeping {
    pub is_running: bool,
    pub is_sleeping: bool,
    /// Another task is counting the messages that are due.
    pub is_counting: bool,
    /// Another one is counting the jobs by task.
    pub is_counting_tasks: bool,
    /// When the changes so far are written.
    pub write_at: Option<Instant>,
    pub scan_failure: Option<Box<RecordFault>>,
    pub write_failure: Option<Box<RecordFault>>,
    /// Valid while the partition is stopped.
    pub damage: Option<Box<RecordDamage>>,
}

#[derive(Clone, Debug)]
pub struct RecordDamage {
    pub reason: String,
    /// The position of the seek that skips nothing.
    pub first: MessageId,
    /// How many messages there were from there on, if the store could count them.
    pub messages: Option<u64>,
}

#[derive(Debug)]
pub(super) struct RecordFault {
    pub retry_at: Instant,
    pub reason: String,
}

impl Keeping {
    pub(super) const fn is_idle(&self) -> bool {
        !self.is_running && !self.is_counting && !self.is_counting_tasks
    }

    /// Why the record cannot be read or written.
    pub(super) fn failure(&self) -> Option<&str> {
        self.scan_failure.as_ref().or(self.write_failure.as_ref()).map(|failure| failure.reason.as_str())
    }
}
