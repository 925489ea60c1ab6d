//! `hqueue resume`

use std::ffi::OsString;

use clap::Args;
use hqueue::Placed;

use super::message_argument::{IdOrJob, locate};
use super::unpause::note_paused_topics;
use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::stderr::say;
use crate::values;

/// Resume delivery to a subscriber, end all its waits, and retry a blocking message from attempt 0. Partitions that are offline follow when they return.
///
/// To end only a pause, use `unpause`.
#[derive(Args, Debug)]
pub(crate) struct Resume {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// End only the wait of this key, and leave a pause in place.
    ///
    /// The subscriber must have --ordering key. An empty key selects the messages that have none.
    #[arg(long, value_name = "KEY")]
    key: Option<OsString>,
    /// The partition of the message that --id names.
    #[arg(long, value_name = "N", value_parser = values::partition, requires = "id", conflicts_with = "key")]
    partition: Option<i16>,
    /// End only the wait of this message, and leave a pause in place.
    ///
    /// It takes a job id, or a message id with --partition. `jobs` lists the waiting messages.
    /// It does not overtake a message that it is ordered after.
    #[arg(long, value_name = "ID", conflicts_with = "key")]
    id: Option<IdOrJob>,
    #[command(flatten)]
    connection: Connection,
}

impl Resume {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = &self;
        let job = self.id.as_ref().map(|id| id.in_partition(self.partition)).transpose()?;
        let admin = self.connection.open().await?.admin();
        let ended = if let Some(key) = &self.key {
            admin.resume_key(queue, subscriber, key.as_encoded_bytes()).await?
        } else if let Some(job) = &job {
            let Placed { partition, id } = locate(&admin, queue, job).await?;
            admin.resume_message(queue, subscriber, partition, id).await?
        } else {
            let ended = admin.end_waits(queue, subscriber).await?;
            done(format_args!("resumed subscriber {subscriber} of queue {queue}"));
            ended
        };
        let bound = if ended.is_exact { "" } else { "at least " };
        match ended.waits {
            0 if self.key.is_some() => say("the key was not waiting"),
            0 if self.id.is_some() => say("the message has no wait of its own: `explain` shows where it stands"),
            0 => {}
            1 => say(format_args!("ended {bound}1 wait")),
            waits => say(format_args!("ended {bound}{waits} waits")),
        }
        note_paused_topics(&admin, queue, subscriber).await;
        Ok(())
    }
}
