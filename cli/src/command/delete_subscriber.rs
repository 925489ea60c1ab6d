//! `hqueue delete_subscriber`

use clap::Args;
use hqueue::{Admin, ErrorCode};

use crate::confirm::{Confirm, done};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::Session;
use crate::values;

/// Delete a subscriber and its checkpoints.
///
/// Workers recreate the subscribers `tasks` and `celery`, and then run all stored jobs. The command therefore refuses to delete them
/// while the queue has finished jobs. To drop unfinished jobs, use `cancel`.
#[derive(Args, Debug)]
pub(crate) struct DeleteSubscriber {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// Delete `tasks` or `celery` even if finished jobs will run again.
    ///
    /// The next worker runs every stored job, including the succeeded, cancelled and dead ones.
    #[arg(long)]
    rerun_finished: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl DeleteSubscriber {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = &self;
        let repeats = if self.rerun_finished { ", so that workers run its finished jobs again" } else { "" };
        self.confirm.ask(&format!("removes subscriber {subscriber} of queue {queue} and its checkpoints{repeats}"))?;
        let admin = self.connection.open().await?.admin();
        let deleted = if self.rerun_finished {
            admin.force_delete_subscriber(queue, subscriber).await
        } else {
            admin.delete_subscriber(queue, subscriber).await
        };
        let Err(error) = deleted else {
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
