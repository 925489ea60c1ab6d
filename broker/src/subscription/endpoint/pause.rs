//! Pauses a subscription at the request of its endpoint.

use hqueue_metadata::{MetadataError, MetadataStore, SubscriberRecord, paths};

use super::server::Endpoint;
use crate::subscription::report::Reporter;
use crate::time::Moment;

/// Pauses it on every broker, unless it has moved to another address. A stopping broker has closed all of its endpoints.
pub async fn pause(metadata: &MetadataStore, reporter: &Reporter, endpoint: &Endpoint, reason: &str, is_stopping: bool) {
    let queue = &reporter.queue;
    let subscriber = &reporter.name;
    let is_ours = |address: &String| **address == *endpoint.address;
    let pause = |record: &mut SubscriberRecord| {
        if (is_stopping || !endpoint.closed.is_cancelled()) && record.displayed_addresses().iter().any(is_ours) {
            if !record.paused && record.options.notify_queue().is_some() {
                record.notifications.pause(Moment::now().0, reason);
            }
            record.paused = true;
            record.pause_reason = Some(reason.to_owned());
        }
        Ok::<_, MetadataError>(())
    };
    match metadata.update(&paths::subscriber(queue, subscriber), pause).await {
        Ok(Some(stored)) if stored.record.paused => {
            tracing::warn!(queue, subscriber, event = "webhook_paused", "paused by its webhook: {reason}")
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(queue, subscriber, "{reason}, but the pause cannot be stored: {error}"),
    }
}
