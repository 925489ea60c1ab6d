//! Reads a partition's messages for its worker.
//!
//! `Delivery` does no I/O, so it asks for each read and gets the result as an event. Most reads happen in a sender's turn, just before a
//! call. The lock of the state is released during a read, and a seek or a new filter can arrive meanwhile. Two rules keep that safe:
//! only one read of new messages runs at a time, and a result counts only if the *read epoch* is still the one at which the read began.
//!
//! For example, a put wakes the worker (`commits`), and a sender takes its turn. `reader` runs the `MessageScanner` through the bounded
//! `buffer`, and passes the messages on as `Event::Read`. If an operator has moved the subscriber in the meantime, the epoch has changed,
//! so the result is dropped and the next turn reads from the new position.
//!
//! After a store error, `reader` backs off. `ahead` reads while no sender is free, and `filter_change` applies a new filter. If a
//! subscriber with a filter falls behind, `selection` notes which unread messages are its own, so that it counts only those if they expire.

pub mod ahead;
mod buffer;
mod commits;
pub mod filter_change;
pub mod reader;
pub mod selection;

use std::sync::Arc;

use hqueue_delivery::{ClaimEvent, Event};
use tokio::time::Instant;

use self::buffer::ScanBuffer;
use crate::partition::TopicFilter;

#[derive(Debug)]
pub struct Reading {
    filter: TopicFilter,
    /// Created by the first read, and dropped to free memory or to read from elsewhere.
    buffer: Option<Arc<ScanBuffer>>,
    /// Changes when the buffer is dropped, which invalidates a read in progress.
    epoch: u64,
    has_unread: bool,
    /// The last read did not reach the end of the partition.
    is_behind: bool,
    /// A read of this epoch is in progress, and no other may begin.
    is_reading: bool,
    /// The task that reads without a sender is running.
    is_ahead_running: bool,
    /// The end of `--linger`, during which a batch can fill up.
    linger_until: Option<Instant>,
    /// The end of the backoff after a store error. It stays set until the next turn.
    suspended_until: Option<Instant>,
}

impl Reading {
    pub const fn new(filter: TopicFilter, epoch: u64) -> Self {
        Self {
            filter,
            buffer: None,
            epoch,
            has_unread: false,
            is_behind: false,
            is_reading: false,
            is_ahead_running: false,
            linger_until: None,
            suspended_until: None,
        }
    }

    /// Only a worker with a filter rests, and only after it has read everything.
    pub fn can_rest(&self) -> bool {
        let is_active = self.has_unread || self.is_reading || self.is_ahead_running || self.has_failed();
        self.filter.is_selective() && !is_active && self.buffered_bytes() == 0
    }

    pub const fn filter(&self) -> &TopicFilter {
        &self.filter
    }

    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    pub const fn has_unread(&self) -> bool {
        self.has_unread
    }

    pub const fn is_behind(&self) -> bool {
        self.is_behind
    }

    pub const fn is_reading(&self) -> bool {
        self.is_reading
    }

    /// Whether a read has failed since the last turn began.
    pub const fn has_failed(&self) -> bool {
        self.suspended_until.is_some()
    }

    pub fn is_suspended(&self, now: Instant) -> bool {
        self.suspended_until.is_some_and(|until| until > now)
    }

    pub fn is_lingering(&self, now: Instant) -> bool {
        self.has_unread && self.linger_until.is_some_and(|until| until > now)
    }

    pub fn can_read(&self, now: Instant) -> bool {
        self.has_unread && !self.is_reading && !self.is_lingering(now)
    }

    /// The times at which reading may become possible.
    pub const fn deadlines(&self) -> [Option<Instant>; 2] {
        [self.linger_until, self.suspended_until]
    }

    pub fn buffered_bytes(&self) -> usize {
        self.buffer.as_ref().map_or(0, |buffer| buffer.bytes())
    }

    pub const fn note_unread(&mut self) {
        self.has_unread = true;
    }

    pub const fn end_backoff(&mut self) {
        self.suspended_until = None;
    }

    /// Drops whatever the event makes obsolete.
    pub fn observe(&mut self, event: &Event<'_>) {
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
    pub fn restart(&mut self) {
        self.buffer = None;
        self.has_unread = true;
        self.is_reading = false;
        self.epoch += 1;
    }
}
