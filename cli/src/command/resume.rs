//! `hqueue resume`

use clap::Args;

use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::values;

/// Resume delivery to a subscriber, end all its waits, and retry a blocking message from attempt 0. Partitions that are offline follow when they return.
#[derive(Args, Debug)]
pub(crate) struct Resume {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    #[command(flatten)]
    connection: Connection,
}

impl Resume {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.connection.open().await?.admin().resume_subscriber(&self.queue, &self.subscriber).await?;
        done(format_args!("resumed subscriber {} of queue {}", self.subscriber, self.queue));
        Ok(())
    }
}
