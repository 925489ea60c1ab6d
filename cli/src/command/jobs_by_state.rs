//! `hqueue jobs --state`

use std::io::Write;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use hqueue::{Admin, JobState, JobStatus};
use hqueue_json::{JobPage, rfc3339};
use hqueue_protocol::generated::TListedJob;
use hqueue_protocol::rpc::{ListJobsByState, ListJobsByStateArgs};

use super::selector::flag;
use crate::failure::Failure;
use crate::output::cells::{arguments, bytes, or_dash, text};
use crate::output::{Table, print_json};
use crate::stderr::{say, warn};
use crate::stdout::stdout;

/// How long empty pages are passed over. It is about as long as a person waits for a command that prints nothing.
const SEARCH_TIME: Duration = Duration::from_secs(5);
const TITLES: [&str; 11] =
    ["JOB_ID", "TASK", "KEY", "REASON", ">ATTEMPTS", "WORKER", "STARTED", "FINISHED", "DUE", "ARGUMENTS", "ERROR"];

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum State {
    /// Delayed, and not due yet.
    Scheduled,
    /// Waiting for its turn.
    Queued,
    /// Handed to a worker or an endpoint.
    Running,
    /// Failed, and waiting for another attempt.
    Retrying,
    /// Finished without an error.
    Succeeded,
    /// Rejected, set aside or out of attempts.
    Dead,
    /// Ended without a result, for example because it was cancelled or has expired.
    Skipped,
}

impl From<State> for JobState {
    fn from(state: State) -> Self {
        match state {
            State::Scheduled => Self::Scheduled,
            State::Queued => Self::Queued,
            State::Running => Self::Running,
            State::Retrying => Self::Retrying,
            State::Succeeded => Self::Succeeded,
            State::Dead => Self::Dead,
            State::Skipped => Self::Skipped,
        }
    }
}

pub(super) async fn print_page(admin: &Admin, args: &ListJobsByStateArgs) -> Result<(), Failure> {
    print_json(&JobPage::from(admin.call::<ListJobsByState>(args).await?))
}

/// Prints every page with tabs. The program that reads them would not notice a missing one.
pub(super) async fn print_all(admin: &Admin, mut args: ListJobsByStateArgs) -> Result<(), Failure> {
    let mut is_empty = true;
    let mut warnings = Vec::new();
    loop {
        let page = admin.call::<ListJobsByState>(&args).await?;
        warn_once(page.warnings, &mut warnings);
        for job in page.jobs.into_iter().flatten() {
            if std::mem::take(&mut is_empty) {
                Table::new(&TITLES).print_list()?;
            }
            writeln!(stdout(), "{}", row(job).join("\t"))?;
        }
        let Some(cursor) = page.cursor else { break };
        args.cursor = cursor;
    }
    if !warnings.is_empty() {
        return Err(Failure::failed("the list may be incomplete"));
    }
    if is_empty {
        say(format_args!("found no {} jobs", args.state));
    }
    Ok(())
}

fn warn_once(warnings: Option<Vec<String>>, shown: &mut Vec<String>) {
    for warning in warnings.into_iter().flatten() {
        if !shown.contains(&warning) {
            warn(&warning);
            shown.push(warning);
        }
    }
}

/// Prints the first page that has jobs, and says how to get the next one.
pub(super) async fn print_table(admin: &Admin, mut args: ListJobsByStateArgs) -> Result<(), Failure> {
    let further = if args.cursor.is_empty() { "" } else { " further" };
    let began = Instant::now();
    let mut warnings = Vec::new();
    let (jobs, cursor) = loop {
        let page = admin.call::<ListJobsByState>(&args).await?;
        warn_once(page.warnings, &mut warnings);
        let jobs = page.jobs.unwrap_or_default();
        match page.cursor {
            Some(cursor) if jobs.is_empty() && began.elapsed() < SEARCH_TIME => args.cursor = cursor,
            cursor => break (jobs, cursor),
        }
    };
    let is_empty = jobs.is_empty();
    if !is_empty {
        let mut table = Table::new(&TITLES);
        jobs.into_iter().for_each(|job| table.row(row(job)));
        table.print_list()?;
    }
    let state = &args.state;
    match (is_empty, cursor.map(|cursor| flag("cursor", cursor.as_bytes()))) {
        (true, None) => say(format_args!("found no{further} {state} jobs")),
        (true, Some(next)) => {
            say(format_args!("found no{further} {state} jobs yet; to search on, repeat the command with {next}"))
        }
        (false, Some(next)) => say(format_args!("for the next page, repeat the command with {next}")),
        (false, None) => {}
    }
    Ok(())
}

fn row(job: TListedJob) -> Vec<String> {
    let status = job.status.map(JobStatus::from).unwrap_or_default();
    vec![
        status.job_id,
        bytes(job.task),
        bytes(job.key),
        or_dash(status.reason.as_deref().map(text)),
        status.attempts.to_string(),
        or_dash(status.worker.as_deref().map(text)),
        or_dash(status.started_at_ms.map(rfc3339)),
        or_dash(status.finished_at_ms.map(rfc3339)),
        or_dash(status.due_at_ms.map(rfc3339)),
        arguments(job.arguments),
        status.error.as_deref().map(text).unwrap_or_default(),
    ]
}
