//! `hqueue status`

use clap::Args;
use futures_util::stream::{self, StreamExt};
use hqueue::{Admin, ClusterStatus};
use hqueue_protocol::rpc;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{Subscribers, print_cluster_text, print_json, print_queue_status};
use crate::values;

/// Queues that are asked after at once.
const AT_ONCE: usize = 16;

/// Show brokers and queues, or the partitions and subscriptions of one queue.
///
/// Problems are listed at the end: partitions that are offline or reject puts; subscribers that are blocked, failing, broken,
/// retrying or have a backlog but no endpoint, with their last error; blocked keys; dead letters; and warnings. DEAD-LETTERED
/// counts since the brokers started.
#[derive(Args, Debug)]
pub(crate) struct Status {
    #[arg(value_parser = values::queue)]
    queue: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Status {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let admin = hqueue.admin();
        if self.connection.is_json() {
            return print_status_json(&admin, self.queue).await;
        }
        if let Some(queue) = &self.queue {
            let status = admin.queue_report(queue).await?;
            let ttl_seconds = admin.describe_queue(queue).await.ok().map(|queue| queue.ttl_seconds);
            return print_queue_status(&status, ttl_seconds);
        }
        let status = admin.cluster_report().await?;
        let subscribers = subscribers(&admin, &status.status).await;
        print_cluster_text(&status, &subscribers)
    }
}

async fn print_status_json(admin: &Admin, queue: Option<String>) -> Result<(), Failure> {
    let Some(queue_name) = queue.map(String::into_bytes) else {
        return print_json(&hqueue_json::ClusterStatus::from(
            admin.call::<rpc::ClusterStatus>(&rpc::ClusterStatusArgs {}).await?,
        ));
    };
    print_json(&hqueue_json::QueueStatus::from(admin.call::<rpc::QueueStatus>(&rpc::QueueStatusArgs { queue_name }).await?))
}

/// Those of every queue that has any.
async fn subscribers(admin: &Admin, status: &ClusterStatus) -> Vec<Subscribers> {
    let queues = status.queues.iter().filter(|queue| queue.subscriptions > 0).map(|queue| queue.name.clone());
    let asked = queues.map(|queue| async move {
        let known = admin.subscription_reports(&queue).await;
        (queue, known)
    });
    stream::iter(asked).buffered(AT_ONCE).collect().await
}
