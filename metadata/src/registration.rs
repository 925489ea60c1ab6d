//! Writes the ephemeral `topics` and `address` nodes of one endpoint, for the SDK and for the broker's `subscribe` call.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt};
use hqueue_coordination::{
    Claim, CoordinationError, Node, Observed, Purpose, Reservation, SessionState, SharedCoordinator, Watched, claim,
    remove_leftover,
};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{EndpointRecord, MetadataError, Record, TopicsRecord, paths};

/// Partitions written concurrently.
const CONCURRENCY: usize = 40;

/// For each checkpoint path, the registration of this process that may use the names without a suffix. A node records only its
/// session, so registrations that share a session cannot tell their nodes apart otherwise.
pub(crate) type Primaries = Mutex<HashMap<String, i64>>;

/// A registration uses the names `topics` and `address` where they are free, and adds its id as a suffix elsewhere.
/// Dropping the writer leaves the nodes until the session ends: call [`remove`](Self::remove) first.
#[derive(Debug)]
pub struct RegistrationWriter {
    coordinator: SharedCoordinator,
    primaries: Arc<Primaries>,
    queue: String,
    subscriber: String,
    id: i64,
    /// Of `topics` and `address`.
    payloads: [Vec<u8>; 2],
    /// The sessions that this writer has used.
    sessions: Mutex<BTreeSet<i64>>,
    /// Where its nodes may exist.
    placed: Mutex<BTreeMap<(i16, Names), Placed>>,
}

#[derive(Debug)]
struct Placed {
    _reservation: Reservation,
    /// Started by the first call of `missing`.
    address: Option<watch::Receiver<Observed<Option<Node>>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Names {
    Plain,
    Suffixed,
}

/// The inputs of one pass over the partitions.
struct Pass<'a> {
    session: i64,
    was_ours: &'a (dyn Fn(i64) -> bool + Sync),
    /// Nodes known to exist, by path.
    seen: HashMap<String, Node>,
}

impl RegistrationWriter {
    pub(crate) fn new(
        coordinator: SharedCoordinator,
        primaries: Arc<Primaries>,
        queue: &str,
        subscriber: &str,
        endpoint: &EndpointRecord,
        topics: &TopicsRecord,
    ) -> Self {
        let (queue, subscriber, id) = (queue.to_owned(), subscriber.to_owned(), endpoint.registration.unwrap_or_default());
        let payloads = [topics.to_payload(), endpoint.to_payload()];
        Self { coordinator, primaries, queue, subscriber, id, payloads, sessions: Mutex::default(), placed: Mutex::default() }
    }

    /// Writes the nodes in the current session. The checkpoint nodes must exist. Idempotent: call it again in each new session.
    /// `was_ours` identifies the sessions of this process and its earlier runs, whose nodes are taken over.
    pub async fn write(&self, partitions: &[i16], was_ours: impl Fn(i64) -> bool + Sync) -> Result<(), MetadataError> {
        self.write_all(partitions, &Pass { session: self.session()?, was_ours: &was_ours, seen: HashMap::new() }).await
    }

    /// Like [`write`](Self::write), but watches the nodes and writes only those that are missing or wrong.
    pub async fn repair(&self, partitions: &[i16], watched: &mut Watched) -> Result<(), MetadataError> {
        let mut places: BTreeSet<_> = self.placed.lock().keys().copied().collect();
        places.extend(partitions.iter().map(|p| (*p, Names::Plain)));
        let nodes: Vec<String> = places.into_iter().flat_map(|(p, names)| self.paths(p, names)).collect();
        nodes.iter().for_each(|path| watched.expect_node(path));
        let mut seen = HashMap::new();
        for path in nodes {
            seen.extend(watched.node(&path).await?.map(|node| (path, node)));
        }
        let written = self.write_all(partitions, &Pass { session: self.session()?, was_ours: &|_| false, seen }).await;
        self.placed.lock().keys().flat_map(|(p, names)| self.paths(*p, *names)).for_each(|path| watched.expect_node(&path));
        written
    }

    /// The partitions in which the address node is known to have been deleted. Never waits.
    pub fn missing(&self) -> Vec<i16> {
        let mut missing = Vec::new();
        for ((partition, names), placed) in self.placed.lock().iter_mut() {
            let address = placed.address.get_or_insert_with(|| self.coordinator.watch_node(&self.paths(*partition, *names)[1]));
            missing.extend((*address.borrow() == Observed::Seen(None)).then_some(*partition));
        }
        missing.dedup();
        missing
    }

    /// Removes this registration's nodes, and never those of another.
    pub async fn remove(&self) -> Result<(), MetadataError> {
        self.retain(|_| false).await
    }

    /// Removes its nodes from the other partitions.
    pub async fn retain(&self, keep: impl Fn(i16) -> bool) -> Result<(), MetadataError> {
        let removals =
            self.placed.lock().keys().filter(|(p, _)| !keep(*p)).map(|(p, names)| self.remove_pair(*p, *names)).collect();
        run_all(removals).await
    }

    fn session(&self) -> Result<i64, CoordinationError> {
        match *self.coordinator.session().borrow() {
            SessionState::Held { id, .. } => Ok(id),
            SessionState::Away => Err(CoordinationError::Away("no session with ZooKeeper".to_owned())),
            SessionState::Closed => Err(CoordinationError::Closed),
        }
    }

    fn checkpoint(&self, partition: i16) -> String {
        paths::checkpoint(&self.queue, partition, &self.subscriber)
    }

    fn paths(&self, partition: i16, names: Names) -> [String; 2] {
        let suffix = if names == Names::Plain { String::new() } else { format!("-{:x}", self.id) };
        paths::registration(&self.checkpoint(partition), &suffix)
    }

    fn is_ours(&self, node: &Node) -> bool {
        node.owner_session.is_some_and(|session| self.sessions.lock().contains(&session))
    }

    fn write_all<'a>(&'a self, partitions: &'a [i16], pass: &'a Pass<'a>) -> BoxFuture<'a, Result<(), MetadataError>> {
        Box::pin(async move {
            self.sessions.lock().insert(pass.session);
            run_all(partitions.iter().map(|p| self.write_partition(*p, pass)).collect()).await
        })
    }

    async fn write_partition(&self, partition: i16, pass: &Pass<'_>) -> Result<(), MetadataError> {
        let is_free = self.paths(partition, Names::Plain).iter().filter_map(|path| pass.seen.get(path)).all(|n| self.is_ours(n))
            && *self.primaries.lock().entry(self.checkpoint(partition)).or_insert(self.id) == self.id;
        if is_free && self.write_pair(partition, Names::Plain, pass).await? {
            self.remove_pair(partition, Names::Suffixed).await
        } else if self.write_pair(partition, Names::Suffixed, pass).await? {
            self.remove_pair(partition, Names::Plain).await
        } else {
            let [_, address] = self.paths(partition, Names::Suffixed);
            Err(CoordinationError::NodeExists(address).into())
        }
    }

    /// Writes `topics` before `address`, so that no unwanted topic is pushed. Returns `false` if another session has either name.
    async fn write_pair(&self, partition: i16, names: Names, pass: &Pass<'_>) -> Result<bool, MetadataError> {
        if let Entry::Vacant(place) = self.placed.lock().entry((partition, names)) {
            let _reservation = self.coordinator.ephemeral_quota().reserve(self.paths(partition, names), Purpose::Registration)?;
            place.insert(Placed { _reservation, address: None });
        }
        let is_current = |node: &Node| node.owner_session == Some(pass.session);
        let is_stale = |node: &Node| !is_current(node) && (self.is_ours(node) || node.owner_session.is_some_and(pass.was_ours));
        for (path, payload) in self.paths(partition, names).iter().zip(&self.payloads) {
            if pass.seen.get(path).is_some_and(|node| is_current(node) && node.payload == *payload) {
                continue;
            }
            match claim(&*self.coordinator, path, payload, is_stale).await? {
                Claim::Held { session } => drop(self.sessions.lock().insert(session)),
                Claim::Taken(node) if !is_current(&node) => return Ok(false),
                Claim::Taken(node) if node.payload == *payload => {}
                Claim::Taken(node) => {
                    tracing::warn!(path, "a registration node was overwritten, restoring it");
                    self.coordinator.set(path, payload, Some(node.version)).await?;
                }
            }
        }
        Ok(true)
    }

    fn remove_pair(&self, partition: i16, names: Names) -> BoxFuture<'_, Result<(), MetadataError>> {
        Box::pin(async move {
            if !self.placed.lock().contains_key(&(partition, names)) {
                return Ok(());
            }
            for path in self.paths(partition, names).iter().rev() {
                remove_leftover(&*self.coordinator, path, |node| self.is_ours(node)).await?;
            }
            if self.placed.lock().remove(&(partition, names)).is_some() && names == Names::Plain {
                self.primaries.lock().remove(&self.checkpoint(partition));
            }
            Ok(())
        })
    }
}

impl Drop for RegistrationWriter {
    fn drop(&mut self) {
        self.primaries.lock().retain(|_, id| *id != self.id);
    }
}

/// Runs every operation to completion and returns the first error.
async fn run_all(operations: Vec<impl Future<Output = Result<(), MetadataError>>>) -> Result<(), MetadataError> {
    let results: Vec<_> = stream::iter(operations).buffer_unordered(CONCURRENCY).collect().await;
    results.into_iter().collect()
}
