//! What is printed on standard output.

pub(crate) mod cells;
mod explanation;
mod message;
mod problems;
mod status;
mod style;
mod table;
mod tasks;
mod verification;

pub(crate) use hqueue_json::{escaped, partition_ranges as partitions};

pub(crate) use self::explanation::print_explanation;
pub(crate) use self::message::{write_dead_letter, write_message, write_placed, write_stack_trace};
pub(crate) use self::problems::Problems;
pub(crate) use self::status::{
    Subscribers, print_cluster_text, print_description, print_queue_status, print_queues, print_subscribers,
};
pub(crate) use self::style::{IdFlag, ImpliedIdFlag, Style};
pub(crate) use self::table::Table;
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

/// Names the owner of an offline partition.
pub(crate) fn whose(owner: &str) -> String {
    if owner.is_empty() { "no broker owns it yet".to_owned() } else { format!("with broker {}", escaped(owner.as_bytes())) }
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
pub(crate) fn error_text(text: &str) -> String {
    hqueue_protocol::text::sanitized(text, 64 << 10)
}
