//! `hqueue list_subscribers`

use clap::Args;
use hqueue_protocol::rpc;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{print_json, print_subscribers};
use crate::values;

/// List the subscribers of a queue.
#[derive(Args, Debug)]
pub(crate) struct ListSubscribers {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[command(flatten)]
    connection: Connection,
}

impl ListSubscribers {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        if self.connection.is_json() {
            let args = rpc::ListSubscribersArgs { queue_name: self.queue.into() };
            return print_json(&hqueue_json::SubscriberList::from(admin.call::<rpc::ListSubscribers>(&args).await?));
        }
        print_subscribers(&admin.subscription_reports(&self.queue).await?)
    }
}
