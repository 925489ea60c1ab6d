//! `hqueue jobs`

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use hqueue::{Admin, JobState, MessageId};
use hqueue_json::JobSelector;
use hqueue_protocol::generated::{TJob, TJobs};
use hqueue_protocol::rpc::{ListJobs, ListJobsArgs, ListJobsByStateArgs, SelectJobs, SelectJobsArgs};
use hqueue_protocol::{JobId, duration};

use super::default_subscriber::or_default;
use super::jobs_by_state::{self, State};
use super::selector::{SelectorFlags, counted};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::cells::{arguments, bytes, or_dash, text};
use crate::output::{ImpliedIdFlag, Table, print_json};
use crate::stderr::{say, warn};
use crate::values;

const DEFAULT_LIMIT: i32 = 100;
/// The broker's limit.
const MAX_LIMIT: i32 = 1000;

/// List the jobs in one state, or those that are running or wait for a retry.
///
/// With --state, it prints the jobs in that state, with the ids that `job`, `cancel` and `retry` take. Dead, succeeded and
/// skipped jobs are listed newest first, and the others oldest first. In JSON, a page can be empty although it has a cursor.
///
/// Without --state, running messages come first, the oldest at the top, with their worker and age. They are followed by the messages that
/// have failed or were deferred, in the order in which they are due. MESSAGES counts the call, or the message and those ordered after
/// it. A paused or unknown task shows its oldest job in each partition. With --topic or --key, it also lists queued messages, which have
/// not been tried yet, and counts all unfinished ones that match.
#[derive(Args, Debug)]
pub(crate) struct Jobs {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The default is the queue's subscriber tasks or celery, or its only one.
    #[arg(value_parser = values::subscriber)]
    subscriber: Option<String>,
    /// List the jobs that are in this state.
    #[arg(long, value_name = "STATE", value_enum)]
    state: Option<State>,
    /// With --state, continue at the cursor that the previous page printed.
    #[arg(long, value_name = "CURSOR", requires = "state")]
    cursor: Option<String>,
    /// List at most this many jobs, up to 1000.
    ///
    /// The default is 100, except that --state lists all jobs into a pipe or a file. Without --state, the limit applies separately to
    /// running, waiting and queued messages.
    #[arg(long, value_name = "N", value_parser = values::number::<i32>(1, MAX_LIMIT.into(), ""))]
    limit: Option<i32>,
    #[command(flatten)]
    selector: SelectorFlags,
    #[command(flatten)]
    _id_flag: ImpliedIdFlag,
    #[command(flatten)]
    connection: Connection,
}

impl Jobs {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let subscriber = or_default(&admin, &self.queue, self.subscriber.clone()).await?.into_bytes();
        let selector = self.selector.read();
        let limit = self.limit.unwrap_or(DEFAULT_LIMIT);
        if let Some(state) = self.state {
            return self.list_by_state(&admin, subscriber, state).await;
        }
        let jobs = self.fetch(&admin, subscriber, &selector).await?;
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
            let titles =
                ["STATE", "JOB_ID", "TOPIC", "KEY", ">MESSAGES", ">ATTEMPT", "WORKER", ">AGE", "DUE", "ARGUMENTS", "ERROR"];
            let mut table = Table::new(&titles);
            listed.into_iter().for_each(|job| table.row(row(job)));
            table.print_list()?;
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

    async fn list_by_state(self, admin: &Admin, subscriber: Vec<u8>, state: State) -> Result<(), Failure> {
        let args = ListJobsByStateArgs {
            queue_name: self.queue.into(),
            subscriber,
            state: JobState::from(state).to_string(),
            selector: (&self.selector.read()).into(),
            cursor: self.cursor.unwrap_or_default(),
            limit: self.limit.unwrap_or(DEFAULT_LIMIT),
        };
        if self.connection.is_json() {
            jobs_by_state::print_page(admin, &args).await
        } else if self.limit.is_none() && !io::stdout().is_terminal() {
            jobs_by_state::print_all(admin, ListJobsByStateArgs { limit: MAX_LIMIT, ..args }).await
        } else {
            jobs_by_state::print_table(admin, args).await
        }
    }

    async fn fetch(&self, admin: &Admin, subscriber: Vec<u8>, selector: &JobSelector) -> Result<TJobs, Failure> {
        let queue_name = self.queue.clone().into();
        let limit = self.limit.unwrap_or(DEFAULT_LIMIT);
        if selector.selects_all() {
            return Ok(admin.call::<ListJobs>(&ListJobsArgs { queue_name, subscriber, limit }).await?);
        }
        let args = SelectJobsArgs { queue_name, subscriber, selector: selector.into(), limit };
        Ok(admin.call::<SelectJobs>(&args).await?)
    }
}

/// The broker sends no job id if it cannot read the message. The id of its position finds the job too.
fn job_id(job: &TJob) -> String {
    job.job_i_d.clone().unwrap_or_else(|| {
        let id = job.id.clone().unwrap_or_default();
        let id = MessageId::new(id.timestamp.unwrap_or_default(), id.sequence_i_d.unwrap_or_default());
        JobId::Stored { partition: job.partition.unwrap_or_default(), id }.to_string()
    })
}

fn row(job: TJob) -> Vec<String> {
    vec![
        job.reason.as_deref().map_or_else(|| "running".to_owned(), text),
        job_id(&job),
        bytes(job.topic),
        bytes(job.key),
        job.messages.unwrap_or_default().to_string(),
        job.attempt.unwrap_or_default().to_string(),
        or_dash(job.worker.as_deref().map(text)),
        or_dash(job.running_ms.map(|ms| duration::format(Duration::from_secs(ms.unsigned_abs() / 1000)))),
        or_dash(job.due_ms.map(hqueue_json::rfc3339)),
        arguments(job.arguments),
        job.error.as_deref().map(text).unwrap_or_default(),
    ]
}
