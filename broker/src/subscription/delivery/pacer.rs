//! Spaces the messages of each key, for `--rate-per-key`.
//!
//! A key is in one call at a time, so it is charged when that call ends, and only for the messages that the consumer has seen.

use std::time::Duration;

use tokio::time::Instant;

use super::event::CallId;
use super::key_set::{KeyMap, KeySet};
use super::run::{RUN_BYTES, Run};

/// Messages that are due within this time share a call.
const GROUP: Duration = Duration::from_millis(20);
/// Timers fire up to this late, which must not lower the rate.
const TIMER_SLACK: Duration = Duration::from_millis(2);
/// Beyond its limit, the pacer forgets the keys that have no waiting message and have been silent for the longest.
const MIN_KEYS: usize = 64;
const MAX_KEYS: usize = 100_000;

#[derive(Debug, Default)]
pub struct Pacer {
    interval: Duration,
    /// When each key's last message counts as sent.
    sent: KeyMap<Instant>,
    latest: Option<Instant>,
    /// The number of keys at which those that are due again are removed.
    prune_at: usize,
    /// The first key and the start of each call in flight.
    calls: Vec<(CallId, u64, Instant)>,
}

impl Pacer {
    pub const fn set_interval(&mut self, interval: Duration) {
        self.interval = interval;
    }

    pub const fn interval(&self) -> Duration {
        self.interval
    }

    /// The most messages of one key in a call.
    pub fn group(&self) -> u32 {
        u32::try_from(GROUP.as_nanos() / self.interval.as_nanos().max(1)).unwrap_or(u32::MAX).max(1)
    }

    /// Until when the key has to wait.
    pub fn holds(&self, key: u64, now: Instant) -> Option<Instant> {
        Some(*self.sent.get(&key)? + self.interval).filter(|due| *due > now)
    }

    pub fn holds_any(&self, now: Instant) -> bool {
        self.latest.is_some_and(|latest| latest + self.interval > now)
    }

    pub fn begin_call(&mut self, call: CallId, first_key: u64, now: Instant) {
        self.calls.push((call, first_key, now));
    }

    pub fn end_call(&mut self, call: CallId) {
        self.calls.retain(|(other, ..)| *other != call);
    }

    /// Charges for the first `messages` of the call with these runs.
    pub fn charge<'a>(&mut self, call: CallId, runs: impl Iterator<Item = &'a Run>, mut messages: u32, now: Instant) {
        let first = self.calls.iter().find(|(other, ..)| *other == call).copied();
        for run in runs {
            let count = run.count.min(messages);
            let Some(later) = count.checked_sub(1) else { break };
            messages -= count;
            // The handler may have reached the other keys only at the end of the call.
            let seen = first.filter(|(_, key, _)| *key == run.key).map_or(now, |(.., started)| started);
            let due = self.sent.get(&run.key).map(|sent| *sent + self.interval);
            let sent = due.filter(|due| *due + TIMER_SLACK >= seen).unwrap_or(seen) + self.interval * later;
            self.sent.insert(run.key, sent);
            self.latest = self.latest.max(Some(sent));
        }
    }

    /// Forgets the keys that are due again, and more if the memory of `max_runs` runs would not leave room for the `runs`.
    pub fn prune(&mut self, runs: &[Run], max_runs: u32, now: Instant) {
        if self.sent.len() < self.prune_at && self.holds_any(now) {
            return;
        }
        self.sent.retain(|_, sent| *sent + self.interval > now);
        if let Some(excess) = self.sent.len().checked_sub((max_runs as usize).clamp(MIN_KEYS, MAX_KEYS)) {
            let waiting: KeySet = runs.iter().map(|run| run.key).collect();
            let cutoff = *self.sent.values().copied().collect::<Vec<_>>().select_nth_unstable(excess).1;
            self.sent.retain(|key, sent| *sent >= cutoff || waiting.contains(key));
        }
        self.sent.shrink_to_fit();
        self.prune_at = MIN_KEYS + self.sent.len() * 5 / 4;
    }

    /// Its memory, as a number of runs.
    pub fn size_in_runs(&self) -> usize {
        self.sent.capacity() * size_of::<(u64, Instant)>() / RUN_BYTES
    }
}
