//! The start of a webhook's error response. It may quote a message, so `problem::redaction` hides it.

use std::collections::BTreeSet;

use hqueue_protocol::text::{EXCERPT_SEPARATOR as SEPARATOR, MAX_ERROR_BYTES, sanitized};

const MAX_CHARS: usize = 200;
/// Masking shorter values, such as the `1` of `?v=1`, would garble the text.
const MIN_SECRET_BYTES: usize = 4;
/// A receiver may shorten or escape a secret, so every part of this length is masked too.
const PART_BYTES: usize = 8;
/// How much of a body is examined.
const MAX_BYTES: usize = 2048;

/// The text to append to an error: empty, or the start of the body without the `secrets` that the receiver may have echoed.
pub fn excerpt(body: &[u8], secrets: &[String]) -> String {
    let start = body_start(body, secrets);
    if start.is_empty() { start } else { format!("{SEPARATOR}{start}") }
}

/// The start of the body on one line, without the `secrets`.
pub fn body_start(body: &[u8], secrets: &[String]) -> String {
    let body = body.trim_ascii_start();
    let masked = mask(body.get(..MAX_BYTES).unwrap_or(body), secrets);
    let text = String::from_utf8_lossy(&masked);
    let words = text.split_whitespace().flat_map(|word| word.chars().chain([' ']));
    let start: String = words.take(MAX_CHARS).collect();
    sanitized(start.trim_end(), MAX_ERROR_BYTES)
}

/// Replaces each run of bytes that also occurs in a secret, in any letter case.
fn mask(body: &[u8], secrets: &[String]) -> Vec<u8> {
    let secrets: Vec<_> =
        secrets.iter().filter(|secret| secret.len() >= MIN_SECRET_BYTES).map(|s| s.to_ascii_lowercase()).collect();
    let parts: BTreeSet<_> = secrets.iter().flat_map(|secret| secret.as_bytes().windows(secret.len().min(PART_BYTES))).collect();
    let (lower, mut out, mut hidden_until) = (body.to_ascii_lowercase(), Vec::new(), 0);
    for (at, byte) in body.iter().enumerate() {
        let is_part = |end: &usize| lower.get(at..*end).is_some_and(|part| parts.contains(part));
        hidden_until = (at + MIN_SECRET_BYTES..=at + PART_BYTES).rfind(is_part).unwrap_or(0).max(hidden_until);
        if at >= hidden_until {
            out.push(*byte);
        } else if !out.ends_with(b"***") {
            out.extend(b"***");
        }
    }
    out
}

/// The error without the response. It still has its causes, so it is not fit for the log.
pub fn without_excerpt(error: &str) -> &str {
    split_excerpt(error).0
}

pub fn split_excerpt(error: &str) -> (&str, Option<&str>) {
    error.split_once(SEPARATOR).map_or((error, None), |(error, body)| (error, Some(body)))
}

pub fn join_excerpt(error: &str, body: Option<&str>) -> String {
    body.map_or_else(|| error.to_owned(), |body| format!("{error}{SEPARATOR}{body}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_and_escaped_secrets_are_masked() {
        let shown = excerpt(br"no key C4A7E19B2... or c4a7e19b22\/0f31d877", &["c4a7e19b22/0f31d877".to_owned()]);
        assert_eq!(shown, r"; response body: no key ***... or ***\***");
    }

    #[test]
    fn an_excerpt_is_one_short_line_without_secrets() {
        let secrets = ["1", "open", "open-sesame"].map(str::to_owned);
        let error = format!("422{}", excerpt(b"{\r\n  \"key 1\": open-sesame\x1b}\n", &secrets));
        assert_eq!((&*error, without_excerpt(&error)), ("422; response body: { \"key 1\": ***\\x1b}", "422"));
        assert_eq!(excerpt(&[b'x'; 5000], &[]).len(), SEPARATOR.len() + MAX_CHARS);
        assert_eq!(excerpt(b" \n", &[]), "");
    }
}
