//! Which pools have changed, so that what is derived from them need not be computed again for every task.

use smallvec::SmallVec;

use crate::tasks::TopicId;

/// The list may be this much longer than the number of pools, because it has repeats and pools that were closed.
const SLACK: usize = 8;

/// One list for each thing that is derived from the pools.
#[derive(Debug, Default)]
pub(super) struct PoolChanges {
    pub(super) since_bid: ChangedPools,
    pub(super) stock: Option<Box<Stock>>,
}

/// Which pools may need more of their lanes from the record. `record/loading.rs` keeps it, once a pool has absent lanes.
#[derive(Debug)]
pub struct Stock {
    /// Every other pool has at least `low` of its next lanes in memory, or all of them.
    pub in_doubt: ChangedPools,
    pub low: usize,
    /// The number of pools whose lanes are not loaded at all. None of those is served.
    pub unloaded: usize,
}

#[derive(Debug, Default)]
pub enum ChangedPools {
    #[default]
    All,
    Only(SmallVec<[TopicId; 2]>),
}

impl PoolChanges {
    /// `pools` is the number of all pools.
    pub(super) fn note(&mut self, topic: TopicId, pools: usize) {
        self.since_bid.note(topic, pools);
        if let Some(stock) = &mut self.stock {
            stock.in_doubt.note(topic, pools);
        }
    }
}

impl ChangedPools {
    pub(super) fn none() -> Self {
        Self::Only(SmallVec::new())
    }

    /// Returns `None` if any pool may have changed. A topic can occur several times.
    pub fn topics(&self) -> Option<&[TopicId]> {
        match self {
            Self::All => None,
            Self::Only(topics) => Some(topics),
        }
    }

    /// Stops listing once it would be quicker to visit all `pools`, which also bounds the list if nobody takes it.
    fn note(&mut self, topic: TopicId, pools: usize) {
        match self {
            Self::All => {}
            Self::Only(topics) if topics.last() == Some(&topic) => {}
            Self::Only(topics) if topics.len() < pools + SLACK => topics.push(topic),
            Self::Only(_) => *self = Self::All,
        }
    }
}
