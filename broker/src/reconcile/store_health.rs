//! Reacts to outages of a remote store.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hqueue_storage::admin::StoreAdmin;
use tokio::time::{sleep, timeout};

use crate::placement::Placement;
use crate::refusal::Refusal;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Logs when the store becomes unreachable or comes back, and tells the balancer.
pub(super) async fn announce(store: Arc<dyn StoreAdmin>, placement: Placement) {
    let mut was_reachable = true;
    loop {
        sleep(POLL_INTERVAL).await;
        let outage = store.outage();
        if std::mem::replace(&mut was_reachable, outage.is_none()) == outage.is_none() {
            continue;
        }
        if let Placement::Shared(cluster) = &placement {
            cluster.members.set_reaches_store(outage.is_none());
        }
        match outage {
            Some(reason) => tracing::warn!(event = "store_unreachable", "this broker cannot reach the message store: {reason}"),
            None => tracing::info!("recovered: the message store is reachable"),
        }
    }
}

/// Abandons `work` if it waits during an outage, so that the reconciler stays free to hand over partitions.
pub(super) async fn unless_cut_off<E: Into<Refusal>>(
    store: &dyn StoreAdmin,
    work: impl Future<Output = Result<(), E>>,
) -> Result<(), Refusal> {
    let mut work = pin!(work);
    loop {
        if let Ok(result) = timeout(POLL_INTERVAL, &mut work).await {
            return result.map_err(Into::into);
        }
        if let Some(reason) = store.outage() {
            return Err(Refusal::offline(reason));
        }
    }
}
