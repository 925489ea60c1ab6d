//! The webhook transport on its own, for messages that arrive from somewhere else than a partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hqueue_metadata::{SigningSecret, SubscriptionConfig, WebhookUrl};
use hqueue_protocol::dial::{DialOptions, Dialer};
use hqueue_protocol::generated::{TMessage, TMessageID};
use hqueue_protocol::stored::StoredSlice;
use parking_lot::Mutex;
use thrift::protocol::{TBinaryOutputProtocol, TSerializable};
use tokio::time::Instant;
use uuid::Uuid;

use super::bodies::Bodies;
use super::contract::{Connector, Outgoing, Transport};
use super::webhook::Webhook;
use crate::subscription::flow::DeliveryBudget;
use crate::subscription::outcome::{Exchange, Outcome};
use crate::webhook::{FixedHeaders, WebhookTarget};

/// Beyond this many waiting messages, a failed one is retried after the subscriber's backoff alone. They take about a megabyte.
const MAX_WAITING: usize = 16_384;

/// The partition and the id of a message.
type Place = (Option<i16>, Option<TMessageID>);

/// Posts messages to a webhook exactly as a broker does.
#[derive(Debug)]
pub struct WebhookForwarder {
    webhook: Arc<Webhook>,
    budget: Arc<DeliveryBudget>,
    idle: Mutex<Vec<Box<dyn Transport>>>,
    /// The end of a `Retry-After`, and the response that asked for it.
    deferred: Mutex<Option<(Instant, Outcome)>>,
    /// The end of the `Retry-After` of each failed message. A consumer cannot both fail a message and delay it, so one that the broker
    /// sends again too early is deferred for the remaining time.
    waiting: Mutex<BTreeMap<Place, Instant>>,
}

/// The first message that a webhook did not accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotForwarded {
    /// How many messages before it were accepted.
    pub accepted: usize,
    pub reason: String,
    /// The request failed. Otherwise the webhook is busy or accepts no connection.
    pub is_attempt: bool,
    /// The handler never wants it again.
    pub is_rejected: bool,
    /// The handler wants it again after this long.
    pub retry_after: Option<Duration>,
}

impl WebhookForwarder {
    /// `queue_created_ms` distinguishes the `webhook-id`s of a queue that was dropped and created again.
    #[must_use]
    pub fn new(
        url: WebhookUrl,
        secrets: Vec<SigningSecret>,
        options: &SubscriptionConfig,
        queue: &str,
        queue_created_ms: i64,
        subscriber: &str,
    ) -> Self {
        let queue_uid = Uuid::from_u128(queue_created_ms.unsigned_abs().into());
        let target = WebhookTarget { displayed: url.to_string(), url, secrets, headers: FixedHeaders::default(), queue_uid };
        Self::with_target(&target, DialOptions::default(), options, queue, subscriber)
    }

    /// A forwarder for the test messages of `hqueue check`. `headers` has one `Name: value` per line.
    pub fn for_check(
        url: WebhookUrl,
        secrets: Vec<SigningSecret>,
        headers: &str,
        dial: DialOptions,
        options: &SubscriptionConfig,
    ) -> Result<Self, String> {
        let target = WebhookTarget {
            displayed: url.to_string(),
            url,
            secrets,
            headers: FixedHeaders::parse(headers)?,
            queue_uid: Uuid::new_v4(),
        };
        Ok(Self::with_target(&target, dial, options, "hq-check", "hq-check"))
    }

    /// Posts test messages, and returns the last HTTP status and the error.
    pub async fn check(&self, messages: StoredSlice) -> (Option<u16>, Option<String>) {
        let (outcome, _, exchange) = self.send(messages, 1).await;
        outcome.error().map_or((exchange.success_status, None), |error| (exchange.error_status, Some(error.to_owned())))
    }

    fn with_target(
        target: &WebhookTarget,
        dial: DialOptions,
        options: &SubscriptionConfig,
        queue: &str,
        subscriber: &str,
    ) -> Self {
        let dialer = Dialer::new(target.url.dial_address(), dial);
        let webhook = Arc::new(Webhook::new(target, dialer, options, queue, subscriber));
        Self {
            webhook,
            budget: DeliveryBudget::new(1 << 40),
            idle: Mutex::default(),
            deferred: Mutex::default(),
            waiting: Mutex::default(),
        }
    }

    /// The messages are those of one partition, with their ids.
    pub async fn forward(&self, messages: &[TMessage], attempt: u32) -> Result<(), NotForwarded> {
        if let Some(left) = messages.first().and_then(|message| self.wait_left(message)) {
            let reason = "the webhook has asked to get it later (Retry-After)".to_owned();
            return Err(NotForwarded { accepted: 0, reason, is_attempt: false, is_rejected: false, retry_after: Some(left) });
        }
        let mut bytes = Vec::new();
        // Writing to memory cannot fail.
        for message in messages {
            drop(message.write_to_out_protocol(&mut TBinaryOutputProtocol::new(&mut bytes, true)));
        }
        let (outcome, acknowledged, exchange) = match StoredSlice::from_stored(bytes.into()) {
            Ok(Some(slice)) => self.send(slice, attempt).await,
            Ok(None) => return Ok(()),
            Err(error) => (Outcome::Failed(error.to_string()), 0, Exchange::default()),
        };
        let Some(reason) = outcome.error() else { return Ok(()) };
        if let Some(asked) = exchange.retry_after {
            let failed = messages.iter().skip(acknowledged as usize).take(if asked.is_for_batch { usize::MAX } else { 1 });
            self.begin_waits(failed, asked.wait);
        }
        Err(NotForwarded {
            accepted: acknowledged as usize,
            reason: reason.to_owned(),
            is_attempt: !matches!(
                outcome,
                Outcome::Busy { .. } | Outcome::Deferred { .. } | Outcome::Gone(_) | Outcome::Unsent(_)
            ),
            is_rejected: matches!(outcome, Outcome::Rejected(_)),
            retry_after: if let Outcome::Deferred { after, .. } = outcome { Some(after) } else { None },
        })
    }

    fn wait_left(&self, message: &TMessage) -> Option<Duration> {
        let until = *self.waiting.lock().get(&place_of(message))?;
        until.checked_duration_since(Instant::now())
    }

    fn begin_waits<'a>(&self, messages: impl Iterator<Item = &'a TMessage>, wait: Duration) {
        let now = Instant::now();
        let mut waiting = self.waiting.lock();
        waiting.retain(|_, until| *until > now);
        let room = MAX_WAITING.saturating_sub(waiting.len());
        waiting.extend(messages.take(room).map(|message| (place_of(message), now + wait)));
    }

    fn send(&self, slice: StoredSlice, attempt: u32) -> BoxFuture<'_, (Outcome, u32, Exchange)> {
        Box::pin(async move {
            if let Some((_, outcome)) = self.deferred.lock().as_ref().filter(|(until, _)| *until > Instant::now()) {
                return (outcome.clone(), 0, Exchange::default());
            }
            let messages = slice.count;
            let bodies = Bodies::new(vec![slice], self.budget.reserve(0).await);
            let bodies_ref = Arc::downgrade(&bodies);
            let may_free = false.into();
            let acknowledged = 0.into();
            let call = Outgoing {
                bodies: bodies_ref,
                partition: 0,
                messages,
                attempt,
                is_last_attempt: None,
                epoch: None,
                may_have_run: attempt > 1,
                may_continue: &|| true,
                may_free,
                acknowledged,
                exchange: Mutex::default(),
            };
            let mut transport = self.idle.lock().pop().unwrap_or_else(|| Arc::clone(&self.webhook).transport());
            let outcome = transport.send(&call).await;
            self.idle.lock().push(transport);
            if let Outcome::Busy { wait: Some(wait), .. } = outcome {
                *self.deferred.lock() = Some((Instant::now() + wait, outcome.clone()));
            }
            (outcome, call.acknowledged.into_inner(), call.exchange.into_inner())
        })
    }
}

fn place_of(message: &TMessage) -> Place {
    (message.partition_i_d, message.id.clone())
}
