//! `hqueue describe`

use clap::Args;
use hqueue_protocol::rpc;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{print_description, print_json};
use crate::stderr::note;
use crate::values;

/// Show a queue's settings and state.
#[derive(Args, Debug)]
pub(crate) struct Describe {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[command(flatten)]
    connection: Connection,
}

impl Describe {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let queue = admin.call::<rpc::DescribeQueue>(&rpc::DescribeQueueArgs { queue_name: self.queue.into() }).await?;
        queue.notices.iter().flatten().for_each(note);
        if self.connection.is_json() {
            return print_json(&hqueue_json::QueueDescription::from(queue));
        }
        let (dedup_window_ms, compression) = (queue.dedup_window_ms, queue.compression.clone());
        print_description(&queue.into(), dedup_window_ms, compression.as_deref())
    }
}
