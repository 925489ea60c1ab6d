//! The cells of the tables that list jobs.

use hqueue_protocol::text::{MAX_ERROR_BYTES, escaped, sanitized};

/// Leaves room for the error on a wide terminal. The JSON has more.
const ARGUMENT_CHARS: usize = 48;

pub(crate) fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

pub(crate) fn bytes(bytes: Option<Vec<u8>>) -> String {
    or_dash(bytes.map(|bytes| escaped(&bytes).into_owned()))
}

pub(crate) fn text(text: &str) -> String {
    sanitized(text, MAX_ERROR_BYTES)
}

pub(crate) fn arguments(value: Option<Vec<u8>>) -> String {
    let mut text = bytes(value);
    if let Some((end, _)) = text.char_indices().nth(ARGUMENT_CHARS) {
        text.replace_range(end.., "...");
    }
    text
}
