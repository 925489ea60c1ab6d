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

/// Move a subscriber forward or back to the first message at or after a position.
///
/// Works during delivery. Calls and polls that are already in flight no longer move the checkpoint. To get past one failing
/// message, use `skip`. If the seek skips unfinished messages, it says how many, and how to get them back.
#[derive(Args, Debug)]
pub(crate) struct Seek {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// The new position: earliest, latest, a time such as -10m, or an id.
    ///
    /// Moving back delivers messages again, and moving forward skips them. A job id moves only its own partition, unless
    /// you give --partition.
    #[arg(allow_hyphen_values = true, value_parser = position)]
    position: (PositionOrJob, String),
    /// Move the subscriber only in these partitions, instead of all.
    ///
    /// Can be repeated or comma-separated.
    #[arg(long = "partition", value_name = "N", value_delimiter = ',', value_parser = values::partition)]
    partitions: Vec<i16>,
    /// Replay from the position, and leave the messages before it as they are.
    ///
    /// Those that wait keep their due times and attempts. Without this flag, they are skipped.
    #[arg(long)]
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
        if self.dry_run {
            self.preview(&admin, position).await?;
        } else if self.keep_waiting {
            admin.replay_subscriber(&self.queue, &self.subscriber, position, &self.partitions).await?;
            done(format_args!("subscriber {} of queue {} replays from {typed}", self.subscriber, self.queue));
        } else {
            let skipped = admin.seek_subscriber(&self.queue, &self.subscriber, position, &self.partitions).await?;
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

    async fn preview(&self, admin: &Admin, position: Position) -> Result<(), Failure> {
        let args = PreviewSeekArgs {
            queue_name: self.queue.clone().into(),
            subscriber: self.subscriber.clone().into(),
            position: if let Position::Id(id) = position { text_of_id(id) } else { self.position.1.clone() },
            partitions: self.partitions.clone(),
        };
        let mut preview = admin.call::<PreviewSeek>(&args).await?;
        if self.keep_waiting {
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
