//! The assignment of a queue's partitions to brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::record::{Record, from_json};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Payload", into = "Payload")]
pub struct Assignment {
    /// Sorted and disjoint.
    ranges: Vec<Range>,
    over: BTreeSet<String>,
    manual: BTreeSet<i16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Range {
    first: i16,
    last: i16,
    broker: Arc<str>,
}

/// Lists each broker's partitions as `0-15,20`.
#[derive(Serialize, Deserialize)]
struct Payload {
    brokers: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    over: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    manual: BTreeSet<i16>,
}

impl Record for Assignment {}

impl Assignment {
    /// Assigns partition `i` to `brokers[i]`.
    pub fn of(brokers: &[Arc<str>], over: BTreeSet<String>) -> Self {
        let mut ranges: Vec<Range> = Vec::new();
        for (partition, broker) in (0..=i16::MAX).zip(brokers) {
            match ranges.last_mut() {
                Some(range) if range.broker == *broker => range.last = partition,
                _ => ranges.push(Range { first: partition, last: partition, broker: Arc::clone(broker) }),
            }
        }
        Self { ranges, over, manual: BTreeSet::new() }
    }

    /// Decodes the assignment of a queue with this many partitions.
    pub fn from_payload(payload: &[u8], partitions: i16) -> Result<Self, String> {
        let assignment: Self = from_json(payload)?;
        match assignment.ranges.last() {
            Some(Range { first, last, broker }) if *last >= partitions => {
                Err(format!("the range {first}-{last} of {broker} is outside of 0 to {}", partitions - 1))
            }
            _ => Ok(assignment),
        }
    }

    /// Returns a copy in which `broker` has `partition`, and any partition that was unassigned.
    #[must_use]
    pub fn moved(&self, partition: i16, broker: &str, partitions: i16) -> Self {
        let target = |p| self.broker_of(p).filter(|_| p != partition).map_or_else(|| broker.into(), Arc::clone);
        Self { manual: self.manual.clone(), ..Self::of(&(0..partitions).map(target).collect::<Vec<_>>(), self.over.clone()) }
    }

    /// Records that an operator has placed the partition, so that it is not moved because of its load.
    pub fn set_manual(&mut self, partition: i16) {
        self.manual.insert(partition);
    }

    pub fn is_manual(&self, partition: i16) -> bool {
        self.manual.contains(&partition)
    }

    /// Returns a copy of a complete assignment in which the given partitions have the given brokers.
    #[must_use]
    pub fn with(&self, fixed: &BTreeMap<i16, Arc<str>>, partitions: i16) -> Self {
        let brokers: Vec<_> = (0..partitions).map_while(|p| fixed.get(&p).or(self.broker_of(p)).cloned()).collect();
        Self { manual: self.manual.clone(), ..Self::of(&brokers, self.over.clone()) }
    }

    /// The brokers that the queue was last balanced over. Empty with local logs.
    pub const fn over(&self) -> &BTreeSet<String> {
        &self.over
    }

    pub fn broker_of(&self, partition: i16) -> Option<&Arc<str>> {
        let index = self.ranges.partition_point(|range| range.last < partition);
        self.ranges.get(index).filter(|range| range.first <= partition).map(|range| &range.broker)
    }

    /// Whether every partition of a queue with this many has a broker.
    pub fn is_complete(&self, partitions: i16) -> bool {
        let assigned: usize = self.ranges.iter().map(|range| (range.first..=range.last).len()).sum();
        assigned == (0..partitions).len()
    }

    /// The partitions of a broker, in ascending order.
    pub fn partitions_of<'a>(&'a self, broker: &'a str) -> impl Iterator<Item = i16> + 'a {
        self.ranges.iter().filter(move |range| &*range.broker == broker).flat_map(|range| range.first..=range.last)
    }

    /// The number of partitions of each broker.
    pub fn counts(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for range in &self.ranges {
            *counts.entry(range.broker.to_string()).or_default() += (range.first..=range.last).len();
        }
        counts
    }
}

impl From<Assignment> for Payload {
    fn from(assignment: Assignment) -> Self {
        let mut brokers = BTreeMap::<String, String>::new();
        for Range { first, last, broker } in assignment.ranges {
            let range = if first == last { first.to_string() } else { format!("{first}-{last}") };
            brokers.entry(broker.to_string()).and_modify(|list| list.extend([",", &range])).or_insert(range);
        }
        Self { brokers, over: assignment.over, manual: assignment.manual }
    }
}

impl TryFrom<Payload> for Assignment {
    type Error = String;

    fn try_from(payload: Payload) -> Result<Self, String> {
        let mut ranges = Vec::new();
        for (name, list) in payload.brokers {
            let broker: Arc<str> = name.into();
            for part in list.split(',').map(str::trim).filter(|part| !part.is_empty()) {
                let (first, last) = part.split_once('-').unwrap_or((part, part));
                match (first.trim().parse(), last.trim().parse()) {
                    (Ok(first), Ok(last)) if first <= last => ranges.push(Range { first, last, broker: Arc::clone(&broker) }),
                    _ => return Err(format!("invalid partition range {part:?}")),
                }
            }
        }
        ranges.sort_by_key(|range| range.first);
        match ranges.iter().zip(ranges.iter().skip(1)).find(|(a, b)| a.last >= b.first) {
            Some((_, b)) => Err(format!("partition {} is assigned to two brokers", b.first)),
            None => Ok(Self { ranges, over: payload.over, manual: payload.manual }),
        }
    }
}
