//! Webhook URLs and signing secrets. Neither their `Display` and `Debug` output nor any error here contains a secret.

use std::fmt;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use hqueue_protocol::key::key_hash;
use hqueue_protocol::text::trim;
use http::uri::PathAndQuery;
use serde::{Deserialize, Serialize};

use crate::record::{Record, from_json};
use crate::{SubscriberRecord, is_address};

/// Every request is signed once per secret.
pub const MAX_SIGNING_SECRETS: usize = 8;

const MASK: &str = "***";
/// A path segment of this length may be a token. The tokens of chat services have 24 characters or more, and words are shorter.
pub const MIN_TOKEN_BYTES: usize = 16;
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Whether an endpoint's address starts with `http://` or `https://`.
#[must_use]
pub fn is_webhook(address: &str) -> bool {
    split_scheme(address).is_some()
}

fn split_scheme(address: &str) -> Option<(bool, &str)> {
    let (scheme, rest) = trim(address).split_once("://")?;
    let is_tls = scheme.eq_ignore_ascii_case("https");
    (is_tls || scheme.eq_ignore_ascii_case("http")).then_some((is_tls, rest))
}

/// Displays with `***` in place of its credentials, its query and its long path segments.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct WebhookUrl {
    is_tls: bool,
    credentials: Option<String>,
    host: String,
    path: String,
    query: Option<String>,
}

impl WebhookUrl {
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = |why: &str| format!("invalid webhook URL: {why}");
        let (is_tls, rest) = split_scheme(text).ok_or_else(|| invalid("expected http:// or https://"))?;
        let (rest, query) = rest.split_once('?').map_or((rest, None), |(rest, query)| (rest, Some(query.to_owned())));
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (credentials, host) =
            authority.rsplit_once('@').map_or((None, authority), |(user, host)| (Some(user.to_owned()), host));
        let url = Self { is_tls, credentials, host: host.to_owned(), path: format!("/{path}"), query };
        let name = host.split(':').next().unwrap_or_default();
        if !name.is_ascii() || name.contains('%') {
            return Err(invalid("write an international host name in its ASCII form (Punycode), such as xn--bcher-kva.example"));
        }
        if !trim(text).bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#')
            || url.target().parse::<PathAndQuery>().is_err()
        {
            return Err(invalid("percent-encode spaces, # and other special characters"));
        }
        if !is_address(&url.host_and_port()) {
            let expected = "expected a host with an optional port from 1 to 65535; percent-encode / and ? in a password";
            return Err(invalid(expected) + hqueue_protocol::text::bracket_hint(host));
        }
        Ok(url)
    }

    /// `[tls://]host:port`.
    pub fn dial_address(&self) -> String {
        format!("{}{}", if self.is_tls { "tls://" } else { "" }, self.host_and_port())
    }

    /// The value of the `Host` header.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The path and the query, which is secret.
    pub fn target(&self) -> String {
        self.query.as_ref().map_or_else(|| self.path.clone(), |query| format!("{}?{query}", self.path))
    }

    /// `user[:password]`, percent-encoded.
    pub fn credentials(&self) -> Option<&str> {
        self.credentials.as_deref()
    }

    /// The path segments that are not displayed.
    pub fn tokens(&self) -> impl Iterator<Item = &str> {
        self.path.split('/').filter(|segment| segment.len() >= MIN_TOKEN_BYTES)
    }

    /// Whether a part of it is only the mask of a displayed URL.
    pub fn is_masked(&self) -> bool {
        self.has_masked_path() || self.has_masked_secrets()
    }

    pub(crate) fn has_masked_path(&self) -> bool {
        let is_mask =
            |segment: &str| segment.strip_prefix(MASK).is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_hexdigit()));
        self.path.split('/').any(is_mask)
    }

    fn has_masked_secrets(&self) -> bool {
        self.credentials() == Some(MASK) || self.query.as_deref() == Some(MASK)
    }

    /// Whether it has credentials or a query, which are stored apart from the subscriber's record.
    pub const fn has_secrets(&self) -> bool {
        self.credentials.is_some() || self.query.is_some()
    }

    /// The whole URL, including its secrets.
    pub fn expose(&self) -> String {
        let credentials = self.credentials.as_ref().map_or_else(String::new, |credentials| format!("{credentials}@"));
        format!("{}://{credentials}{}{}", if self.is_tls { "https" } else { "http" }, self.host, self.target())
    }

    /// The form in a subscriber's record. It has the whole path, so that such a URL needs no private metadata store.
    pub fn stored(&self) -> String {
        self.redacted().expose()
    }

    /// The displayed form. A label tells it from URLs that differ only in their tokens, and is far too short to reveal one.
    fn displayed(&self, has_label: bool) -> String {
        let mask = if has_label { format!("{MASK}{:06x}", key_hash(self.path.as_bytes()) >> 40) } else { MASK.to_owned() };
        let segments: Vec<_> = self.path.split('/').map(|part| if part.len() < MIN_TOKEN_BYTES { part } else { &mask }).collect();
        Self { path: segments.join("/"), ..self.redacted() }.expose()
    }

    fn redacted(&self) -> Self {
        let mask = |part: &Option<String>| part.as_ref().map(|_| MASK.to_owned());
        Self { credentials: mask(&self.credentials), query: mask(&self.query), ..self.clone() }
    }

    fn host_and_port(&self) -> String {
        let has_port = self.host.contains(':') && !self.host.ends_with(']');
        if has_port { self.host.clone() } else { format!("{}:{}", self.host, if self.is_tls { 443 } else { 80 }) }
    }
}

impl fmt::Display for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.displayed(false))
    }
}

impl fmt::Debug for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A Standard Webhooks secret.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SigningSecret(Vec<u8>);

impl SigningSecret {
    pub fn key(&self) -> &[u8] {
        &self.0
    }
}

impl TryFrom<String> for SigningSecret {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let key = trim(&text).strip_prefix("whsec_").and_then(|encoded| BASE64.decode(encoded).ok());
        let expected = "invalid signing secret: expected whsec_ followed by the base64 of 24 to 64 bytes";
        key.filter(|key| (24..=64).contains(&key.len())).map(Self).ok_or(expected)
    }
}

impl From<SigningSecret> for String {
    fn from(secret: SigningSecret) -> Self {
        format!("whsec_{}", BASE64.encode(secret.0))
    }
}

impl fmt::Debug for SigningSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

/// The secret part of a subscription. Its node never changes: a command writes a new one and points the subscription at it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SecretsRecord {
    pub signing: Vec<SigningSecret>,
    /// The full URLs of the addresses that are redacted.
    pub urls: Vec<String>,
}

impl SecretsRecord {
    /// Parses a URL, and restores its secrets if it is redacted.
    pub fn resolve(&self, address: &str) -> Result<WebhookUrl, String> {
        let url = WebhookUrl::parse(address)?;
        if !url.has_masked_secrets() {
            return Ok(url);
        }
        let full = self.urls.iter().filter_map(|full| WebhookUrl::parse(full).ok()).find(|full| full.redacted() == url);
        full.ok_or_else(|| unknown(&url))
    }
}

fn unknown(url: &WebhookUrl) -> String {
    format!("the hidden part of {url} is unknown: give the full URL")
}

impl SubscriberRecord {
    /// Its addresses without the tokens in their paths, in the same order. Different addresses stay different.
    pub fn displayed_addresses(&self) -> Vec<String> {
        let urls: Vec<_> = self.addresses.iter().map(|address| WebhookUrl::parse(address).ok()).collect();
        let display = |(address, url): (&String, &Option<WebhookUrl>)| {
            let Some(url) = url else { return address.clone() };
            url.displayed(urls.iter().flatten().any(|other| other != url && other.to_string() == url.to_string()))
        };
        self.addresses.iter().zip(&urls).map(display).collect()
    }

    /// Replaces a displayed form of one of its URLs with the stored one. Any address whose path is not masked stays as it is.
    ///
    /// A mask without a label stands for the only such URL that the list `given` does not name in another way. So a list means the same
    /// when it is given again.
    pub fn restore_path<'a>(&'a self, address: &'a str, given: &[String]) -> Result<&'a str, String> {
        let Some(masked) = WebhookUrl::parse(address).ok().filter(WebhookUrl::has_masked_path) else { return Ok(address) };
        let given: Vec<_> = given.iter().filter_map(|other| Some(WebhookUrl::parse(other).ok()?.stored())).collect();
        let wanted = masked.expose();
        let is_meant = |url: WebhookUrl| {
            let labelled = url.displayed(true);
            labelled == wanted || (url.to_string() == wanted && !given.contains(&labelled) && !given.contains(&url.stored()))
        };
        let mut found = self.addresses.iter().filter(|stored| WebhookUrl::parse(stored).is_ok_and(is_meant));
        let (first, second) = (found.next(), found.next());
        first.filter(|_| second.is_none()).map(String::as_str).ok_or_else(|| unknown(&masked))
    }
}

impl Record for SecretsRecord {
    fn from_payload(payload: &[u8]) -> Result<Self, String> {
        // The parser's errors quote their input.
        from_json(payload).map_err(|_| "invalid webhook secrets".to_owned())
    }
}

impl fmt::Debug for SecretsRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretsRecord").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_redacted_and_restored() {
        for (text, shown, dialed, target) in [
            (" HTTP://a.test ", "http://a.test/", "a.test:80", "/"),
            ("https://[::1]/a@b", "https://[::1]/a@b", "tls://[::1]:443", "/a@b"),
            ("https://u:p@ss@a.test:8443?t=x/y", "https://***@a.test:8443/?***", "tls://a.test:8443", "/?t=x/y"),
        ] {
            let url = WebhookUrl::parse(text).unwrap();
            assert_eq!([format!("{url:?}"), url.dial_address(), url.target()], [shown, dialed, target]);
            let secrets = SecretsRecord { urls: vec![url.expose()], ..SecretsRecord::default() };
            assert_eq!(secrets.resolve(shown), Ok(url));
            assert!(secrets.resolve("https://***@other.test:8443/?***").is_err());
        }
    }

    #[test]
    fn long_path_segments_are_hidden_and_restored() {
        let url = |rest: &str| format!("http://a.test/T1/{rest}");
        let record = |addresses: &[String]| SubscriberRecord { addresses: addresses.to_vec(), ..Default::default() };
        let restored = |stored: &[String], given: &[String]| -> Result<Vec<String>, String> {
            given.iter().map(|address| record(stored).restore_path(address, given).map(str::to_owned)).collect()
        };
        let unlike = ["0123456789abcdef", "0123456789abcde", "0123456789abcdeg/x?***"].map(url);
        let displayed = record(&unlike).displayed_addresses();
        assert_eq!(displayed, ["***", "0123456789abcde", "***/x?***"].map(url));
        assert_eq!(restored(&unlike, &displayed).unwrap(), unlike);
        for unknown in ["***/y", "***0", "***?new"] {
            assert!(restored(&unlike, &[url(unknown)]).is_err(), "{unknown}");
        }

        let [a, b, c] = ["a", "b", "c"].map(|letter| url(&letter.repeat(16)));
        let [a_and_b, b_and_c] = [[a, b.clone()], [b.clone(), c.clone()]];
        let labelled = record(&a_and_b).displayed_addresses();
        assert!(labelled[0] != labelled[1] && labelled.iter().all(|shown| shown.len() == url("***abcdef").len()), "{labelled:?}");
        assert!(restored(&a_and_b, &[url("***")]).is_err());
        for (stored, first) in [(&a_and_b[..], &labelled[1]), (&[b], &url("***"))] {
            let given = [first.clone(), c.clone()];
            assert_eq!(restored(stored, &given).unwrap(), b_and_c);
            assert_eq!(restored(&b_and_c, &given).unwrap(), b_and_c);
        }
    }

    #[test]
    fn only_an_international_host_is_told_to_use_punycode() {
        for (rest, advice) in [
            ("bücher.test/hook", "Punycode"),
            ("u:p@b%C3%BCcher.test:8443", "Punycode"),
            ("a.test/bücher", "percent-encode"),
            ("jörg:p@a.test", "percent-encode"),
            ("u:pä/ss@a.test", "percent-encode"),
            ("u:p%20/ss@a.test", "percent-encode"),
        ] {
            assert!(WebhookUrl::parse(&format!("https://{rest}")).unwrap_err().contains(advice), "{rest}");
        }
        for host in ["xn--bcher-kva.test", "[fe80::1%eth0]:8443"] {
            assert_eq!(WebhookUrl::parse(&format!("https://{host}/")).unwrap().host(), host);
        }
    }

    #[test]
    fn errors_do_not_repeat_the_url() {
        for rest in
            ["", "u:hunter2/x@a.test", "a.test:0?hunter2", "a.test/?hunter2 x", "a.test/#hunter2", "a.test/\r\nhunter2: x"]
        {
            assert!(!WebhookUrl::parse(&format!("http://{rest}")).unwrap_err().contains("hunter2"));
        }
    }
}
