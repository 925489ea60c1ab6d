//! Fixed headers for a subscriber's webhook requests. Neither `Debug` output nor any error here contains a value.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hqueue_metadata::{Record, SecretsRecord, WebhookUrl};
use hqueue_protocol::text::trim;
use http::HeaderName;
use serde::{Deserialize, Serialize};

/// The subscriber option that sets them, with one `Name: value` per line. It is never stored with the other options.
pub const HEADERS_OPTION: &str = "webhook-headers";

const MAX_HEADERS: usize = 16;
const MAX_BYTES: usize = 8 << 10;
/// HTTP's own headers, and those that describe a message.
const RESERVED: [&str; 13] = [
    "connection",
    "content-encoding",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "proxy-connection",
    "te",
    "traceparent",
    "tracestate",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Values by name, in lower case.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FixedHeaders(BTreeMap<String, String>);

impl FixedHeaders {
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > MAX_BYTES {
            return Err(format!("webhook headers can have at most {MAX_BYTES} bytes"));
        }
        let mut headers = BTreeMap::new();
        for (line, number) in text.lines().map(trim).filter(|line| !line.is_empty()).zip(1..) {
            let invalid = |why: &str| format!("webhook header {number}: {why}");
            let (name, value) = line.split_once(':').ok_or_else(|| invalid("expected Name: value"))?;
            let (name, value) = (trim(name).to_ascii_lowercase(), trim(value));
            if HeaderName::try_from(&name).is_err() {
                return Err(invalid("expected a name of letters, digits and hyphens before the colon"));
            }
            if RESERVED.contains(&&*name) || name.starts_with("hq-") || name.starts_with("webhook-") {
                return Err(invalid(&format!("{name} is reserved")));
            }
            if value.is_empty() || !value.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') {
                return Err(invalid("expected a value of printable ASCII characters, without curly quotes or long dashes"));
            }
            if headers.insert(name, value.to_owned()).is_some() {
                return Err(invalid("its name is given twice"));
            }
        }
        if headers.len() > MAX_HEADERS {
            return Err(format!("a subscriber has at most {MAX_HEADERS} webhook headers"));
        }
        Ok(Self(headers))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl fmt::Debug for FixedHeaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// A subscription's secrets node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets {
    #[serde(flatten)]
    pub record: SecretsRecord,
    #[serde(default, skip_serializing_if = "FixedHeaders::is_empty")]
    pub headers: FixedHeaders,
    /// Where `headers` may be sent. They are kept here, so that a change to the subscription's record cannot redirect them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub origins: BTreeSet<String>,
}

impl Secrets {
    /// Replaces the headers, and binds them to the origins of `urls`.
    pub fn set_headers(&mut self, headers: FixedHeaders, urls: &[WebhookUrl]) -> Result<(), String> {
        if urls.is_empty() && !headers.is_empty() {
            return Err("webhook headers require an http:// or https:// address".to_owned());
        }
        self.origins = urls.iter().filter(|_| !headers.is_empty()).map(origin).collect();
        self.headers = headers;
        Ok(())
    }

    /// Fails if the headers were set for other origins, because a request without them would only be denied.
    pub fn headers_for(&self, url: &WebhookUrl) -> Result<FixedHeaders, String> {
        if !self.headers.is_empty() && !self.origins.contains(&origin(url)) {
            return Err(format!("the webhook headers were not set for {}: give them again, or remove them", origin(url)));
        }
        if url.credentials().is_some() && self.headers.0.contains_key("authorization") {
            return Err(format!("{url} has credentials, which cannot be combined with an Authorization header"));
        }
        Ok(self.headers.clone())
    }
}

impl Record for Secrets {
    fn from_payload(payload: &[u8]) -> Result<Self, String> {
        // The parser's errors quote their input.
        Unchecked::from_payload(payload).map(|parsed| parsed.0).map_err(|_| "invalid webhook secrets".to_owned())
    }
}

/// Gives access to the default decoding.
#[derive(Serialize, Deserialize)]
struct Unchecked(Secrets);

impl Record for Unchecked {}

/// The scheme, host and port.
fn origin(url: &WebhookUrl) -> String {
    let address = url.dial_address().to_ascii_lowercase();
    address.strip_prefix("tls://").map_or_else(|| format!("http://{address}"), |rest| format!("https://{rest}"))
}
