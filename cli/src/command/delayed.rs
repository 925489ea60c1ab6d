//! `hqueue delayed`

use std::collections::HashSet;
use std::io::{self, BufWriter, Write};

use clap::{Args, ValueEnum};
use hqueue::{DelayedPut, ErrorCode, HQueue};
use hqueue_json::definition::is_schedule;
use hqueue_json::{CancelledJobs, escaped, rfc3339};
use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::rpc::{
    CancelDelayedJobs, CancelDelayedJobsArgs, FindNamed, FindNamedArgs, ListDelayed, ListDelayedArgs, ListSchedules,
    ListSchedulesArgs, SelectDelayed, SelectDelayedArgs,
};
use hqueue_protocol::{JobId, duration};
use hqueue_storage::delayed::Handle;

use super::selector::{SelectorFlags, counted};
use crate::confirm::Confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::cells::{or_dash, text};
use crate::output::print_json;
use crate::stderr::{note, say};
use crate::stdout::stdout;
use crate::{progress, values};

const PAGE: u16 = 2000;

/// List or cancel delayed messages and schedules.
///
/// For jobs, use `jobs --state scheduled` and `cancel`.
///
/// `list` prints HANDLE, DUE TIME, PARTITION, MESSAGES, BYTES and TOPIC of each pending put, earliest first. A named put also has its
/// NAME, KEY and SCHEDULE. `cancel` fails for a put that was already released or cancelled. To delay a message, use `put --delay` or
/// `put --deliver-at`.
///
/// With --topic or --key, `cancel` counts the matching messages and asks before it deletes them. It keeps schedules, and puts that also
/// have other messages.
#[derive(Args, Debug)]
pub(crate) struct Delayed {
    #[arg(value_enum)]
    action: Action,
    #[arg(value_parser = values::queue)]
    queue: String,
    /// For cancel: the handles that put or list printed, which are the ids of delayed jobs.
    #[arg(value_parser = handle, conflicts_with_all = ["topic", "key"])]
    handles: Vec<String>,
    /// With list, print at most this many puts instead of all.
    #[arg(long, value_name = "N", conflicts_with = "handles", value_parser = values::number::<usize>(0, values::UNLIMITED, ""))]
    limit: Option<usize>,
    /// List or cancel the put that has this name.
    ///
    /// Cancel a schedule this way, because its handle changes with every occurrence. If the put has a key, give --key too.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["handles", "schedules", "topic"])]
    name: Option<String>,
    #[command(flatten)]
    selector: SelectorFlags,
    /// With list, print only schedules.
    #[arg(long, conflicts_with = "handles")]
    schedules: bool,
    /// With list, add the time and the job id of each schedule's last run.
    ///
    /// Both are "-" if it has not run yet, or that is no longer known. JSON always includes them.
    #[arg(long, conflicts_with = "handles")]
    last_run: bool,
    /// With cancel, count what --topic and --key select, and change nothing.
    #[arg(long, conflicts_with_all = ["handles", "name"])]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Action {
    /// Print the pending puts, earliest first.
    List,
    /// Delete puts before they are released.
    Cancel,
}

impl Delayed {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if self.last_run && self.action != Action::List {
            return Err(Failure::usage("--last-run applies only to list"));
        }
        if let Some(name) = &self.name {
            return self.run_named(name).await;
        }
        let selects = !self.selector.read().selects_all();
        match (self.action, self.handles.is_empty()) {
            (Action::List, _) if self.dry_run => Err(Failure::usage("--dry-run applies only to cancel")),
            (Action::List, true) => self.list().await,
            (Action::List, false) => Err(Failure::usage("list takes no handles")),
            (Action::Cancel, false) => self.cancel().await,
            (Action::Cancel, true) if selects => self.cancel_selected().await,
            (Action::Cancel, true) => {
                Err(Failure::usage("cancel needs the handle of a delayed put, or --name, --topic or --key"))
            }
        }
    }

    async fn run_named(&self, name: &str) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let selector = self.selector.read();
        let key = selector.key.as_deref();
        let args = FindNamedArgs {
            queue_name: self.queue.clone().into(),
            name: name.to_owned(),
            key: key.unwrap_or_default().into(),
            with_message: false,
        };
        if self.action == Action::List {
            let mut found = hqueue.admin().call::<FindNamed>(&args).await?;
            found.truncate(self.limit.unwrap_or(1));
            return self.print_page(found);
        }
        let found = if key == Some(name.as_bytes()) { hqueue.admin().call::<FindNamed>(&args).await? } else { Vec::new() };
        if !hqueue.queue(&self.queue)?.cancel_named(name, key).await? {
            let owner = key.map_or_else(|| "without a key".to_owned(), |key| format!("with the key {}", escaped(key)));
            let name = escaped(name.as_bytes());
            return Err(Failure::failed(format!("queue {} has no pending put named {name} {owner}", self.queue)));
        }
        say("1 cancelled");
        self.note_declared(found.iter());
        Ok(())
    }

    async fn list(self) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let mut cursor = String::new();
        let mut printed = HashSet::new();
        let mut remaining = self.limit.unwrap_or(usize::MAX);
        loop {
            let (mut page, next) = self.page(&hqueue, cursor, remaining).await?;
            // A schedule that comes due meanwhile moves to a later page.
            page.retain(|put| !is_schedule(put) || put.name.is_none() || printed.insert((put.name.clone(), put.key.clone())));
            page.truncate(remaining);
            remaining -= page.len();
            self.print_page(page)?;
            let Some(next) = next.filter(|_| remaining > 0) else { return Ok(()) };
            cursor = next;
        }
    }

    fn print_page(&self, page: Vec<TDelayedPut>) -> Result<(), Failure> {
        let mut out = BufWriter::new(io::stdout().lock());
        for put in page {
            if self.connection.is_json() {
                writeln!(out, "{}", serde_json::to_string(&hqueue_json::DelayedPut::from(put))?)?;
            } else {
                let last_run = if self.last_run && is_schedule(&put) { last_run_columns(&put) } else { String::new() };
                let suspension = put.suspended_at_ms.map(|ms| format!(", suspended since {}", rfc3339(ms))).unwrap_or_default();
                let put = DelayedPut::from(put);
                let DelayedPut { handle, deliver_at_ms, partition, messages, bytes, topic, .. } = &put;
                let due = rfc3339(*deliver_at_ms);
                let named = named_columns(&put);
                writeln!(
                    out,
                    "{handle}\t{due}\t{partition}\t{messages}\t{bytes}\t{}{named}{suspension}{last_run}",
                    escaped(topic)
                )?;
            }
        }
        Ok(out.flush()?)
    }

    /// Returns the next puts, and the cursor of the page after them. A search stops once it has found `wanted` puts.
    async fn page(&self, hqueue: &HQueue, cursor: String, wanted: usize) -> Result<(Vec<TDelayedPut>, Option<String>), Failure> {
        let admin = hqueue.admin();
        let queue_name = self.queue.clone().into();
        let selector = &self.selector.read();
        if !selector.selects_all() {
            let limit = u16::try_from(wanted).unwrap_or(PAGE).clamp(1, PAGE).into();
            let args = SelectDelayedArgs { queue_name, selector: selector.into(), only_schedules: self.schedules, cursor, limit };
            let page = admin.call::<SelectDelayed>(&args).await?;
            return Ok((page.puts.unwrap_or_default(), page.cursor));
        }
        let limit = PAGE.into();
        let puts = if self.schedules {
            admin.call::<ListSchedules>(&ListSchedulesArgs { queue_name, after_handle: cursor, limit }).await?
        } else {
            admin.call::<ListDelayed>(&ListDelayedArgs { queue_name, after_handle: cursor, limit }).await?
        };
        let next = puts.get(usize::from(PAGE) - 1).and_then(|last| last.handle.clone());
        Ok((puts, next))
    }

    async fn cancel_selected(self) -> Result<(), Failure> {
        if self.schedules || self.limit.is_some() {
            return Err(Failure::usage("--schedules and --limit apply only to list; cancel a schedule with --name"));
        }
        let hqueue = self.connection.open().await?;
        let describe = |count| format!("{} {}", counted(count, true, "delayed message"), self.selector.read());
        let asks = !self.dry_run && !self.confirm.is_given();
        let mut total = self.sweep(&hqueue, self.dry_run || asks).await?;
        if asks && total.messages > 0 {
            self.confirm.ask(&format!("permanently deletes {} in queue {}", describe(total.messages), self.queue))?;
            total = self.sweep(&hqueue, false).await?;
        }
        if self.connection.is_json() {
            print_json(&total)?;
        } else if self.dry_run {
            writeln!(stdout(), "would cancel {}", describe(total.messages))?;
        } else {
            say(format_args!("cancelled {}", describe(total.messages)));
        }
        if total.schedules > 0 {
            note(format_args!(
                "this keeps {}: cancel a schedule with --name",
                counted(total.schedules, true, "matching schedule")
            ));
        }
        if total.mixed > 0 {
            let kept = counted(total.mixed, true, "matching message");
            note(format_args!("this keeps {kept} in puts that also have other messages: cancel such a put by its handle"));
        }
        Ok(())
    }

    /// Cancels or counts the selected messages, in as many requests as that takes.
    async fn sweep(&self, hqueue: &HQueue, dry_run: bool) -> Result<CancelledJobs, Failure> {
        let selector = (&self.selector.read()).into();
        let mut args = CancelDelayedJobsArgs { queue_name: self.queue.clone().into(), selector, cursor: String::new(), dry_run };
        let bar = progress::messages(None, if dry_run { "found" } else { "cancelled" });
        let mut total = CancelledJobs::default();
        loop {
            let step = hqueue.admin().call::<CancelDelayedJobs>(&args).await;
            if step.is_err() && !dry_run && total.messages > 0 {
                bar.finish_and_clear();
                say(format_args!("at least {} cancelled: repeat the command for the rest", total.messages));
            }
            let step = CancelledJobs::from(step?);
            total.messages += step.messages;
            total.schedules += step.schedules;
            total.mixed += step.mixed;
            bar.set_position(total.messages.unsigned_abs());
            let Some(cursor) = step.cursor else { break };
            args.cursor = cursor;
        }
        bar.finish_and_clear();
        Ok(total)
    }

    /// A put that is no longer pending does not keep the others from being cancelled.
    async fn cancel(self) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let schedules = self.schedules_from_first_handle(&hqueue).await.unwrap_or_default();
        let bar = progress::messages(Some(self.handles.len() as u64), "cancelled");
        let mut cancelled = HashSet::new();
        let mut errors = Vec::new();
        for handle in &self.handles {
            match hqueue.admin().cancel_delayed(&self.queue, handle).await {
                Ok(()) => {
                    cancelled.insert(handle);
                }
                Err(error) => errors.push(error),
            }
            bar.set_position(cancelled.len() as u64);
            if errors.last().is_some_and(|error| error.code() != Some(ErrorCode::NotFound)) {
                break;
            }
        }
        bar.finish_and_clear();
        let last = errors.pop();
        errors.iter().for_each(|error| say(format_args!("hqueue: {error}")));
        if !cancelled.is_empty() {
            say(format_args!("{} cancelled", cancelled.len()));
        }
        self.note_declared(schedules.iter().filter(|put| put.handle.as_ref().is_some_and(|handle| cancelled.contains(handle))));
        last.map_or(Ok(()), |error| Err(error.into()))
    }

    /// One page. It only serves a note, so the cancellation goes ahead if the schedules cannot be listed.
    async fn schedules_from_first_handle(&self, hqueue: &HQueue) -> Option<Vec<TDelayedPut>> {
        let first: Handle = self.handles.iter().min()?.parse().ok()?;
        let after_handle = Handle::last_before(first.due_ms()).to_string();
        let args = ListSchedulesArgs { queue_name: self.queue.clone().into(), after_handle, limit: PAGE.into() };
        hqueue.admin().call::<ListSchedules>(&args).await.ok()
    }

    /// Says which of these puts will return. Workers declare a schedule with its task as the name, the key and the topic.
    fn note_declared<'a>(&self, cancelled: impl Iterator<Item = &'a TDelayedPut>) {
        for put in cancelled.filter(|put| is_schedule(put) && put.key == put.topic) {
            let Some(task) = put.name.as_deref().map(str::as_bytes) else { continue };
            if put.topic.as_deref() == Some(task) {
                note(format_args!(
                    "running workers will declare this schedule again if it is in their code; to stop its jobs, use \
                     `hqueue pause {} SUBSCRIBER --topic {}`",
                    self.queue,
                    escaped(task)
                ));
            }
        }
    }
}

fn handle(text: &str) -> Result<String, String> {
    match text.parse() {
        Ok(JobId::Delayed { handle, index: 0, .. }) => Ok(handle),
        Ok(JobId::Delayed { handle, .. }) => {
            Err(format!("the messages of a put are cancelled together: give its handle, {handle}"))
        }
        Ok(_) => Err("this job is not delayed: to stop it, use `cancel QUEUE JOB_ID`".to_owned()),
        Err(_) => text.parse::<Handle>().map(|handle| handle.to_string()).map_err(|error| error.to_string()),
    }
}

fn last_run_columns(put: &TDelayedPut) -> String {
    format!("\t{}\t{}", or_dash(put.last_run_at_ms.map(rfc3339)), or_dash(put.last_job_i_d.as_deref().map(text)))
}

/// Empty for a put that has neither a name nor a schedule.
fn named_columns(put: &DelayedPut) -> String {
    let schedule = match (&put.cron, &put.time_zone, put.every) {
        (Some(cron), Some(zone), _) => format!("{cron} {zone}"),
        (.., Some(interval)) => format!("every {}", duration::format(interval)),
        _ if put.name.is_none() => return String::new(),
        _ => String::new(),
    };
    let columns =
        [put.name.as_deref().unwrap_or_default().as_bytes(), put.key.as_deref().unwrap_or_default(), schedule.as_bytes()];
    columns.into_iter().map(|column| format!("\t{}", escaped(column))).collect()
}
