//! `hqueue truncate_queue`

use clap::Args;

use crate::confirm::{Confirm, done};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::values;

/// Delete all messages of a queue, including delayed ones and schedules. Subscribers are kept and ids keep increasing.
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
        if !self.confirm.is_given() {
            let schedules = match self.count_schedules().await {
                Ok(0) => String::new(),
                Ok(1) => " and its schedule".to_owned(),
                Ok(count) => format!(" and its {count} schedules"),
                Err(_) => " and any schedules that it has".to_owned(),
            };
            self.confirm.ask(&format!("removes all messages of queue {}{schedules}", self.queue))?;
        }
        self.connection.open().await?.admin().truncate_queue(&self.queue).await?;
        done(format_args!("truncated queue {}", self.queue));
        Ok(())
    }

    async fn count_schedules(&self) -> Result<i64, Failure> {
        Ok(self.connection.open().await?.admin().queue_status(&self.queue).await?.schedules)
    }
}
