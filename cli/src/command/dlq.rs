//! `hqueue dlq`

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, Write};

use clap::{Args, ValueEnum};
use hqueue::{HQueue, MessageId, RedriveReport};
use hqueue_protocol::generated::{TDeadLetterID, TMessageID};
use hqueue_protocol::rpc::{LocateDeadLetters, LocateDeadLettersArgs};

use crate::confirm::Confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{damage, partitions, write_dead_letter};
use crate::progress;
use crate::stderr::{say, warn};
use crate::values;

/// Read at once.
const BATCH: usize = 500;

/// List, redrive or delete a subscriber's dead letters.
///
/// `list` prints PARTITION, ID, ATTEMPTS, LAST ERROR, TOPIC and VALUE, oldest first. `redrive` delivers each dead letter to its
/// subscriber once more and removes those that it accepts. `drop` deletes them permanently.
#[derive(Args, Debug)]
pub(crate) struct Dlq {
    #[arg(value_enum)]
    action: Action,
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// For redrive and drop: the ids to act on, as shown by list. All by default.
    ids: Vec<MessageId>,
    /// The partition of the ids. Required if dead letters of several partitions have the same id.
    #[arg(long, value_name = "N", requires = "ids", value_parser = values::partition)]
    partition: Option<i16>,
    #[command(flatten)]
    confirm: Confirm,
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
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::List if !self.ids.is_empty() => {
                Err(Failure::Usage("list shows all dead letters and takes no ids".to_owned()))
            }
            Action::List => self.list().await,
            Action::Redrive => self.redrive().await,
            Action::Drop => self.drop().await,
        }
    }

    async fn list(self) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let mut letters = hqueue.queue(&self.queue)?.dead_letters(&self.subscriber).await?;
        let mut out = BufWriter::new(io::stdout().lock());
        let mut printed = 0;
        loop {
            let batch = letters.next_batch(BATCH).await?;
            if batch.is_empty() {
                break;
            }
            for letter in &batch {
                write_dead_letter(&mut out, self.connection.format, letter)?;
            }
            printed += batch.len();
        }
        out.flush()?;
        drop(out);
        damage(letters.damaged()).into_iter().for_each(warn);
        // Letters may be left of a subscriber that was deleted. One that has neither letters nor a place is a slip of the pen.
        if printed == 0 { self.check_subscriber(&hqueue).await } else { Ok(()) }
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

    fn what(&self) -> String {
        let Self { queue, subscriber, ids, .. } = self;
        match ids.len() {
            0 => format!("all dead letters of subscriber {subscriber} of queue {queue}"),
            n => format!("{n} dead letters of subscriber {subscriber} of queue {queue}"),
        }
    }

    async fn redrive(self) -> Result<(), Failure> {
        self.confirm.ask(&format!("redelivers {}", self.what()))?;
        let hqueue = self.connection.open().await?;
        let ids = self.resolved(&hqueue).await?;
        let bar = progress::messages((!ids.is_empty()).then_some(ids.len() as u64), "tried");
        let mut accepted = 0;
        let progress = |report: &RedriveReport| {
            accepted = report.accepted;
            bar.set_position(report.accepted + report.failed);
        };
        let result = hqueue.admin().redrive(&self.queue, &self.subscriber, &ids, progress).await;
        bar.finish_and_clear();
        match result {
            Ok(RedriveReport { error: None, .. }) => {
                say(format_args!("{accepted} accepted"));
                Ok(())
            }
            Ok(RedriveReport { error: Some(error), failed: 0, .. }) => {
                Err(Failure::failed(format!("{accepted} accepted, then: {error}")))
            }
            Ok(RedriveReport { error: Some(error), failed, .. }) => {
                Err(Failure::failed(format!("{accepted} accepted, {failed} failed and kept: {error}")))
            }
            Err(error) if accepted > 0 => Err(Failure::failed(format!("{accepted} accepted, then: {error}"))),
            Err(error) => Err(error.into()),
        }
    }

    async fn drop(self) -> Result<(), Failure> {
        self.confirm.ask(&format!("removes {}", self.what()))?;
        let hqueue = self.connection.open().await?;
        let ids = self.resolved(&hqueue).await?;
        let dropped = hqueue.admin().drop_dead_letters(&self.queue, &self.subscriber, &ids).await?;
        say(format_args!("{dropped} removed"));
        Ok(())
    }

    /// Finds the partition of each id. Fails unless every id names exactly one dead letter.
    async fn resolved(&self, hqueue: &HQueue) -> Result<Vec<(i16, MessageId)>, Failure> {
        let Self { queue, subscriber, partition, .. } = self;
        if self.ids.is_empty() {
            return Ok(Vec::new());
        }
        let mut found: BTreeMap<MessageId, Vec<i16>> = self.ids.iter().map(|id| (*id, Vec::new())).collect();
        for (number, id) in self.locate(hqueue).await?.into_iter().filter(|(number, _)| partition.is_none_or(|p| p == *number)) {
            found.entry(id).and_modify(|numbers| numbers.push(number));
        }
        let resolve = |(id, mut numbers): (MessageId, Vec<i16>)| {
            numbers.sort_unstable();
            let problem = match numbers[..] {
                [only] => return Ok((only, id)),
                [] => format!("no dead letter {id}{}", partition.map(|p| format!(" in partition {p}")).unwrap_or_default()),
                _ => format!("a dead letter {id} in {}; choose one with --partition", partitions(&numbers)),
            };
            Err(Failure::failed(format!("subscriber {subscriber} of queue {queue} has {problem}: nothing was done")))
        };
        found.into_iter().map(resolve).collect()
    }

    /// The partition and id of each dead letter that has one of the ids.
    async fn locate(&self, hqueue: &HQueue) -> Result<Vec<(i16, MessageId)>, Failure> {
        let ids = self.ids.iter().map(|id| TMessageID::new(id.timestamp, id.sequence)).collect();
        let args =
            LocateDeadLettersArgs { queue_name: self.queue.clone().into(), subscriber: self.subscriber.clone().into(), ids };
        if let Ok(found) = hqueue.admin().call::<LocateDeadLetters>(&args).await {
            let read = |TDeadLetterID { partition, id }| {
                id.and_then(|id| Some((partition?, MessageId::new(id.timestamp?, id.sequence_i_d?))))
            };
            return Ok(found.into_iter().filter_map(read).collect());
        }
        // Older brokers lack that method. Any other error recurs below.
        let (mut letters, mut found) = (hqueue.queue(&self.queue)?.dead_letters(&self.subscriber).await?, Vec::new());
        let wanted: BTreeSet<_> = self.ids.iter().collect();
        loop {
            let batch = letters.next_batch(BATCH).await?;
            if batch.is_empty() {
                return Ok(found);
            }
            found.extend(
                batch.iter().map(|letter| (letter.message.partition, letter.message.id)).filter(|(_, id)| wanted.contains(id)),
            );
        }
    }
}
