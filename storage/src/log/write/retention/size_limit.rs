//! Keeps a queue within its size limit by evicting its oldest blocks or rejecting appends. Expired blocks are evicted under any
//! policy. An eviction is recorded in the group that needs the space, so both share one sync.
//!
//! During the grace period after a start, expired blocks are hidden instead, and do not count towards the limit.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use crate::log::format::block::BlockHeader;
use crate::log::format::control::Control;
use crate::log::format::header::{LogPosition, PAGE};
use crate::log::format::table::Trim;
use crate::log::layout::scan::{block_at, lone_block_at, next_block};
use crate::log::state::LogState;
use crate::log::state::partition::{Overdue, Partition};
use crate::store::{MissingReason, SizeLimit, WhenFull};

/// One group takes at most `1 / GROUP_FRACTION` of the limit.
const GROUP_FRACTION: u64 = 4;

/// At least `1 / EVICTION_FRACTION` of the limit is dropped at a time.
const EVICTION_FRACTION: u64 = 64;

#[derive(Debug)]
pub(super) struct SizeLimiter {
    log: Arc<LogState>,
    /// No live block lies before this position.
    front: LogPosition,
    /// The blocks before this position are hidden, for as long as arrivals before this time have expired.
    hidden: (LogPosition, i64),
}

#[derive(Debug)]
pub(crate) struct Admission {
    /// For each batch, whether it fits.
    pub(crate) fits: Vec<bool>,
    pub(crate) eviction: Option<Eviction>,
    /// More could be evicted if subscribers had read it.
    pub(crate) keeps_unread: bool,
}

/// The blocks to remove from the front of the log.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    trims: BTreeMap<i16, Trim>,
    /// The leading part of `trims` that has expired, which is counted separately.
    expired: BTreeMap<i16, Trim>,
    bytes: u64,
    front: LogPosition,
    stopped_at_unread: bool,
}

impl Eviction {
    pub(crate) fn control(&self, floor_epoch: u64) -> Control {
        Control {
            floor_epoch: floor_epoch.max(self.front.epoch),
            trims: self.trims.iter().map(|(p, trim)| (*p, *trim)).collect(),
        }
    }
}

/// Splits batches into groups, so that a burst does not need room for all of it at once.
pub(crate) fn split_for_limit<T>(batches: Vec<T>, size: impl Fn(&T) -> u64, limit: &SizeLimit) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut bytes = 0;
    for batch in batches {
        bytes += size(&batch);
        match groups.last_mut() {
            Some(group) if bytes <= limit.max_bytes / GROUP_FRACTION => group.push(batch),
            _ => {
                bytes = size(&batch);
                groups.push(vec![batch]);
            }
        }
    }
    groups
}

impl SizeLimiter {
    pub(super) fn new(log: Arc<LogState>) -> Self {
        Self { log, front: LogPosition::default(), hidden: (LogPosition::default(), i64::MIN) }
    }

    pub(super) fn admit(&mut self, sizes: &[u64], limit: &SizeLimit) -> io::Result<Admission> {
        let wanted = sizes.iter().filter(|size| **size <= limit.max_bytes).sum();
        let (mut overdue, mut capacity) = (self.log.overdue(), limit.max_bytes);
        let needed = self.log.live_bytes().saturating_add(wanted);
        let only_expired = SizeLimit { when_full: WhenFull::Reject, ..*limit };
        if !overdue.may_delete && needed > capacity {
            capacity = capacity.saturating_add(self.hide(needed - capacity, &only_expired, overdue)?);
            overdue = Overdue { before_ms: i64::MIN, may_delete: true };
        }
        let excess = needed.saturating_sub(capacity);
        let mut eviction = self.plan(self.front, excess, limit, overdue)?;
        let keeps_unread = eviction.stopped_at_unread;
        let mut free = capacity.saturating_add(eviction.bytes).saturating_sub(self.log.live_bytes()).min(limit.max_bytes);
        let fits: Vec<_> = sizes.iter().map(|size| free.checked_sub(*size).map(|rest| free = rest).is_some()).collect();
        if !fits.contains(&true) && limit.when_full == WhenFull::DropOldest {
            // Dropping live messages would not help anyone.
            eviction = self.plan(self.front, excess, &only_expired, overdue)?;
        }
        if eviction.trims.is_empty() {
            self.front = eviction.front;
        }
        Ok(Admission { fits, eviction: (!eviction.trims.is_empty()).then_some(eviction), keeps_unread })
    }

    /// Trims the partitions, and returns the epoch of the oldest segment that is still needed.
    pub(super) fn apply(&mut self, eviction: Eviction) -> u64 {
        self.log.apply_trims(eviction.expired.into_iter().chain(eviction.trims));
        self.front = self.front.max(eviction.front);
        eviction.front.epoch
    }

    /// Hides expired blocks until they make up for `excess` bytes, and returns the size of all hidden ones.
    fn hide(&mut self, excess: u64, limit: &SizeLimit, overdue: Overdue) -> io::Result<u64> {
        let (position, before_ms) = self.hidden;
        let from = if before_ms <= overdue.before_ms { position.max(self.front) } else { self.front };
        let hidden_bytes = self.log.hidden_bytes(overdue);
        let more = self.plan(from, excess.saturating_sub(hidden_bytes), limit, overdue)?;
        self.hidden = (more.front, overdue.before_ms);
        self.log.note_expired_fronts(more.trims, overdue);
        Ok(hidden_bytes + more.bytes)
    }

    /// Walks block headers from `front` until `excess` bytes are freed or a block has to stay.
    fn plan(&self, front: LogPosition, excess: u64, limit: &SizeLimit, overdue: Overdue) -> io::Result<Eviction> {
        let mut eviction = Eviction { front, ..Eviction::default() };
        if excess == 0 {
            return Ok(eviction);
        }
        let goal = if limit.when_full == WhenFull::DropOldest { excess.max(limit.max_bytes / EVICTION_FRACTION) } else { excess };
        let mut segments = self.log.segments.above(front.epoch.saturating_sub(1)).into_iter().peekable();
        while let Some(segment) = segments.next() {
            eviction.front = eviction.front.max(LogPosition { epoch: segment.epoch, offset: segment.data_start });
            let mut source = self.log.source(&segment)?;
            let (end, mut last_len) = (source.end(), u64::MAX);
            while eviction.front.offset < end {
                let offset = eviction.front.offset;
                // The last window of the newest segment grows, and would be read again and again.
                let read = if last_len < PAGE && segments.peek().is_some() { block_at } else { lone_block_at };
                let Some(header) = read(&mut source, &segment.place, offset)? else {
                    self.log.report_damage(&segment, offset, "a part of the log is damaged");
                    eviction.front.offset =
                        next_block(&mut source, &segment.place, offset + 1, end)?.map_or(end, |(next, _)| next);
                    continue;
                };
                if !self.try_evict(&mut eviction, &header, overdue, limit) {
                    return Ok(eviction);
                }
                last_len = header.total_len();
                eviction.front.offset += last_len;
                if eviction.bytes >= goal {
                    return Ok(eviction);
                }
            }
        }
        Ok(eviction)
    }

    /// Adds a block to the eviction. Returns false if it has to stay.
    fn try_evict(&self, eviction: &mut Eviction, header: &BlockHeader, overdue: Overdue, limit: &SizeLimit) -> bool {
        let expiry = self.log.expiry_at(header.partition, overdue);
        let trim_of = |p: &Partition| if expiry.may_delete { p.mark.trim } else { p.visible_mark(expiry).trim };
        // A control record has no partition.
        let Some((trimmed, keep_from)) = self.log.partition(header.partition).map(|p| (trim_of(&p), p.keep_from)) else {
            return true;
        };
        let trimmed = eviction.trims.get(&header.partition).copied().unwrap_or(trimmed);
        if header.end_number() <= trimmed.number {
            return true;
        }
        let is_expired = expiry.covers(header.last, header.arrival_ms);
        let trim = header.trim_behind(if is_expired { MissingReason::Expired } else { MissingReason::Dropped });
        if is_expired {
            eviction.expired.insert(header.partition, trim);
        } else if limit.when_full == WhenFull::Reject {
            return false;
        } else if limit.keep_unread && keep_from.is_none_or(|from| header.last >= from) {
            eviction.stopped_at_unread = true;
            return false;
        }
        eviction.bytes += trim.bytes.saturating_sub(trimmed.bytes);
        eviction.trims.insert(header.partition, trim);
        true
    }
}
