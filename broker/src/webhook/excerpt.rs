//! The start of a webhook's error response. It may quote a message, so it is kept out of the log and from callers who may not read
//! messages.

use hqueue_protocol::text::{MAX_ERROR_BYTES, sanitized};

/// Separates an error from the excerpt, which is always its last part. Errors travel between brokers as text.
const SEPARATOR: &str = "; response body: ";
const MAX_CHARS: usize = 200;
/// Masking shorter values, such as the `1` of `?v=1`, would garble the text.
const MIN_SECRET_BYTES: usize = 4;

/// The text to append to an error: empty, or the start of the body without the `secrets` that the receiver may have echoed.
pub fn excerpt(body: &[u8], secrets: &[String]) -> String {
    let mut secrets: Vec<_> = secrets.iter().filter(|secret| secret.len() >= MIN_SECRET_BYTES).collect();
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    let text = secrets.into_iter().fold(String::from_utf8_lossy(body).into_owned(), |text, secret| text.replace(secret, "***"));
    let words = text.split_whitespace().flat_map(|word| word.chars().chain([' ']));
    let start: String = words.take(MAX_CHARS).collect();
    if start.is_empty() { start } else { format!("{SEPARATOR}{}", sanitized(start.trim_end(), MAX_ERROR_BYTES)) }
}

/// The error without its excerpt.
pub fn without_excerpt(error: &str) -> &str {
    error.split_once(SEPARATOR).map_or(error, |(error, _)| error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_is_one_short_line_without_secrets() {
        let secrets = ["1", "open", "open-sesame"].map(str::to_owned);
        let error = format!("422{}", excerpt(b"{\r\n  \"key 1\": open-sesame\x1b}\n", &secrets));
        assert_eq!((&*error, without_excerpt(&error)), ("422; response body: { \"key 1\": ***\\x1b}", "422"));
        assert_eq!(excerpt(&[b'x'; 5000], &[]).len(), SEPARATOR.len() + MAX_CHARS);
        assert_eq!(excerpt(b" \n", &[]), "");
    }
}
