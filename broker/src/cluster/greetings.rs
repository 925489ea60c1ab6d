//! Calls each member once, which ends the doubts of [`Trust`](super::trust::Trust) and shows the member that its address works.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::client::{ClientError, RpcClient};
use hqueue_protocol::rpc::PingArgs;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::members::Members;
use super::peers::Peers;
use super::trust::Greet;

/// How long a member may take to see that this broker has joined.
const WATCH_LAG: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
const GREET_TIMEOUT: Duration = Duration::from_secs(2);

/// Greets each member until it has confirmed this broker. `first_round` is dropped once all have been tried.
pub async fn greet_members(members: &Members, peers: &Peers, first_round: oneshot::Sender<()>) {
    let mut changes = members.watch();
    let mut first_round = Some(first_round);
    let mut confirmed = BTreeSet::new();
    let mut rounds = 0_u32;
    loop {
        let brokers = changes.borrow_and_update().clone();
        confirmed.retain(|session| brokers.values().any(|broker| broker.session == *session));
        let pending = brokers.iter().filter(|(name, broker)| *name != members.name() && !confirmed.contains(&broker.session));
        let is_first = first_round.is_some();
        let greetings = pending.map(|(_, broker)| async move {
            let is_confirmed = if peers.trust.doubts(&broker.address) {
                verify(peers, &broker.address, is_first).await
            } else {
                let client = peers.probe(&broker.address).with_credentials(peers.credentials(&broker.address));
                greet(&client).await.is_ok()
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

/// Returns whether the member knows this broker.
async fn verify(peers: &Peers, address: &str, warns: bool) -> bool {
    let client = peers.probe(address);
    let deadline = Instant::now() + WATCH_LAG;
    let mut tries = 0;
    while let Ok(sessions) = greet(&client).await {
        if peers.trust.confirm(address, &sessions) {
            return true;
        } else if Instant::now() >= deadline {
            if warns {
                tracing::warn!(address, "a listed broker does not know this one, and is not called; is this a restored copy?");
            }
            break;
        }
        tries += 1;
        sleep(BACKOFF.delay(tries)).await;
    }
    false
}

async fn greet(client: &RpcClient) -> Result<Vec<String>, ClientError> {
    client.with_call_timeout(GREET_TIMEOUT).call_owner::<Greet>(&PingArgs {}).await
}
