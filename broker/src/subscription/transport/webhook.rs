//! Posts batches to a webhook, and decides what its responses mean.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_metadata::{SubscriptionConfig, WebhookFormat};
use hqueue_protocol::dial::Dialer;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::tls::WriteProgress;
use http::StatusCode;

use super::contract::{CONNECTION_BYTES, Connector, EndpointKind, Outgoing, PingError, TLS_BYTES, TestResponse, Transport};
use crate::subscription::outcome::{AcceptedRequest, BrokenRequest, Outcome, RetryAfter, UnclearFailure};
use crate::subscription::report::listed_topic;
use crate::time::Moment;
use crate::webhook::{Encoder, HttpClient, Post, PostError, ProxyClient, Response, WebhookTarget, body_start, excerpt};

const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// `Retry-After: 0`, or a date in the past, must not cause a flood of requests.
const MIN_DEFERRAL: Duration = Duration::from_millis(100);
/// The task and the buffers of hyper's connection.
const HTTP_BYTES: usize = 24 << 10;

#[derive(Debug)]
pub struct Webhook {
    /// Redacted.
    address: String,
    encoder: Encoder,
    dialer: Dialer,
    proxy: Option<Arc<ProxyClient>>,
    timeout: Duration,
    /// For a deferred message without `Retry-After`.
    default_deferral: Duration,
    /// The longest that `Retry-After` can delay a failed message.
    retry_max: Duration,
    is_raw: bool,
}

/// Where a message is in a batch: the index of its slice, and its offset in bytes.
type Cursor = (usize, usize);

struct Request {
    post: Post,
    first: MessageId,
    /// Where the next request starts.
    next: Cursor,
}

impl Webhook {
    pub fn new(target: &WebhookTarget, dialer: Dialer, options: &SubscriptionConfig, queue: &str, subscriber: &str) -> Self {
        Self {
            address: target.displayed.clone(),
            encoder: Encoder::new(target, options.signature_prefix(), queue, subscriber),
            dialer,
            proxy: None,
            timeout: options.call_timeout,
            default_deferral: options.retry_min,
            retry_max: options.retry_max,
            is_raw: options.webhook_format.unwrap_or_default() == WebhookFormat::Raw,
        }
    }

    /// Names the proxy that the dialer uses, which may need the idle connections back.
    pub fn behind(self, proxy: Option<Arc<ProxyClient>>) -> Self {
        Self { proxy, ..self }
    }

    /// The request that starts at `at`. `None` at the end, or once the sender has freed the batch.
    fn request(&self, call: &Outgoing<'_>, at: Cursor) -> Option<Result<Request, String>> {
        let bodies = call.bodies.upgrade()?;
        let slice = bodies.slices.get(at.0)?;
        let reserve = |bytes| Arc::clone(&bodies).reserve_for(bytes);
        if !self.is_raw {
            let post = self.encoder.batch(&bodies.slices, call.attempt, reserve);
            return Some(post.map(|post| Request { post, first: slice.first, next: (usize::MAX, 0) }));
        }
        let rest = StoredSlice { bytes: slice.bytes.slice(at.1..), ..*slice };
        let message = rest.messages().next()?;
        Some(message.map_err(|error| error.to_string()).map(|message| {
            let attempt = if at == (0, 0) { call.attempt } else { 1 };
            let post = self.encoder.single(&message, reserve(rest.bytes.slice_ref(message.value)), attempt);
            let next = if message.raw.len() < rest.bytes.len() { (at.0, at.1 + message.raw.len()) } else { (at.0 + 1, 0) };
            Request { post, first: message.id, next }
        }))
    }

    /// Builds the request at `at` again after its connection broke, and notes the broken one for the list of attempts.
    fn repeat(&self, call: &Outgoing<'_>, at: Cursor, messages: u32, began: Moment) -> Option<Post> {
        let Request { post, first, .. } = self.request(call, at)?.ok()?;
        // Attempts are ordered by their millisecond, and the repeat can end within this one.
        let ended = Moment(Moment::now().0.saturating_sub(1));
        let broken = BrokenRequest { first, topic: topic_at(call, at), messages, began: began.min(ended), ended };
        call.exchange.lock().broken.push(broken);
        Some(post)
    }

    /// The outcome of a request of this many messages, unless it was acknowledged.
    fn failure(&self, call: &Outgoing<'_>, result: Result<Response, PostError>, messages: u32) -> Option<Outcome> {
        let Response { status, retry_after, is_aborted, is_deferred, body } = match result {
            Ok(response) if response.status.is_success() => return None,
            Ok(response) => response,
            Err(error) => {
                let reason = format!("{}: {error}", self.address);
                let has_timed_out = matches!(error, PostError::Timeout(_));
                let doubt = UnclearFailure { has_timed_out, may_be_too_large: !self.is_raw, can_ping: false };
                let is_unsent = matches!(error, PostError::Connect(_));
                return Some(if is_unsent { Outcome::Unsent(reason) } else { Outcome::Doubtful { reason, doubt } });
            }
        };
        let reason = format!("{} answered {status}", self.address);
        let body = excerpt(&body, &self.encoder.secrets());
        Some(match status {
            _ if is_aborted && messages == 1 => {
                Outcome::Rejected(format!("{reason} and rejected the message (webhook-delivery){body}"))
            }
            // The batch is split until the message that the receiver means is alone.
            _ if is_aborted => Outcome::Failed(reason + &body),
            _ if is_deferred && messages == 1 => {
                let after = retry_after.unwrap_or(self.default_deferral).max(MIN_DEFERRAL);
                Outcome::Deferred { reason: Some(format!("{reason} and deferred the message for {after:.0?}{body}")), after }
            }
            _ if is_deferred => Outcome::Deferred { reason: Some(reason + &body), after: Duration::ZERO },
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                let wait = retry_after.map(|wait| wait.min(MAX_RETRY_AFTER));
                let note = wait.map(|wait| format!("; waiting {wait:.0?} (Retry-After)")).unwrap_or_default();
                Outcome::Busy { reason: Some(reason + &note + &body), wait }
            }
            StatusCode::GONE => Outcome::Gone(reason),
            StatusCode::PAYLOAD_TOO_LARGE if messages > 1 => Outcome::TooLarge(format!("{reason}; sending smaller batches")),
            _ => {
                let asked = retry_after.filter(|wait| !wait.is_zero());
                call.exchange.lock().retry_after =
                    asked.map(|wait| RetryAfter { wait: wait.min(self.retry_max), is_for_batch: messages > 1 });
                failure_with(status, reason, &body)
            }
        })
    }
}

/// The outcome of an error status that has no special meaning.
fn failure_with(status: StatusCode, reason: String, body: &str) -> Outcome {
    if status.is_redirection() {
        Outcome::Doubtful { reason: format!("{reason}; redirects are not followed"), doubt: UnclearFailure::default() }
    } else if may_be_an_outage(status) {
        Outcome::Doubtful { reason: reason + body, doubt: UnclearFailure::default() }
    } else {
        Outcome::Failed(reason + body)
    }
}

/// Statuses that proxies, routers and authentication layers send without asking the handler. 520 to 530 are Cloudflare's.
fn may_be_an_outage(status: StatusCode) -> bool {
    matches!(status.as_u16(), 401 | 403..=405 | 407 | 408 | 421 | 502 | 504 | 520..=530)
}

fn topic_at(call: &Outgoing<'_>, at: Cursor) -> Option<Box<str>> {
    let bodies = call.bodies.upgrade()?;
    let slice = bodies.slices.get(at.0)?;
    let rest = StoredSlice { bytes: slice.bytes.slice(at.1..), ..*slice };
    let message = rest.messages().next()?.ok()?;
    Some(listed_topic(message.topic).into())
}

fn note_acceptance(call: &Outgoing<'_>, id: MessageId, status: u16) {
    let mut exchange = call.exchange.lock();
    exchange.success_status = Some(status);
    if let Some(began) = exchange.single_began.filter(|_| call.messages > 1) {
        exchange.accepted.push(AcceptedRequest { id, began, ended: Moment::now(), status });
    }
}

impl Connector for Webhook {
    fn transport(self: Arc<Self>) -> Box<dyn Transport> {
        let client = HttpClient::new(self.dialer.clone(), self.timeout).yielding_to(self.proxy.as_deref());
        Box::new(WebhookConnection { client, webhook: self })
    }

    fn connection_bytes(&self) -> usize {
        CONNECTION_BYTES + HTTP_BYTES + if self.dialer.is_tls() { TLS_BYTES } else { 0 }
    }

    fn kind(&self) -> EndpointKind {
        EndpointKind::Webhook
    }

    fn is_cut_off(&self) -> bool {
        self.dialer.is_cut_off()
    }
}

#[derive(Debug)]
struct WebhookConnection {
    webhook: Arc<Webhook>,
    client: HttpClient,
}

impl Transport for WebhookConnection {
    /// Stops at the first failure, and early if the sender frees the batch or delivery is suspended.
    fn send<'a>(&'a mut self, call: &'a Outgoing<'a>) -> BoxFuture<'a, Outcome> {
        let Self { webhook, client } = self;
        Box::pin(async move {
            let mut at = (0, 0);
            let mut consumed = 0;
            let messages = if webhook.is_raw { 1 } else { call.messages };
            while consumed == 0 || (consumed < call.messages && (call.may_continue)()) {
                let Request { post, first, next } = match webhook.request(call, at) {
                    Some(Ok(request)) => request,
                    Some(Err(reason)) => return Outcome::Failed(reason),
                    None => break,
                };
                call.may_free.store(true, Ordering::Release);
                let began = Moment::now();
                if webhook.is_raw {
                    call.exchange.lock().single_began = Some(began);
                } else {
                    call.exchange.lock().batch_id =
                        post.headers().get("webhook-id").and_then(|id| id.to_str().ok()).map(Box::from);
                }
                let result = client.post(post, || webhook.repeat(call, at, messages, began)).await;
                match result.as_ref().ok().map(|response| response.status) {
                    Some(status) if status.is_success() => note_acceptance(call, first, status.as_u16()),
                    status => call.exchange.lock().error_status = status.map(u16::from),
                }
                if let Some(outcome) = webhook.failure(call, result, messages) {
                    return outcome;
                }
                at = next;
                consumed += messages;
                call.acknowledged.store(consumed, Ordering::Release);
            }
            if consumed == 0 { Outcome::BUSY } else { Outcome::Consumed(consumed) }
        })
    }

    fn send_test(&mut self, message: StoredSlice) -> BoxFuture<'_, Result<TestResponse, String>> {
        let Self { webhook, client } = self;
        Box::pin(async move {
            let post = match message.messages().next().transpose().map_err(|error| error.to_string())? {
                Some(first) if webhook.is_raw => webhook.encoder.single(&first, message.bytes.slice_ref(first.value), 1),
                _ => webhook.encoder.batch(std::slice::from_ref(&message), 1, |body| body)?,
            };
            client.keep_every_body();
            let response = client.post(post, || None).await.map_err(|error| error.to_string())?;
            Ok(TestResponse { status: response.status.as_u16(), body: body_start(&response.body, &webhook.encoder.secrets()) })
        })
    }

    /// A webhook gets a connection, but no request.
    fn ping(&mut self) -> BoxFuture<'_, Result<bool, PingError>> {
        Box::pin(async move {
            let failed = |error| PingError { reason: format!("{}: {error}", self.webhook.address), is_undetected: false };
            self.client.connect().await.map(|()| false).map_err(failed)
        })
    }

    fn probe(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(true))
    }

    fn is_connected(&mut self) -> bool {
        true
    }

    fn write_progress(&self) -> Option<WriteProgress> {
        Some(self.client.write_progress())
    }

    fn is_unproven(&self) -> bool {
        !self.client.is_warm()
    }

    fn make_room(&mut self) {
        self.client.disconnect();
    }
}
