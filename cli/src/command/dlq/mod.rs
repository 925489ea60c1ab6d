//! `hqueue dlq`

mod filter;
mod ids;

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};

use clap::{Args, ValueEnum};
use hqueue::{DeadLetter, HQueue, MessageId, RedriveReport};
use hqueue_broker::is_set_aside;
use hqueue_protocol::generated::{TDeadLetterID, TMessageID};
use hqueue_protocol::rpc::{LocateDeadLetters, LocateDeadLettersArgs};
use serde_json::json;
use tokio::time::timeout;

use self::filter::LetterFilter;
use self::ids::{IdArgument, Named, Wanted};
use super::default_subscriber::or_default;
use super::selector::including_set_aside;
use crate::confirm::{COUNT_TIME, Confirm};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{IdFlag, damage, partitions, print_json, write_dead_letter};
use crate::progress;
use crate::stderr::{say, warn};
use crate::values;

/// Dead letters per read.
const BATCH: usize = 500;
/// Keeps a request under the broker's size limit for commands.
const IDS_PER_CALL: usize = 20_000;

/// The original partition and id of a dead letter.
type Origin = (i16, MessageId);

/// List, redrive or delete a subscriber's dead letters.
///
/// For jobs, use `jobs --state dead` and `retry`, which does not need a running worker.
///
/// `list` prints PARTITION, ID, ATTEMPTS, LAST ERROR, TOPIC and VALUE, oldest first. `redrive` delivers each dead letter to its
/// subscriber once more and removes those that it accepts. `drop` deletes them permanently. Without ids or a filter,
/// both act on all.
#[derive(Args, Debug)]
pub(crate) struct Dlq {
    #[arg(value_enum)]
    action: Action,
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The default is the queue's subscriber tasks or celery, or its only one.
    #[arg(id = "subscriber", value_name = "SUBSCRIBER", value_parser = subscriber_or_id)]
    first: Option<String>,
    #[arg(skip)]
    subscriber: String,
    /// The ids to redrive or drop, as shown by list, or job ids.
    ///
    /// "-" reads ids, or lines of list, from standard input. If that input is empty, nothing is selected.
    #[arg(conflicts_with_all = ["topic", "key"])]
    ids: Vec<IdArgument>,
    /// Look for the ids only in this partition, instead of all.
    ///
    /// This is required if dead letters of several partitions have the same id.
    #[arg(long, value_name = "N", value_parser = values::partition, hide_short_help = true)]
    partition: Option<i16>,
    #[command(flatten)]
    filter: LetterFilter,
    /// With list, print the stack trace of the last failure below each dead letter.
    ///
    /// JSON always includes it.
    #[arg(long, hide_short_help = true)]
    trace: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    id_flag: IdFlag,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Action {
    /// Print them, oldest first.
    List,
    /// Deliver them again, and remove those that the subscriber accepts.
    Redrive,
    /// Delete them permanently.
    Drop,
}

impl Dlq {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        self.choose_subscriber().await?;
        match self.action {
            _ if self.ids.is_empty() && self.partition.is_some() => Err(Failure::usage("--partition applies only to ids")),
            Action::List if !self.ids.is_empty() => {
                Err(Failure::Usage("list shows all dead letters and takes no ids".to_owned()))
            }
            Action::List => self.list().await,
            _ if self.trace => Err(Failure::Usage("--trace applies only to list".to_owned())),
            _ if self.id_flag.job_ids => Err(Failure::usage("--job-ids applies only to list")),
            Action::Redrive => self.redrive().await,
            Action::Drop => self.drop().await,
        }
    }

    /// The argument after the queue is an id if it has that form, unless a subscriber has it as its name.
    async fn choose_subscriber(&mut self) -> Result<(), Failure> {
        let id = self.first.as_deref().filter(|_| self.action != Action::List && !self.filter.is_given());
        let id = id.and_then(|text| text.parse::<IdArgument>().ok());
        if let Some(name) = self.first.take_if(|_| id.is_none()) {
            self.subscriber = name;
            return Ok(());
        }
        let admin = self.connection.open().await?.admin();
        if let Some(name) = self.first.take_if(|text| values::subscriber(text).is_ok())
            && admin.subscriber_status(&self.queue, &name).await?.is_some()
        {
            self.subscriber = name;
            return Ok(());
        }
        self.ids.splice(..0, id);
        self.subscriber = or_default(&admin, &self.queue, None).await?;
        Ok(())
    }

    async fn list(self) -> Result<(), Failure> {
        let mut out = BufWriter::new(io::stdout());
        let shows_traces = self.trace || self.connection.is_json();
        self.read(&self.connection.open().await?, |letter| {
            let trace = letter.trace.as_deref().filter(|_| shows_traces);
            write_dead_letter(&mut out, self.id_flag.style(self.connection.format), letter, trace)
        })
        .await?;
        Ok(out.flush()?)
    }

    /// Visits the dead letters that match the filter, oldest first.
    async fn read(&self, hqueue: &HQueue, mut visit: impl FnMut(&DeadLetter) -> io::Result<()>) -> Result<(), Failure> {
        let matches = self.filter.matcher()?;
        let (mut letters, mut has_any) = (hqueue.queue(&self.queue)?.dead_letters(&self.subscriber).await?, false);
        loop {
            let batch = letters.next_batch(BATCH).await?;
            if batch.is_empty() {
                break;
            }
            for letter in batch.iter().filter(|letter| matches(letter)) {
                visit(letter)?;
            }
            has_any = true;
        }
        damage(letters.damaged()).into_iter().for_each(warn);
        // A deleted subscriber can still have dead letters, so the name is only checked when there are none.
        if has_any { Ok(()) } else { self.check_subscriber(hqueue).await }
    }

    async fn check_subscriber(&self, hqueue: &HQueue) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = self;
        let there = hqueue.admin().list_subscribers(queue).await?;
        if there.iter().any(|known| known.name == *subscriber) {
            return Ok(());
        }
        let names: Vec<&str> = there.iter().map(|known| known.name.as_str()).collect();
        let known = if names.is_empty() { "it has none".to_owned() } else { format!("it has {}", names.join(", ")) };
        Err(Failure::failed(format!("queue {queue} has no subscriber {subscriber:?}, and no dead letters of one: {known}")))
    }

    async fn redrive(self) -> Result<(), Failure> {
        let (hqueue, selected) = self.select("redelivers").await?;
        let bar = progress::messages(selected.as_ref().map(|ids| ids.len() as u64), "tried");
        let (mut accepted, mut failed, mut error) = (0, 0, None);
        for ids in calls(selected.as_deref()) {
            let before = (accepted, failed);
            let progress = |report: &RedriveReport| {
                (accepted, failed) = (before.0 + report.accepted, before.1 + report.failed);
                bar.set_position(accepted + failed);
            };
            let (tried, cause) = match hqueue.admin().redrive(&self.queue, &self.subscriber, ids, progress).await {
                Ok(report) => (report.accepted + report.failed, report.error),
                Err(cause) if accepted > 0 => (0, Some(cause.to_string())),
                Err(cause) => return Err(cause.into()),
            };
            let has_stopped = cause.is_some() && tried < ids.len() as u64;
            error = cause.or(error);
            if has_stopped {
                break;
            }
        }
        bar.finish_and_clear();
        if self.connection.is_json() {
            print_json(&json!({"accepted": accepted, "failed": failed, "error": error}))?;
        }
        match error {
            Some(error) if failed == 0 => Err(Failure::failed(format!("{accepted} accepted, then: {error}"))),
            Some(error) => Err(Failure::failed(format!("{accepted} accepted, {failed} failed and kept: {error}"))),
            None => {
                say(format_args!("{accepted} accepted"));
                Ok(())
            }
        }
    }

    async fn drop(self) -> Result<(), Failure> {
        let (hqueue, selected) = self.select("removes").await?;
        let mut dropped = 0;
        for ids in calls(selected.as_deref()) {
            match hqueue.admin().drop_dead_letters(&self.queue, &self.subscriber, ids).await {
                Ok(count) => dropped += count,
                Err(error) if dropped > 0 => return Err(Failure::failed(format!("{dropped} removed, then: {error}"))),
                Err(error) => return Err(error.into()),
            }
        }
        say(format_args!("{dropped} removed"));
        if self.connection.is_json() { print_json(&json!({"dropped": dropped})) } else { Ok(()) }
    }

    /// Connects, and has the user confirm the dead letters to act on. `None` means all.
    async fn select(&self, verb: &str) -> Result<(HQueue, Option<Vec<Origin>>), Failure> {
        let Self { queue, subscriber, .. } = self;
        let ask = |count: &str, set_aside: &str| {
            self.confirm.ask(&format!("{verb} {count} dead letters of subscriber {subscriber} of queue {queue}{set_aside}"))
        };
        if self.filter.is_given() {
            let (hqueue, mut found) = (self.connection.open().await?, Vec::new());
            let mut set_aside = 0;
            self.read(&hqueue, |letter| {
                found.push(letter.into());
                set_aside += i64::from(self.action == Action::Redrive && is_set_aside(&letter.last_error));
                Ok(())
            })
            .await?;
            ask(&found.len().to_string(), &including_set_aside(set_aside, true))?;
            return Ok((hqueue, Some(found)));
        }
        if self.ids.is_empty() {
            ask("all", &self.describe_set_aside(|_| true).await)?;
            return Ok((self.connection.open().await?, None));
        }
        let wanted = ids::collect(&self.ids, self.partition).await?;
        let set_aside = self.describe_set_aside(|letter| wanted.contains(letter)).await;
        let Wanted { mut named, delayed_jobs } = wanted;
        ask(&(named.len() + delayed_jobs.len()).to_string(), &set_aside)?;
        let hqueue = self.connection.open().await?;
        if !delayed_jobs.is_empty() {
            named.extend(self.find_delayed(&hqueue, delayed_jobs).await?);
        }
        if named.is_empty() && hqueue.queue(queue)?.dead_letters(subscriber).await?.next_batch(1).await?.is_empty() {
            self.check_subscriber(&hqueue).await?;
        }
        let resolved = self.resolve(&hqueue, &named).await?;
        Ok((hqueue, Some(resolved)))
    }

    /// For the question of a redrive. That is asked even if the letters cannot be read, which needs another grant.
    async fn describe_set_aside(&self, is_selected: impl Fn(&DeadLetter) -> bool) -> String {
        if self.action != Action::Redrive || self.confirm.is_given() {
            return String::new();
        }
        let mut count = 0;
        let search = async {
            let hqueue = self.connection.open().await?;
            self.read(&hqueue, |letter| {
                count += i64::from(is_set_aside(&letter.last_error) && is_selected(letter));
                Ok(())
            })
            .await
        };
        let is_exact = matches!(timeout(COUNT_TIME, Box::pin(search)).await, Ok(Ok(())));
        including_set_aside(count, is_exact)
    }

    /// Reads the dead letters instead of asking for each job's message, because a dead letter outlives its message.
    async fn find_delayed(&self, hqueue: &HQueue, mut jobs: BTreeSet<String>) -> Result<Vec<Named>, Failure> {
        let Self { queue, subscriber, .. } = self;
        let mut found = Vec::new();
        self.read(hqueue, |DeadLetter { message, .. }| {
            if jobs.remove(&message.job_id()) {
                found.push((message.id, Some(message.partition)));
            }
            Ok(())
        })
        .await?;
        let Some(job) = jobs.first() else { return Ok(found) };
        Err(Failure::failed(format!("subscriber {subscriber} of queue {queue} has no dead letter {job}: nothing was done")))
    }

    /// Finds the partition of each id. Fails unless every id names exactly one dead letter.
    async fn resolve(&self, hqueue: &HQueue, named: &BTreeSet<Named>) -> Result<Vec<Origin>, Failure> {
        let Self { queue, subscriber, .. } = self;
        let found = self.locate(hqueue, &named.iter().map(|(id, _)| *id).collect::<Vec<_>>()).await?;
        let resolve = |&(id, partition): &Named| {
            let candidates = found.range((id, partition.unwrap_or(i16::MIN))..=(id, partition.unwrap_or(i16::MAX)));
            let numbers: Vec<i16> = candidates.map(|(_, number)| *number).collect();
            let problem = match numbers[..] {
                [only] => return Ok((only, id)),
                [] => format!("no dead letter {id}{}", partition.map(|p| format!(" in partition {p}")).unwrap_or_default()),
                _ => format!("a dead letter {id} in {}; choose one with --partition", partitions(&numbers)),
            };
            Err(Failure::failed(format!("subscriber {subscriber} of queue {queue} has {problem}: nothing was done")))
        };
        named.iter().map(resolve).collect()
    }

    /// The id and partition of each dead letter that has one of these ids.
    async fn locate(&self, hqueue: &HQueue, wanted: &[MessageId]) -> Result<BTreeSet<(MessageId, i16)>, Failure> {
        let mut found = BTreeSet::new();
        for ids in wanted.chunks(IDS_PER_CALL) {
            let ids = ids.iter().map(|id| TMessageID::new(id.timestamp, id.sequence)).collect();
            let args =
                LocateDeadLettersArgs { queue_name: self.queue.clone().into(), subscriber: self.subscriber.clone().into(), ids };
            let located = hqueue.admin().call::<LocateDeadLetters>(&args).await?;
            let read = |TDeadLetterID { partition, id }| {
                id.and_then(|id| Some((MessageId::new(id.timestamp?, id.sequence_i_d?), partition?)))
            };
            found.extend(located.into_iter().filter_map(read));
        }
        Ok(found)
    }
}

fn subscriber_or_id(text: &str) -> Result<String, String> {
    if text.parse::<IdArgument>().is_ok() { Ok(text.to_owned()) } else { values::subscriber(text) }
}

/// The ids of each call. The broker reads an empty list as all, so an empty selection makes no call.
fn calls(selected: Option<&[Origin]>) -> Vec<&[Origin]> {
    selected.map_or_else(|| vec![&[][..]], |ids| ids.chunks(IDS_PER_CALL).collect())
}
