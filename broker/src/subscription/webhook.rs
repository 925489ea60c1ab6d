//! Delivers batches to a webhook, and decides what its responses mean.

use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_metadata::{MetadataError, SubscriptionRecord, WebhookFormat, WebhookUrl, paths};
use hqueue_protocol::dial::Dialer;
use hqueue_protocol::stored::StoredSlice;
use http::StatusCode;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::outcome::{Outcome, Silence};
use super::shared::SubscriptionShared;
use crate::webhook::{Encoder, HttpClient, PostError, Response, WebhookTarget};

const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// After a 410, requests wait this long for the pause to take effect.
const PAUSE_DELAY: Duration = Duration::from_secs(10);

/// What the connections to one URL share.
#[derive(Debug)]
pub(super) struct Webhook {
    /// Redacted.
    address: String,
    encoder: Encoder,
    dialer: Dialer,
    shared: Arc<SubscriptionShared>,
    closed: CancellationToken,
    /// Set by `Retry-After`, for all partitions.
    not_before: watch::Sender<Option<Instant>>,
}

impl Webhook {
    pub(super) fn new(
        target: &WebhookTarget,
        dialer: Dialer,
        shared: Arc<SubscriptionShared>,
        closed: CancellationToken,
    ) -> Self {
        let encoder = Encoder::new(target, &shared.queue, &shared.name);
        Self { address: target.url.to_string(), encoder, dialer, shared, closed, not_before: watch::Sender::default() }
    }

    /// Whether a call is a series of requests, one per message.
    pub(super) fn is_sequential(&self) -> bool {
        self.shared.options.webhook_format.unwrap_or_default() == WebhookFormat::Raw
    }

    /// Waits until requests are allowed.
    pub(super) async fn ready(&self) {
        let mut changes = self.not_before.subscribe();
        while let Some(until) = self.deferred_until() {
            let _ = timeout_at(until, changes.changed()).await;
        }
    }

    /// Ends the wait that the receiver asked for.
    pub(super) fn resume(&self) {
        self.not_before.send_replace(None);
    }

    fn deferred_until(&self) -> Option<Instant> {
        self.not_before.borrow().filter(|until| *until > Instant::now())
    }

    fn defer(&self, wait: Duration) {
        self.not_before.send_modify(|until| *until = (*until).max(Some(Instant::now() + wait)));
    }

    fn may_continue(&self, partition: i16) -> bool {
        !self.closed.is_cancelled() && !self.shared.is_suspended(partition) && self.deferred_until().is_none()
    }

    /// Returns the outcome, unless the request was acknowledged. Errors never quote the response, which may echo credentials.
    async fn check(&self, result: Result<Response, PostError>) -> Result<(), Outcome> {
        let Response { status, retry_after } = result.map_err(|error| self.unanswered(&error))?;
        if status.is_success() {
            return Ok(());
        }
        let mut reason = format!("{} answered {status}", self.address);
        match status {
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                if let Some(wait) = retry_after.map(|wait| wait.min(MAX_RETRY_AFTER)) {
                    self.defer(wait);
                    reason = format!("{reason}; waiting {wait:.0?} (Retry-After)");
                }
            }
            StatusCode::GONE => Box::pin(self.pause(&reason)).await,
            _ if status.is_redirection() => return Err(Outcome::Failed(format!("{reason}; redirects are not followed"))),
            _ => return Err(Outcome::Failed(reason)),
        }
        self.shared.note_error(&reason);
        Err(Outcome::Busy)
    }

    fn unanswered(&self, error: &PostError) -> Outcome {
        let silence = match error {
            PostError::Connect(_) => Silence::Unsent,
            PostError::Timeout(_) => Silence::TimedOut,
            PostError::Http(_) => Silence::Broken,
        };
        let smaller = silence != Silence::Unsent && !self.is_sequential();
        Outcome::NoAnswer { reason: format!("{}: {error}", self.address), silence, smaller }
    }

    /// Pauses the subscription on every broker, unless it has moved to another address.
    async fn pause(&self, reason: &str) {
        self.defer(PAUSE_DELAY);
        let (queue, subscriber) = (&self.shared.queue, &self.shared.name);
        let is_ours = |address: &String| WebhookUrl::parse(address).is_ok_and(|url| url.to_string() == self.address);
        let pause = |record: &mut SubscriptionRecord| {
            if !self.closed.is_cancelled() && record.addresses.iter().any(is_ours) {
                (record.paused, record.pause_reason) = (true, Some(reason.to_owned()));
            }
            Ok::<_, MetadataError>(())
        };
        match self.shared.checkpoints.metadata().update(&paths::subscriber(queue, subscriber), pause).await {
            Ok(Some(stored)) if stored.record.paused => tracing::warn!(queue, subscriber, "paused by its webhook: {reason}"),
            Ok(_) => {}
            Err(error) => tracing::warn!(queue, subscriber, "{reason}, but the pause cannot be stored: {error}"),
        }
    }
}

/// One connection to a webhook.
#[derive(Debug)]
pub(super) struct WebhookCaller {
    webhook: Arc<Webhook>,
    client: HttpClient,
    acknowledged: u32,
}

impl WebhookCaller {
    pub(super) fn new(webhook: Arc<Webhook>) -> Self {
        Self { client: HttpClient::new(webhook.dialer.clone(), webhook.shared.options.call_timeout), webhook, acknowledged: 0 }
    }

    pub(super) const fn client(&mut self) -> &mut HttpClient {
        &mut self.client
    }

    /// How many messages the last call delivered before it ended or was cancelled.
    pub(super) const fn acknowledged(&self) -> u32 {
        self.acknowledged
    }

    pub(super) async fn connect(&mut self) -> Result<(), String> {
        self.client.connect().await.map_err(|error| format!("{}: {error}", self.webhook.address))
    }

    pub(super) async fn consume(&mut self, batch: &Weak<Vec<StoredSlice>>) -> Outcome {
        self.acknowledged = 0;
        let sent = if self.webhook.is_sequential() { self.post_each(batch).await } else { self.post_all(batch).await };
        match sent {
            Ok(()) if self.acknowledged == 0 => Outcome::Busy,
            Ok(()) => Outcome::Consumed(self.acknowledged),
            Err(outcome) => outcome,
        }
    }

    /// Stops at the first failure, and early if the sender frees the batch or delivery is suspended.
    async fn post_each(&mut self, batch: &Weak<Vec<StoredSlice>>) -> Result<(), Outcome> {
        let Self { webhook, client, acknowledged } = self;
        for index in 0.. {
            let Some(slice) = batch.upgrade().and_then(|slices| slices.get(index).cloned()) else { break };
            for message in slice.messages() {
                let message = message.map_err(|error| Outcome::Failed(error.to_string()))?;
                if *acknowledged > 0 && (batch.strong_count() == 0 || !webhook.may_continue(message.partition)) {
                    return Ok(());
                }
                webhook.check(client.post(|| webhook.encoder.single(&slice, &message)).await).await?;
                *acknowledged += 1;
            }
        }
        Ok(())
    }

    async fn post_all(&mut self, batch: &Weak<Vec<StoredSlice>>) -> Result<(), Outcome> {
        let Some(slices) = batch.upgrade() else { return Ok(()) };
        let request = self.webhook.encoder.batch(&slices).map_err(Outcome::Failed)?;
        let messages = slices.iter().map(|slice| slice.count).sum();
        drop(slices);
        self.webhook.check(self.client.post(|| request.clone()).await).await?;
        self.acknowledged = messages;
        Ok(())
    }
}
