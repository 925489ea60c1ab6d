//! `hqueue seek`

use std::io::Write;

use clap::Args;
use hqueue::{Admin, Position};
use hqueue_json::SeekPreview;
use hqueue_protocol::position::{BadPosition, text_of_id};
use hqueue_protocol::rpc::{PreviewSeek, PreviewSeekArgs};
use hqueue_protocol::text::trim;

use super::message_argument::PositionOrJob;
use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stderr::warn;
use crate::stdout::stdout;
use crate::values;

/// Deliver a subscriber's messages again from a position, or skip its backlog.
///
/// Unfinished messages before a time or an id are kept, with their due times and attempts. A seek to latest skips them, and says how
/// many, and how to get them back. To get past one failing message, use `skip`. A seek works during delivery: calls and polls that
/// are already in flight no longer move the checkpoint.
#[derive(Args, Debug)]
pub(crate) struct Seek {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// The new position: earliest, latest, a time such as -10m, or an id.
    ///
    /// A job id moves only its own partition, unless you give --partition.
    #[arg(allow_hyphen_values = true, value_parser = position)]
    position: (PositionOrJob, String),
    /// Move the subscriber only in these partitions, instead of all.
    ///
    /// Can be repeated or comma-separated.
    #[arg(long = "partition", value_name = "N", value_delimiter = ',', value_parser = values::partition)]
    partitions: Vec<i16>,
    /// Skip the unfinished messages before the position.
    ///
    /// They are not delivered, and do not become dead letters. Use this to move a subscriber forward.
    #[arg(long)]
    discard_waiting: bool,
    /// Keep the unfinished messages before the position.
    ///
    /// That is the default unless the position is latest.
    #[arg(long, conflicts_with = "discard_waiting", hide_short_help = true)]
    keep_waiting: bool,
    /// Print how many messages would be delivered again or skipped, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
}

/// Keeps the text for the preview and the confirmation.
fn position(text: &str) -> Result<(PositionOrJob, String), BadPosition> {
    let position = text.parse()?;
    let typed = if position == PositionOrJob::Position(Position::Latest) { "latest" } else { trim(text) };
    Ok((position, typed.to_owned()))
}

impl Seek {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let (target, typed) = &self.position;
        let position = target.resolve(&admin, &self.queue, &mut self.partitions).await?;
        let keeps_waiting = self.keep_waiting || (!self.discard_waiting && position.keeps_waiting());
        if self.dry_run {
            self.preview(&admin, position, keeps_waiting).await?;
        } else if keeps_waiting {
            admin.replay_subscriber(&self.queue, &self.subscriber, position, &self.partitions).await?;
            done(format_args!(
                "subscriber {} of queue {} replays from {typed}, and keeps any earlier unfinished messages",
                self.subscriber, self.queue
            ));
        } else {
            let skipped = admin.seek_subscriber_discarding(&self.queue, &self.subscriber, position, &self.partitions).await?;
            done(format_args!("moved subscriber {} of queue {} to {typed}", self.subscriber, self.queue));
            if let Some(warning) = skipped.warning {
                warn(warning);
            }
        }
        if matches!(position, Position::Id(_))
            && self.partitions.is_empty()
            && admin.describe_queue(&self.queue).await.is_ok_and(|queue| queue.partitions > 1)
        {
            let verb = if self.dry_run { "would be" } else { "was" };
            warn(format_args!(
                "an id belongs to one partition, but without --partition every partition {verb} moved to its time"
            ));
        }
        Ok(())
    }

    async fn preview(&self, admin: &Admin, position: Position, keeps_waiting: bool) -> Result<(), Failure> {
        let args = PreviewSeekArgs {
            queue_name: self.queue.clone().into(),
            subscriber: self.subscriber.clone().into(),
            position: if let Position::Id(id) = position { text_of_id(id) } else { self.position.1.clone() },
            partitions: self.partitions.clone(),
        };
        let mut preview = admin.call::<PreviewSeek>(&args).await?;
        if keeps_waiting {
            preview.skipped = Some(0);
        }
        if self.connection.is_json() {
            return print_json(&SeekPreview::from(preview));
        }
        let (replayed, skipped) = (preview.replayed.unwrap_or_default(), preview.skipped.unwrap_or_default());
        let bound = if preview.exact == Some(true) { "" } else { "up to " };
        Ok(writeln!(stdout(), "would replay {bound}{replayed} and skip {bound}{skipped} messages")?)
    }
}
