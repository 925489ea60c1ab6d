//! `hqueue status`

use clap::Args;
use futures_util::stream::{self, StreamExt};
use hqueue::{Admin, ClusterStatus, QueueStatus};
use hqueue_protocol::generated::TClusterStatus;
use hqueue_protocol::rpc;

use super::list_subscribers;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{ImpliedIdFlag, Problems, Subscribers, escaped, print_cluster_text, print_json, print_queue_status};
use crate::stderr::say;
use crate::values;

/// Queues that are asked after at once.
const AT_ONCE: usize = 16;

/// Show brokers and queues, or one queue's backlog, subscribers, tasks and workers.
///
/// Problems are listed at the end, the worst first: for example offline partitions, subscribers that make no progress, failing tasks
/// and stored dead letters. Notices, such as a pause, may be intended. DEAD-LETTERED counts since the brokers started.
#[derive(Args, Debug)]
pub(crate) struct Status {
    /// The queue to show in detail. By default, all brokers and queues are summarized.
    #[arg(value_parser = values::queue)]
    queue: Option<String>,
    /// Exit with 1 if there is any problem other than a notice, or if you may monitor no queue.
    ///
    /// By default, problems are listed and the exit code is 0.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    _id_flag: ImpliedIdFlag,
    #[command(flatten)]
    connection: Connection,
}

impl Status {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let hqueue = self.connection.open().await?;
        let admin = hqueue.admin();
        match &self.queue {
            Some(queue) => self.show_queue(&admin, queue).await,
            None => self.show_cluster(&admin).await,
        }
    }

    async fn show_queue(&self, admin: &Admin, queue: &str) -> Result<(), Failure> {
        let status = admin.call::<rpc::QueueStatus>(&rpc::QueueStatusArgs { queue_name: queue.into() }).await?;
        let problems = Problems::of_queue(&status);
        self.keep_checking(if self.connection.is_json() {
            print_json(&hqueue_json::QueueStatus::from(status))
        } else {
            print_queue_status(&QueueStatus::read(status)?, &problems)
        })?;
        if self.check { problems.check() } else { Ok(()) }
    }

    async fn show_cluster(&self, admin: &Admin) -> Result<(), Failure> {
        let status = admin.call::<rpc::ClusterStatus>(&rpc::ClusterStatusArgs {}).await?;
        let problems = Problems::of_cluster(&status);
        self.keep_checking(if self.connection.is_json() {
            print_json(&hqueue_json::ClusterStatus::from(status))
        } else {
            let subscribers = subscribers(admin, &status).await;
            print_cluster_text(&ClusterStatus::from(status), &subscribers, &problems)
        })?;
        if self.check { problems.check() } else { Ok(()) }
    }

    /// A closed pipe normally ends a command with success, which must not happen to a check.
    fn keep_checking(&self, printed: Result<(), Failure>) -> Result<(), Failure> {
        match printed {
            Err(Failure::OutputClosed) if self.check => Ok(()),
            other => other,
        }
    }
}

/// The subscribers of every queue that has any.
async fn subscribers(admin: &Admin, status: &TClusterStatus) -> Subscribers {
    let queues = status.queues.iter().flatten().filter(|queue| queue.subscriptions > Some(0));
    let names: Vec<_> = queues.filter_map(|queue| String::from_utf8(queue.name.clone()?).ok()).collect();
    let asked = names.into_iter().map(|queue| async move {
        let known = list_subscribers::fetch(admin, &queue).await;
        if let Err(error) = &known {
            say(format_args!("hqueue: queue {queue}: cannot list its subscribers: {}", escaped(error.to_string().as_bytes())));
        }
        (queue, known)
    });
    stream::iter(asked).buffered(AT_ONCE).collect().await
}
