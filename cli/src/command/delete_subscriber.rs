//! `hqueue delete_subscriber`

use clap::Args;
use hqueue::{Admin, ErrorCode};
use hqueue_broker::{DeletionPreview, is_for_workers};
use hqueue_protocol::rpc::{QueueStatus, QueueStatusArgs};
use tokio::time::timeout;

use super::selector::counted;
use crate::confirm::{COUNT_TIME, Confirm, done};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::Session;
use crate::values;

/// Delete a subscriber and its checkpoints.
///
/// Workers recreate the subscribers `tasks` and `celery`, and then run all stored jobs again, even the finished ones. To drop
/// unfinished jobs, use `cancel`.
#[derive(Args, Debug)]
pub(crate) struct DeleteSubscriber {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl DeleteSubscriber {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = &self;
        let repeats = self.describe_repeats().await.unwrap_or_default();
        self.confirm.ask(&format!("removes subscriber {subscriber} of queue {queue} and its checkpoints{repeats}"))?;
        let admin = self.connection.open().await?.admin();
        let Err(error) = admin.delete_subscriber(queue, subscriber).await else {
            done(format_args!("deleted subscriber {subscriber} of queue {queue}"));
            return Ok(());
        };
        if error.code() == Some(ErrorCode::NotFound) && has(&admin, subscriber, queue).await {
            return Err(Failure::failed(format!(
                "{error}; the arguments are swapped, put the queue first: {}",
                right(subscriber, queue)
            )));
        }
        Err(error.into())
    }

    /// What the question adds for a subscriber that workers recreate. It warns even if the jobs cannot be counted.
    async fn describe_repeats(&self) -> Option<String> {
        let Self { queue, subscriber, .. } = self;
        if self.confirm.is_given() || !is_for_workers(subscriber, &[]) {
            return None;
        }
        let jobs = match timeout(COUNT_TIME, Box::pin(self.preview())).await.ok().flatten() {
            Some(DeletionPreview { repeated: None, .. }) => return None,
            Some(DeletionPreview { repeated: Some(count), exact, .. }) if exact || count > 0 => {
                format!("{}{}", if exact { "" } else { "about " }, counted(count, true, "finished job"))
            }
            _ => "all stored finished jobs".to_owned(),
        };
        let flag = if subscriber == "tasks" { String::new() } else { format!(" --subscriber {subscriber}") };
        Some(format!(
            ". The next worker recreates it from the start, so the backlog remains and {jobs} (succeeded, cancelled or dead) would \
             run again. To drop unfinished jobs, use `hqueue cancel {queue}{flag} --task TASK` instead"
        ))
    }

    async fn preview(&self) -> Option<DeletionPreview> {
        let admin = self.connection.open().await.ok()?.admin();
        let status = admin.call::<QueueStatus>(&QueueStatusArgs { queue_name: self.queue.clone().into() }).await.ok()?;
        DeletionPreview::of(&status, &self.subscriber)
    }
}

/// Some pages of the original have the words the other way round.
async fn has(admin: &Admin, queue: &str, subscriber: &str) -> bool {
    admin.subscription_status(queue, subscriber).await.is_ok()
}

/// The line that was meant, as it is written where we are.
fn right(queue: &str, subscriber: &str) -> String {
    match Session::current() {
        Some(_) => format!("delete_subscriber '{queue}', '{subscriber}'"),
        None => format!("hqueue delete_subscriber {queue} {subscriber} --yes"),
    }
}
