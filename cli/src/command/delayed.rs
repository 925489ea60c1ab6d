//! `hqueue delayed`

use std::collections::HashSet;
use std::ffi::OsString;
use std::io::{self, BufWriter, Write};

use clap::{Args, ValueEnum};
use hqueue::{DelayedPut, ErrorCode, HQueue};
use hqueue_json::definition::is_schedule;
use hqueue_json::{escaped, rfc3339};
use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::rpc::{FindNamed, FindNamedArgs, ListDelayed, ListDelayedArgs, ListSchedules, ListSchedulesArgs};
use hqueue_protocol::{JobId, duration};
use hqueue_storage::delayed::Handle;

use crate::connection::{Connection, Format};
use crate::failure::Failure;
use crate::stderr::{note, say};
use crate::{progress, values};

const PAGE: u16 = 2000;

/// List or cancel delayed messages and schedules.
///
/// `list` prints HANDLE, DUE TIME, PARTITION, MESSAGES, BYTES and TOPIC of each pending put, earliest first. A named put also has its
/// NAME, KEY and SCHEDULE. `cancel` fails for a put that was already released or cancelled. To delay a message, use `put --delay` or
/// `put --deliver-at`.
#[derive(Args, Debug)]
pub(crate) struct Delayed {
    #[arg(value_enum)]
    action: Action,
    #[arg(value_parser = values::queue)]
    queue: String,
    /// For cancel: the handles that put or list printed, which are the ids of delayed jobs.
    #[arg(value_parser = handle)]
    handles: Vec<String>,
    /// With list, print at most this many puts instead of all.
    #[arg(long, value_name = "N", conflicts_with = "handles", value_parser = values::number::<usize>(0, values::UNLIMITED, ""))]
    limit: Option<usize>,
    /// List or cancel the put that has this name.
    ///
    /// Cancel a schedule this way, because its handle changes with every occurrence.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["handles", "schedules"])]
    name: Option<String>,
    /// Look for the name among the puts with this key.
    ///
    /// By default, it is the name of a put without a key.
    #[arg(long, value_name = "K", requires = "name")]
    key: Option<OsString>,
    /// With list, print only schedules.
    #[arg(long, conflicts_with = "handles")]
    schedules: bool,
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
        if let Some(name) = &self.name {
            return self.run_named(name).await;
        }
        match (self.action, self.handles.is_empty()) {
            (Action::List, true) => self.list().await,
            (Action::Cancel, false) => self.cancel().await,
            (Action::List, false) => Err(Failure::Usage("list takes no handles".to_owned())),
            (Action::Cancel, true) => Err(Failure::Usage("cancel needs the handle of a delayed put, or --name".to_owned())),
        }
    }

    async fn run_named(&self, name: &str) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let key = self.key.as_ref().map(|key| key.as_encoded_bytes());
        let args = FindNamedArgs {
            queue_name: self.queue.clone().into(),
            name: name.to_owned(),
            key: key.unwrap_or_default().into(),
            with_message: false,
        };
        if self.action == Action::List {
            let mut found = hqueue.admin().call_named::<FindNamed>(&args).await?;
            found.truncate(self.limit.unwrap_or(1));
            return print_page(self.connection.format, found);
        }
        let found = if key == Some(name.as_bytes()) { hqueue.admin().call_named::<FindNamed>(&args).await? } else { Vec::new() };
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
        let mut args = ListDelayedArgs { queue_name: self.queue.into(), after_handle: String::new(), limit: PAGE.into() };
        let mut printed = HashSet::new();
        let mut remaining = self.limit.unwrap_or(usize::MAX);
        loop {
            let mut page = if self.schedules {
                let ListDelayedArgs { queue_name, after_handle, limit } = args.clone();
                let args = ListSchedulesArgs { queue_name, after_handle, limit };
                hqueue.admin().call_named::<ListSchedules>(&args).await?
            } else {
                hqueue.admin().call::<ListDelayed>(&args).await?
            };
            let next = page.get(usize::from(PAGE) - 1).and_then(|last| last.handle.clone());
            // A schedule that comes due meanwhile moves to a later page.
            page.retain(|put| !is_schedule(put) || put.name.is_none() || printed.insert((put.name.clone(), put.key.clone())));
            page.truncate(remaining);
            remaining -= page.len();
            print_page(self.connection.format, page)?;
            let Some(next) = next.filter(|_| remaining > 0) else { return Ok(()) };
            args.after_handle = next;
        }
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

    /// One page. It only serves a note, so the cancellation goes ahead if an old or offline broker cannot list it.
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
        Ok(_) => Err("this job is not delayed: to stop it, use `skip --id JOB_ID --interrupt`".to_owned()),
        Err(_) => text.parse::<Handle>().map(|handle| handle.to_string()).map_err(|error| error.to_string()),
    }
}

fn print_page(format: Format, page: Vec<TDelayedPut>) -> Result<(), Failure> {
    let mut out = BufWriter::new(io::stdout().lock());
    for put in page {
        if format == Format::Json {
            writeln!(out, "{}", serde_json::to_string(&hqueue_json::DelayedPut::from(put))?)?;
        } else {
            let put = DelayedPut::from(put);
            let DelayedPut { handle, deliver_at_ms, partition, messages, bytes, topic, .. } = &put;
            let due = rfc3339(*deliver_at_ms);
            writeln!(out, "{handle}\t{due}\t{partition}\t{messages}\t{bytes}\t{}{}", escaped(topic), named_columns(&put))?;
        }
    }
    Ok(out.flush()?)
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
