//! The flags that select messages.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use clap::Args;
use hqueue::{Filter, KEY_HEADER};
use hqueue_protocol::text::{is_keyword, trim};

use crate::failure::Failure;
use crate::stderr::warn;
use crate::values;

#[derive(Args, Debug)]
pub(super) struct FilterFlags {
    /// Select messages with exactly this topic.
    ///
    /// Repeat it for several topics. Other messages are skipped. A filter without topics or prefixes selects every topic.
    #[arg(long = "topic", value_name = "T", value_parser = values::topic())]
    topics: Vec<OsString>,
    /// Select messages whose topic starts with this text.
    ///
    /// They are selected in addition to those of --topic. Can be repeated.
    #[arg(long = "topic-prefix", value_name = "P", value_parser = values::topic(), hide_short_help = true)]
    topic_prefixes: Vec<OsString>,
    /// Select only messages that have this header with exactly this value.
    ///
    /// If it is repeated, all must match. A filter without it ignores headers.
    #[arg(long = "match", value_name = "NAME=VALUE", hide_short_help = true)]
    matches: Vec<OsString>,
}

impl FilterFlags {
    /// Returns the topics and the other conditions, and warns of those that were probably meant as lists or patterns.
    pub(super) fn read(&self) -> Result<(Vec<Bytes>, Filter), Failure> {
        let mut filter = Filter::default();
        for prefix in &self.topic_prefixes {
            values::check_literal(prefix, "--topic-prefix needs no wildcard, and can be repeated");
            filter = filter.topic_prefix(prefix.as_bytes());
        }
        for condition in &self.matches {
            filter.parse_header(condition.as_bytes()).map_err(|error| Failure::usage(format!("invalid --match: {error}")))?;
            let text = condition.to_string_lossy();
            let (name, value) = text.split_once('=').unwrap_or_default();
            let has_operator = name.ends_with(['!', '<', '>', '~']) || value.starts_with(['=', '~']);
            if has_operator || value.contains([',', '*']) || trim(name) != name || trim(value) != value {
                warn(format_args!("--match is literal: header {name:?} must have exactly the value {value:?}"));
            } else if name != KEY_HEADER && is_keyword(name, KEY_HEADER) {
                warn(format_args!("the header {name} is not the key; write {KEY_HEADER}"));
            } else if name == KEY_HEADER && value.is_empty() {
                warn(format_args!("--match {KEY_HEADER}= selects an empty key, and not the messages that have none"));
            }
        }
        Ok((values::topic_filter(&self.topics), filter))
    }
}
