//! What is printed on standard output.

mod explanation;
mod message;
mod ranges;
mod status;
mod table;
mod tasks;
mod trouble;
mod verification;

pub(crate) use hqueue_json::escaped;

pub(crate) use self::explanation::print_explanation;
pub(crate) use self::message::{write_dead_letter, write_message, write_placed, write_stack_trace};
pub(crate) use self::ranges::partitions;
pub(crate) use self::status::{
    Subscribers, cluster_problems, print_cluster_text, print_description, print_queue_status, print_queues, print_subscribers,
    queue_problems,
};
pub(crate) use self::table::Table;
pub(crate) use self::trouble::whose;
pub(crate) use self::verification::print_verification;

use std::io::{self, Write};

use serde::Serialize;

use crate::failure::Failure;

/// One JSON object in one line.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    serde_json::to_writer(&mut out, value)?;
    out.write_all(b"\n")?;
    Ok(out.flush()?)
}

pub(crate) fn topic_list(topics: &[impl AsRef<[u8]>]) -> String {
    topics.iter().map(|topic| escaped(topic.as_ref())).collect::<Vec<_>>().join(", ")
}

/// Describes the damaged messages that a read has skipped, if there were any.
pub(crate) fn damage(messages: u64) -> Option<String> {
    match messages {
        0 => None,
        1 => Some("1 message is damaged on the broker's disk and was skipped".to_owned()),
        _ => Some(format!("{messages} messages are damaged on the broker's disk and were skipped")),
    }
}

/// An error from a broker, made safe for a terminal. What the broker has escaped already is not escaped again.
fn error_text(text: &str) -> String {
    hqueue_protocol::text::sanitized(text, 64 << 10)
}
