//! The registrations under a subscriber's checkpoints. Each is read when it appears or changes, so a process that joins does not make
//! the broker read those of all the others again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Wake, Waker};

use futures_util::stream::{self, StreamExt};
use hqueue_coordination::{Coordinator, Node, Watched};
use hqueue_metadata::{EndpointRecord, Record, SubscriptionConfig, TopicsRecord, paths};
use parking_lot::Mutex;

use super::Members;
use super::index::{MemberIndex, Parsed};
use crate::refusal::Refusal;
use crate::subscription::{EndpointSpec, Reach};

const CONCURRENT_READS: usize = 32;

/// A registration's partition, and the suffix of its nodes.
type Key = (i16, String);

/// Notes that a node of one registration has changed, and wakes the subscriber's reconciler.
struct OnChange {
    key: Key,
    changed: Arc<Mutex<BTreeSet<Key>>>,
    reconciler: Waker,
}

impl Wake for OnChange {
    fn wake(self: Arc<Self>) {
        self.changed.lock().insert(self.key.clone());
        self.reconciler.wake_by_ref();
    }
}

struct Partition {
    checkpoint: String,
    /// A value is `None` until the registration has been read, and while its address is missing.
    by_suffix: BTreeMap<String, Option<Parsed>>,
}

pub struct Registrations {
    /// Their nodes. The lists of children are watched by the caller.
    nodes: Watched,
    partitions: BTreeMap<i16, Partition>,
    index: MemberIndex,
    /// Those whose watches have fired since the last update.
    changed: Arc<Mutex<BTreeSet<Key>>>,
    /// Those that must be read. Each stays here until that has succeeded.
    unread: BTreeSet<Key>,
    /// What the endpoints were parsed with.
    options: Option<SubscriptionConfig>,
}

impl Registrations {
    pub fn new(nodes: Watched) -> Self {
        Self {
            nodes,
            partitions: BTreeMap::new(),
            index: MemberIndex::default(),
            changed: Arc::default(),
            unread: BTreeSet::new(),
            options: None,
        }
    }

    /// An unreadable registration is added to `faults` and is not called.
    pub(in crate::reconcile) fn members(&self, faults: &mut BTreeMap<String, String>) -> Members {
        faults.extend(self.index.faults().clone());
        Members::of(&self.index)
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
        self.unread.append(&mut self.changed.lock());
        if self.options.as_ref() != Some(options) {
            self.options = Some(options.clone());
            for (number, partition) in &self.partitions {
                self.unread.extend(partition.by_suffix.keys().map(|suffix| (*number, suffix.clone())));
            }
        }
        let stale: Vec<_> = self.unread.iter().filter_map(|key| Some((key.clone(), self.paths(key)?))).collect();
        // All requests are sent before the first reply is awaited.
        for path in stale.iter().flat_map(|(_, paths)| paths) {
            self.nodes.expect_node(path);
        }
        let mut reads = Vec::new();
        for (key, paths) in stale {
            let on_change = OnChange { key: key.clone(), changed: Arc::clone(&self.changed), reconciler: reconciler.clone() };
            let nodes = self.nodes.wake_on_change(Arc::new(on_change).into());
            let seen = [nodes.node(&paths[0]).await?, nodes.node(&paths[1]).await?];
            reads.push(async move {
                let nodes = confirm(coordinator, &paths, seen).await?;
                Ok::<_, Refusal>((key, parse(nodes, paths, options)))
            });
        }
        let mut reads = stream::iter(reads).buffer_unordered(CONCURRENT_READS);
        while let Some(read) = reads.next().await {
            let (key, parsed) = read?;
            self.unread.remove(&key);
            self.replace(&key, parsed);
        }
        // The others no longer exist.
        self.unread.clear();
        Ok(())
    }

    /// The nodes of a registration, if it is listed.
    fn paths(&self, (number, suffix): &Key) -> Option<[String; 2]> {
        let partition = self.partitions.get(number).filter(|partition| partition.by_suffix.contains_key(suffix))?;
        Some(paths::registration(&partition.checkpoint, suffix))
    }

    fn replace(&mut self, (number, suffix): &Key, parsed: Option<Parsed>) {
        let Some(known) = self.partitions.get_mut(number).and_then(|partition| partition.by_suffix.get_mut(suffix)) else {
            return;
        };
        if let Some(former) = std::mem::replace(known, parsed.clone()) {
            self.index.remove(*number, &former);
        }
        if let Some(parsed) = parsed {
            self.index.insert(*number, parsed);
        }
    }

    /// Adds the registrations that have appeared, without reading them, and forgets those that are gone.
    async fn follow_lists(&mut self, lists: &mut Watched, checkpoints: &[(i16, String)]) -> Result<(), Refusal> {
        for (_, path) in checkpoints.iter() {
            lists.expect_children(path);
        }
        let listed: BTreeSet<i16> = checkpoints.iter().map(|(number, _)| *number).collect();
        let unlisted: Vec<_> = self.partitions.keys().filter(|number| !listed.contains(number)).copied().collect();
        for number in unlisted {
            self.follow(number, "", &[]);
        }
        for (number, path) in checkpoints {
            lists.with_children(path, |children| self.follow(*number, path, children.unwrap_or_default())).await?;
        }
        Ok(())
    }

    /// Applies the sorted children of one checkpoint.
    fn follow(&mut self, number: i16, checkpoint: &str, children: &[String]) {
        let mut listed = children.iter().filter_map(|child| paths::address_suffix(child)).peekable();
        if listed.peek().is_none() && !self.partitions.contains_key(&number) {
            return;
        }
        let new = || Partition { checkpoint: checkpoint.to_owned(), by_suffix: BTreeMap::new() };
        let partition = self.partitions.entry(number).or_insert_with(new);
        let mut added = Vec::new();
        let mut gone = Vec::new();
        for known in partition.by_suffix.keys() {
            added.extend(std::iter::from_fn(|| listed.next_if(|suffix| *suffix < known.as_str())));
            if listed.next_if_eq(&known.as_str()).is_none() {
                gone.push(known.clone());
            }
        }
        for suffix in gone {
            for path in paths::registration(&partition.checkpoint, &suffix).iter() {
                self.nodes.forget_node(path);
            }
            if let Some(former) = partition.by_suffix.remove(&suffix).flatten() {
                self.index.remove(number, &former);
            }
        }
        for suffix in added.into_iter().chain(listed) {
            partition.by_suffix.insert(suffix.to_owned(), None);
            self.unread.insert((number, suffix.to_owned()));
        }
        if partition.by_suffix.is_empty() {
            self.partitions.remove(&number);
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
    let record = EndpointRecord::from_payload(&node.payload)?;
    let connections = record.connections(options);
    let mut spec = EndpointSpec::fixed(record.address.clone());
    match &record.attached {
        Some(consumer) => spec = EndpointSpec::attached(consumer, 0),
        None if record.stream => spec.reach = Reach::Stream,
        None => {}
    }
    spec.registration = record.registration.or(node.owner_session).unwrap_or_default();
    (spec.transport, spec.protocol) = record.dialect()?;
    spec.connections = connections;
    Ok(spec)
}
