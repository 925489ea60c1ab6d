//! Asks each member whether it knows this broker.
//!
//! A restored copy of the metadata has the original cluster's id, and lists its brokers until their sessions expire. They answer
//! `identify` as expected, but they never see the session of a broker that runs on the copy.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::rpc::{ClusterStatus, ClusterStatusArgs, Method, PingArgs};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::members::{BrokerInfo, Members, hex};
use super::peers::Peers;

/// How long a member may take to see that this broker has joined.
const WATCH_LAG: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2));

/// Returns the sessions of the brokers that the receiver knows.
#[derive(Debug)]
pub struct Greet;

impl Method for Greet {
    const NAME: &'static str = "greet";
    const AT_OWNER: &'static str = "owner:greet";
    type Args = PingArgs;
    type Success = Vec<String>;
}

/// Greets each member until it has confirmed this broker. `first_round` is dropped once all have been tried.
pub async fn greet_members(members: &Members, peers: &Peers, first_round: oneshot::Sender<()>) {
    let (mut changes, mut first_round) = (members.watch(), Some(first_round));
    // A member that joins later has written to our metadata, so it cannot stem from a copy.
    let earlier: BTreeSet<_> = members.brokers().values().map(|broker| broker.session).collect();
    let (mut confirmed, mut rounds) = (BTreeSet::new(), 0_u32);
    loop {
        let brokers = changes.borrow_and_update().clone();
        confirmed.retain(|session| brokers.values().any(|broker| broker.session == *session));
        let pending = brokers.iter().filter(|(name, broker)| *name != members.name() && !confirmed.contains(&broker.session));
        let earlier = &earlier;
        let greetings = pending.map(|(_, broker)| async move {
            let is_confirmed = if earlier.contains(&broker.session) {
                verify(members, peers, broker).await
            } else {
                // This only shows the member that its advertised address works.
                let client = peers.probe(&broker.address).with_credentials(peers.credentials(&broker.address));
                client.call_owner::<Greet>(&PingArgs {}).await.err().is_none_or(|error| error.is_unknown_method())
            };
            is_confirmed.then_some(broker.session)
        });
        let results = join_all(greetings.collect::<Vec<_>>()).await;
        confirmed.extend(results.iter().flatten().copied());
        drop(first_round.take());
        rounds = rounds.saturating_add(1);
        tokio::select! {
            changed = changes.changed() => if changed.is_ok() { rounds = 0 } else { return },
            () = sleep(BACKOFF.delay(rounds)), if results.contains(&None) => {}
        }
    }
}

/// Returns whether the member knows this broker. One that says it does not is a stranger until it does.
async fn verify(members: &Members, peers: &Peers, broker: &BrokerInfo) -> bool {
    let (client, deadline, mut tries) = (peers.probe(&broker.address), Instant::now() + WATCH_LAG, 0);
    let is_known = loop {
        let Some((ours, theirs)) = members.session().zip(sessions(&client).await) else { return false };
        let is_known = theirs.contains(&hex(ours));
        if is_known || Instant::now() >= deadline {
            break is_known;
        }
        tries += 1;
        sleep(BACKOFF.delay(tries)).await;
    };
    if peers.trust.set_stranger(broker.session, !is_known) && !is_known {
        peers.keep(|address| address != broker.address);
        let address = &broker.address;
        tracing::warn!(address, "a listed broker does not know this one, and is not called; is this metadata a restored copy?");
    }
    is_known
}

async fn sessions(client: &RpcClient) -> Option<Vec<String>> {
    match client.call_owner::<Greet>(&PingArgs {}).await {
        Err(error) if error.is_unknown_method() => {
            let status = client.call_owner::<ClusterStatus>(&ClusterStatusArgs {}).await.ok()?;
            let brokers = status.brokers.filter(|_| status.trouble.is_none())?;
            Some(brokers.into_iter().filter_map(|broker| broker.session).collect())
        }
        answer => answer.ok(),
    }
}
