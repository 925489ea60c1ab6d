//! `hqueue jobs`

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use clap::Args;
use hqueue_protocol::duration;
use hqueue_protocol::generated::TJob;
use hqueue_protocol::rpc::{ListJobs, ListJobsArgs, ListTopicJobs, ListTopicJobsArgs};
use hqueue_protocol::text::{MAX_ERROR_BYTES, escaped, sanitized};

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{Table, print_json};
use crate::stderr::{say, warn};
use crate::values;

/// Leaves room for the error on a wide terminal. The JSON has more.
const ARGUMENT_CHARS: usize = 48;

/// List the messages that a subscriber is running, and those that wait for another attempt.
///
/// Running messages come first, the oldest at the top, with their worker and age. They are followed by the messages that have failed or
/// were deferred, in the order in which they are due. MESSAGES counts the call, or the message and those ordered after it. Messages
/// that have not been tried yet are only counted, as the lag in `status`. A paused or unknown task shows its oldest job in each partition.
#[derive(Args, Debug)]
pub(crate) struct Jobs {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// List at most this many running messages, and as many waiting ones, up to 1000.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = values::number::<i32>(1, 1000, ""))]
    limit: i32,
    /// List only the jobs of this topic or task.
    #[arg(long, value_name = "TOPIC", value_parser = values::topic())]
    topic: Option<OsString>,
    #[command(flatten)]
    connection: Connection,
}

impl Jobs {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let queue_name = self.queue.into();
        let subscriber = self.subscriber.into();
        let limit = self.limit;
        let jobs = match self.topic.clone().map(OsString::into_encoded_bytes) {
            Some(topic) => admin.call::<ListTopicJobs>(&ListTopicJobsArgs { queue_name, subscriber, topic, limit }).await?,
            None => admin.call::<ListJobs>(&ListJobsArgs { queue_name, subscriber, limit }).await?,
        };
        if self.connection.is_json() {
            return print_json(&hqueue_json::Jobs::from(jobs));
        }
        jobs.warnings.into_iter().flatten().for_each(warn);
        let is_full = |list: &Option<Vec<TJob>>| list.as_ref().is_some_and(|list| i32::try_from(list.len()) == Ok(limit));
        let ends =
            [(jobs.more_running, is_full(&jobs.running), "running"), (jobs.more_waiting, is_full(&jobs.waiting), "waiting")];
        let listed: Vec<TJob> = jobs.running.into_iter().chain(jobs.waiting).flatten().collect();
        if listed.is_empty() {
            say("nothing is running or waiting for another attempt");
        } else {
            let titles = [
                "STATE",
                ">PARTITION",
                "ID",
                "TOPIC",
                "KEY",
                ">MESSAGES",
                ">ATTEMPT",
                "WORKER",
                ">AGE",
                "DUE",
                "ARGUMENTS",
                "ERROR",
            ];
            let mut table = Table::new(&titles);
            listed.into_iter().for_each(|job| table.row(row(job)));
            table.write(&mut io::stdout().lock())?;
        }
        for (more, is_full, state) in ends {
            if more == Some(true) && self.topic.is_some() && !is_full {
                say(format_args!("not all {state} messages were searched for the topic"));
            } else if more == Some(true) {
                say(format_args!("more messages are {state}: raise --limit to see them"));
            }
        }
        Ok(())
    }
}

fn row(job: TJob) -> Vec<String> {
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let bytes = |bytes: Option<Vec<u8>>| or_dash(bytes.map(|bytes| escaped(&bytes).into_owned()));
    let text = |text: String| sanitized(&text, MAX_ERROR_BYTES);
    let id = job.id.unwrap_or_default();
    vec![
        job.reason.map_or_else(|| "running".to_owned(), text),
        job.partition.unwrap_or_default().to_string(),
        format!("{}:{}", id.timestamp.unwrap_or_default(), id.sequence_i_d.unwrap_or_default()),
        bytes(job.topic),
        bytes(job.key),
        job.messages.unwrap_or_default().to_string(),
        job.attempt.unwrap_or_default().to_string(),
        or_dash(job.worker.map(text)),
        or_dash(job.running_ms.map(|ms| duration::format(Duration::from_secs(ms.unsigned_abs() / 1000)))),
        or_dash(job.due_ms.map(hqueue_json::rfc3339)),
        shortened(bytes(job.arguments)),
        job.error.map(text).unwrap_or_default(),
    ]
}

fn shortened(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(ARGUMENT_CHARS) {
        text.replace_range(end.., "...");
    }
    text
}
