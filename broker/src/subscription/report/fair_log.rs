//! A log per key, from which the longest gives up its oldest entry first. A busy subscriber thus cannot erase a quiet one's history.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Debug)]
pub struct FairLog<K, T> {
    /// No log is empty. Each entry has a number, which counts the pushes to all logs.
    logs: BTreeMap<K, VecDeque<(u64, T)>>,
    /// Those of all logs but `latest`. The log with the highest rank is evicted from next.
    ranks: BTreeSet<Rank<K>>,
    /// The log that changed last. It usually changes next too, so it is ranked only when another one does.
    latest: Option<K>,
    pushed: u64,
}

/// The length of a log and the number of its oldest entry.
type Rank<K> = (usize, Reverse<u64>, K);

impl<K, T> Default for FairLog<K, T> {
    fn default() -> Self {
        Self { logs: BTreeMap::new(), ranks: BTreeSet::new(), latest: None, pushed: 0 }
    }
}

impl<K: Ord + Clone, T> FairLog<K, T> {
    pub fn push(&mut self, key: &K, entry: T) {
        let number = self.pushed;
        self.pushed += 1;
        self.change(key, |log| {
            if log.len() == log.capacity() {
                log.reserve_exact(1 + log.len() / 4);
            }
            log.push_back((number, entry));
        });
    }

    pub fn evict(&mut self) -> Option<T> {
        let (_, _, key) = self.rank_of_latest().max(self.ranks.last().cloned())?;
        self.change(&key, VecDeque::pop_front).map(|(_, entry)| entry)
    }

    pub fn remove(&mut self, key: &K, is_removed: impl Fn(&T) -> bool) -> Vec<T> {
        self.change(key, |log| {
            let (removed, kept): (VecDeque<_>, _) = log.drain(..).partition(|(_, entry)| is_removed(entry));
            *log = kept;
            removed.into_iter().map(|(_, entry)| entry).collect()
        })
    }

    pub fn newest_first(&self, key: &K) -> impl Iterator<Item = &T> {
        self.logs.get(key).into_iter().flatten().rev().map(|(_, entry)| entry)
    }

    /// How many keys have entries.
    pub fn keys(&self) -> usize {
        self.logs.len()
    }

    fn rank_of_latest(&self) -> Option<Rank<K>> {
        let key = self.latest.as_ref()?;
        let log = self.logs.get(key)?;
        log.front().map(|(oldest, _)| (log.len(), Reverse(*oldest), key.clone()))
    }

    fn change<R>(&mut self, key: &K, change: impl FnOnce(&mut VecDeque<(u64, T)>) -> R) -> R {
        if self.latest.as_ref() != Some(key) {
            self.ranks.extend(self.rank_of_latest());
            self.latest = Some(key.clone());
            if let Some(former) = self.rank_of_latest() {
                self.ranks.remove(&former);
            }
        }
        let log = self.logs.entry(key.clone()).or_default();
        let result = change(log);
        if log.is_empty() {
            self.logs.remove(key);
        } else if log.capacity() > 2 * log.len() {
            log.shrink_to_fit();
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_log_is_shortened_first_and_then_the_oldest() {
        let mut log = FairLog::default();
        for (key, entry) in "quiet busy busy busy late".split(' ').zip(0..) {
            log.push(&key, entry);
        }
        assert_eq!(std::iter::from_fn(|| log.evict()).collect::<Vec<_>>(), [1, 2, 0, 3, 4]);
        assert!(log.logs.is_empty() && log.ranks.is_empty());
    }
}
