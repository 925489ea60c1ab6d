//! Arguments of `put` that can be read in two ways.

use std::ffi::OsString;
use std::time::Duration;

use hqueue_protocol::duration;

use crate::failure::Failure;
use crate::stderr::warn;

pub(super) fn header(text: &str) -> Result<(String, String), String> {
    let (name, value) = hqueue_protocol::values::header(text.as_bytes()).ok_or("expected KEY=VALUE or 'Name: value'")?;
    Ok((name.to_owned(), String::from_utf8_lossy(value).into_owned()))
}

/// Whether a header was probably meant as `Name:value`, with an `=` in its value.
pub(super) fn is_split_late(name: &str, value: &str) -> bool {
    name.contains(':') && (name.contains([' ', '\t', ';', '?']) || matches!(value, "" | "="))
}

/// Catches the rest of an unquoted duration among the values, as in `--delay 1h 30m reminder`.
pub(super) fn check_split_duration(flag: &str, given: Option<Duration>, values: &[OsString]) -> Result<(), Failure> {
    let Some(given) = given else { return Ok(()) };
    let words: Vec<_> = values.iter().map(|value| value.to_string_lossy()).collect();
    let is_rest = |text: &String| duration::parse(text).is_ok_and(|rest| !rest.is_zero() && rest < given);
    let Some(rest) = (1..=2).filter_map(|count| Some(words.get(..count)?.join(" "))).find(is_rest) else { return Ok(()) };
    let whole = format!("{flag} '{} {rest}'", duration::format(given));
    if words.iter().all(|word| duration::parse(word).is_ok()) {
        warn(format_args!("{rest} is put as a message; write {whole} if it belongs to the duration"));
        return Ok(());
    }
    Err(Failure::usage(format!("{rest} would be put as a message: write {whole}, or put the values after --")))
}
