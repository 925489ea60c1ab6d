//! `hqueue status`

use clap::Args;
use futures_util::stream::{self, StreamExt};
use hqueue::{Admin, ClusterStatus};
use hqueue_protocol::rpc;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{Subscribers, cluster_problems, print_cluster_text, print_json, print_queue_status, queue_problems};
use crate::values;

/// Queues that are asked after at once.
const AT_ONCE: usize = 16;

/// Show brokers and queues, or the partitions and subscriptions of one queue.
///
/// Problems are listed at the end: partitions that are offline or reject puts; subscribers that are blocked, failing, broken,
/// retrying or have a backlog but no endpoint, with their last error; blocked partitions and keys; stored dead letters; and
/// warnings. DEAD-LETTERED counts since the brokers started.
#[derive(Args, Debug)]
pub(crate) struct Status {
    /// The queue to show in detail. By default, all brokers and queues are summarized.
    #[arg(value_parser = values::queue)]
    queue: Option<String>,
    /// Exit with 1 if there is any problem, or if you may monitor no queue.
    ///
    /// By default, problems are listed and the exit code is 0.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Status {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let admin = hqueue.admin();
        let is_json = self.connection.is_json();
        if is_json {
            self.keep_checking(print_status_json(&admin, self.queue.clone()).await)?;
            if !self.check {
                return Ok(());
            }
        }
        let problems = if let Some(queue) = &self.queue {
            let status = admin.queue_report(queue).await?;
            let ttl_seconds = admin.describe_queue(queue).await.ok().map(|queue| queue.ttl_seconds);
            if !is_json {
                self.keep_checking(print_queue_status(&status, ttl_seconds))?;
            }
            queue_problems(&status, ttl_seconds)
        } else {
            let status = admin.cluster_report().await?;
            let subscribers = subscribers(&admin, &status.status).await;
            if !is_json {
                self.keep_checking(print_cluster_text(&status, &subscribers))?;
            }
            status.status.trouble.iter().cloned().chain(cluster_problems(&status, &subscribers)).collect()
        };
        match problems.as_slice() {
            [only] if self.check => Err(Failure::failed(format!("1 problem: {only}"))),
            [first, ..] if self.check => Err(Failure::failed(format!("{} problems, starting with: {first}", problems.len()))),
            _ => Ok(()),
        }
    }

    /// A closed pipe normally ends a command with success, which must not happen to a check.
    fn keep_checking(&self, printed: Result<(), Failure>) -> Result<(), Failure> {
        match printed {
            Err(Failure::OutputClosed) if self.check => Ok(()),
            other => other,
        }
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
async fn subscribers(admin: &Admin, status: &ClusterStatus) -> Subscribers {
    let queues = status.queues.iter().filter(|queue| queue.subscriptions > 0).map(|queue| queue.name.clone());
    let asked = queues.map(|queue| async move {
        let known = admin.subscription_reports(&queue).await;
        (queue, known)
    });
    stream::iter(asked).buffered(AT_ONCE).collect().await
}
