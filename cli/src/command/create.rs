//! `hqueue create`

use std::time::Duration;

use clap::{Args, ValueEnum};
use hqueue::{Compression, CreateOptions, QueueSpec};
use hqueue_protocol::duration;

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
    /// Number of partitions, 1 to 32767.
    #[arg(long, value_name = "N", default_value = "4", value_parser = values::number::<i32>(1, i16::MAX.into(), ""))]
    partitions: i32,
    /// How long messages are retained, such as 7d or 1h30m. A plain number means seconds.
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = values::ttl)]
    ttl: i64,
    /// A setting of the original HQueue, or any key that starts with "hbase.". It is stored and shown by describe.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_value)]
    settings: Vec<(String, String)>,
    /// Size limit over all partitions, such as 10GB; in a cluster each broker enforces its share. Unlimited by default.
    #[arg(long, value_name = "SIZE", value_parser = values::bytes::<i64>(1, UNLIMITED))]
    max_bytes: Option<i64>,
    /// What a put does when the queue has reached --max-bytes.
    #[arg(long, value_name = "POLICY", requires = "max_bytes", default_value = "reject")]
    when_full: WhenFull,
    /// With drop_oldest: reject puts rather than drop messages that a subscriber has not consumed.
    #[arg(long, requires = "max_bytes")]
    keep_unread: bool,
    /// How long idempotency keys are remembered, 1s to 24h [default: 2m]
    #[arg(long, value_name = "DURATION", value_parser = values::length(Duration::from_secs(1), Duration::from_secs(86_400)))]
    dedup_window: Option<Duration>,
    /// How messages are compressed on disk: none or zstd [default: none]
    #[arg(long, value_name = "CODEC")]
    compression: Option<Compression>,
    /// Restore the stored messages of an earlier queue of this name whose metadata was lost. Start all brokers first, and give
    /// --partitions and --ttl.
    #[arg(long, requires_all = ["partitions", "ttl"])]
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
            ttl_seconds: self.ttl,
            max_bytes: self.max_bytes,
            when_full: self.when_full.into(),
            keep_unread: self.keep_unread,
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
        let mut options = CreateOptions::default();
        (options.adopt, options.dedup_window) = (self.adopt, self.dedup_window);
        options.compression = self.compression;
        let notices = tokio::select! {
            created = admin.create_queue_with(&spec, &options) => created?,
            Some(failure) = show_progress(&self.connection, &spec) => return Err(failure),
        };
        let (plural, ttl) = (if spec.partitions == 1 { "" } else { "s" }, Duration::from_secs(spec.ttl_seconds.unsigned_abs()));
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
