//! Puts a subscriber's unsent events into their queue, oldest first, and marks each as sent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{Notification, SubscriberRecord, paths};
use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::stored::{PublishOptions, PublishPart, PutBatch};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::rounds::{Visitor, find};
use crate::api::{Api, Context, RequestContext};
use crate::refusal::Refusal;
use crate::subscription::SubscriberKey;
use crate::time::Moment;

/// Every broker sees every event. The owner of the subscribed queue's first partition sends it, and the others wait this long in case
/// that one is down.
const TAKEOVER_DELAY: Duration = Duration::from_secs(5);
/// At the longest wait, a thousand subscribers that cannot notify make about 70 attempts per second.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(15));
/// Far above the time of a durable write. A put that takes longer is repeated with the same idempotency key.
const PUT_TIMEOUT: Duration = Duration::from_secs(5);
/// A target that has timed out is left alone for this long, so that the events for other targets get most of the time.
const STALL_PAUSE: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Sender {
    api: Arc<Api>,
    broker: Arc<Context>,
    /// When puts to these targets timed out.
    stalled: Mutex<BTreeMap<String, Instant>>,
}

/// The attempts to send a subscriber's oldest event.
#[derive(Debug)]
pub(super) struct Attempts {
    event: Uuid,
    first_seen: Instant,
    failures: u32,
    not_before: Instant,
}

impl Visitor for Sender {
    type Memo = Option<Attempts>;

    async fn visit(&self, key: &SubscriberKey, earlier: Self::Memo) -> Option<Self::Memo> {
        let (queue, subscription) = find(&self.broker, key)?;
        let trouble = &subscription.reporter().trouble;
        let event = trouble.observed()?.stored.unsent.first()?.id;
        let now = Instant::now();
        let first = Attempts { event, first_seen: now, failures: 0, not_before: now };
        let mut attempts = earlier.filter(|earlier| earlier.event == event).unwrap_or(first);
        if now < attempts.not_before || !(queue.owns(0) || now - attempts.first_seen >= TAKEOVER_DELAY) {
            return Some(Some(attempts));
        }
        let Err(refusal) = self.send_all(key).await else {
            trouble.set_warning(None);
            return None;
        };
        if attempts.failures == 0 {
            tracing::warn!(
                queue = &*key.queue,
                subscriber = &*key.subscriber,
                event = "notify_failed",
                "its events for --notify are not sent yet: {refusal}"
            );
        }
        trouble.set_warning(Some(format!("its events for --notify are not sent yet: {refusal}")));
        attempts.failures = attempts.failures.saturating_add(1);
        attempts.not_before = Instant::now() + BACKOFF.jittered(attempts.failures, fastrand::f64());
        Some(Some(attempts))
    }
}

impl Sender {
    pub(super) fn new(api: Arc<Api>, broker: Arc<Context>) -> Self {
        Self { api, broker, stalled: Mutex::default() }
    }

    /// Reads the record itself, because the subscription's copy may still list an event that was sent.
    async fn send_all(&self, key: &SubscriberKey) -> Result<(), Refusal> {
        let path = paths::subscriber(&key.queue, &key.subscriber);
        let mut stored = self.broker.metadata.get::<SubscriberRecord>(&path).await?;
        while let Some(record) = stored.map(|stored| stored.record)
            && let Some(target) = record.options.notify_queue()
            && let Some(event) = record.notifications.unsent.first()
        {
            self.put(target, request(key, event)).await?;
            let mark = |record: &mut SubscriberRecord| {
                record.notifications.mark_sent(event.id);
                Ok::<_, Refusal>(())
            };
            stored = self.broker.metadata.update(&path, mark).await?;
        }
        Ok(())
    }

    async fn put(&self, target: &str, part: PublishPart) -> Result<(), Refusal> {
        if !self.is_stalled(target) {
            let put = self.api.producer().publish(RequestContext::for_notifications(), target.as_bytes(), part, None);
            if let Ok(result) = timeout(PUT_TIMEOUT, put).await {
                return result.map(drop);
            }
            self.stalled.lock().insert(target.to_owned(), Instant::now());
        }
        Err(Refusal::busy(format!("a put to queue {target} has timed out")))
    }

    fn is_stalled(&self, target: &str) -> bool {
        let mut stalled = self.stalled.lock();
        stalled.retain(|_, since| since.elapsed() < STALL_PAUSE);
        stalled.contains_key(target)
    }
}

/// A repeated put has to be identical, whichever broker makes it.
fn request(key: &SubscriberKey, event: &Notification) -> PublishPart {
    let SubscriberKey { queue, subscriber } = key;
    let id = event.id.to_string();
    let since = Moment(event.since).to_string();
    let value = json!({"id": id, "queue": &**queue, "subscriber": &**subscriber, "since": since, "error": event.error});
    let mut batch = PutBatch::default();
    batch.push(event.topic.as_bytes(), value.to_string().as_bytes(), &[]);
    let options = PublishOptions {
        key: Some(format!("{queue}/{subscriber}").into_bytes()),
        idempotency_key: Some(id.into_bytes()),
        ..PublishOptions::default()
    };
    PublishPart::new(None, options, Ok(batch))
}
