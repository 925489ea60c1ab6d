//! Per-partition state that can grow while it is in use.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicI16, Ordering};

/// One value per partition. Values never move, so a lookup takes no lock.
#[derive(Debug)]
pub struct PerPartition<T> {
    count: AtomicI16,
    first: Chunk<T>,
}

/// Each chunk at least doubles the capacity, so the chain stays short.
#[derive(Debug)]
struct Chunk<T> {
    values: Box<[T]>,
    next: OnceLock<Box<Chunk<T>>>,
}

impl<T> PerPartition<T> {
    pub fn count(&self) -> i16 {
        self.count.load(Ordering::Acquire)
    }

    pub fn get(&self, partition: i16) -> Option<&T> {
        let mut index = usize::try_from(partition).ok().filter(|_| partition < self.count())?;
        let mut chunk = &self.first;
        while index >= chunk.values.len() {
            index -= chunk.values.len();
            chunk = chunk.next.get()?;
        }
        chunk.values.get(index)
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        (0..self.count()).filter_map(|partition| self.get(partition))
    }

    /// Adds values until there are at least `count`. `create` may also be called for spare capacity.
    pub fn grow(&self, count: i16, create: impl Fn() -> T) {
        let wanted = usize::try_from(count).unwrap_or(0);
        let (mut chunk, mut capacity) = (&self.first, self.first.values.len());
        while capacity < wanted {
            let values = std::iter::repeat_with(&create).take(capacity.max(wanted - capacity));
            chunk = chunk.next.get_or_init(|| Box::new(Chunk { values: values.collect(), next: OnceLock::new() }));
            capacity += chunk.values.len();
        }
        self.count.fetch_max(count, Ordering::AcqRel);
    }
}

impl<T> FromIterator<T> for PerPartition<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        let first = Chunk { values: values.into_iter().collect(), next: OnceLock::new() };
        Self { count: i16::try_from(first.values.len()).unwrap_or(i16::MAX).into(), first }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_survive_every_growth() {
        let values: PerPartition<AtomicI16> = std::iter::empty().collect();
        for partition in 0..i16::MAX {
            assert!(values.get(partition).is_none());
            values.grow(partition + 1, AtomicI16::default);
            values.get(partition).unwrap().store(partition, Ordering::Relaxed);
        }
        values.grow(1, AtomicI16::default);
        assert!(values.iter().map(|value| value.load(Ordering::Relaxed)).eq(0..i16::MAX));
        assert!(values.get(-1).is_none());
    }
}
