//! `hqueue job`

use std::io::{self, Write};

use clap::Args;
use hqueue::{JobStatus, MessageId};
use hqueue_json::rfc3339;

use super::message_argument::PartitionOrJob;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{error_text, print_json};
use crate::stdout::stdout;
use crate::values;

/// Show what has become of one job, by its id.
///
/// The first line is its state: scheduled, queued, running, retrying, succeeded, dead, skipped or unknown. The exit code is 0 for each
/// of them. The produce grant is enough, but the error and the worker need monitor. `explain` shows every attempt.
#[derive(Args, Debug)]
pub(crate) struct Job {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The id that an SDK or the HTTP API returned, or the partition that a list shows.
    #[arg(value_name = "JOB_ID")]
    job: PartitionOrJob,
    /// After a partition, the message id, as printed by jobs, attempts, dlq list and scan.
    id: Option<MessageId>,
    /// Report on this subscriber.
    ///
    /// By default, it is the one that is furthest from finishing the job, among those that want it. --name means the same.
    #[arg(long, alias = "name", value_name = "NAME", value_parser = values::subscriber)]
    subscriber: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Job {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let job = self.job.followed_by(self.id)?;
        let admin = self.connection.open().await?.admin();
        let status = admin.call_job_status(&self.queue, &job.to_string(), self.subscriber.as_deref()).await?;
        if self.connection.is_json() {
            return print_json(&hqueue_json::JobStatus::from(status));
        }
        Ok(write_status(&mut stdout(), status.into())?)
    }
}

pub(super) fn write_status(out: &mut impl Write, status: JobStatus) -> io::Result<()> {
    writeln!(out, "{}", status.state)?;
    let details = [
        ("reason", status.reason),
        ("subscriber", status.subscriber),
        ("attempts", (status.attempts > 0).then(|| status.attempts.to_string())),
        ("worker", status.worker),
        ("started", status.started_at_ms.map(rfc3339)),
        ("finished", status.finished_at_ms.map(rfc3339)),
        ("due", status.due_at_ms.map(rfc3339)),
        ("error", status.error),
    ];
    for (label, value) in details {
        if let Some(value) = value {
            writeln!(out, "  {label:<10}  {}", error_text(&value))?;
        }
    }
    Ok(())
}
