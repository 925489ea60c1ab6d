//! `hqueue pause`

use clap::Args;

use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::values;

/// Pause delivery to a subscriber. Calls in flight finish, and `unpause` ends the pause.
#[derive(Args, Debug)]
pub(crate) struct Pause {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    #[command(flatten)]
    connection: Connection,
}

impl Pause {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.connection.open().await?.admin().pause_subscriber(&self.queue, &self.subscriber).await?;
        done(format_args!("paused subscriber {} of queue {}", self.subscriber, self.queue));
        Ok(())
    }
}
