//! `hqueue create`

use std::time::Duration;

use clap::{Args, ValueEnum};
use hqueue::{Compression, QueueSpec};
use hqueue_protocol::duration;
use hqueue_protocol::limits::DEFAULT_TTL_SECONDS;

use super::key_value;
use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::progress;
use crate::stderr::{note, say};
use crate::values::{self, UNLIMITED};

/// How often a queue that is still being created is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Without a terminal, progress is printed as one line per this many polls.
const POLLS_PER_LINE: u64 = 5;

/// Create a queue.
#[derive(Args, Debug)]
pub(crate) struct Create {
    #[arg(value_parser = values::new_queue)]
    queue: String,
    /// Split the queue into this many partitions, from 1 to 32767.
    ///
    /// By default, a subscriber gets one call at a time from each partition, so more partitions allow more parallel work. `alter`
    /// can add partitions, but cannot remove them.
    #[arg(long, value_name = "N", default_value = "4", value_parser = values::number::<i32>(1, i16::MAX.into(), ""))]
    partitions: i32,
    /// Keep messages for this long, such as 7d or 1h30m.
    ///
    /// Older messages are deleted, consumed or not, apart from unfinished jobs. A plain number means seconds. By default, a message
    /// is kept for 7 days, and until every subscriber has finished it.
    #[arg(long, value_name = "DURATION", value_parser = values::ttl)]
    ttl: Option<i64>,
    /// Store a setting of the original HQueue, or any key that starts with "hbase.".
    ///
    /// `describe` shows it, and a queue needs none. Can be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_value, hide_short_help = true)]
    settings: Vec<(String, String)>,
    /// Limit the queue's size, such as 10GB.
    ///
    /// The limit covers all partitions, and in a cluster each broker enforces its share. By default there is none, so one queue
    /// can fill the disk.
    #[arg(long, value_name = "SIZE", value_parser = values::bytes::<i64>(1, UNLIMITED))]
    max_bytes: Option<i64>,
    /// Choose what a put does when the queue has reached --max-bytes.
    #[arg(long, value_name = "POLICY", requires = "max_bytes", default_value = "reject")]
    when_full: WhenFull,
    /// With drop_oldest, delete only messages that every subscriber has consumed.
    ///
    /// A subscriber that falls behind then makes puts fail. By default, it misses the deleted messages.
    #[arg(long, requires = "max_bytes", hide_short_help = true)]
    keep_unread: bool,
    /// Remember idempotency keys for this long, from 1s to 24h.
    ///
    /// A put that is repeated later is stored again. A longer window takes more of the broker's memory. The default is 2m.
    #[arg(long, value_name = "DURATION", value_parser = values::length(Duration::from_secs(1), Duration::from_secs(86_400)))]
    #[arg(hide_short_help = true)]
    dedup_window: Option<Duration>,
    /// Compress messages on disk: none or zstd.
    ///
    /// Compression saves space and costs the broker CPU time. Clients see no difference. The default is none.
    #[arg(long, value_name = "CODEC", hide_short_help = true)]
    compression: Option<Compression>,
    /// Restore the stored messages of an earlier queue of this name whose metadata was lost.
    ///
    /// Start all brokers first, and give the original --partitions and --ttl. Without this flag, the command fails while a broker
    /// has such messages.
    #[arg(long, requires_all = ["partitions", "ttl"], hide_short_help = true)]
    adopt: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "snake_case")]
pub(super) enum WhenFull {
    /// Reject puts until messages expire or are truncated.
    Reject,
    /// Delete the oldest messages.
    #[value(alias = "drop-oldest")]
    DropOldest,
}

impl From<WhenFull> for hqueue::WhenFull {
    fn from(policy: WhenFull) -> Self {
        match policy {
            WhenFull::Reject => Self::Reject,
            WhenFull::DropOldest => Self::DropOldest,
        }
    }
}

impl Create {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if self.keep_unread && matches!(self.when_full, WhenFull::Reject) {
            return Err(Failure::Usage("--keep-unread requires --when-full drop_oldest".to_owned()));
        }
        let mut spec = QueueSpec {
            name: self.queue,
            partitions: self.partitions,
            ttl_seconds: self.ttl.unwrap_or_default(),
            max_bytes: self.max_bytes,
            when_full: self.when_full.into(),
            keep_unread: self.keep_unread,
            dedup_window: self.dedup_window,
            compression: self.compression,
            adopt: self.adopt,
            ..QueueSpec::default()
        };
        for (key, value) in self.settings {
            let (key, value) = (key.trim().to_owned(), value.trim().to_owned());
            if spec.configuration.contains_key(&key) {
                return Err(Failure::Usage(format!("--set {key} is given twice")));
            }
            spec.configuration.insert(key, value);
        }
        let admin = self.connection.open().await?.admin();
        let notices = tokio::select! {
            created = admin.create_queue(&spec) => created?,
            Some(failure) = show_progress(&self.connection, &spec) => return Err(failure),
        };
        let plural = if spec.partitions == 1 { "" } else { "s" };
        let ttl = Duration::from_secs(self.ttl.unwrap_or(DEFAULT_TTL_SECONDS).unsigned_abs());
        done(format_args!(
            "created queue {} with {} partition{plural} and a TTL of {}",
            spec.name,
            spec.partitions,
            duration::format(ttl)
        ));
        notices.iter().for_each(note);
        Ok(())
    }
}

/// Shows how many partitions have an owner. Returns a failure if the broker stops answering.
async fn show_progress(connection: &Connection, spec: &QueueSpec) -> Option<Failure> {
    tokio::time::sleep(POLL_INTERVAL).await;
    // A second connection, because replies on the first one wait for `createQueue`.
    let admin = connection.make().await.ok()?.admin();
    let total = spec.partitions.unsigned_abs();
    let bar = progress::messages(Some(total.into()), "partitions ready");
    for poll in 1_u64.. {
        match admin.locations(&spec.name).await {
            Ok(owners) => bar.set_position(owners.iter().filter(|owner| !owner.is_empty()).count() as u64),
            Err(error @ hqueue::Error::Unknown(_)) => {
                return Some(Failure::failed(format!(
                    "{error}; to see whether the queue exists, run: hqueue status {}",
                    spec.name
                )));
            }
            // The queue is not open yet.
            Err(_) => bar.tick(),
        }
        if bar.is_hidden() && poll.is_multiple_of(POLLS_PER_LINE) {
            say(format_args!("hqueue: {} of {total} partitions ready", bar.position()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    None
}
