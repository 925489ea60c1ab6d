//! Writes a problem's sentence from its fields.

use std::borrow::Cow;

use hqueue_protocol::generated::TProblem;
use hqueue_protocol::text::escaped;

use super::Kind;
use super::redaction::redact;
use crate::webhook::{join_excerpt, split_excerpt};

pub const HIDDEN: &str = "(hidden)";
pub(super) const BEFORE_KEY: &str = " of key ";

/// Adds an error in the form in which it is stored, which may end with a webhook's response.
pub fn with_error(problem: TProblem, error: Option<&str>, error_time: Option<String>) -> TProblem {
    let Some((error, body)) = error.map(split_excerpt) else { return problem };
    TProblem { error: Some(error.to_owned()), error_time, response_body: body.map(str::to_owned), ..problem }
}

/// Removes what needs the `consume` grant.
pub fn hide(problem: &mut TProblem) {
    for key in problem.keys.iter_mut().flatten() {
        *key = HIDDEN.into();
    }
    problem.error.iter_mut().for_each(redact);
    problem.response_body = None;
    write(problem);
}

pub fn write(problem: &mut TProblem) {
    let mut text = headline(problem);
    if let Some(error) = &problem.error {
        if let Some(time) = &problem.error_time {
            text += &format!("; last error {time}");
        }
        text += ": ";
        text += &join_excerpt(error, problem.response_body.as_deref());
    }
    problem.text = Some(text);
}

/// The sentence without the error.
pub fn headline(problem: &TProblem) -> String {
    let keys = match problem.keys.as_deref().unwrap_or_default() {
        [] => String::new(),
        keys @ [_, _, ..] if keys.iter().all(|key| key == HIDDEN.as_bytes()) => format!(": {} {HIDDEN}", keys.len()),
        keys if Kind::of(problem) == Kind::KeysFailing => {
            let names: Vec<_> = keys.iter().map(|key| key_name(key)).collect();
            format!(": {}", names.join(", "))
        }
        [key, ..] if key == HIDDEN.as_bytes() => format!("{BEFORE_KEY}{HIDDEN}"),
        [key, ..] => format!("{BEFORE_KEY}\"{}\"", escaped(key)),
    };
    let backlog = match problem.backlog {
        None => String::new(),
        Some(1) => ", 1 message waits".to_owned(),
        Some(messages) => format!(", {messages} messages wait"),
    };
    let summary = problem.summary.as_deref().unwrap_or_default();
    let detail = problem.detail.as_deref().unwrap_or_default();
    format!("{summary}{keys}{backlog}{detail}")
}

fn key_name(key: &[u8]) -> Cow<'_, str> {
    if key.is_empty() { "(no key)".into() } else { escaped(key) }
}

pub fn and_more(count: usize) -> String {
    if count == 0 { String::new() } else { format!(" (and {count} more)") }
}
