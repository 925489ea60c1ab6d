//! What outlasts a state machine: its checkpoint node and its table.

use std::collections::BTreeMap;

use bytes::Bytes;
use hqueue_storage::delayed::{Change, Row, Value};

use super::*;

pub(super) struct Disk {
    pub(super) node: Vec<u8>,
    version: i32,
    pub(super) rows: BTreeMap<Bytes, Bytes>,
    began: Instant,
    /// Writes of the table fail, after half of them have been applied.
    pub(super) is_failing: bool,
    pub(super) writes: usize,
    pub(super) changes: usize,
}

impl Disk {
    pub(super) fn new(now: Instant) -> Self {
        let node = Checkpoint::at(id(0)).to_payload();
        Self { node, version: 0, rows: BTreeMap::new(), began: now, is_failing: false, writes: 0, changes: 0 }
    }

    fn wall_ms(&self, now: Instant) -> i64 {
        (now - self.began).as_millis().try_into().unwrap()
    }

    /// Starts a state machine as a new owner would, and deletes the rows that it does not use.
    pub(super) fn start(&mut self, options: &SubscriptionOptions, filter: u64, now: Instant) -> Delivery {
        let checkpoint = Checkpoint::from_payload(&self.node, self.version).unwrap();
        let progress = Progress::from_node(&self.node, checkpoint);
        self.rows.retain(|key, _| token_of(key) == progress.record);
        Delivery::new(options, Start { checkpoint, progress, filter, can_dead_letter: true, seed: fastrand::u64(..) }, now)
    }

    pub(super) fn store_node(&mut self, delivery: &mut Delivery) {
        let checkpoint = Checkpoint { version: self.version, ..delivery.view().checkpoint() };
        self.node = delivery.view().progress().to_payload(checkpoint, 60_000).0;
        self.version += 1;
        delivery.upkeep().on_checkpoint_stored(checkpoint.id);
    }

    /// Returns whether anything was due.
    pub(super) fn store_record(&mut self, delivery: &mut Delivery, occasion: Occasion, now: Instant) -> bool {
        let Some(write) = delivery.upkeep().begin_write(occasion, "s", self.wall_ms(now)) else { return false };
        let mut keys: Vec<_> = write.changes.iter().map(|change| &change.key).collect();
        keys.sort_unstable();
        assert!(keys.is_sorted_by(|a, b| a < b) && keys.iter().all(|key| key.len() <= 64));
        assert!(write.changes.iter().map(Change::encoded_len).sum::<usize>() <= 7 << 20);
        self.writes += 1;
        self.changes += write.changes.len();
        if !self.is_failing || fastrand::bool() {
            for change in write.changes {
                match change.value {
                    Value::Present(value) => self.rows.insert(change.key, value),
                    Value::Deleted { .. } => self.rows.remove(&change.key),
                };
            }
        }
        if self.is_failing {
            delivery.upkeep().on_write_failed();
        } else {
            delivery.upkeep().confirm(write.token);
        }
        true
    }

    /// Writes everything, as a clean shutdown does.
    pub(super) fn flush(&mut self, delivery: &mut Delivery, now: Instant) {
        self.keep(delivery, now);
        while !self.is_failing && self.store_record(delivery, Occasion::Final, now) {}
        self.store_node(delivery);
    }

    pub(super) fn scan(&self, delivery: &mut Delivery, queries: Vec<Query>, now: Instant) {
        let scan =
            |query: &Query| self.rows.range(query.keys.clone()).take(query.limit).map(|(k, v)| (k.clone(), v.clone())).collect();
        let results: Vec<Vec<Row>> = queries.iter().map(scan).collect();
        for (query, rows) in queries.iter().zip(results) {
            delivery.upkeep().load(query, &rows, self.wall_ms(now)).unwrap();
        }
    }

    /// Does the loads and evictions that are needed.
    pub(super) fn keep(&mut self, delivery: &mut Delivery, now: Instant) {
        let mut has_failed = false;
        for _ in 0..100_000 {
            delivery.advance(now);
            let queries: Vec<Query> = delivery.upkeep().queries().collect();
            if delivery.upkeep().needs_eviction() && !has_failed && !queries.iter().any(Query::is_lookup) {
                let has_written = self.store_record(delivery, Occasion::Memory, now);
                delivery.upkeep().evict(!has_written);
                has_failed = self.is_failing;
            } else if queries.is_empty() {
                return;
            } else {
                self.scan(delivery, queries, now);
            }
        }
        panic!("the upkeep does not end: {:?}", delivery.upkeep().queries().collect::<Vec<_>>());
    }
}
