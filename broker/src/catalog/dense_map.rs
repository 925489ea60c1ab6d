//! A sorted map for the index of dead letters, of which one `skip` can make a million.
//!
//! Their keys arrive in ascending order, which leaves the nodes of a `BTreeMap` half empty. This map has almost no unused room.

use hqueue_protocol::id::MessageId;

/// An insertion moves a few kilobytes at most, and the list of blocks stays short.
const MAX_BLOCK: usize = 256;
/// A block grows by this many entries, instead of doubling.
const GROWTH: usize = 16;

/// An id without padding, in 10 bytes instead of 16.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(2))]
pub(super) struct PackedId(i64, i16);

#[derive(Debug)]
pub(super) struct DenseMap<K, V> {
    /// In ascending order. None is empty.
    blocks: Vec<Vec<(K, V)>>,
    len: usize,
}

impl PackedId {
    pub(super) const fn new(id: MessageId) -> Self {
        Self(id.timestamp, id.sequence)
    }

    pub(super) const fn get(self) -> MessageId {
        MessageId::new(self.0, self.1)
    }
}

impl<K, V> Default for DenseMap<K, V> {
    fn default() -> Self {
        Self { blocks: Vec::new(), len: 0 }
    }
}

impl<K: Copy + Ord, V: Copy> DenseMap<K, V> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (K, V)> + '_ {
        self.blocks.iter().flatten().copied()
    }

    pub(super) fn iter_from(&self, key: K) -> impl Iterator<Item = (K, V)> + '_ {
        let (block, index) = self.locate(key);
        self.blocks.iter().skip(block).flatten().skip(index).copied()
    }

    /// The entries with lower keys, in descending order.
    pub(super) fn iter_before(&self, key: K) -> impl Iterator<Item = (K, V)> + '_ {
        let (block, _) = self.locate(key);
        self.blocks.iter().take(block + 1).flatten().rev().copied().skip_while(move |(found, _)| *found >= key)
    }

    pub(super) fn get(&self, key: K) -> Option<V> {
        self.iter_from(key).next().filter(|(found, _)| *found == key).map(|(_, value)| value)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        let (number, index) = self.locate(key);
        let Some(block) = self.blocks.get_mut(number) else {
            self.blocks.push(vec![(key, value)]);
            self.len += 1;
            return;
        };
        if let Some(entry) = block.get_mut(index).filter(|entry| entry.0 == key) {
            entry.1 = value;
            return;
        }
        if block.len() == block.capacity() {
            block.reserve_exact(GROWTH);
        }
        block.insert(index, (key, value));
        self.len += 1;
        if block.len() >= MAX_BLOCK {
            let upper = block.split_off(MAX_BLOCK / 2);
            block.shrink_to_fit();
            self.blocks.insert(number + 1, upper);
        }
    }

    pub(super) fn remove(&mut self, key: K) -> Option<V> {
        let (number, index) = self.locate(key);
        let block = self.blocks.get_mut(number).filter(|block| block.get(index).is_some_and(|entry| entry.0 == key))?;
        let (_, value) = block.remove(index);
        self.len -= 1;
        if block.is_empty() {
            self.blocks.remove(number);
        } else if block.capacity() > 2 * block.len() + GROWTH {
            block.shrink_to_fit();
        }
        Some(value)
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(K, V) -> bool) {
        self.blocks.retain_mut(|block| {
            block.retain(|(key, value)| keeps(*key, *value));
            block.shrink_to_fit();
            !block.is_empty()
        });
        self.len = self.blocks.iter().map(Vec::len).sum();
    }

    /// The block and the index at which a key is, or would be inserted.
    fn locate(&self, key: K) -> (usize, usize) {
        let number = self.blocks.partition_point(|block| block.first().is_some_and(|first| first.0 <= key)).saturating_sub(1);
        (number, self.blocks.get(number).map_or(0, |block| block.partition_point(|entry| entry.0 < key)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_agrees_with_a_tree() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut map = DenseMap::default();
        let mut tree = BTreeMap::new();
        for step in 0..30_000 {
            let key = random.u16(..2000);
            if step % 7000 == 6999 {
                map.retain(|other, _| other >= key);
                tree.retain(|other, _| *other >= key);
            } else if step < 15_000 && random.u8(..3) > 0 {
                map.insert(key, step);
                tree.insert(key, step);
            } else {
                assert_eq!(map.remove(key), tree.remove(&key));
            }
            assert_eq!((map.len(), map.get(key)), (tree.len(), tree.get(&key).copied()));
            assert!(map.iter_from(key).take(3).eq(tree.range(key..).take(3).map(|(key, value)| (*key, *value))));
        }
    }

    #[test]
    fn ascending_keys_leave_little_unused_room() {
        let mut map = DenseMap::default();
        for number in 0..20_000 {
            map.insert((number % 4, number), ());
        }
        assert!(map.blocks.iter().map(Vec::capacity).sum::<usize>() < 21_000);
    }
}
