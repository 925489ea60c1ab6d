//! `hqueue unpause`

use clap::Args;

use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::values;

/// End the pause of a subscriber. Waiting messages keep their due times and attempts.
#[derive(Args, Debug)]
pub(crate) struct Unpause {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    #[command(flatten)]
    connection: Connection,
}

impl Unpause {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.connection.open().await?.admin().unpause_subscriber(&self.queue, &self.subscriber).await?;
        done(format_args!("unpaused subscriber {} of queue {}", self.subscriber, self.queue));
        Ok(())
    }
}
