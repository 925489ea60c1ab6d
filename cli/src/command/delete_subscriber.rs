//! `hqueue delete_subscriber`

use clap::Args;
use hqueue::{Admin, ErrorCode};

use crate::confirm::{Confirm, done};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::Session;
use crate::values;

/// Delete a subscriber and its checkpoints.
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
        self.confirm.ask(&format!("removes subscriber {subscriber} of queue {queue} and its checkpoints"))?;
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
}

/// Some pages of the original have the words the other way round.
async fn has(admin: &Admin, queue: &str, subscriber: &str) -> bool {
    admin.subscription_report(queue, subscriber).await.is_ok()
}

/// The line that was meant, as it is written where we are.
fn right(queue: &str, subscriber: &str) -> String {
    match Session::current() {
        Some(_) => format!("delete_subscriber '{queue}', '{subscriber}'"),
        None => format!("hqueue delete_subscriber {queue} {subscriber} --yes"),
    }
}
