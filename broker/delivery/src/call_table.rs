//! A table with an entry for each call in flight.

use std::collections::BTreeMap;

use crate::call::CallId;

/// Up to this many entries, a search costs less than the upkeep of an index.
const MAX_UNINDEXED: usize = 32;

/// Most partitions have a few calls, but one that serves many slots has thousands. The entries are in no particular order.
#[derive(Debug)]
pub struct CallTable<T> {
    entries: Vec<(CallId, T)>,
    /// Empty, or the position of every entry.
    index: BTreeMap<CallId, usize>,
}

impl<T> Default for CallTable<T> {
    fn default() -> Self {
        Self { entries: Vec::new(), index: BTreeMap::new() }
    }
}

impl<T> CallTable<T> {
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn entries(&self) -> impl Iterator<Item = (CallId, &T)> {
        self.entries.iter().map(|(id, value)| (*id, value))
    }

    pub fn values(&self) -> impl Iterator<Item = &T> + Clone {
        self.entries.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.entries.iter_mut().map(|(_, value)| value)
    }

    pub fn into_values(self) -> impl Iterator<Item = T> {
        self.entries.into_iter().map(|(_, value)| value)
    }

    pub fn get(&self, id: CallId) -> Option<&T> {
        self.entries.get(self.position(id)?).map(|(_, value)| value)
    }

    pub fn get_mut(&mut self, id: CallId) -> Option<&mut T> {
        let position = self.position(id)?;
        self.entries.get_mut(position).map(|(_, value)| value)
    }

    /// The id must not be in the table.
    pub fn insert(&mut self, id: CallId, value: T) {
        let position = self.entries.len();
        self.entries.push((id, value));
        if !self.index.is_empty() {
            self.index.insert(id, position);
        } else if position >= MAX_UNINDEXED {
            self.index = self.entries.iter().map(|(id, _)| *id).zip(0..).collect();
        }
    }

    pub fn remove(&mut self, id: CallId) -> Option<T> {
        let position = self.position(id)?;
        let (_, value) = self.entries.swap_remove(position);
        if self.index.remove(&id).is_some() {
            if self.entries.len() < MAX_UNINDEXED / 2 {
                self.index.clear();
            } else if let Some((moved, _)) = self.entries.get(position) {
                self.index.insert(*moved, position);
            }
        }
        if self.entries.capacity() > 4 * self.entries.len().max(1) {
            self.entries.shrink_to(2 * self.entries.len());
        }
        Some(value)
    }

    fn position(&self, id: CallId) -> Option<usize> {
        if self.index.is_empty() { self.entries.iter().position(|(other, _)| *other == id) } else { self.index.get(&id).copied() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_found_while_the_table_grows_and_shrinks() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut table = CallTable::default();
        let mut ids: Vec<CallId> = Vec::new();
        let mut last = 0;
        for size in [5, 100, 20, 40, 3, 60, 0] {
            while ids.len() != size {
                if ids.len() < size {
                    last += 1;
                    ids.push(last);
                    table.insert(last, last);
                } else {
                    let id = ids.swap_remove(random.usize(..ids.len()));
                    assert_eq!([table.remove(id), table.remove(id)], [Some(id), None]);
                }
                assert!(ids.iter().all(|id| table.get(*id) == Some(id)));
            }
        }
        assert!(table.is_empty());
    }
}
