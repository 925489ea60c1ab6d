//! Decides whether this broker may relay an outbox, and waits for the lock.
//!
//! The outbox records the first cluster that relays it, and the brokers of other clusters never take its lock. A restored copy has the
//! same cluster id, so a broker that waits also checks that the holder is one of the other members.

use std::time::Duration;

use hqueue_postgres::Error;
use hqueue_postgres::outbox::{Fingerprint, Holder, Owner, Session};
use tokio::time::{Instant, sleep};

use super::step::Host;
use crate::api::RelayState;

pub const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long it may take to learn of a new member, or for this broker's previous connection to end.
const STRANGER_GRACE: Duration = Duration::from_secs(3);
/// The lock of a frozen member outlasts its membership by up to 10 seconds.
const MEMBER_GRACE: Duration = Duration::from_secs(12);

pub struct Candidate {
    host: Host,
    /// Unlike the id that `identify` reports, this one outlasts the restart of a standalone broker.
    cluster: String,
    /// The cluster that this process last knew to relay. It stands in for the owner while the outbox records none.
    remembered: Option<Fingerprint>,
}

impl Candidate {
    pub const fn new(host: Host, cluster: String) -> Self {
        Self { host, cluster, remembered: None }
    }

    /// Returns true once the session has the lock, and false if this broker has stopped being eligible.
    pub async fn campaign(&mut self, session: &Session) -> Result<bool, Error> {
        let identity = &self.host.broker.identity;
        session.announce(self.fingerprint(), Fingerprint::of_broker(&identity.name, &identity.address)).await?;
        let mut warn_from = Instant::now() + STRANGER_GRACE;
        while self.is_eligible() {
            let holder = session.holder().await?;
            self.remembered = self.remembered.or(holder.as_ref().and_then(|holder| holder.cluster));
            match &holder {
                None => warn_from = Instant::now() + STRANGER_GRACE,
                Some(holder) if self.is_member(holder) => warn_from = Instant::now() + MEMBER_GRACE,
                Some(_) => {}
            }
            let objection = self.objection(&session.owner().await?);
            if objection.is_none() && matches!(self.host.report.state(), RelayState::Refused(_)) {
                self.host.report.set(RelayState::Standby);
            }
            let state = match objection {
                Some(objection) => {
                    // After a hand-over, the former owner needs time to notice it, and may be frozen.
                    warn_from = Instant::now() + MEMBER_GRACE;
                    RelayState::Refused(objection)
                }
                None if session.try_lock().await? => return self.may_lead(session).await,
                None => match holder.filter(|_| warn_from <= Instant::now()) {
                    Some(stranger) => RelayState::Displaced(stranger.description),
                    None => RelayState::Standby,
                },
            };
            self.host.report.set(state);
            sleep(RETRY_DELAY).await;
        }
        Ok(false)
    }

    /// Whether the holder of the lock may go on. It makes this cluster the owner if there is none.
    pub async fn may_lead(&mut self, session: &Session) -> Result<bool, Error> {
        let owner = match session.owner().await? {
            Owner::Nobody => session.adopt(&self.cluster).await?,
            owner => owner,
        };
        self.remembered.get_or_insert(Fingerprint::of_cluster(&self.cluster));
        Ok(self.objection(&owner).is_none() && self.is_eligible())
    }

    /// A broker that is cut off from its cluster, or may not put, leaves the lock to the others.
    fn is_eligible(&self) -> bool {
        self.host.broker.router.has_session() && self.host.unknown_principal().is_none()
    }

    /// The reason why this cluster must not relay, and what to do about it.
    fn objection(&mut self, owner: &Owner) -> Option<String> {
        let reason = match owner {
            Owner::Cluster(id) => {
                self.remembered = Some(Fingerprint::of_cluster(id));
                (*id != self.cluster).then(|| format!("it belongs to cluster {}", hqueue_protocol::text::sanitized(id, 64)))
            }
            // The database records no owner.
            _ => self
                .remembered
                .filter(|cluster| *cluster != self.fingerprint())
                .map(|_| "another cluster has relayed it since this broker started".to_owned()),
        }?;
        let command = format!("hqueue outbox hand-over URL {}", self.cluster);
        Some(format!("{reason}. Remove --outbox or, if this cluster should get its messages, run `{command}`"))
    }

    fn is_member(&self, holder: &Holder) -> bool {
        let (Some(cluster), Some(broker)) = (self.host.broker.router.placement().cluster(), holder.broker) else { return false };
        // A holder with this broker's own name and address is its copy.
        let brokers = cluster.members.brokers();
        let mut others = brokers.iter().filter(|(name, _)| *name != cluster.members.name());
        others.any(|(name, info)| Fingerprint::of_broker(name, &info.address) == broker)
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of_cluster(&self.cluster)
    }
}
