//! Chooses the tail to read next, and limits how often a message is read.
//!
//! One scan serves every tail that it reaches, so keys that advance together share their reads. Keys that drift apart would each scan
//! the whole backlog. Therefore only the oldest tail reads for free, and the others pay from an allowance that deliveries earn. When it
//! is used up, the keys in front wait until those behind have joined them.

use std::time::Duration;

use tokio::time::Instant;

use super::event::{Action, Capacity, Chunk};
use super::parked::{Pool, Tail};
use super::pending::Pending;
use super::run::Run;
use super::turns::is_much_smaller;

/// Each byte that a scan turns into a run pays for scanning this many.
const EARNED: i64 = 3;
/// Time also earns an allowance, up to a limit, so that no key waits for ever.
const BYTES_PER_MILLISECOND: i64 = 8 << 10;
const MAX_SAVED_BYTES: i64 = 16 << 20;
const MIN_MESSAGES: usize = 64;

#[derive(Debug, Default)]
pub struct Rereads {
    /// In bytes. A scan may start unless it is negative.
    allowance: i64,
    updated: Option<Instant>,
    /// The average size of a message in the last reload, or 0.
    message_bytes: usize,
}

impl Rereads {
    /// `head` is the run that would be sent next.
    pub fn next<'a>(&self, pending: &'a Pending, head: Option<&Run>, pool: Pool, now: Instant) -> Option<&'a Tail> {
        let parked = pending.parked();
        let oldest = parked.oldest_free()?;
        let is_solvent = self.deadline().is_none_or(|at| at <= now);
        let with_fewer_runs = |runs| parked.tails_with_fewer_runs(runs).filter(move |tail| is_solvent || tail.start.id == oldest);
        let (starved, with_room) = (with_fewer_runs(1), with_fewer_runs(parked.share(pool)));

        let overtaken = first(starved.clone()).filter(|tail| head.is_none_or(|head| tail.start.id < head.first));
        let rival = overtaken.map(|tail| tail.count).or(head.map(|head| head.backlog)).unwrap_or(0);
        if let Some(small) = starved.min_by_key(|tail| tail.count).filter(|tail| is_much_smaller(tail.count, rival)) {
            return Some(small);
        }
        match overtaken {
            // Starting a little earlier takes the stragglers along.
            Some(target) => first(with_room.filter(|tail| tail.offset + pool.runs as u64 / 4 >= target.offset)),
            // Refilling early keeps the batches large.
            None if pending.parked_messages() < pool.runs as u64 / 2 && pending.parked_bytes() < pool.bytes / 2 => {
                first(with_room)
            }
            None => None,
        }
    }

    /// Reads about half a pool.
    pub fn action(&self, tail: &Tail, pool: Pool, capacity: Capacity) -> Action {
        Action::Reload(tail.start.id.successor()..=tail.last, self.bytes_of((pool.runs / 2).max(MIN_MESSAGES), capacity))
    }

    /// How many bytes to read for this many messages.
    pub fn bytes_of(&self, messages: usize, capacity: Capacity) -> usize {
        if self.message_bytes == 0 { capacity.bytes } else { capacity.bytes.min(self.message_bytes.saturating_mul(messages)) }
    }

    /// When the allowance is no longer negative.
    pub fn deadline(&self) -> Option<Instant> {
        let debt = u64::try_from(-self.allowance).ok().filter(|debt| *debt > 0)?;
        Some(self.updated? + Duration::from_millis(debt.div_ceil(BYTES_PER_MILLISECOND.unsigned_abs())))
    }

    /// What is read for the first time while keys are parked may be read once more.
    pub fn on_read(&mut self, chunk: &Chunk, has_parked_keys: bool) {
        self.allowance = if has_parked_keys { self.allowance + signed(chunk.bytes()) } else { 0 };
    }

    pub fn on_reload(&mut self, chunk: &Chunk) {
        self.message_bytes = chunk.bytes().checked_div(chunk.messages() as usize).unwrap_or(self.message_bytes);
    }

    /// That reload has turned this many messages into runs.
    pub fn on_released(&mut self, messages: u64, charged_bytes: usize, now: Instant) {
        let waited = self.updated.replace(now).map_or(i64::MAX, |updated| signed((now - updated).as_millis()));
        let saved = self.allowance.saturating_add(waited.saturating_mul(BYTES_PER_MILLISECOND)).min(MAX_SAVED_BYTES);
        self.allowance =
            self.allowance.max(saved) + EARNED * signed(messages) * signed(self.message_bytes) - signed(charged_bytes);
    }
}

fn first<'a>(tails: impl Iterator<Item = &'a Tail>) -> Option<&'a Tail> {
    // Among tails with the same start, the longest lets the scan run furthest.
    tails.min_by_key(|tail| (tail.start.id, std::cmp::Reverse(tail.last)))
}

fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
