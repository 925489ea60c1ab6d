//! Collects the oldest or newest messages of several partitions in bounded memory.

use std::collections::BTreeMap;
use std::ops::Range;

use hqueue_protocol::id::MessageId;
use serde::{Deserialize, Serialize};

use crate::peer::calls::IdFields;

/// A page holds this much, unless its only message is larger.
const MAX_BYTES: usize = 1 << 20;

/// Orders the messages of all partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct SortKey {
    #[serde(with = "IdFields")]
    pub id: MessageId,
    pub partition: i16,
}

/// Holds every inserted message on the near side of its boundary, and none beyond it.
#[derive(Debug)]
pub(super) struct Page {
    limit: usize,
    newest_first: bool,
    /// In stored form.
    messages: BTreeMap<SortKey, Vec<u8>>,
    bytes: usize,
    /// The exclusive end of the page or, with `newest_first`, its inclusive start. `None` while nothing has been left out.
    boundary: Option<SortKey>,
}

impl Page {
    pub(super) const fn new(limit: usize, newest_first: bool) -> Self {
        Self { limit, newest_first, messages: BTreeMap::new(), bytes: 0, boundary: None }
    }

    pub(super) const fn boundary(&self) -> Option<SortKey> {
        self.boundary
    }

    /// The part of a partition's `ids` that this page covers. It may be empty or inverted.
    pub(super) fn clip(&self, partition: i16, ids: Range<MessageId>) -> Range<MessageId> {
        let Some(boundary) = self.boundary else { return ids };
        let id = if partition < boundary.partition { boundary.id.successor() } else { boundary.id };
        if self.newest_first { ids.start.max(id)..ids.end } else { ids.start..ids.end.min(id) }
    }

    pub(super) fn insert(&mut self, key: SortKey, message: &[u8]) {
        if !self.covers(key) {
            return;
        }
        self.bytes += message.len();
        self.messages.insert(key, message.to_vec());
        while (self.messages.len() > self.limit || (self.bytes > MAX_BYTES && self.messages.len() > 1))
            && let Some(SortKey { id, partition }) = self.farthest()
        {
            self.cut(SortKey { id, partition: partition + i16::from(self.newest_first) });
        }
    }

    /// Leaves everything beyond `boundary` to the next page.
    pub(super) fn cut(&mut self, boundary: SortKey) {
        if self.covers(boundary) {
            self.boundary = Some(boundary);
        }
        while let Some(key) = self.farthest().filter(|key| !self.covers(*key)) {
            self.bytes -= self.messages.remove(&key).map_or(0, |message| message.len());
        }
    }

    /// In the order of the page.
    pub(super) fn into_messages(self) -> Vec<(SortKey, Vec<u8>)> {
        let messages = self.messages.into_iter();
        if self.newest_first { messages.rev().collect() } else { messages.collect() }
    }

    pub(super) fn covers(&self, key: SortKey) -> bool {
        self.boundary.is_none_or(|boundary| (key >= boundary) == self.newest_first)
    }

    fn farthest(&self) -> Option<SortKey> {
        let mut keys = self.messages.keys().copied();
        if self.newest_first { keys.next() } else { keys.next_back() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ids collide across partitions, and some pages are cut short as by a search that ran out of time.
    #[test]
    fn pages_return_every_message_once_and_in_order() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let all = (0..60).map(|n: i16| SortKey { id: MessageId::new((n / 6).into(), n / 3 % 2), partition: n % 3 });
            let mut expected: Vec<_> = all.filter(|_| random.bool()).collect();
            let (mut stored, newest_first, limit) = (expected.clone(), random.bool(), random.usize(1..8));
            let (mut remaining, mut seen) = (vec![MessageId::MIN..MessageId::MAX; 3], Vec::new());
            while remaining.iter().any(|ids| !ids.is_empty()) {
                let mut page = Page::new(limit, newest_first);
                random.shuffle(&mut stored);
                for key in stored.iter().filter(|key| remaining[key.partition as usize].contains(&key.id)) {
                    page.insert(*key, b"message");
                    if random.u8(..10) == 0 {
                        page.cut(*key);
                    }
                }
                for (partition, ids) in (0..).zip(&mut remaining) {
                    let covered = page.clip(partition, ids.clone());
                    *ids = if newest_first { ids.start..covered.start.min(ids.end) } else { covered.end.max(ids.start)..ids.end };
                }
                assert!(page.messages.len() <= limit);
                seen.extend(page.into_messages().into_iter().map(|(key, _)| key));
            }
            if newest_first {
                expected.reverse();
            }
            assert_eq!(seen, expected, "seed {seed}");
        }
    }
}
