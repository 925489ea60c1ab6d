//! The brokers that are there, ourselves included.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hqueue_coordination::{Claim, CoordinationError, SharedCoordinator, Watched, claim, create_all};
use hqueue_metadata::{MemberRecord, Record, paths};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::grace::Presence;
use super::lease::Lease;
use super::pace::Pace;
use super::sessions::SessionBook;

/// A broker that is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerInfo {
    pub address: String,
    /// The session that holds its node.
    pub session: Option<i64>,
    pub presence: Presence,
    pub tls: bool,
    pub version: String,
    /// `None` with local logs.
    pub reaches_store: Option<bool>,
    pub is_stopping: bool,
    pub outboxes: Vec<String>,
}

/// The brokers that are there, by name.
pub type Brokers = BTreeMap<String, BrokerInfo>;

/// Keeps our own node where it belongs and knows who else is there.
#[derive(Debug)]
pub struct Members {
    coordinator: SharedCoordinator,
    lease: Lease,
    book: Arc<SessionBook>,
    name: String,
    record: Mutex<MemberRecord>,
    is_misaddressed: AtomicBool,
    pub(super) cluster_id: String,
    /// Set, with an explanation, once the metadata has turned out to be that of another cluster.
    pub(super) replaced: OnceLock<String>,
    /// Has our node looked at although nothing has changed in coordination.
    /// Cancelled by [`leave`](Self::leave).
    pub(super) left: CancellationToken,
    nudge: Notify,
    brokers: watch::Sender<Arc<Brokers>>,
    /// The session in which our node stands.
    registered: watch::Sender<Option<i64>>,
}

impl Members {
    #[must_use]
    pub fn new(
        coordinator: SharedCoordinator,
        book: Arc<SessionBook>,
        cluster_id: String,
        name: String,
        record: MemberRecord,
    ) -> Self {
        let lease = Lease::new(&*coordinator);
        let record = Mutex::new(record);
        let brokers = watch::Sender::new(Arc::default());
        let registered = watch::Sender::new(None);
        Self {
            coordinator,
            lease,
            book,
            name,
            record,
            is_misaddressed: false.into(),
            cluster_id,
            replaced: OnceLock::new(),
            left: CancellationToken::new(),
            nudge: Notify::new(),
            brokers,
            registered,
        }
    }

    fn record(&self) -> MemberRecord {
        let mut record = self.record.lock().clone();
        record.reaches_store = record.reaches_store.map(|reaches| reaches && !self.is_misaddressed.load(Relaxed));
        record
    }

    /// Our door is open.
    pub fn serve(&self) {
        self.record.lock().starting = false;
        self.nudge.notify_one();
    }

    /// Tells the other brokers not to count on this one as their successor.
    pub fn begin_stop(&self) {
        self.record.lock().stopping = true;
        self.nudge.notify_one();
    }

    /// While set, the balancer treats this broker like one that cannot reach the shared store, and moves its partitions away.
    pub(super) fn set_misaddressed(&self, is_misaddressed: bool) {
        if self.is_misaddressed.swap(is_misaddressed, Relaxed) != is_misaddressed {
            self.nudge.notify_one();
        }
    }

    /// Tells the balancer whether this broker can reach the shared store.
    pub fn set_reaches_store(&self, reaches: bool) {
        self.record.lock().reaches_store = Some(reaches);
        self.nudge.notify_one();
    }

    /// Who is there, as seen last.
    #[must_use]
    pub fn brokers(&self) -> Arc<Brokers> {
        Arc::clone(&self.brokers.borrow())
    }

    /// Whether another broker could take partitions now.
    pub fn has_successor(&self) -> bool {
        let is_able = |info: &BrokerInfo| info.presence == Presence::Serving && info.reaches_store != Some(false);
        self.brokers().iter().any(|(name, info)| *name != self.name && is_able(info) && !info.is_stopping)
    }

    /// The same as [`brokers`](Self::brokers), with its changes.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Arc<Brokers>> {
        self.brokers.subscribe()
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The session in which this broker is registered, if that is certain to be alive.
    pub(super) fn session(&self) -> Option<i64> {
        self.lease.session().filter(|session| *self.registered.borrow() == Some(*session))
    }

    /// Explains it if another process has registered under this broker's name.
    pub fn name_conflict(&self) -> Option<String> {
        let brokers = self.brokers();
        let is_foreign = |session| Some(session) != self.lease.last_session() && !self.book.contains(session);
        let other = brokers.get(&self.name).filter(|info| info.session.is_some_and(is_foreign))?;
        let advice = "a data directory was copied; stop one of the two, and give it an empty directory";
        Some(format!("the broker at {} has registered under the name of {}: {advice}", other.address, self.name))
    }

    /// Waits until our node stands in a session that holds.
    pub async fn registered(&self) {
        let mut registered = self.registered.subscribe();
        if registered.wait_for(Option::is_some).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Keeps at it until `stop`.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut watched = Watched::until(Arc::clone(&self.coordinator), stop.clone());
        let mut pace = Pace::new("registering this broker");
        loop {
            watched.begin();
            let session = self.lease.last_session();
            // After the stop, a look would restore the node that `leave` deletes.
            let tried = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = self.left.cancelled() => return,
                tried = self.look(&mut watched, session) => tried,
            };
            watched.end();
            let wait = pace.after(&tried);
            tokio::select! {
                changed = watched.changed() => if changed.is_err() { return },
                () = self.lease.other_than(session) => {}
                () = self.nudge.notified() => {}
                () = tokio::time::sleep(wait.unwrap_or(Duration::MAX)), if wait.is_some() => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Takes our node away: others are to go elsewhere.
    pub async fn leave(&self) {
        self.left.cancel();
        let path = paths::broker(&self.name);
        match self.coordinator.get(&path).await {
            Ok(Some(node)) if node.owner_session == self.lease.last_session() => {
                // The write of `begin_stop` may still be on its way, and change the version.
                if let Err(error) = self.coordinator.delete(&path, None).await {
                    tracing::debug!(path, "cannot delete this broker's znode; it expires with the session: {error}");
                }
            }
            _ => {}
        }
    }

    async fn look(&self, watched: &mut Watched, session: Option<i64>) -> Result<(), CoordinationError> {
        let Some(session) = session else {
            self.registered.send_replace(None);
            return Ok(());
        };
        let names = match watched.children(paths::BROKERS).await.map_err(|_| CoordinationError::Closed)? {
            Some(names) => names,
            None => {
                create_all(&*self.coordinator, paths::BROKERS).await?;
                Vec::new()
            }
        };
        let root = watched.node(paths::BROKERS).await.map_err(|_| CoordinationError::Closed)?;
        let found = root.map(|node| String::from_utf8_lossy(&node.payload).trim().to_owned());
        if let Some(found) = found.filter(|id| !id.is_empty() && *id != self.cluster_id) {
            self.abandon(&found).await;
            return Err(CoordinationError::Closed);
        }
        for name in names.iter() {
            watched.expect_node(&paths::broker(name));
        }
        let mut brokers = Brokers::new();
        for name in names {
            let node = watched.node(&paths::broker(&name)).await.map_err(|_| CoordinationError::Closed)?;
            let Some(node) = node else { continue };
            match MemberRecord::from_payload(&node.payload) {
                Ok(MemberRecord { address, tls, version, starting, reaches_store, stopping: is_stopping, outboxes, .. }) => {
                    let presence = if starting { Presence::Starting } else { Presence::Serving };
                    let session = node.owner_session;
                    let info = BrokerInfo { address, session, presence, tls, version, reaches_store, is_stopping, outboxes };
                    brokers.insert(name, info);
                }
                Err(error) => tracing::warn!(broker = name, "the broker's znode cannot be read: {error}"),
            }
        }
        let record = self.record();
        let presence = if record.starting { Presence::Starting } else { Presence::Serving };
        let expected = (Some(session), &record.address, presence, record.reaches_store, record.stopping);
        let is_it = |b: &BrokerInfo| (b.session, &b.address, b.presence, b.reaches_store, b.is_stopping) == expected;
        let ours = brokers.get(&self.name).is_some_and(is_it);
        self.brokers.send_if_modified(|known| {
            let is_new = **known != brokers;
            self.say_changes(known, &brokers);
            *known = Arc::new(brokers);
            is_new
        });
        if !ours {
            self.register(session, &record).await?;
        }
        self.registered.send_replace(Some(session));
        Ok(())
    }

    /// Ends the session for good, so that this broker takes no part in a cluster that has replaced its own.
    async fn abandon(&self, found: &str) {
        let name = &self.name;
        let ours = &self.cluster_id;
        let reason = format!("{name} belongs to cluster {ours}, but the metadata is now that of {found}: see docs/recovery.md");
        tracing::error!(event = "cluster_mismatch", "not ready: {}", self.replaced.get_or_init(|| reason));
        self.brokers.send_replace(Arc::default());
        self.coordinator.close().await;
    }

    fn say_changes(&self, before: &Brokers, now: &Brokers) {
        let others = |of: &Brokers, not_in: &Brokers| -> Vec<(String, String)> {
            let new = of.iter().filter(|(name, _)| **name != self.name && !not_in.contains_key(*name));
            new.map(|(name, info)| (name.clone(), info.address.clone())).collect()
        };
        for (broker, address) in others(before, now) {
            tracing::warn!(
                broker,
                address,
                event = "broker_left",
                "gone: the partitions that it has are offline until it is back, or another broker has them"
            );
        }
        for (broker, address) in others(now, before) {
            tracing::info!(broker, address, "broker joined");
        }
    }

    async fn register(&self, session: i64, record: &MemberRecord) -> Result<(), CoordinationError> {
        // First what tells a later start that the session was ours.
        if let Err(error) = self.book.note(session) {
            tracing::warn!("a restart will have to wait for the end of this session: {error}");
        }
        let payload = record.to_payload();
        let path = paths::broker(&self.name);
        let is_left = |node: &hqueue_coordination::Node| node.owner_session.is_none_or(|s| s != session && self.book.contains(s));
        match claim(&*self.coordinator, &path, &payload, is_left).await? {
            Claim::Held { .. } => {
                tracing::info!(broker = self.name, session = %hex(session), address = record.address, "registered");
                Ok(())
            }
            Claim::Taken(node) if node.owner_session == Some(session) => {
                self.coordinator.set(&path, &payload, Some(node.version)).await.map(drop)
            }
            Claim::Taken(node) => Err(CoordinationError::NodeExists(format!(
                "{path}, held by session {}; it is deleted when that session ends",
                hex(node.owner_session.unwrap_or_default())
            ))),
        }
    }
}

/// A session's id as ZooKeeper's own tools show it.
pub fn hex(session: i64) -> String {
    format!("0x{:x}", session.cast_unsigned())
}
