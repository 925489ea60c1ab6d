//! A subscriber's registrations by endpoint. It is updated one registration at a time, so a pass need not compare them all.

use std::collections::BTreeMap;

use super::topics::{Topics, union};
use crate::subscription::EndpointSpec;

/// An endpoint and its topics, or the path of an unreadable node and its fault.
pub(super) type Parsed = Result<(EndpointSpec, Topics), (String, String)>;

#[derive(Default)]
pub(super) struct MemberIndex {
    /// The partition of each registration of an endpoint, in order, by the topics that it asks for.
    endpoints: BTreeMap<EndpointSpec, BTreeMap<Topics, Vec<i16>>>,
    /// What is wrong with each unreadable node, by path.
    faults: BTreeMap<String, String>,
}

impl MemberIndex {
    pub(super) fn insert(&mut self, partition: i16, registration: Parsed) {
        match registration {
            Ok((spec, topics)) => {
                let partitions = self.endpoints.entry(spec).or_default().entry(topics).or_default();
                partitions.insert(partitions.partition_point(|other| *other < partition), partition);
            }
            Err((path, fault)) => drop(self.faults.insert(path, fault)),
        }
    }

    pub(super) fn remove(&mut self, partition: i16, registration: &Parsed) {
        let (spec, topics) = match registration {
            Ok(member) => member,
            Err((path, _)) => return drop(self.faults.remove(path)),
        };
        let Some(by_topics) = self.endpoints.get_mut(spec) else { return };
        if let Some(partitions) = by_topics.get_mut(topics)
            && let Ok(index) = partitions.binary_search(&partition)
        {
            partitions.remove(index);
        }
        by_topics.retain(|_, partitions| !partitions.is_empty());
        if by_topics.is_empty() {
            self.endpoints.remove(spec);
        }
    }

    pub(super) const fn faults(&self) -> &BTreeMap<String, String> {
        &self.faults
    }

    /// Each endpoint with its partitions and its topics.
    pub(super) fn members(&self) -> impl Iterator<Item = (&EndpointSpec, Vec<i16>, Topics)> {
        self.endpoints.iter().map(|(spec, by_topics)| {
            let mut partitions: Vec<i16> = by_topics.values().flatten().copied().collect();
            partitions.sort_unstable();
            partitions.dedup();
            (spec, partitions, by_topics.keys().cloned().reduce(union).unwrap_or_default())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_keeps_what_its_remaining_registrations_ask_for() {
        let registration = |topic: &str| Ok((EndpointSpec::fixed("host:1".into()), Topics::from([topic.into()])));
        let summary = |index: &MemberIndex| -> Vec<_> {
            index.members().map(|(_, partitions, topics)| (partitions, topics.len())).collect()
        };
        let mut index = MemberIndex::default();
        for (partition, topic) in [(2, "a"), (0, "a"), (0, "a"), (1, "b")] {
            index.insert(partition, registration(topic));
        }
        assert_eq!(summary(&index), [(vec![0, 1, 2], 2)]);

        index.remove(0, &registration("a"));
        index.remove(1, &registration("b"));
        assert_eq!(summary(&index), [(vec![0, 2], 1)]);

        index.remove(0, &registration("a"));
        index.remove(2, &registration("a"));
        assert!(summary(&index).is_empty());
    }
}
