//! Makes a broker a member of its cluster.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::SharedCoordinator;
use hqueue_metadata::MemberRecord;
use hqueue_protocol::dial::DialOptions;
use tokio::sync::oneshot;

use super::advertised::AdvertiseError;
use crate::api::{AccessControl, BrokerIdentity};
use crate::cluster::{Balancer, Claims, Cluster, Lease, Members, OwnAddress, Peers, SessionBook, Trust, greet_members};
use crate::placement::Placement;
use crate::tasks::TaskScope;

/// How long the start waits for a member that does not answer its greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(3);

/// A broker that is about to join.
pub struct Applicant<'a> {
    pub identity: &'a BrokerIdentity,
    pub record: MemberRecord,
    /// Whether the operator chose the advertised address.
    pub is_address_given: bool,
    pub book: Arc<SessionBook>,
    /// How the other brokers are dialed.
    pub dial: DialOptions,
    pub access: &'a AccessControl,
}

impl Applicant<'_> {
    pub async fn join(
        self,
        coordinator: &SharedCoordinator,
        is_shared: bool,
        scope: &TaskScope,
    ) -> Result<Placement, AdvertiseError> {
        let cluster = Arc::new(self.into_cluster(coordinator, is_shared));
        cluster.own_address.check_unused(&cluster.peers).await.map_err(AdvertiseError::Taken)?;
        scope.spawn(Arc::clone(&cluster.members).run(scope.stop.clone()));
        cluster.members.registered().await;
        cluster.peers.trust.doubt_present_members();
        scope.spawn(Arc::clone(&cluster.balancer).run(scope.stop.clone()));
        let (tracked, (first_round, greeted)) = (Arc::clone(&cluster), oneshot::channel());
        scope.spawn_until_stop(async move { greet_members(&tracked.members, &tracked.peers, first_round).await });
        let _ = tokio::time::timeout(GREETING_TIMEOUT, greeted).await;
        Ok(if is_shared { Placement::Shared(cluster) } else { Placement::Pinned(cluster) })
    }

    fn into_cluster(self, coordinator: &SharedCoordinator, is_shared: bool) -> Cluster {
        let Self { identity, record, is_address_given, book, dial, access } = self;
        let BrokerIdentity { name, address, cluster_id, outboxes, .. } = identity;
        let record =
            MemberRecord { starting: is_shared, reaches_store: is_shared.then_some(true), outboxes: outboxes.clone(), ..record };
        let members =
            Arc::new(Members::new(Arc::clone(coordinator), Arc::clone(&book), cluster_id.clone(), name.clone(), record));
        let trust = Trust::new(Arc::clone(&members));
        let tls = access.security().map(|security| security.broker_connector().clone());
        Cluster {
            balancer: Arc::new(Balancer::new(Arc::clone(coordinator), Arc::clone(&members), Arc::clone(&book), is_shared)),
            claims: Claims {
                coordinator: Arc::clone(coordinator),
                lease: Lease::new(&**coordinator),
                book,
                broker: name.clone(),
            },
            peers: Peers::new(Arc::clone(&members), trust, dial, tls, access.accepts_plaintext()),
            own_address: OwnAddress::new(is_address_given.then(|| address.clone())),
            members,
        }
    }
}

/// Tells the cluster that the port is open, and starts to check where the advertised address leads.
pub async fn announce(placement: &Placement, scope: &TaskScope) {
    let (Placement::Shared(cluster) | Placement::Pinned(cluster)) = placement.clone() else { return };
    cluster.members.serve();
    cluster.own_address.check(&cluster.members, &cluster.peers).await;
    scope.spawn_until_stop(async move { cluster.own_address.keep_checking(&cluster.members, &cluster.peers).await });
}
