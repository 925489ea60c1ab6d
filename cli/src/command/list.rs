//! `hqueue list`

use clap::Args;
use hqueue_protocol::rpc;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{print_json, print_queues};

/// List the queues.
#[derive(Args, Debug)]
pub(crate) struct List {
    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        if self.connection.is_json() {
            return print_json(&hqueue_json::QueueList::from(admin.call::<rpc::ListQueues>(&rpc::ListQueuesArgs {}).await?));
        }
        print_queues(&admin.list_queues().await?)
    }
}
