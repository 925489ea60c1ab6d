//! `hqueue disable`

use clap::Args;

use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::values;

/// Disable a queue: reject puts and suspend delivery. Scans still work.
#[derive(Args, Debug)]
pub(crate) struct Disable {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[command(flatten)]
    connection: Connection,
}

impl Disable {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.connection.open().await?.admin().disable_queue(&self.queue).await?;
        done(format_args!("disabled queue {}", self.queue));
        Ok(())
    }
}
