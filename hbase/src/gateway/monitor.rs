//! Probes a gateway whenever no call shows that it works.
//!
//! A probe reads a row, because a gateway that is cut off from HBase still accepts connections and answers questions about itself.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_ok;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::endpoint::{Endpoint, META};
use super::{GatewayError, args};
use crate::generated::TGet;

/// A gateway that has been silent for this long is probed.
const INTERVAL: Duration = Duration::from_secs(1);
/// It is down if the probe takes this long.
const DOWN_AFTER: Duration = Duration::from_millis(2500);
/// A late answer still brings it back. After this time the next probe starts on a new connection.
const ABANDON_AFTER: Duration = Duration::from_secs(4);

pub(super) async fn run(endpoint: Arc<Endpoint>) {
    loop {
        let silent_for = endpoint.silent_for();
        if silent_for < INTERVAL {
            sleep(INTERVAL.saturating_sub(silent_for)).await;
            continue;
        }
        let began = Instant::now();
        let mut probe = pin!(probe(&endpoint));
        match timeout(DOWN_AFTER, &mut probe).await {
            Ok(Ok(())) => {}
            Ok(Err(reason)) => endpoint.probe_failed(began, &reason),
            Err(_) => {
                endpoint.probe_failed(began, &format!("no answer within {DOWN_AFTER:?}"));
                drop(timeout_at(began + ABANDON_AFTER, probe).await);
            }
        }
        sleep_until(began + INTERVAL).await;
    }
}

/// Falls back to the table that answered last, since the gateway can work while the server of `hbase:meta` is being replaced.
async fn probe(endpoint: &Endpoint) -> Result<(), String> {
    let table = endpoint.answered_table();
    let fallback = async {
        sleep(INTERVAL).await;
        read(endpoint, if table.is_empty() { META } else { &table }).await
    };
    select_ok([read(endpoint, META).boxed(), fallback.boxed()]).await.map(drop)
}

async fn read(endpoint: &Endpoint, table: &[u8]) -> Result<(), String> {
    let connection = endpoint.connect().await.map_err(|error| error.to_string())?;
    let row = TGet::new(vec![0], None, None, None, None, None, None, None, None, None, None, None, None, None, None);
    match endpoint.call(connection, "exists", &args().bytes(1, table).structure(2, &row).end()).await {
        Ok(_) | Err(GatewayError::Failed { can_retry: false, .. }) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}
