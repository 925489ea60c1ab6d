//! Expired messages that have been seen missing from the log, and that the state machine has not been told about.

use hqueue_delivery::{LogStart, Report, UnreadLoss};
use hqueue_protocol::id::MessageId;

use crate::time::Moment;

/// Each part lapses when the state machine passes its messages, so no count ever has to be corrected.
#[derive(Debug)]
pub struct Uncounted {
    /// The id below which the waiting messages are gone, and what the stored count of expired messages will be with them.
    pub waiting: Option<(MessageId, u64)>,
    pub unread: Option<UnreadLoss>,
    /// The count of expired messages with both parts.
    pub total: u64,
    /// When that last grew.
    pub seen_at: Moment,
}

impl Uncounted {
    pub fn new() -> Box<Self> {
        Box::new(Self { waiting: None, unread: None, total: 0, seen_at: Moment::now() })
    }

    /// How many waiting and how many unread messages are left, given the stored count.
    pub fn messages(&self, report: &Report, counted: u64) -> (u64, u64) {
        let waiting = self.waiting.filter(|(below, _)| report.oldest.is_some_and(|oldest| oldest < *below));
        let unread = self.unread.filter(|unread| unread.after == report.read_position);
        (waiting.map_or(0, |(_, total)| total.saturating_sub(counted)), unread.map_or(0, |unread| unread.messages))
    }

    pub fn log_start(&self) -> LogStart {
        LogStart { is_truncated: false, below: self.waiting.map_or(MessageId::MIN, |(below, _)| below), unread: self.unread }
    }
}
