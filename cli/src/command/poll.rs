//! `hqueue poll`

use std::io::{self, BufWriter, Write};
use std::time::Duration;

use clap::Args;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue::{Admin, ErrorCode, Polled, Position, PullConsumer, SubscriberSpec};
use tokio::time::timeout;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{IdFlag, damage, partitions, write_message};
use crate::stderr::{note, say, warn};
use crate::values;

/// More would be a mistake.
const LONGEST_WAIT: Duration = Duration::from_secs(365 * 86_400);
/// So many commits are under way at once.
const COMMITS: usize = 32;
/// A status takes milliseconds unless a broker is down, which must not hold up the commit for long.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Fetch one batch of messages, print it and commit the position.
///
/// The broker stores the position under the subscriber name, and the next poll continues from there. Each partition gets a share
/// of the batch. If some partitions are unavailable, messages from the others are printed and committed, and the exit code is 1.
#[derive(Args, Debug)]
pub(crate) struct Poll {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// Store the position under this subscriber name.
    ///
    /// The subscriber is created if it does not exist, and must not have an endpoint.
    #[arg(long, value_name = "S", value_parser = values::subscriber)]
    name: String,
    /// Fetch at most this many messages, over all partitions.
    ///
    /// The rest is left for the next poll.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = values::number::<u32>(1, 100_000, ""))]
    max: u32,
    /// Start a new subscriber here: earliest, latest, a time such as -10m, or an id.
    ///
    /// By default, a queue's first subscriber starts at earliest. Later ones start at latest, and get only messages that are put
    /// from now on. To move an existing subscriber, use `seek`.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    from: Option<Position>,
    /// Do not commit, so the next poll returns the same messages.
    #[arg(long)]
    no_commit: bool,
    /// Wait up to this long if there is no message.
    ///
    /// The command returns as soon as one arrives. By default, it does not wait.
    #[arg(long, value_name = "D", value_parser = values::length(Duration::ZERO, LONGEST_WAIT))]
    wait: Option<Duration>,
    #[command(flatten)]
    id_flag: IdFlag,
    #[command(flatten)]
    connection: Connection,
}

impl Poll {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let queue = client.queue(&self.queue)?;
        let consumer = queue.pull_consumer(self.name.as_str())?;
        let polled = self.poll(&consumer, &client.admin()).await?;
        let mut out = BufWriter::with_capacity(64 * 1024, io::stdout().lock());
        for message in polled.messages() {
            write_message(&mut out, self.id_flag.style(self.connection.format), message)?;
        }
        // What could not be printed is not committed.
        out.flush()?;
        drop(out);
        damage(consumer.damaged()).into_iter().for_each(warn);
        if !polled.is_empty() {
            self.warn_about_repeats(&client.admin()).await;
        }
        if !self.no_commit {
            let commits = polled.fetched.iter().map(|fetched| consumer.commit(fetched.partition, fetched.next));
            stream::iter(commits).buffer_unordered(COMMITS).try_collect::<()>().await?;
        }
        unread(&polled)
    }

    /// With a damaged record of waiting messages, a poll returns finished ones too. The subscriber's warnings say how many, until a
    /// commit discards that record.
    async fn warn_about_repeats(&self, admin: &Admin) {
        if let Ok(Ok(status)) = timeout(STATUS_TIMEOUT, admin.subscription_status(&self.queue, &self.name)).await
            && status.state == "broken"
        {
            for warning in status.warnings {
                warn(format_args!("polling can repeat finished messages: {warning}"));
            }
        }
    }

    /// Creates the subscriber if its name is new.
    async fn poll(&self, consumer: &PullConsumer, admin: &Admin) -> Result<Polled, Failure> {
        let wait = self.wait.unwrap_or_default();
        match consumer.poll_all(self.max, wait).await {
            Err(error) if error.code() == Some(ErrorCode::NotFound) => {
                let spec = SubscriberSpec { name: self.name.clone(), start: self.from, ..SubscriberSpec::default() };
                match admin.add_subscriber(&self.queue, &spec).await {
                    Err(error) if error.code() == Some(ErrorCode::Exists) => {}
                    added => added?,
                }
                let polled = consumer.poll_all(self.max, wait).await?;
                if polled.is_empty() && matches!(self.from, None | Some(Position::Latest)) {
                    note(format_args!("subscriber {} is new, so it gets only messages that are put from now on", self.name));
                }
                Ok(polled)
            }
            polled => Ok(polled?),
        }
    }
}

/// Fails if there are partitions of which nothing could be read, offline ones before others. What gave messages first and failed then is
/// only said.
fn unread(polled: &Polled) -> Result<(), Failure> {
    // A subscriber may read some partitions only.
    let failed = polled.failed.iter().filter(|(_, error)| error.code() != Some(ErrorCode::NotFound));
    let (mut offline, mut others) = (Vec::new(), Vec::new());
    for (partition, error) in failed {
        if polled.fetched.iter().any(|fetched| fetched.partition == *partition) {
            say(format_args!("hqueue: partition {partition}: {error}"));
        } else if error.code() == Some(ErrorCode::Offline) {
            offline.push((*partition, error));
        } else {
            others.push((*partition, error));
        }
    }
    let mut reasons = Vec::new();
    for (kind, failed) in [("offline and were not read", &offline), ("could not be read", &others)] {
        if let Some((_, first)) = failed.first() {
            let numbers: Vec<i16> = failed.iter().map(|(partition, _)| *partition).collect();
            reasons.push(format!("{}: {kind}; {first}", partitions(&numbers)));
        }
    }
    if reasons.is_empty() { Ok(()) } else { Err(Failure::failed(reasons.join("\nhqueue: "))) }
}

#[cfg(test)]
mod tests {
    use hqueue::{Error, Fetched, MessageId};

    use super::*;

    fn refused(code: ErrorCode, message: &str) -> Error {
        Error::Refused { code, message: message.to_owned() }
    }

    fn fetched(partition: i16) -> Fetched {
        Fetched { partition, messages: Vec::new(), next: MessageId::MIN }
    }

    #[test]
    fn partitions_that_could_not_be_read_are_named() {
        let failed = vec![
            (0, refused(ErrorCode::Offline, "partition 0 is offline: its broker a is away")),
            (1, refused(ErrorCode::Offline, "partition 1 is offline: its broker a is away")),
            (3, refused(ErrorCode::NotFound, "not of this subscriber")),
            (4, refused(ErrorCode::Failed, "damaged")),
        ];
        let Err(Failure::Failed(reason)) = unread(&Polled { fetched: vec![fetched(2)], failed }) else { panic!() };
        assert_eq!(
            reason,
            "partitions 0-1: offline and were not read; partition 0 is offline: its broker a is away\n\
             hqueue: partition 4: could not be read; damaged"
        );
    }

    #[test]
    fn all_that_could_be_read_is_success() {
        unread(&Polled { fetched: vec![fetched(0)], failed: vec![(3, refused(ErrorCode::NotFound, "x"))] }).unwrap();
        let later = vec![(0, refused(ErrorCode::Offline, "gone meanwhile"))];
        unread(&Polled { fetched: vec![fetched(0)], failed: later }).unwrap();
    }
}
