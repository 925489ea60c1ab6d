//! Warnings about input that is probably not split into the messages that were meant.

use bytes::Bytes;
use serde::de::IgnoredAny;

use crate::input::Mode;
use crate::stderr::warn;

/// Gives each warning once.
pub(super) struct LineCheck {
    /// No line with text has been seen yet.
    awaits_first: bool,
    awaits_blank: bool,
}

impl LineCheck {
    /// With `--raw`, the user has chosen how to split.
    pub(super) fn new(mode: Mode) -> Self {
        Self { awaits_first: mode == Mode::Text, awaits_blank: mode == Mode::Text }
    }

    pub(super) fn check(&mut self, lines: &[Bytes]) {
        let trimmed = || lines.iter().map(|line| line.trim_ascii());
        if self.awaits_blank && trimmed().any(<[u8]>::is_empty) {
            self.awaits_blank = false;
            warn("the input has blank lines, which are put as messages too");
        }
        if self.awaits_first
            && let Some(line) = trimmed().find(|line| !line.is_empty())
        {
            self.awaits_first = false;
            if let Some(kind) = document_kind(line) {
                warn(format_args!("the input looks like {kind}, but each line becomes a message; use --whole to put it as one"));
            }
        }
    }

    /// Call it at the end of the input.
    pub(super) fn finish(self) {
        if self.awaits_first && self.awaits_blank {
            warn("the input has no messages");
        }
    }
}

fn document_kind(line: &[u8]) -> Option<&'static str> {
    const SIGNATURES: [&[u8]; 6] = [b"\x1f\x8b", b"PK\x03\x04", b"%PDF-", b"\x89PNG", b"\xff\xd8\xff", b"\x28\xb5\x2f\xfd"];
    match line {
        [b'{' | b'[', ..] if serde_json::from_slice::<IgnoredAny>(line).is_err_and(|error| error.is_eof()) => {
            Some("JSON that spans several lines")
        }
        [b'<', b'?', b'x', b'm', b'l', rest @ ..] if rest.ends_with(b"?>") => Some("an XML document"),
        _ => SIGNATURES.iter().any(|signature| line.starts_with(signature)).then_some("a binary file"),
    }
}

/// Warns if the values look like JSON that a shell has split at its spaces.
pub(super) fn check_values(values: &[Bytes]) {
    let [first, .., last] = values else { return };
    let is_split = |(open, close)| first.first() == Some(&open) && !first.contains(&close) && last.last() == Some(&close);
    if [(b'{', b'}'), (b'[', b']')].into_iter().any(is_split) {
        warn(format_args!("this looks like one JSON value, but is put as {} messages; put it in quotes", values.len()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_start_of_a_longer_document_is_reported() {
        for start in [&b"{"[..], b"[", br#"[{"a": 1},"#, br#"{ "a": ["#, br#"<?xml version="1.0"?>"#, b"\x1f\x8b\x08"] {
            assert!(document_kind(start).is_some(), "{start:?}");
        }
        for line in [r#"{"a": 1}"#, "[1]", "[2026-01-01 10:00] up", "{name}", r#"<?xml version="1.0"?><a/>"#, "text"] {
            assert_eq!(document_kind(line.as_bytes()), None, "{line}");
        }
    }
}
