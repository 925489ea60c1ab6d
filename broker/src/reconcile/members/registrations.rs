//! The registrations under a subscriber's checkpoints. Each is read when it appears or changes, so a process that joins does not make
//! the broker read those of all the others again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

use futures_util::stream::{self, StreamExt};
use hqueue_coordination::{Coordinator, Node, Watched};
use hqueue_metadata::{EndpointRecord, Record, SubscriptionConfig, TopicsRecord, paths};

use super::topics::Topics;
use crate::refusal::Refusal;
use crate::subscription::{EndpointSpec, Reach};

const CONCURRENT_READS: usize = 32;

/// An endpoint and its topics, or the path of an unreadable node and its fault.
pub(super) type Parsed = Result<(EndpointSpec, Topics), (String, String)>;

/// Notes that a node of one registration has changed, and wakes the subscriber's reconciler.
struct Staleness {
    is_stale: AtomicBool,
    reconciler: Waker,
}

impl Wake for Staleness {
    fn wake(self: Arc<Self>) {
        self.is_stale.store(true, Ordering::Release);
        self.reconciler.wake_by_ref();
    }
}

struct Registration {
    /// `None` until it has been read.
    staleness: Option<Arc<Staleness>>,
    /// `None` while its address is missing.
    parsed: Option<Parsed>,
}

impl Registration {
    fn is_current(&self) -> bool {
        self.staleness.as_ref().is_some_and(|staleness| !staleness.is_stale.load(Ordering::Acquire))
    }
}

struct Partition {
    checkpoint: String,
    by_suffix: BTreeMap<String, Registration>,
}

pub struct Registrations {
    /// Their nodes. The lists of children are watched by the caller.
    nodes: Watched,
    partitions: BTreeMap<i16, Partition>,
    /// What the endpoints were parsed with.
    options: Option<SubscriptionConfig>,
}

impl Registrations {
    pub const fn new(nodes: Watched) -> Self {
        Self { nodes, partitions: BTreeMap::new(), options: None }
    }

    /// In the order of their partitions.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i16, &Parsed)> {
        self.partitions.iter().flat_map(|(number, partition)| {
            partition.by_suffix.values().filter_map(|registration| Some((*number, registration.parsed.as_ref()?)))
        })
    }

    /// Follows the registrations under these checkpoint paths. `reconciler` is woken when one of them changes.
    pub async fn update(
        &mut self,
        coordinator: &dyn Coordinator,
        lists: &mut Watched,
        checkpoints: &[(i16, String)],
        options: &SubscriptionConfig,
        reconciler: &Waker,
    ) -> Result<(), Refusal> {
        self.follow_lists(lists, checkpoints).await?;
        let has_new_options = self.options.as_ref() != Some(options);
        if has_new_options {
            self.options = Some(options.clone());
        }
        let mut stale = Vec::new();
        for partition in self.partitions.values_mut() {
            for (suffix, registration) in
                partition.by_suffix.iter_mut().filter(|(_, known)| has_new_options || !known.is_current())
            {
                registration.staleness = None;
                stale.push((registration, paths::registration(&partition.checkpoint, suffix)));
            }
        }
        // All requests are sent before the first reply is awaited.
        stale.iter().flat_map(|(_, paths)| paths).for_each(|path| self.nodes.expect_node(path));
        let mut reads = Vec::new();
        for (registration, paths) in stale {
            let staleness = Arc::new(Staleness { is_stale: false.into(), reconciler: reconciler.clone() });
            let nodes = self.nodes.wake_on_change(Arc::clone(&staleness).into());
            let seen = [nodes.node(&paths[0]).await?, nodes.node(&paths[1]).await?];
            reads.push(async move {
                let nodes = confirm(coordinator, &paths, seen).await?;
                *registration = Registration { staleness: Some(staleness), parsed: parse(nodes, paths, options) };
                Ok::<_, Refusal>(())
            });
        }
        let mut reads = stream::iter(reads).buffer_unordered(CONCURRENT_READS);
        while let Some(result) = reads.next().await {
            result?;
        }
        Ok(())
    }

    /// Adds the registrations that have appeared, without reading them, and forgets those that are gone.
    async fn follow_lists(&mut self, lists: &mut Watched, checkpoints: &[(i16, String)]) -> Result<(), Refusal> {
        checkpoints.iter().for_each(|(_, path)| lists.expect_children(path));
        let listed: BTreeMap<i16, &String> = checkpoints.iter().map(|(number, path)| (*number, path)).collect();
        self.partitions.retain(|number, partition| {
            if !listed.contains_key(number) {
                partition.follow(&[], &mut self.nodes);
            }
            !partition.by_suffix.is_empty()
        });
        for (number, path) in listed {
            let follow = |children: Option<&[String]>| {
                let suffixes: Vec<&str> =
                    children.into_iter().flatten().filter_map(|child| paths::address_suffix(child)).collect();
                if !suffixes.is_empty() || self.partitions.contains_key(&number) {
                    let new = || Partition { checkpoint: path.clone(), by_suffix: BTreeMap::new() };
                    self.partitions.entry(number).or_insert_with(new).follow(&suffixes, &mut self.nodes);
                }
            };
            lists.with_children(path, follow).await?;
        }
        Ok(())
    }
}

impl Partition {
    fn follow(&mut self, suffixes: &[&str], nodes: &mut Watched) {
        if self.by_suffix.keys().eq(suffixes) {
            return;
        }
        let mut former = std::mem::take(&mut self.by_suffix);
        let unread = |suffix: &str| (suffix.to_owned(), Registration { staleness: None, parsed: None });
        self.by_suffix = suffixes.iter().map(|suffix| former.remove_entry(*suffix).unwrap_or_else(|| unread(suffix))).collect();
        for suffix in former.keys() {
            paths::registration(&self.checkpoint, suffix).iter().for_each(|path| nodes.forget_node(path));
        }
    }
}

fn parse(
    [topics, address]: [Option<Node>; 2],
    [topics_path, address_path]: [String; 2],
    options: &SubscriptionConfig,
) -> Option<Parsed> {
    let topics = topics.map(|node| node.payload).unwrap_or_default();
    Some(match (endpoint(&address?, options), TopicsRecord::from_payload(&topics)) {
        (Err(fault), _) => Err((address_path, fault)),
        (_, Err(fault)) => Err((topics_path, fault)),
        (Ok(spec), Ok(TopicsRecord(topics))) => Ok((spec, topics.into_iter().collect())),
    })
}

/// Rereads a registration whose `topics` node seems to be missing, which would mean all topics. When a session ends, that node's watch
/// may simply fire before the one on the address.
async fn confirm(
    coordinator: &dyn Coordinator,
    [topics, address]: &[String; 2],
    seen: [Option<Node>; 2],
) -> Result<[Option<Node>; 2], Refusal> {
    Ok(match seen {
        [None, Some(_)] => [coordinator.get(topics).await?, coordinator.get(address).await?],
        seen => seen,
    })
}

fn endpoint(node: &Node, options: &SubscriptionConfig) -> Result<EndpointSpec, String> {
    let endpoint = EndpointRecord::from_payload(&node.payload)?;
    let connections = endpoint.connections(options);
    let EndpointRecord { address: record, stream, attached, .. } = endpoint;
    let mut spec = EndpointSpec::fixed(record.address.clone());
    match attached {
        Some(consumer) => spec = EndpointSpec::attached(&consumer, 0),
        None if stream => spec.reach = Reach::Stream,
        None => {}
    }
    spec.registration = record.registration.or(node.owner_session).unwrap_or_default();
    (spec.transport, spec.protocol) = record.dialect()?;
    spec.connections = connections;
    Ok(spec)
}
