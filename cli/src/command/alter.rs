//! `hqueue alter`

use std::io::Write;
use std::time::Duration;

use clap::Args;
use hqueue::{Compression, QueueChanges};
use serde_json::json;

use super::create::WhenFull;
use crate::confirm::{Confirm, done};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stdout::stdout;
use crate::values;

/// Change a queue's settings while it is in use.
///
/// Settings that are not given keep their values. If messages can be lost, rejected or reordered, the command says so and asks for
/// confirmation.
#[derive(Args, Debug)]
pub(crate) struct Alter {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// Raise the number of partitions.
    ///
    /// It cannot be lowered again. Most keys then map to another partition, so a key's new messages can overtake its unconsumed
    /// ones.
    #[arg(long, value_name = "N", value_parser = values::number::<i32>(1, i16::MAX.into(), ""))]
    partitions: Option<i32>,
    /// Keep messages and dead letters for this long.
    ///
    /// It applies to stored messages too, so a shorter time deletes the older ones, consumed or not, apart from
    /// unfinished jobs. A longer time does not bring expired messages back.
    #[arg(long, value_name = "DURATION", value_parser = values::ttl)]
    ttl: Option<i64>,
    /// Limit the queue's size, such as 10GB, or remove the limit with "none".
    ///
    /// The limit covers all partitions, and is enforced from the next put.
    #[arg(long, value_name = "SIZE", value_parser = values::size_limit)]
    max_bytes: Option<i64>,
    /// Choose what a put does when the queue is at its size limit.
    #[arg(long, value_name = "POLICY")]
    when_full: Option<WhenFull>,
    /// With drop_oldest, delete only messages that every subscriber has consumed.
    ///
    /// A subscriber that falls behind then makes puts fail, instead of missing messages. Pass false to turn this off.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = values::boolean)]
    #[arg(hide_short_help = true)]
    keep_unread: Option<bool>,
    /// Remember idempotency keys for this long, from 1s to 24h.
    ///
    /// It applies to new keys. A longer window recognizes later repeats, and takes more of the broker's memory.
    #[arg(long, value_name = "DURATION", value_parser = hqueue_protocol::duration::parse, hide_short_help = true)]
    dedup_window: Option<Duration>,
    /// Compress new messages on disk with zstd, or stop with none.
    ///
    /// Stored messages stay as they are. Only the log store can change this setting.
    #[arg(long, value_name = "CODEC", hide_short_help = true)]
    compression: Option<Compression>,
    /// Print the consequences, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Alter {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut changes = QueueChanges::default();
        changes.partitions = self.partitions;
        changes.ttl_seconds = self.ttl;
        changes.max_bytes = self.max_bytes;
        changes.when_full = self.when_full.map(Into::into);
        changes.keep_unread = self.keep_unread;
        changes.dedup_window = self.dedup_window;
        changes.compression = self.compression;
        if changes == QueueChanges::default() {
            return Err(Failure::usage("nothing to change: give at least one setting, such as --ttl 7d"));
        }
        let admin = self.connection.open().await?.admin();
        let mut consequences = admin.plan_alter_queue(&self.queue, &changes).await?;
        if !self.dry_run {
            if !consequences.is_empty() {
                self.confirm.ask(&format!(
                    "alters queue {}:\n  {}",
                    self.queue,
                    consequences.join("\n  ").trim_end_matches('.')
                ))?;
            }
            consequences = admin.alter_queue(&self.queue, &changes).await?;
            done(format_args!("altered queue {}", self.queue));
        }
        if self.connection.is_json() {
            return print_json(&json!({"queue": self.queue, "dry_run": self.dry_run, "consequences": consequences}));
        }
        if self.dry_run && consequences.is_empty() {
            consequences.push("No message would be lost, rejected or reordered.".to_owned());
        }
        Ok(consequences.iter().try_for_each(|sentence| writeln!(stdout(), "{sentence}"))?)
    }
}
