//! `hqueue resume`

use clap::Args;
use hqueue::{Admin, Placed};
use hqueue_json::JobSelector;
use hqueue_protocol::rpc::{ResumeJobs, ResumeJobsArgs};

use super::message_argument::{IdOrJob, locate};
use super::selector::{SelectorFlags, counted};
use super::unpause::note_paused_topics;
use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::stderr::say;
use crate::values;

/// End the waits of a whole subscriber, a topic, a key or a message.
///
/// For jobs, use `retry`, which also takes dead and scheduled ones.
///
/// For a whole subscriber, it also ends a pause, and retries a blocking message from attempt 0. Partitions that are offline follow when
/// they return.
///
/// With --topic or --key, it ends only the waits of those messages, and leaves a pause in place. An empty key selects the messages that
/// have none. For a subscriber with --keyless parallel, that needs --topic as well. To end only a pause, use `unpause`.
#[derive(Args, Debug)]
pub(crate) struct Resume {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    #[command(flatten)]
    selector: SelectorFlags,
    /// The partition of the message that --id names.
    #[arg(long, value_name = "N", value_parser = values::partition, requires = "id", conflicts_with_all = ["topic", "key"])]
    partition: Option<i16>,
    /// End only the wait of this message, and leave a pause in place.
    ///
    /// It takes a job id, or a message id with --partition. `jobs` lists the waiting messages.
    /// It does not overtake a message that it is ordered after.
    #[arg(long, value_name = "ID", conflicts_with_all = ["topic", "key"])]
    id: Option<IdOrJob>,
    #[command(flatten)]
    connection: Connection,
}

impl Resume {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = &self;
        let job = self.id.as_ref().map(|id| id.in_partition(self.partition)).transpose()?;
        let admin = self.connection.open().await?.admin();
        let selector = self.selector.read();
        let (waits, is_exact) = if !selector.selects_all() {
            self.resume_selected(&admin, &selector).await?
        } else if let Some(job) = &job {
            let Placed { partition, id } = locate(&admin, queue, job).await?;
            let ended = admin.resume_message(queue, subscriber, partition, id).await?;
            (ended.waits, ended.is_exact)
        } else {
            let ended = admin.resume_subscriber(queue, subscriber).await?;
            done(format_args!("resumed subscriber {subscriber} of queue {queue}"));
            (ended.waits, ended.is_exact)
        };
        match waits {
            0 if selector.topic.is_some() => say(format_args!("no wait {selector} was ended")),
            0 if selector.key.is_some() => say("the key was not waiting"),
            0 if self.id.is_some() => say("the message has no wait of its own: `explain` shows where it stands"),
            0 => {}
            waits => say(format_args!("ended {}", counted(waits, is_exact, "wait"))),
        }
        note_paused_topics(&admin, queue, subscriber).await;
        Ok(())
    }

    /// Returns the number of waits that were ended, and whether it is exact.
    async fn resume_selected(&self, admin: &Admin, selector: &JobSelector) -> Result<(i64, bool), Failure> {
        let Self { queue, subscriber, .. } = self;
        let args =
            ResumeJobsArgs { queue_name: queue.clone().into(), subscriber: subscriber.clone().into(), selector: selector.into() };
        let ended = admin.call::<ResumeJobs>(&args).await?;
        Ok((ended.waits.unwrap_or_default(), ended.exact == Some(true)))
    }
}
