//! `hqueue jobs`

use std::io;
use std::time::Duration;

use clap::Args;
use hqueue::Admin;
use hqueue_json::JobSelector;
use hqueue_protocol::duration;
use hqueue_protocol::generated::{TJob, TJobs};
use hqueue_protocol::rpc::{ListJobs, ListJobsArgs, ListTopicJobs, ListTopicJobsArgs, SelectJobs, SelectJobsArgs};
use hqueue_protocol::text::{MAX_ERROR_BYTES, escaped, sanitized};

use super::selector::{SelectorFlags, counted, unsupported};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{Table, print_json};
use crate::stderr::{say, warn};
use crate::values;

/// Leaves room for the error on a wide terminal. The JSON has more.
const ARGUMENT_CHARS: usize = 48;

/// List the running jobs with their workers, and the jobs that wait for a retry.
///
/// Running messages come first, the oldest at the top, with their worker and age. They are followed by the messages that have failed or
/// were deferred, in the order in which they are due. MESSAGES counts the call, or the message and those ordered after it. A
/// paused or unknown task shows its oldest job in each partition.
///
/// With --topic or --key, it also lists queued messages, which have not been tried yet, and counts all unfinished ones that match.
#[derive(Args, Debug)]
pub(crate) struct Jobs {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// List at most this many running messages, and as many waiting and queued ones, up to 1000.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = values::number::<i32>(1, 1000, ""))]
    limit: i32,
    #[command(flatten)]
    selector: SelectorFlags,
    #[command(flatten)]
    connection: Connection,
}

impl Jobs {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let selector = self.selector.read();
        let limit = self.limit;
        let jobs = self.fetch(&admin, &selector).await?;
        if self.connection.is_json() {
            return print_json(&hqueue_json::Jobs::from(jobs));
        }
        jobs.warnings.into_iter().flatten().for_each(warn);
        let is_full = |list: &Option<Vec<TJob>>| list.as_ref().is_some_and(|list| i32::try_from(list.len()) == Ok(limit));
        let ends = [
            (jobs.more_running, is_full(&jobs.running), "running"),
            (jobs.more_waiting, is_full(&jobs.waiting), "waiting"),
            (jobs.more_queued, is_full(&jobs.queued), "queued"),
        ];
        let listed: Vec<TJob> = jobs.running.into_iter().chain(jobs.waiting).chain(jobs.queued).flatten().collect();
        if !listed.is_empty() {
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
        } else if jobs.matching.is_none() {
            say("nothing is running or waiting for another attempt");
        }
        for (more, is_full, state) in ends {
            if more == Some(true) && !selector.selects_all() && !is_full {
                say(format_args!("not all {state} messages were searched"));
            } else if more == Some(true) {
                say(format_args!("more messages are {state}: raise --limit to see them"));
            }
        }
        if let Some(count) = jobs.matching {
            say(format_args!("{} {selector}", counted(count, jobs.matching_exact == Some(true), "unfinished message")));
        }
        Ok(())
    }

    async fn fetch(&self, admin: &Admin, selector: &JobSelector) -> Result<TJobs, Failure> {
        let queue_name = self.queue.clone().into();
        let subscriber = self.subscriber.clone().into();
        let limit = self.limit;
        if selector.selects_all() {
            return Ok(admin.call::<ListJobs>(&ListJobsArgs { queue_name, subscriber, limit }).await?);
        }
        let args = SelectJobsArgs { queue_name, subscriber, selector: selector.into(), limit };
        if let Some(jobs) = admin.call_if_supported::<SelectJobs>(&args).await? {
            return Ok(jobs);
        }
        // A broker of 0.1.4 can list the running and waiting jobs of a topic.
        let topic = selector.topic.clone().filter(|_| selector.key.is_none()).ok_or_else(unsupported)?;
        let args = ListTopicJobsArgs { queue_name: args.queue_name, subscriber: args.subscriber, topic, limit };
        admin.call_if_supported::<ListTopicJobs>(&args).await?.ok_or_else(unsupported)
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
