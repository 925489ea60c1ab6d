//! Keys whose later messages are not tracked one by one.
//!
//! The messages that wait for a failing one would fill the lookahead and stop the other keys. So they are forgotten, and the key is
//! parked: all of its messages after a position are unfinished. When the key is free again, they are read a second time.

use std::collections::{BTreeMap, HashMap};

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::event::Position;
use super::key_set::{KeySet, first_message, key_name, key_of, split_where};
use super::run::{MessageState, Run, pop_before};

/// Bounds the size of the checkpoint node.
const MAX_KEYS: usize = 256;

#[derive(Clone, Copy, Debug)]
pub struct Tail {
    pub start: Position,
    /// The number of messages read before `start`.
    pub offset: u64,
    /// The key's messages from there to the last one read.
    pub count: u64,
}

/// By key hash.
#[derive(Debug, Default)]
pub struct ParkedKeys(BTreeMap<u64, Tail>);

impl ParkedKeys {
    pub const fn tails(&self) -> &BTreeMap<u64, Tail> {
        &self.0
    }

    /// Whether a message that has been read is waiting here. With an unknown key, whether it might be.
    pub fn holds(&self, id: MessageId, key: Option<u64>) -> bool {
        self.0.iter().any(|(own, tail)| key.is_none_or(|key| key == *own) && id > tail.start.id)
    }

    /// Takes over the runs from index `from` on whose keys are parked.
    pub fn absorb(&mut self, runs: &mut Vec<Run>, from: usize) {
        if !self.0.is_empty() {
            let mut absorbs = |run: &Run| self.0.get_mut(&run.key).map(|tail| tail.count += u64::from(run.count)).is_some();
            runs.extract_if(from.., |run| absorbs(run)).for_each(drop);
        }
    }

    /// Parks the keys with the most waiting messages, if at least `threshold` messages wait for failed ones.
    pub fn park(&mut self, runs: &mut Vec<Run>, threshold: u32) {
        let is_stuck = |run: &&Run| {
            run.is_first_of_key
                && run.trouble.is_some()
                && matches!(run.state, MessageState::Backoff { .. } | MessageState::Blocked)
        };
        let mut waiting: HashMap<u64, u32> = runs.iter().filter(is_stuck).map(|run| (run.key, 0)).collect();
        if waiting.is_empty() {
            return;
        }
        for run in runs.iter().filter(|run| !run.is_first_of_key) {
            waiting.entry(run.key).and_modify(|count| *count += run.count);
        }
        if waiting.values().sum::<u32>() < threshold {
            return;
        }
        let mut keys: Vec<(u32, u64)> =
            waiting.into_iter().filter(|(_, count)| *count > 0).map(|(key, count)| (count, key)).collect();
        keys.sort_unstable_by(|a, b| b.cmp(a));
        let (known, new): (Vec<u64>, Vec<u64>) = keys.iter().map(|(_, key)| key).partition(|key| self.0.contains_key(key));
        let chosen: KeySet = new.into_iter().take(MAX_KEYS.saturating_sub(self.0.len())).chain(known).collect();
        for run in runs.extract_if(.., |run| !run.is_first_of_key && chosen.contains(&run.key)) {
            let tail = self.0.entry(run.key).or_insert(Tail { start: run.start, offset: run.offset, count: 0 });
            if run.start.id < tail.start.id {
                (tail.start, tail.offset) = (run.start, run.offset);
            }
            tail.count += u64::from(run.count);
        }
    }

    /// The keys to read again: those that are free, unless `limit` of their messages are already pending.
    pub fn due(&self, runs: &[Run], limit: u32) -> KeySet {
        if self.0.is_empty() {
            return KeySet::default();
        }
        let mut free: KeySet = self.0.keys().copied().collect();
        runs.iter().filter(|run| run.trouble.is_some()).for_each(|run| _ = free.remove(&run.key));
        if runs.iter().filter(|run| free.contains(&run.key)).map(|run| run.count).sum::<u32>() >= limit {
            free.clear();
        }
        free
    }

    /// The tail that starts first among these keys.
    pub fn oldest(&self, keys: &KeySet) -> Option<Tail> {
        keys.iter().filter_map(|key| self.0.get(key)).min_by_key(|tail| tail.start.id).copied()
    }

    /// Returns about `limit` messages of these keys as runs. `slices` has every message from their oldest tail up to `end`.
    pub fn release(&mut self, keys: &KeySet, mut slices: Vec<StoredSlice>, mut end: MessageId, limit: u32) -> Vec<Run> {
        let Some(Tail { mut start, mut offset, .. }) = self.oldest(keys) else { return Vec::new() };
        slices.reverse();
        while pop_before(&mut slices, start.id.successor()).is_some() {}
        slices.reverse();
        let (mut runs, mut released) = (Vec::new(), 0);
        for slice in split_where(slices, |a, b| key_name(a) == key_name(b)) {
            if released >= limit {
                end = start.id;
                break;
            }
            let (key, count, last) = (first_message(&slice).map_or(0, |message| key_of(&message)), slice.count, slice.last);
            if let Some(tail) = self.0.get_mut(&key).filter(|tail| keys.contains(&key) && last > tail.start.id) {
                // A tail can start in the middle of adjacent messages of its key.
                let mut rest = vec![slice];
                let skipped = pop_before(&mut rest, tail.start.id.successor()).map_or(0, |front| front.count);
                let start = if start.id > tail.start.id { start } else { tail.start };
                runs.extend(rest.pop().map(|slice| Run::new(slice, key, start, offset + u64::from(skipped))));
                tail.count = tail.count.saturating_sub((count - skipped).into());
                released += count - skipped;
            }
            (start, offset) = (Position { id: last, number: None }, offset + u64::from(count));
        }
        for (_, tail) in self.0.iter_mut().filter(|(key, tail)| keys.contains(key) && tail.start.id < end) {
            (tail.start, tail.offset) = (Position { id: end, number: None }, offset);
        }
        runs
    }

    /// Unparks the keys that have caught up with `end`. Returns how many of their messages were not found again.
    pub fn unpark(&mut self, end: MessageId) -> u64 {
        let lost = self.0.values().filter(|tail| tail.start.id >= end).map(|tail| tail.count).sum();
        self.0.retain(|_, tail| tail.start.id < end);
        lost
    }
}
