//! Warns when brokers cannot connect to a listening subscriber, which would otherwise wait in silence.

use std::time::Duration;

use hqueue_protocol::backoff::Backoff;
use tokio::time::sleep;

use crate::admin::Admin;

/// A broker connects as soon as it sees the registration, and gives up after 3 s.
const INTERVAL: Backoff = Backoff::new(Duration::from_secs(4), Duration::from_secs(60));

/// Runs until it has warned. Cancel it when a broker calls.
pub(super) async fn watch(admin: Admin, queue: String, subscriber: String) {
    for check in 1.. {
        sleep(INTERVAL.delay(check)).await;
        let status = admin.subscriber_status(&queue, &subscriber).await.unwrap_or_default();
        // Without an error there may be nothing to push yet, or no broker for the partitions.
        if let Some(last_error) = status.and_then(|status| status.last_error) {
            let advice = "attach instead, or advertise an address that brokers can reach";
            return tracing::warn!(queue, subscriber, last_error, "no broker has reached this subscriber: {advice}");
        }
    }
}
