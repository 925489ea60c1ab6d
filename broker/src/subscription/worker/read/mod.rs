//! The part of a worker's state that concerns reading from the store.

pub mod ahead;
mod buffer;
mod commits;
pub mod filter_changes;
pub mod reader;
pub mod selection;
pub mod skipped;

use std::sync::Arc;

use hqueue_delivery::{ClaimEvent, Event};

use self::buffer::ScanBuffer;
use crate::partition::TopicFilter;

#[derive(Debug)]
pub(super) struct Reading {
    pub filter: TopicFilter,
    /// Created by the first read, and dropped to free memory or to read from elsewhere.
    pub buffer: Option<Arc<ScanBuffer>>,
    /// Changes when the buffer is dropped, which invalidates a read in progress.
    pub epoch: u64,
    pub has_unread: bool,
    /// The last read did not reach the end of the partition.
    pub is_behind: bool,
    /// A read of this epoch is in progress, and no other may begin.
    pub is_reading: bool,
    /// The task that reads without a sender is running.
    pub is_ahead_running: bool,
    /// The running number at which the partition was last reported to be truncated, or 0.
    pub truncated_at: u64,
}

impl Reading {
    pub(super) const fn new(filter: TopicFilter) -> Self {
        Self {
            filter,
            buffer: None,
            epoch: 0,
            has_unread: false,
            is_behind: false,
            is_reading: false,
            is_ahead_running: false,
            truncated_at: 0,
        }
    }

    /// Drops whatever the event makes obsolete.
    pub(super) fn observe(&mut self, event: &Event<'_>) {
        let drops_buffer = match event {
            Event::Seek(..) | Event::Replay(_) | Event::Rescan { .. } | Event::Renumbered(_) => true,
            Event::Claim(ClaimEvent::Opened(_) | ClaimEvent::Closed) => true,
            Event::Removed(start) => start.unread.is_some(),
            Event::Evict => self.buffered_bytes() > 0,
            _ => false,
        };
        if drops_buffer {
            self.restart();
        }
    }

    /// Drops the buffer, and the result of a read in progress.
    pub(super) fn restart(&mut self) {
        self.buffer = None;
        self.has_unread = true;
        self.is_reading = false;
        self.epoch += 1;
    }

    /// Whether everything has been read.
    pub(super) fn is_idle(&self) -> bool {
        !(self.has_unread || self.is_reading || self.is_ahead_running) && self.buffered_bytes() == 0
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.buffer.as_ref().map_or(0, |buffer| buffer.bytes())
    }
}
