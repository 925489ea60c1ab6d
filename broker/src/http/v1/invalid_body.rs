//! Errors for JSON bodies, which name the field and show a valid body.

use hqueue_json::{BalancerState, NewQueue, NewSubscriber, QueueChanges, SubscriberChanges};
use hqueue_protocol::text::shortened;
use serde::de::{DeserializeOwned, DeserializeSeed};
use serde_path_to_error::{Deserializer, Track};

use crate::http::problem::Problem;

/// A request body.
pub(super) trait Example {
    const EXAMPLE: &'static str;
}

impl Example for NewQueue {
    const EXAMPLE: &'static str = r#"{"name": "orders", "partitions": 4, "ttl_seconds": 86400}"#;
}

impl Example for QueueChanges {
    const EXAMPLE: &'static str = r#"{"ttl_seconds": 86400}"#;
}

impl Example for NewSubscriber {
    const EXAMPLE: &'static str = r#"{"name": "billing", "topics": ["paid"], "from": "earliest"}"#;
}

impl Example for SubscriberChanges {
    const EXAMPLE: &'static str = r#"{"topics": ["paid"], "options": {"max-attempts": 3}}"#;
}

impl Example for BalancerState {
    const EXAMPLE: &'static str = r#"{"balancer": "on"}"#;
}

pub(super) fn json_text<T: Example>(body: &[u8]) -> Result<&str, Problem> {
    // One pass over the body is faster than validating each string.
    let text = std::str::from_utf8(body).map_err(|error| with_example::<T>(&format!("the body is not UTF-8: {error}")))?;
    let text = text.trim_start_matches('\u{feff}');
    // Serde would read an array as the fields in order.
    if !text.trim_start().starts_with('{') {
        return Err(with_example::<T>("the body must be a JSON object"));
    }
    Ok(text)
}

/// Parses a small body in one pass that tracks fields, so that only one parser is compiled for it.
pub(super) fn parse_command<T: DeserializeOwned + Example>(body: &[u8]) -> Result<T, Problem> {
    let text = json_text::<T>(body)?;
    let (mut json, mut track) = (serde_json::Deserializer::from_str(text), Track::new());
    let command = T::deserialize(Deserializer::new(&mut json, &mut track)).and_then(|command| json.end().map(|()| command));
    command.map_err(|error| with_example::<T>(&describe(text, track, &error)))
}

/// Describes the `error` of parsing `text`. Tracking fields is slow, so it is done here, in a second pass with a new `seed`.
pub(super) fn invalid_body<'de, T: Example>(
    text: &'de str,
    seed: impl DeserializeSeed<'de>,
    error: &serde_json::Error,
) -> Problem {
    let (mut json, mut track) = (serde_json::Deserializer::from_str(text), Track::new());
    drop(seed.deserialize(Deserializer::new(&mut json, &mut track)));
    with_example::<T>(&describe(text, track, error))
}

fn describe(text: &str, track: Track, error: &serde_json::Error) -> String {
    let path = track.path().to_string();
    let path = path.trim_end_matches(['.', '?']);
    let place = if path.is_empty() { String::new() } else { format!("`{path}`: ") };
    let reason = without_string(&error.to_string());
    let rest = text.lines().nth(error.line().saturating_sub(1)).and_then(|line| line.get(error.column().saturating_sub(1)..));
    let is_curly =
        error.is_syntax() && rest.is_some_and(|rest| rest.starts_with(['\u{201c}', '\u{201d}', '\u{2018}', '\u{2019}']));
    let hint = if is_curly { " (a curly quote, where JSON needs a straight one)" } else { "" };
    format!("invalid body: {place}{reason}{hint}")
}

/// Serde quotes a string of the wrong type, which may be a secret or megabytes long.
fn without_string(reason: &str) -> String {
    let expected = reason.strip_prefix("invalid type: string ").and_then(|rest| rest.rsplit_once("\", expected "));
    expected.map_or_else(|| reason.to_owned(), |(_, expected)| format!("invalid type: string, expected {expected}"))
}

fn with_example<T: Example>(detail: &str) -> Problem {
    Problem::invalid(format_args!("{}; a valid body is {}", shortened(detail, 1500), T::EXAMPLE))
}
