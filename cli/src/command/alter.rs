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
    /// The new number of partitions, which can only grow. Keys then map to different partitions.
    #[arg(long, value_name = "N", value_parser = values::number::<i32>(1, i16::MAX.into(), ""))]
    partitions: Option<i32>,
    /// How long messages and dead letters are retained, including stored ones. Expired messages do not come back.
    #[arg(long, value_name = "DURATION", value_parser = values::ttl)]
    ttl: Option<i64>,
    /// Size limit over all partitions, such as 10GB, or "none" to remove it.
    #[arg(long, value_name = "SIZE", value_parser = values::size_limit)]
    max_bytes: Option<i64>,
    /// What a put does when the queue has reached its size limit.
    #[arg(long, value_name = "POLICY")]
    when_full: Option<WhenFull>,
    /// With drop_oldest: reject puts rather than drop messages that a subscriber has not consumed.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = values::boolean)]
    keep_unread: Option<bool>,
    /// How long idempotency keys are remembered.
    #[arg(long, value_name = "DURATION", value_parser = hqueue_protocol::duration::parse)]
    dedup_window: Option<Duration>,
    /// How new messages are compressed on disk: none or zstd.
    #[arg(long, value_name = "CODEC")]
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
