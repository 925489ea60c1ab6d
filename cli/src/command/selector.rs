//! The flags by which `jobs`, `cancel`, `retry`, `skip`, `resume`, `delayed` and `dlq` select jobs.

use std::ffi::OsString;

use clap::Args;
use hqueue_json::JobSelector;

use crate::values;

#[derive(Args, Debug, Default, PartialEq)]
pub(super) struct SelectorFlags {
    /// Select the messages of this topic or task.
    ///
    /// --task is another name for this flag.
    #[arg(long, visible_alias = "task", value_name = "TOPIC", value_parser = values::topic())]
    topic: Option<OsString>,
    /// Select the messages with this key.
    ///
    /// Together with --topic, a message has to match both.
    #[arg(long, value_name = "KEY")]
    key: Option<OsString>,
}

impl SelectorFlags {
    pub(super) fn read(&self) -> JobSelector {
        let bytes = |flag: &Option<OsString>| flag.clone().map(OsString::into_encoded_bytes);
        JobSelector::new(bytes(&self.topic), bytes(&self.key))
    }
}

/// A phrase such as "1 message" or "at least 3 messages".
pub(super) fn counted(count: i64, is_exact: bool, noun: &str) -> String {
    let bound = if is_exact { "" } else { "at least " };
    let plural = if count == 1 { "" } else { "s" };
    format!("{bound}{count} {noun}{plural}")
}

/// What a question adds about the selected dead letters that `skip` has made. It is empty if there are certainly none.
pub(super) fn including_set_aside(count: i64, is_exact: bool) -> String {
    let amount = match (count, is_exact) {
        (0, true) => return String::new(),
        (0, false) => "any".to_owned(),
        (_, true) => count.to_string(),
        (_, false) => format!("at least {count}"),
    };
    format!(" (including {amount} that an operator had set aside on purpose)")
}

/// The flags for a command that the user can paste into a shell.
pub(super) fn as_flags(selector: &JobSelector) -> String {
    let flags = [("topic", &selector.topic), ("key", &selector.key)];
    let given = flags.into_iter().filter_map(|(name, value)| Some(flag(name, value.as_deref()?)));
    given.collect::<Vec<_>>().join(" ")
}

pub(super) fn flag(name: &str, value: &[u8]) -> String {
    let separator = if value.starts_with(b"-") { '=' } else { ' ' };
    let text = value.escape_ascii();
    if !value.is_empty() && value.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:/@".contains(byte)) {
        format!("--{name}{separator}{text}")
    } else if text.clone().count() == value.len() {
        format!("--{name}{separator}'{text}'")
    } else {
        format!("--{name}{separator}$'{text}'")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggested_flags_are_quoted_for_a_shell() {
        for (key, expected) in
            [("a", "--key a"), ("", "--key ''"), ("-1", "--key=-1"), ("a $b", "--key 'a $b'"), ("a'\n", r"--key $'a\'\n'")]
        {
            assert_eq!(flag("key", key.as_bytes()), expected);
        }
    }
}
