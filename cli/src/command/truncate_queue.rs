//! `hqueue truncate_queue`

use clap::Args;

use crate::confirm::{Confirm, done};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::values;

/// Delete all messages of a queue, including delayed ones. Subscribers are kept and ids keep increasing.
#[derive(Args, Debug)]
pub(crate) struct TruncateQueue {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl TruncateQueue {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.confirm.ask(&format!("removes all messages of queue {}", self.queue))?;
        self.connection.open().await?.admin().truncate_queue(&self.queue).await?;
        done(format_args!("truncated queue {}", self.queue));
        Ok(())
    }
}
