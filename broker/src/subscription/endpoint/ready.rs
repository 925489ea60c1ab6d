//! The sources that have something to send and wait for a connection.

use std::collections::VecDeque;
use std::sync::Arc;

use super::source::Source;

/// Sources are in arrival order. Each is queued at most once, so the number of partitions bounds the length.
#[derive(Clone, Debug, Default)]
pub struct ReadyQueue(VecDeque<Entry>);

/// A source with its partition, which every choice looks at.
type Entry = (i16, Arc<dyn Source>);

impl ReadyQueue {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn count(&self) -> u32 {
        u32::try_from(self.len()).unwrap_or(u32::MAX)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn front(&self) -> Option<&Arc<dyn Source>> {
        self.0.front().map(|(_, source)| source)
    }

    pub fn push(&mut self, source: Arc<dyn Source>) {
        self.0.push_back((source.partition(), source));
    }

    pub fn pop(&mut self) -> Option<Arc<dyn Source>> {
        self.0.pop_front().map(|(_, source)| source)
    }

    pub fn partitions(&self) -> impl Iterator<Item = i16> + Clone + '_ {
        self.0.iter().map(|(partition, _)| *partition)
    }

    pub fn pop_partition(&mut self, partition: i16) -> Option<Arc<dyn Source>> {
        let index = self.partitions().position(|other| other == partition)?;
        self.0.remove(index).map(|(_, source)| source)
    }

    /// Returns whether it was queued.
    pub fn remove(&mut self, source: &Arc<dyn Source>) -> bool {
        let index = self.0.iter().position(|(_, other)| Arc::ptr_eq(other, source));
        index.and_then(|index| self.0.remove(index)).is_some()
    }

    /// Removes all but the first `count` sources.
    pub fn split_off(&mut self, count: u32) -> Self {
        Self(self.0.split_off(self.len().min(count as usize)))
    }

    /// Adds sources that have waited longer than these.
    pub fn prepend(&mut self, earlier: Self) {
        for source in earlier.0.into_iter().rev() {
            self.0.push_front(source);
        }
    }

    /// Removes the sources of the matching partitions.
    pub fn take(&mut self, matches: impl Fn(i16) -> bool) -> Self {
        let (taken, kept) = self.0.drain(..).partition(|(partition, _)| matches(*partition));
        self.0 = kept;
        Self(taken)
    }
}

impl IntoIterator for ReadyQueue {
    type Item = Arc<dyn Source>;
    type IntoIter = std::iter::Map<std::collections::vec_deque::IntoIter<Entry>, fn(Entry) -> Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter().map(|(_, source)| source)
    }
}
