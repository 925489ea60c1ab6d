//! `hqueue move`

use clap::Args;

use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::values;

/// Move a partition to another broker (PostgreSQL or HBase only).
///
/// Running jobs and slow calls continue during the move, and the new owner applies their results, so normally nothing is delivered
/// twice. The command returns when the other broker owns the partition.
/// It stays there until a broker joins or leaves and the balancer, if it is on, rebalances all queues.
#[derive(Args, Debug)]
pub(crate) struct Move {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::partition)]
    partition: i16,
    /// The broker's name or HOST:PORT, as shown by `hqueue status`.
    broker: String,
    #[command(flatten)]
    connection: Connection,
}

impl Move {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.connection.open().await?.admin().move_partition(&self.queue, self.partition, &self.broker).await?;
        done(format_args!("moved partition {} of queue {} to {}", self.partition, self.queue, self.broker));
        Ok(())
    }
}
