//! Turns messages into signed requests, as described in `docs/webhooks.md`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hqueue_metadata::{SigningSecret, WebhookUrl};
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri};
use http_body_util::Full;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::digest;
use serde::Serialize;
use uuid::Uuid;

use super::headers::{FixedHeaders, Secrets};
use super::id::WebhookId;
use super::signature::Signer;
use crate::time::Moment;

/// Everything but the unreserved characters of RFC 3986, so that any URL decoder restores the bytes.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// The message headers that also become HTTP headers. A producer cannot set any other.
const FORWARDED: [&str; 3] = ["content-type", "traceparent", "tracestate"];
/// The headers that a receiver needs to verify a request, each with the part of its name that follows the prefix.
const SIGNATURE_HEADERS: [(&str, HeaderName); 3] = [
    ("id", HeaderName::from_static("webhook-id")),
    ("timestamp", HeaderName::from_static("webhook-timestamp")),
    ("signature", HeaderName::from_static("webhook-signature")),
];

/// Where a subscription's requests go, and how they are signed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WebhookTarget {
    pub url: WebhookUrl,
    /// The URL without its secrets, which tells it from the other endpoints of its subscriber.
    pub displayed: String,
    pub secrets: Vec<SigningSecret>,
    pub headers: FixedHeaders,
    /// Part of every `webhook-id`, so that a recreated queue never repeats one.
    pub queue_uid: Uuid,
}

impl WebhookTarget {
    /// Joins an address of a subscription's record with its secrets.
    pub fn resolve(address: &str, displayed: String, secrets: &Secrets, queue_uid: Uuid) -> Result<Self, String> {
        let url = secrets.record.resolve(address)?;
        let headers = secrets.headers_for(&url)?;
        Ok(Self { url, displayed, secrets: secrets.record.signing.clone(), headers, queue_uid })
    }
}

pub struct Encoder {
    uri: Uri,
    /// The parts of the path that may be secret.
    tokens: Vec<String>,
    /// The headers that all requests have, with room for the others.
    common: HeaderMap,
    queue_uid: Uuid,
    signer: Signer,
    /// Each signature header with its second name, if there is a `signature-prefix`.
    aliases: Vec<(HeaderName, HeaderName)>,
}

#[derive(Serialize)]
struct JsonBatch<'a> {
    messages: Vec<JsonMessage<'a>>,
}

#[derive(Serialize)]
struct JsonMessage<'a> {
    webhook_id: String,
    #[serde(flatten)]
    message: hqueue_json::Message<'a>,
}

impl Encoder {
    pub fn new(target: &WebhookTarget, signature_prefix: Option<&str>, queue: &str, subscriber: &str) -> Self {
        let mut common = HeaderMap::with_capacity(20);
        set(&mut common, HOST, target.url.host());
        set(&mut common, USER_AGENT, concat!("hqueue/", env!("CARGO_PKG_VERSION")));
        set(&mut common, HeaderName::from_static("hq-queue"), queue);
        set(&mut common, HeaderName::from_static("hq-subscriber"), subscriber);
        if let Some(credentials) = target.url.credentials() {
            let pair: Vec<u8> = percent_decode_str(credentials).chain((!credentials.contains(':')).then_some(b':')).collect();
            set(&mut common, AUTHORIZATION, format!("Basic {}", STANDARD.encode(pair)));
        }
        for (name, value) in target.headers.iter() {
            if let (Ok(name), Ok(mut value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) {
                value.set_sensitive(true);
                common.insert(name, value);
            }
        }
        let alias = |(suffix, name)| Some((name, HeaderName::try_from(format!("{}{suffix}", signature_prefix?)).ok()?));
        let aliases: Vec<_> = SIGNATURE_HEADERS.into_iter().filter_map(alias).collect();
        // A fixed header must not pass for the signature of an unsigned request.
        for (_, alias) in &aliases {
            common.remove(alias);
        }
        Self {
            aliases,
            // `WebhookUrl` has validated it.
            uri: target.url.target().parse().unwrap_or_default(),
            tokens: target.url.tokens().map(str::to_owned).collect(),
            queue_uid: target.queue_uid,
            signer: Signer::new(&target.secrets),
            // A clone keeps the size of the index, but not the unused entries.
            common: common.clone(),
        }
    }

    /// The credentials in every request, as they are sent and decoded.
    pub fn secrets(&self) -> Vec<String> {
        let is_public = |name: &HeaderName| [HOST, USER_AGENT].contains(name) || name.as_str().starts_with("hq-");
        let values = self.common.iter().filter(|(name, _)| !is_public(name)).filter_map(|(name, value)| {
            let value = value.to_str().ok()?;
            // The first word of `Basic ...` or `Bearer ...` is no secret.
            let is_scheme = |word: &str| name == AUTHORIZATION && word.bytes().all(|byte| byte.is_ascii_alphabetic());
            Some(value.split_once(' ').filter(|(first, _)| is_scheme(first)).map_or(value, |(_, rest)| rest))
        });
        let in_headers = values.flat_map(|value| value.split([' ', ',', ';', '&']).chain([value])).flat_map(|word| {
            let pair = STANDARD.decode(word).ok().and_then(|pair| String::from_utf8(pair).ok()).unwrap_or_default();
            let value = word.split_once('=').map_or(word, |(_, value)| value).trim_matches(['"', '\'']);
            let decoded = percent_decode_str(value).decode_utf8_lossy();
            pair.splitn(2, ':').chain([word, value, &*decoded]).map(str::to_owned).collect::<Vec<_>>()
        });
        let parameters = self.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.splitn(2, '=').last());
        let in_url = parameters
            .chain(self.tokens.iter().map(String::as_str))
            .flat_map(|value| [value.to_owned(), percent_decode_str(value).decode_utf8_lossy().into_owned()]);
        in_headers.chain(in_url).collect()
    }

    /// A request whose body is the message's value.
    pub fn single(&self, message: &StoredMessage<'_>, value: Bytes, attempt: u32) -> Request<Full<Bytes>> {
        let mut headers = self.common.clone();
        headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/octet-stream"));
        headers.insert(HeaderName::from_static("hq-partition"), message.partition.into());
        set(&mut headers, HeaderName::from_static("hq-id"), message.id.to_string());
        set(&mut headers, HeaderName::from_static("hq-topic"), escape(message.topic));
        let mut pairs = Vec::new();
        for (name, value) in message.headers() {
            if name == "hq-key" {
                set(&mut headers, HeaderName::from_static("hq-key"), escape(value));
                continue;
            }
            // Once it is escaped, a dead letter's stack trace can exceed a server's limit on headers.
            if name == "hq-stack-trace" {
                continue;
            }
            if let Some(forwarded) = FORWARDED.into_iter().find(|known| known.eq_ignore_ascii_case(name) && value.is_ascii()) {
                set(&mut headers, HeaderName::from_static(forwarded), value);
            }
            pairs.push(format!("{}={}", escape(name.as_bytes()), escape(value)));
        }
        if !pairs.is_empty() {
            set(&mut headers, HeaderName::from_static("hq-headers"), pairs.join("&"));
        }
        self.finish(headers, self.id(message), attempt, value)
    }

    /// A JSON request. Its id depends only on which messages it carries. `wrap` is applied to the encoded body.
    pub fn batch(
        &self,
        slices: &[StoredSlice],
        attempt: u32,
        wrap: impl FnOnce(Bytes) -> Bytes,
    ) -> Result<Request<Full<Bytes>>, String> {
        let (mut messages, mut ids) = (Vec::new(), digest::Context::new(&digest::SHA256));
        for stored in slices.iter().flat_map(StoredSlice::messages) {
            let stored = stored.map_err(|error| error.to_string())?;
            let webhook_id = self.id(&stored);
            ids.update(webhook_id.as_bytes());
            let message = hqueue_json::Message::new(stored.partition, stored.id, stored.topic, stored.value, stored.headers());
            messages.push(JsonMessage { webhook_id, message });
        }
        let body = serde_json::to_vec(&JsonBatch { messages }).map_err(|error| error.to_string())?;
        let mut headers = self.common.clone();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Ok(self.finish(headers, WebhookId::Batch(ids.finish().as_ref().to_vec()).to_string(), attempt, wrap(body.into())))
    }

    fn id(&self, message: &StoredMessage<'_>) -> String {
        WebhookId::Message { queue: self.queue_uid, partition: message.partition, id: message.id }.to_string()
    }

    fn finish(&self, mut headers: HeaderMap, id: String, attempt: u32, body: Bytes) -> Request<Full<Bytes>> {
        headers.insert(HeaderName::from_static("hq-attempt"), attempt.into());
        let timestamp = HeaderValue::from(Moment::now().0 / 1000);
        if let Some(signature) = self.signer.sign(&id, timestamp.as_bytes(), &body) {
            set(&mut headers, HeaderName::from_static("webhook-signature"), signature);
        }
        set(&mut headers, HeaderName::from_static("webhook-id"), id);
        headers.insert(HeaderName::from_static("webhook-timestamp"), timestamp);
        for (name, alias) in &self.aliases {
            if let Some(value) = headers.get(name).cloned() {
                headers.insert(alias, value);
            }
        }
        if body.is_empty() {
            // hyper would omit it, and some servers then answer 411.
            headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() = headers;
        request
    }
}

impl std::fmt::Debug for Encoder {
    /// The URI and the headers can hold credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Encoder").finish_non_exhaustive()
    }
}

fn escape(bytes: &[u8]) -> String {
    percent_encode(bytes, ESCAPED).collect()
}

/// Leaves out a value that HTTP does not allow, such as one with a line break.
fn set(headers: &mut HeaderMap, name: HeaderName, value: impl TryInto<HeaderValue>) {
    if let Ok(value) = value.try_into() {
        headers.insert(name, value);
    }
}
