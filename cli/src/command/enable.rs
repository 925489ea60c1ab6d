//! `hqueue enable`

use clap::Args;

use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::values;

/// Enable a queue: accept puts and resume delivery.
#[derive(Args, Debug)]
pub(crate) struct Enable {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[command(flatten)]
    connection: Connection,
}

impl Enable {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.connection.open().await?.admin().enable_queue(&self.queue).await?;
        done(format_args!("enabled queue {}", self.queue));
        Ok(())
    }
}
