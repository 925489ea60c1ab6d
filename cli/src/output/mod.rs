//! What is printed on standard output.

mod explanation;
mod message;
mod ranges;
mod status;
mod table;
mod trouble;
mod verification;

pub(crate) use hqueue_json::escaped;

pub(crate) use self::explanation::print_explanation;
pub(crate) use self::message::{write_dead_letter, write_message, write_placed};
pub(crate) use self::ranges::partitions;
pub(crate) use self::status::{
    OldestLetter, Subscribers, print_cluster_text, print_description, print_queue_status, print_queues, print_subscribers,
};
pub(crate) use self::table::Table;
pub(crate) use self::trouble::whose;
pub(crate) use self::verification::print_verification;

use std::fmt::Display;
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

/// Prints a line on standard error, ignoring write errors.
pub(crate) fn say(line: impl Display) {
    let _ = crate::logging::stderr().write_all(format!("{line}\n").as_bytes());
}

/// Warns about input that is valid but probably not what was meant.
pub(crate) fn warn(message: impl Display) {
    say(format_args!("hqueue: warning: {message}"));
}
