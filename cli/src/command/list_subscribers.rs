//! `hqueue list_subscribers`

use clap::Args;
use hqueue::{Admin, Error, SubscriptionStatus};
use hqueue_protocol::generated::TSubscriptionStatus;
use hqueue_protocol::rpc;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{Problems, print_json, print_subscribers};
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
        let subscribers = fetch(&admin, &self.queue).await?;
        if self.connection.is_json() {
            return print_json(&hqueue_json::SubscriberList::from(subscribers));
        }
        let problems = Problems::of_subscribers(&subscribers);
        let statuses: Vec<_> = subscribers.into_iter().map(SubscriptionStatus::read).collect::<Result<_, _>>()?;
        print_subscribers(&statuses, &problems)
    }
}

pub(super) async fn fetch(admin: &Admin, queue: &str) -> Result<Vec<TSubscriptionStatus>, Error> {
    admin.call::<rpc::ListSubscribers>(&rpc::ListSubscribersArgs { queue_name: queue.into() }).await
}
