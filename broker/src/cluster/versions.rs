//! Tracks the release of each broker, and rejects a [`Feature`] until all of them support it.
//!
//! A running broker's znode has its version. Two releases are called 0.1.0, so such a broker is asked for a method that only the second
//! one has. With local logs, a broker that is down will return to its partitions, so the last release of each is also stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_coordination::{CoordinationError, NodeKind};
use hqueue_metadata::{MetadataError, MetadataStore, Record, VersionRecord, paths};
use hqueue_protocol::client::ClientError;
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::rpc::{ListDelayed, ListDelayedArgs};
use tokio::sync::watch;

use super::features::{Feature, Release};
use super::members::{BrokerInfo, Brokers, Members};
use super::pace::Pace;
use super::peers::Peers;
use crate::refusal::Refusal;
use crate::time::Moment;

/// The release of a broker that could not be identified. Assuming the first one would suspend features that the cluster already uses.
const ASSUMED: Release = Release::Second;
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a command waits for running brokers to be identified.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct Versions {
    metadata: MetadataStore,
    members: Arc<Members>,
    /// Whether brokers keep their partitions while they are down.
    is_pinned: bool,
    /// The results of probes, by the broker's session.
    probed: watch::Sender<BTreeMap<Option<i64>, Release>>,
    /// When the last broker of 0.1.0 was seen to leave, or `i64::MAX` while one is running.
    old_until_ms: AtomicI64,
}

impl Versions {
    pub fn new(metadata: MetadataStore, members: Arc<Members>, is_pinned: bool) -> Self {
        Self { metadata, members, is_pinned, probed: watch::Sender::default(), old_until_ms: 0.into() }
    }

    /// The latest moment at which this broker knew of a running one of 0.1.0. It is in the future while there is one.
    pub fn last_old_broker(&self) -> Moment {
        Moment(self.old_until_ms.load(Ordering::Relaxed))
    }

    /// Fails if a running broker lacks the feature. Does no I/O.
    pub fn check_running(&self, feature: Feature) -> Result<(), Refusal> {
        for (name, broker) in self.members.brokers().iter() {
            let release = self.release(broker).unwrap_or(ASSUMED);
            if release < feature.since {
                return Err(unsupported(feature, &format!("upgrade broker {name} at {}, which runs {release}", broker.address)));
            }
        }
        Ok(())
    }

    /// Fails if a broker that is running, or is down and has partitions, lacks the feature.
    pub async fn check(&self, feature: Feature) -> Result<(), Refusal> {
        let mut probed = self.probed.subscribe();
        let identified = async { while !self.are_identified(&self.members.brokers()) && probed.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(IDENTIFY_TIMEOUT, identified).await;
        self.check_running(feature)?;
        if self.is_pinned { self.check_down(feature).await } else { Ok(()) }
    }

    async fn check_down(&self, feature: Feature) -> Result<(), Refusal> {
        let running = self.members.brokers();
        let is_down = |name: &String| name != self.members.name() && !running.contains_key(name);
        let mut stored = BTreeMap::new();
        for name in self.metadata.coordinator().children(paths::STORE).await?.into_iter().flatten().filter(is_down) {
            let record = readable(self.metadata.get(&paths::broker_version(&name)).await)?;
            stored.extend(record.map(|found| (name, Release::of_record(&found.record))));
        }
        let lacks = |name: &String| *stored.get(name).unwrap_or(&ASSUMED) < feature.since;
        if ASSUMED >= feature.since && !stored.keys().any(lacks) {
            return Ok(());
        }
        for queue in self.metadata.queue_names().await? {
            let assigned = readable(self.metadata.assignment(&queue).await)?.counts();
            if let Some(name) = assigned.keys().find(|name| is_down(name) && lacks(name)) {
                let last = stored.get(name).map_or_else(|| "an unknown version".to_owned(), Release::to_string);
                let advice = format!("broker {name} is down and last ran {last}; upgrade and start it, or decommission it");
                return Err(unsupported(feature, &advice));
            }
        }
        Ok(())
    }

    /// Identifies and stores the releases of brokers as they join.
    pub async fn run(&self, peers: &Peers) {
        let mut changes = self.members.watch();
        let mut pace = Pace::new("storing the versions of brokers");
        let mut stored = BTreeSet::new();
        loop {
            let brokers = Arc::clone(&changes.borrow_and_update());
            if brokers.values().any(|broker| Release::of_version(&broker.version).is_none()) {
                self.old_until_ms.store(i64::MAX, Ordering::Relaxed);
            } else {
                self.old_until_ms.fetch_min(Moment::now().0, Ordering::Relaxed);
            }
            let is_running = |session: &Option<i64>| brokers.values().any(|broker| broker.session == *session);
            stored.retain(is_running);
            self.probed.send_modify(|probed| probed.retain(|session, _| is_running(session)));
            let unidentified = brokers.values().filter(|broker| self.release(broker).is_none());
            join_all(unidentified.map(|broker| self.probe(peers, broker))).await;
            let retry = pace.after(&self.store(&brokers, &mut stored).await);
            let retry = retry.or((!self.are_identified(&brokers)).then_some(PROBE_INTERVAL));
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(retry.unwrap_or_default()), if retry.is_some() => {}
            }
        }
    }

    fn release(&self, broker: &BrokerInfo) -> Option<Release> {
        // The first release has no TLS.
        let announced = Release::of_version(&broker.version).or(broker.tls.then_some(Release::Second));
        announced.or_else(|| self.probed.borrow().get(&broker.session).copied())
    }

    fn are_identified(&self, brokers: &Brokers) -> bool {
        brokers.values().all(|broker| self.release(broker).is_some())
    }

    async fn probe(&self, peers: &Peers, broker: &BrokerInfo) {
        // A connection of its own, because a timeout would fail the other calls on the shared one.
        let client = peers.probe(&broker.address);
        let args = ListDelayedArgs { queue_name: Vec::new(), after_handle: String::new(), limit: 0 };
        let release = match client.with_call_timeout(PROBE_TIMEOUT).call_owner::<ListDelayed>(&args).await {
            Ok(_) | Err(ClientError::Refused { .. }) => Release::Second,
            Err(ClientError::Exception { .. }) => Release::First,
            Err(_) => return,
        };
        self.probed.send_modify(|probed| _ = probed.insert(broker.session, release));
    }

    /// Older brokers do not store their own versions, so every broker stores all of them. `stored` has the sessions that are done.
    async fn store(&self, brokers: &Brokers, stored: &mut BTreeSet<Option<i64>>) -> Result<(), CoordinationError> {
        let coordinator = self.metadata.coordinator();
        for (name, broker) in brokers.iter().filter(|_| self.is_pinned) {
            let Some(release) = self.release(broker).filter(|_| !stored.contains(&broker.session)) else { continue };
            let payload = VersionRecord::new(broker.version.clone(), release == Release::First).to_payload();
            let path = paths::broker_version(name);
            match coordinator.get(&path).await? {
                Some(node) if node.payload == payload => {}
                Some(_) => _ = coordinator.set(&path, &payload, None).await?,
                None => match coordinator.create(&path, &payload, NodeKind::Persistent).await {
                    // Another broker was faster, or the metadata has been deleted.
                    Ok(_) | Err(CoordinationError::NodeExists(_) | CoordinationError::NoNode(_)) => {}
                    Err(error) => return Err(error),
                },
            }
            stored.insert(broker.session);
        }
        Ok(())
    }
}

/// Treats an unreadable znode as absent.
fn readable<T: Default>(read: Result<T, MetadataError>) -> Result<T, MetadataError> {
    if matches!(read, Err(MetadataError::Unreadable { .. })) { Ok(T::default()) } else { read }
}

fn unsupported(feature: Feature, advice: &str) -> Refusal {
    Refusal::new(TErrorCode::WRONG_STATE, format!("not every broker supports {}: {advice}", feature.name))
}
