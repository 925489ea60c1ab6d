//! The receipts of one queue, and the decision whether to store a tagged put.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use hqueue_protocol::limits::PRODUCER_BATCHES;

use super::budget::{Account, ReceiptMemory};
use super::receipt::{Identity, Receipt, Tag};
use crate::expiry::GuardedTime;

/// Further idempotency keys are rejected: forgetting one early would break its guarantee silently.
pub const MAX_KEYS: usize = 500_000;
/// Pairs of producer and partition. Most are finished producers, so the least recently used are forgotten.
const MAX_PRODUCERS: usize = 50_000;
/// A table keeps this many producers even when the memory for them is used up.
const MIN_PRODUCERS: usize = 1024;
/// The time between two passes that free expired receipts, normally and at the key limit.
const SWEEP_MS: u64 = 10_000;
const FULL_SWEEP_MS: u64 = 1_000;

/// Why a tagged put was not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skipped {
    Duplicate(Receipt),
    /// This earlier put has the same identity and other content.
    Conflict(Receipt),
    /// The previous batch of its producer or chain is not stored.
    OutOfOrder,
    /// The producer has moved past this sequence number.
    Stale,
    TooManyKeys,
    /// A lookup found nothing.
    Unknown,
}

/// A partition and a hash.
type Slot = (i16, [u8; 16]);

#[derive(Debug)]
pub struct ReceiptTable {
    keys: BTreeMap<Slot, Receipt>,
    /// The latest batches, oldest first.
    producers: BTreeMap<Slot, Vec<Receipt>>,
    swept_ms: i64,
    key_memory: Account,
    producer_memory: Account,
}

impl Default for ReceiptTable {
    fn default() -> Self {
        Self::within(&ReceiptMemory::default())
    }
}

impl ReceiptTable {
    pub(crate) fn within(memory: &ReceiptMemory) -> Self {
        Self {
            keys: BTreeMap::new(),
            producers: BTreeMap::new(),
            swept_ms: 0,
            key_memory: memory.for_keys(),
            producer_memory: memory.for_producers(),
        }
    }

    /// Decides whether a put of `count` messages is to be stored.
    pub fn admit(&mut self, partition: i16, tag: &Tag, count: u32, now_ms: i64) -> Result<(), Skipped> {
        self.admit_at(partition, tag, count, &GuardedTime::exact(now_ms))
    }

    pub(crate) fn admit_at(&mut self, partition: i16, tag: &Tag, count: u32, now: &GuardedTime) -> Result<(), Skipped> {
        self.sweep_at(now);
        if let Some(client) = tag.client {
            self.key_memory.charge_rest_to(client);
        }
        let repeats = |earlier: &Receipt| {
            let is_same = earlier.identity == tag.identity && earlier.count == count;
            Err(if is_same { Skipped::Duplicate(*earlier) } else { Skipped::Conflict(*earlier) })
        };
        match tag.identity {
            Identity::Key { hash, .. } => match self.keys.get(&(partition, hash)) {
                Some(earlier) if earlier.expires_ms.saturating_add(now.extension_ms(tag.window_ms)) > now.earliest_ms => {
                    repeats(earlier)
                }
                _ if tag.lookup_only => Err(Skipped::Unknown),
                _ if tag.after.is_some_and(|previous| self.chain_of((partition, previous)) != tag.chain) => {
                    Err(Skipped::OutOfOrder)
                }
                None if self.is_full() || tag.client.is_some_and(|client| !self.key_memory.has_room_for(client)) => {
                    Err(Skipped::TooManyKeys)
                }
                _ => Ok(()),
            },
            Identity::Producer { hash, sequence } => {
                let batches = self.producers.get(&(partition, hash)).map_or(&[][..], Vec::as_slice);
                if let Some(earlier) = batches.iter().find(|batch| batch.identity == tag.identity) {
                    return repeats(earlier);
                }
                match batches.last().map(|last| last.identity) {
                    Some(Identity::Producer { sequence: last, .. }) if last > sequence => Err(Skipped::Stale),
                    Some(Identity::Producer { sequence: last, .. }) if last + 1 == sequence => Ok(()),
                    _ if tag.pipelined => Err(Skipped::OutOfOrder),
                    _ => Ok(()),
                }
            }
        }
    }

    /// Adds or updates a receipt. Those of a partition must be added in id order.
    pub fn insert(&mut self, receipt: Receipt) {
        match receipt.identity {
            Identity::Key { hash, .. } => {
                let replaced = self.keys.insert((receipt.partition, hash), receipt);
                self.key_memory.transfer(replaced.and_then(|replaced| replaced.client), receipt.client);
            }
            Identity::Producer { hash, .. } => {
                let batches = self.producers.entry((receipt.partition, hash)).or_default();
                if let Some(known) = batches.iter_mut().find(|known| known.first == receipt.first) {
                    *known = receipt;
                } else if batches.last().is_none_or(|last| last.first < receipt.first) {
                    if batches.len() == PRODUCER_BATCHES {
                        batches.remove(0);
                    }
                    batches.reserve_exact(1);
                    batches.push(receipt);
                }
                let limit = if self.producer_memory.has_room() { MAX_PRODUCERS } else { MIN_PRODUCERS };
                if self.producers.len() > limit {
                    self.evict_producers();
                }
            }
        }
        self.account();
    }

    /// Forgets a put that has failed.
    pub fn remove(&mut self, receipt: &Receipt) {
        match receipt.identity {
            Identity::Key { hash, .. } => {
                if self.keys.get(&(receipt.partition, hash)).is_some_and(|known| known.first == receipt.first) {
                    let removed = self.keys.remove(&(receipt.partition, hash));
                    self.key_memory.transfer(removed.and_then(|removed| removed.client), None);
                }
            }
            Identity::Producer { hash, .. } => {
                if let Some(batches) = self.producers.get_mut(&(receipt.partition, hash)) {
                    batches.retain(|known| known.first != receipt.first);
                }
            }
        }
        self.account();
    }

    /// Replaces the receipts of a partition.
    pub fn reset(&mut self, partition: i16, receipts: impl IntoIterator<Item = Receipt>) {
        fn pop<T>(map: &mut BTreeMap<Slot, T>, partition: i16) -> Option<T> {
            let slot = *map.range((partition, [0; 16])..=(partition, [u8::MAX; 16])).next()?.0;
            map.remove(&slot)
        }
        while let Some(removed) = pop(&mut self.keys, partition) {
            self.key_memory.transfer(removed.client, None);
        }
        while pop(&mut self.producers, partition).is_some() {}
        self.account();
        receipts.into_iter().for_each(|receipt| self.insert(receipt));
    }

    pub fn iter(&self) -> impl Iterator<Item = &Receipt> {
        self.keys.values().chain(self.producers.values().flatten())
    }

    /// Frees expired receipts, unless that was done recently.
    pub fn sweep(&mut self, now_ms: i64) {
        self.sweep_at(&GuardedTime::exact(now_ms));
    }

    pub(crate) fn sweep_at(&mut self, now: &GuardedTime) {
        if now.earliest_ms.abs_diff(self.swept_ms) >= if self.is_full() { FULL_SWEEP_MS } else { SWEEP_MS } {
            self.swept_ms = now.earliest_ms;
            self.keys.retain(|_, receipt| {
                let is_live = receipt.is_needed(now);
                self.key_memory.transfer(receipt.client.filter(|_| !is_live), None);
                is_live
            });
            self.producers.retain(|_, batches| batches.last().is_some_and(|last| last.is_needed(now)));
            self.account();
        }
    }

    fn chain_of(&self, slot: Slot) -> Option<NonZeroU32> {
        self.keys.get(&slot)?.chain
    }

    fn is_full(&self) -> bool {
        self.keys.len() >= MAX_KEYS || !self.key_memory.has_room()
    }

    fn account(&mut self) {
        self.key_memory.set(self.keys.len());
        self.producer_memory.set(self.producers.len());
    }

    fn evict_producers(&mut self) {
        let mut by_age: Vec<_> =
            self.producers.iter().map(|(slot, batches)| (batches.last().map(|b| b.expires_ms), *slot)).collect();
        for (_, slot) in by_age.select_nth_unstable(self.producers.len() / 5).0.iter() {
            self.producers.remove(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::*;

    fn put(table: &mut ReceiptTable, tag: Tag, now_ms: i64) -> Result<(), Skipped> {
        table.admit(0, &tag, 1, now_ms).map(|()| table.insert(tag.receipt(0, MessageId::new(now_ms, 0), 1, now_ms)))
    }

    #[test]
    fn a_producer_takes_constant_space_and_keeps_its_order() {
        let table = &mut ReceiptTable::default();
        (1..=100).for_each(|n| put(table, Tag::producer(1, n, n > 1), n as i64).unwrap());
        assert_eq!(table.iter().count(), PRODUCER_BATCHES);
        assert!(matches!(put(table, Tag::producer(1, 96, false), 200), Err(Skipped::Duplicate(_))));
        assert_eq!(put(table, Tag::producer(1, 102, true), 200), Err(Skipped::OutOfOrder));
        assert_eq!(put(table, Tag::producer(1, 102, false), 200), Ok(()));
        assert_eq!(put(table, Tag::producer(1, 101, true), 201), Err(Skipped::Stale));
    }

    #[test]
    fn keys_and_producers_have_separate_limits() {
        let table = &mut ReceiptTable::default();
        let key = |n: usize| Tag::key(n as u128, 0, 1000);
        (1..=MAX_KEYS).for_each(|n| table.insert(key(n).receipt(0, MessageId::MIN, 1, 0)));
        assert_eq!(put(table, key(0), 0), Err(Skipped::TooManyKeys));
        put(table, Tag::producer(0, 1, false), 2).unwrap();
        (1..=MAX_PRODUCERS).for_each(|n| put(table, Tag::producer(n as u128, 1, false), 1).unwrap());
        assert!(table.producers.len() < MAX_PRODUCERS);
        for repeat in [key(1), Tag::producer(0, 1, false)] {
            assert!(matches!(put(table, repeat, 999), Err(Skipped::Duplicate(_))));
        }
        assert_eq!((put(table, key(0), 1000), table.keys.len()), (Ok(()), 1));
    }
}
