//! Decides how much of a consumer's error is public.
//!
//! An error may quote a message or other private data after its own text. Only a caller that may consume the queue gets all of it.
//! Everything else that repeats an error must pass it through [`redacted`]: replies to other callers, log lines, and the events of
//! `--notify`, which go to a queue with readers of its own.

use hqueue_protocol::text::{EXCERPT_SEPARATOR, GAP};

/// Precedes each inner error. It follows `; `, or stands first if the error has no text of its own.
const CAUSE_MARKER: &str = "caused by:";

/// Returns the error up to its first cause, a webhook's response or an elision, whichever comes first.
///
/// An elision may have removed a marker, so the text after it is private too. The `…` is kept to show that the error goes on.
pub fn redacted(error: &str) -> &str {
    let start = error.split_inclusive(GAP).next().unwrap_or_default();
    let start = start.split_once(EXCERPT_SEPARATOR).map_or(start, |(own, _)| own);
    start.split_once(CAUSE_MARKER).map_or(start, |(own, _)| own.trim_end_matches([' ', ';', ':']))
}

pub fn redact(error: &mut String) {
    error.truncate(redacted(error).len());
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::text::{MAX_ERROR_BYTES, sanitized, shortened, start_and_end};

    use super::*;

    #[test]
    fn only_the_own_text_is_public() {
        for (error, public) in [
            ("", ""),
            ("cannot save: refused", "cannot save: refused"),
            ("cannot save; caused by: private; caused by: private", "cannot save"),
            ("caused by: private", ""),
            ("rejected: caused by: private", "rejected"),
            ("answered 500; response body: caused by: private", "answered 500"),
            ("cannot save; caused by: private; response body: private", "cannot save"),
            ("cannot save; caused by: private…private", "cannot save"),
            ("cannot s…private; caused by: private", "cannot s…"),
        ] {
            assert_eq!([error, public].map(redacted), [public; 2]);
        }
    }

    #[test]
    fn masking_a_url_does_not_hide_its_elision() {
        let error = format!("GET https://a.test/?q={}; caused by: {}", "x".repeat(600), "# ".repeat(600));
        assert_eq!(redacted(&sanitized(&shortened(&error, 1024), MAX_ERROR_BYTES)), "GET https://a.test/?***…");
    }

    #[test]
    fn no_shortening_makes_a_cause_public() {
        for own_bytes in 0..1300 {
            for cause_bytes in [1, 140, 500, 2000] {
                let error = format!("{}; caused by: {}", "x".repeat(own_bytes), "#".repeat(cause_bytes));
                let sent = shortened(&error, 1024);
                for kept in [&*sent, &start_and_end(&sent, 300), &start_and_end(&error, 1024)] {
                    let public = redacted(kept);
                    assert!(!public.contains('#') && public.starts_with(&error[..own_bytes.min(300)]), "{kept}");
                }
            }
        }
    }
}
