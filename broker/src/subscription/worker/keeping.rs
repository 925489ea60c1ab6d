//! The part of a worker's state that concerns the task that keeps its record.

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Keeping {
    pub(super) is_running: bool,
    pub(super) is_sleeping: bool,
    /// When the changes so far are written.
    pub(super) write_at: Option<Instant>,
    pub(super) scan_failure: Option<Box<RecordFault>>,
    pub(super) write_failure: Option<Box<RecordFault>>,
}

#[derive(Debug)]
pub(super) struct RecordFault {
    pub(super) since: Instant,
    pub(super) retry_at: Instant,
    pub(super) reason: String,
}

impl Keeping {
    pub(super) const fn is_idle(&self) -> bool {
        !self.is_running
    }

    /// Why the record cannot be read or written.
    pub(super) fn failure(&self) -> Option<&str> {
        self.scan_failure.as_ref().or(self.write_failure.as_ref()).map(|failure| failure.reason.as_str())
    }
}
