//! The brokers that meet in a ZooKeeper, and our session there.

mod check;

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::zookeeper::{ZooKeeperCoordinator, ZooKeeperOptions};
use hqueue_coordination::{Ended, SessionState, SharedCoordinator, Watched};
use hqueue_metadata::{MemberRecord, MetadataError, MetadataStore, Record, paths};
use hqueue_protocol::client::ChangingAddresses;
use hqueue_protocol::log_gate::LogGate;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::background::LOG_INTERVAL;
use crate::error::Error;
use crate::identity::{WILDCARD, is_wildcard};

/// Our session with ZooKeeper, and who else is there. The session ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Cluster {
    store: MetadataStore,
    session: watch::Receiver<SessionState>,
    /// For people.
    place: String,
    brokers: watch::Receiver<Vec<String>>,
    /// The cluster id, which is set before any broker is listed.
    id: watch::Receiver<String>,
    mismatches: LogGate,
    follower: JoinHandle<()>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // It holds the coordinator, too.
        self.follower.abort();
    }
}

impl Cluster {
    /// Gets a session, and begins to follow the brokers.
    pub(crate) async fn join(options: ZooKeeperOptions, deadline: Instant) -> Result<Self, Error> {
        let place = format!("zk://{}{}", options.hosts.join(","), options.root);
        let coordinator = ZooKeeperCoordinator::start(options);
        let within = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        coordinator.connected(within).await.map_err(|error| Error::Unreachable(error.to_string()))?;
        let coordinator: SharedCoordinator = Arc::new(coordinator);
        let store = MetadataStore::new(Arc::clone(&coordinator));
        store.check_format().await?;
        let (list, brokers) = watch::channel(Vec::new());
        let (set_id, id) = watch::channel(String::new());
        let follower = tokio::spawn(follow(Watched::new(Arc::clone(&coordinator)), list, set_id));
        Ok(Self { session: coordinator.session(), store, place, brokers, id, mismatches: LogGate::new(LOG_INTERVAL), follower })
    }

    /// Where brokers are, for a client that follows them.
    pub(crate) fn addresses(this: &Arc<Self>) -> ChangingAddresses {
        let source = format!("a broker of {}: none is registered there", this.place);
        let follower = Arc::clone(this);
        ChangingAddresses { list: this.brokers.clone(), source, follower }
    }

    /// For people: who would have to answer.
    pub(crate) fn who_is_there(&self) -> String {
        let brokers = self.brokers.borrow();
        if brokers.is_empty() {
            format!("none is registered in {}", self.place)
        } else {
            format!("{} of {} does not answer", brokers.join(", "), self.place)
        }
    }

    pub(crate) const fn store(&self) -> &MetadataStore {
        &self.store
    }

    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    /// The session that we have now.
    pub(crate) fn session(&self) -> Option<i64> {
        held(&self.session.borrow())
    }

    /// Waits until the session is another one than `known`, or none.
    pub(crate) async fn other_session(&self, known: Option<i64>) {
        let mut session = self.session.clone();
        // It cannot be closed while we are here.
        if session.wait_for(|state| held(state) != known).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

const fn held(state: &SessionState) -> Option<i64> {
    match state {
        SessionState::Held { id, .. } => Some(*id),
        SessionState::Away | SessionState::Closed => None,
    }
}

/// Keeps the list of brokers and the cluster id up to date.
async fn follow(mut watched: Watched, list: watch::Sender<Vec<String>>, id: watch::Sender<String>) {
    loop {
        watched.begin();
        let Ok(mut now) = read_brokers(&mut watched).await else { return };
        let Ok(parent) = watched.node(paths::BROKERS).await else { return };
        watched.end();
        id.send_replace(parent.map(|node| String::from_utf8_lossy(&node.payload).trim().to_owned()).unwrap_or_default());
        // Clients take the first that answers: not all the same one.
        fastrand::shuffle(&mut now);
        list.send_if_modified(|known| {
            let same = known.len() == now.len() && known.iter().all(|address| now.contains(address));
            if !same {
                *known = now;
            }
            !same
        });
        if watched.changed().await.is_err() {
            return;
        }
    }
}

async fn read_brokers(watched: &mut Watched) -> Result<Vec<String>, Ended> {
    let names = watched.children(paths::BROKERS).await?.unwrap_or_default();
    let nodes: Vec<_> = names.iter().map(|name| paths::broker(name)).collect();
    nodes.iter().for_each(|node| watched.expect_node(node));
    let mut addresses = Vec::with_capacity(nodes.len());
    for path in &nodes {
        let Some(node) = watched.node(path).await? else { continue };
        match MemberRecord::from_payload(&node.payload).map(|broker| broker.address) {
            Ok(address) if is_wildcard(&address) => tracing::warn!(broker = address, reason = WILDCARD, "ignoring a broker"),
            Ok(address) if !addresses.contains(&address) => addresses.push(address),
            Ok(_) => {}
            Err(reason) => tracing::warn!(path, reason, "ignoring a broker whose znode cannot be read"),
        }
    }
    Ok(addresses)
}

impl From<MetadataError> for Error {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Coordination(error) => error.into(),
            other => Self::Refused { code: other.code().into(), message: other.to_string() },
        }
    }
}
