//! The state of the simulated table of waiting messages.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hqueue_delivery::{Token, token_of};

/// What is wrong with the metadata store, or with the table of waiting messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreTrouble {
    None,
    /// One call in ten fails.
    Flaky,
    Hangs,
    /// Writes of the table fail.
    Full,
}

/// What the world knows of the table.
#[derive(Debug)]
pub(super) struct Table {
    /// A copy of each partition's rows.
    pub(super) rows: BTreeMap<i16, BTreeMap<Bytes, Bytes>>,
    pub(super) trouble: StoreTrouble,
    /// The longest time of a call.
    pub(super) latency: Duration,
    /// A planted fault: this is added to a field of every head that is written.
    pub(super) falsify: Option<(&'static str, u64)>,
    pub(super) random: fastrand::Rng,
}

impl Table {
    pub(super) fn new(seed: u64, calm: bool) -> Self {
        Self {
            rows: BTreeMap::new(),
            trouble: if calm { StoreTrouble::None } else { StoreTrouble::Flaky },
            latency: Duration::from_millis(if calm { 0 } else { 20 }),
            falsify: None,
            random: fastrand::Rng::with_seed(seed),
        }
    }

    /// The records that have any rows, with their partitions.
    pub(super) fn tokens(&self) -> Vec<(i16, Token)> {
        let all = self.rows.iter().flat_map(|(partition, rows)| rows.keys().map(|key| (*partition, token_of(key).unwrap())));
        let mut tokens: Vec<_> = all.collect();
        tokens.dedup();
        tokens
    }
}
