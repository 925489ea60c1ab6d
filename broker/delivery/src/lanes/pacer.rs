//! Spaces the messages of each key, for `--rate-per-key`.
//!
//! An ordered key is in one call at a time, so it is charged when that call ends, and only for the messages that the consumer has seen.
//! A parallel key is charged when a call begins, and shares it with no other key.
//!
//! The lane with a key's backlog has its time. The pacer remembers those of parallel keys, and of keys without an unfinished message.

use std::time::Duration;

use tokio::time::Instant;

use super::groups::GroupEvent;
use super::lane::{Kind, Lane};
use super::naming::{Group, LaneId, LaneMap};
use super::set::Lanes;

/// Messages that are due within this time share a call.
const GROUP: Duration = Duration::from_millis(20);
/// Timers fire up to this late, which must not lower the rate.
const TIMER_SLACK: Duration = Duration::from_millis(2);
/// Pruning fewer keys is not worth a pass.
const MIN_KEYS: usize = 64;
/// Bounds the time of a pass. The keys that have been silent for the longest are forgotten.
const MAX_KEYS: usize = 100_000;
const KEY_BYTES: usize = size_of::<(LaneId, Instant)>();
/// Bodies are kept between calls only if the next call is due this soon.
const KEEP_BODIES: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Pacer {
    interval: Duration,
    /// When each key's last message counts as sent.
    sent: LaneMap<Instant>,
    latest: Option<Instant>,
    /// The number of keys at which those that are due again are removed.
    prune_at: usize,
}

impl Pacer {
    pub const fn set_interval(&mut self, interval: Duration) {
        self.interval = interval;
    }

    /// The most messages of one key in a call.
    pub fn group(&self) -> u32 {
        u32::try_from(GROUP.as_nanos() / self.interval.as_nanos().max(1)).unwrap_or(u32::MAX).max(1)
    }

    pub fn sent(&self, id: LaneId) -> Option<Instant> {
        self.sent.get(&id).copied()
    }

    pub fn is_slow(&self) -> bool {
        self.interval > KEEP_BODIES
    }

    pub fn holds_any(&self, now: Instant) -> bool {
        self.latest.is_some_and(|latest| latest + self.interval > now)
    }

    /// Charges an ordered key for this many messages, of which the consumer saw the first at `seen`.
    pub fn charge(&mut self, id: LaneId, lane: &mut Lane, messages: u64, seen: Instant) {
        if lane.kind != Kind::Key || messages == 0 {
            return;
        }
        let sent = self.next_sent(lane.sent, messages, seen);
        lane.sent = Some(sent);
        // A lane whose last message becomes a dead letter ends without another call.
        if lane.backlog.is_empty() || lane.setback.as_ref().is_some_and(|setback| setback.dead_to >= lane.backlog.end()) {
            self.sent.insert(id, sent);
        }
    }

    /// Charges a parallel key for a call with this many messages that begins now.
    pub fn charge_group(&mut self, group: Group, lanes: &mut Lanes, messages: u64) {
        let sent = self.next_sent(self.sent(group.lane()), messages, lanes.rules().now);
        self.sent.insert(group.lane(), sent);
        self.hold_back(group, lanes);
    }

    /// Makes a parallel key wait if its latest call was too recent.
    pub fn hold_back(&self, group: Group, lanes: &mut Lanes) {
        let sent = self.sent(group.lane()).max(lanes.get(group.lane()).and_then(|lane| lane.sent));
        if sent.is_some_and(|sent| sent + self.interval > lanes.rules().now) {
            lanes.adjust(group.lane(), |lane| lane.sent = sent);
            lanes.note(group, GroupEvent::Paced(sent));
        }
    }

    /// Forgets the keys that are due again, and more if they would take more than `max_bytes`.
    pub fn prune(&mut self, max_bytes: usize, now: Instant) {
        if self.sent.len() < self.prune_at && self.holds_any(now) {
            return;
        }
        self.sent.retain(|_, sent| *sent + self.interval > now);
        // A map has up to twice the capacity that it needs.
        let max_keys = (max_bytes / (2 * KEY_BYTES)).clamp(MIN_KEYS, MAX_KEYS);
        if let Some(excess) = self.sent.len().checked_sub(max_keys) {
            let cutoff = *self.sent.values().copied().collect::<Vec<_>>().select_nth_unstable(excess).1;
            self.sent.retain(|_, sent| *sent >= cutoff);
        }
        self.sent.shrink_to_fit();
        self.prune_at = MIN_KEYS + self.sent.len() * 5 / 4;
    }

    pub fn bytes(&self) -> usize {
        self.sent.capacity() * KEY_BYTES
    }

    /// When the last of these messages counts as sent.
    fn next_sent(&mut self, previous: Option<Instant>, messages: u64, seen: Instant) -> Instant {
        let later = u32::try_from(messages).unwrap_or(u32::MAX).saturating_sub(1);
        let due = previous.map(|sent| sent + self.interval);
        let sent = due.filter(|due| *due + TIMER_SLACK >= seen).unwrap_or(seen) + self.interval * later;
        self.latest = self.latest.max(Some(sent));
        sent
    }
}

/// Applies the rate limit, if there is one, to the parallel keys that have just become active.
#[inline]
pub fn pace_new_keys(lanes: &mut Lanes, pacer: Option<&Pacer>) {
    while let Some(group) = lanes.take_new_key() {
        if let Some(pacer) = pacer {
            pacer.hold_back(group, lanes);
        }
    }
}
