//! The processes that are registered under one subscriber's name.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_coordination::{Ended, Node, Watched};
use hqueue_metadata::{AddressRecord, Record, TopicsRecord, paths};

use crate::subscription::{EndpointSpec, Takes};

/// Empty means all topics.
type Topics = BTreeSet<Vec<u8>>;

#[derive(Default)]
pub(super) struct Members {
    partitions: BTreeMap<EndpointSpec, BTreeSet<i16>>,
    /// Each distinct set of topics, with the address of one member that asks for it.
    topics: BTreeMap<Topics, String>,
}

impl Members {
    /// Reads the registrations under these checkpoint paths. An unreadable one is added to `faults` and is not called.
    pub(super) async fn read(
        watched: &mut Watched,
        checkpoints: &[(i16, String)],
        faults: &mut BTreeMap<String, String>,
    ) -> Result<Self, Ended> {
        // All requests of one level are sent before the first reply is awaited.
        checkpoints.iter().for_each(|(_, path)| watched.expect_children(path));
        let mut registrations = Vec::new();
        for (partition, path) in checkpoints {
            let children = watched.children(path).await?.unwrap_or_default();
            let suffixes = children.iter().filter_map(|child| paths::address_suffix(child));
            registrations.extend(suffixes.map(|suffix| (*partition, paths::registration(path, suffix))));
        }
        registrations.iter().flat_map(|(_, pair)| pair).for_each(|path| watched.expect_node(path));
        let mut members = Self::default();
        for (partition, [topics_path, address_path]) in registrations {
            let topics = watched.node(&topics_path).await?.map(|node| node.payload).unwrap_or_default();
            let Some(address) = watched.node(&address_path).await? else { continue };
            match (endpoint(&address), TopicsRecord::from_payload(&topics)) {
                (Err(fault), _) => drop(faults.insert(address_path, fault)),
                (_, Err(fault)) => drop(faults.insert(topics_path, fault)),
                (Ok(spec), Ok(TopicsRecord(topics))) => {
                    members.topics.insert(topics.into_iter().collect(), spec.address.clone());
                    members.partitions.entry(spec).or_default().insert(partition);
                }
            }
        }
        Ok(members)
    }

    /// The topics that any member asks for, or `None` without members.
    pub(super) fn topics(&self) -> Option<Vec<Vec<u8>>> {
        self.topics.keys().cloned().reduce(union).map(Vec::from_iter)
    }

    pub(super) fn into_endpoints(self) -> Vec<(EndpointSpec, Takes)> {
        self.partitions.into_iter().map(|(spec, partitions)| (spec, Some(partitions.into_iter().collect()))).collect()
    }
}

fn union(a: Topics, b: Topics) -> Topics {
    if a.is_empty() || b.is_empty() { Topics::new() } else { &a | &b }
}

fn endpoint(node: &Node) -> Result<EndpointSpec, String> {
    let record = AddressRecord::from_payload(&node.payload)?;
    let mut spec = EndpointSpec::fixed(record.address.clone());
    spec.registration = record.registration.or(node.owner_session).unwrap_or_default();
    (spec.transport, spec.protocol) = record.dialect()?;
    spec.connections = record.connections;
    Ok(spec)
}
