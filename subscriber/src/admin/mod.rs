//! Administration: queues, subscribers, status.

mod changes;
mod dead_letters;
mod declare;
mod delayed;
mod description;
mod explanation;
mod job_status;
mod jobs;
mod spec;
mod status;
mod task_report;
mod waiting;
mod workload;

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::client::RpcClient;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{TFilter, TMessageID, TSubscriberSpec, TSubscriptionStatus};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc;

pub use self::changes::{QueueChanges, SubscriberChanges};
use self::dead_letters::letter_ids;
pub use self::dead_letters::{RedriveReport, SkippedKey};
pub use self::delayed::DelayedPut;
pub use self::description::QueueDescription;
pub use self::explanation::{CallDetails, DelayedExplanation, Explanation, MessageStanding};
pub use self::job_status::{JobState, JobStatus};
pub use self::jobs::{InterruptTarget, Interrupted};
pub use self::spec::{QueueSpec, SubscriberSpec, WhenFull};
pub use self::status::{
    BlockedPartition, BrokerStatus, ClusterStatus, KeyReport, PartitionStatus, QueueStatus, QueueSummary, SubscriptionStatus,
};
pub use self::task_report::{TaskReport, TaskWorkload, WorkerReport};
pub use self::waiting::{EndedWaits, SkippedMessages};
pub use self::workload::Workload;
use crate::error::{Error, ErrorCode};

const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Extra time for creating a queue. It is generous, because the broker itself reports a creation that has stalled.
const CREATE_TIMEOUT_PER_PARTITION: Duration = Duration::from_millis(100);

fn time_to_create(spec: &QueueSpec) -> Duration {
    CALL_TIMEOUT + CREATE_TIMEOUT_PER_PARTITION * spec.partitions.unsigned_abs()
}

/// Administers the queues of a broker.
#[derive(Clone, Debug)]
pub struct Admin {
    client: RpcClient,
}

impl Admin {
    pub(crate) fn new(client: RpcClient) -> Self {
        Self { client: client.with_call_timeout(CALL_TIMEOUT) }
    }

    /// Calls any method of the IDL and returns its Thrift result, including fields that the other methods leave out.
    pub async fn call<M: rpc::Method>(&self, args: &M::Args) -> Result<M::Success, Error> {
        Ok(self.client.call::<M>(args).await?)
    }

    /// Like [`call`](Self::call), for a method that can take longer.
    #[doc(hidden)]
    pub async fn call_within<M: rpc::Method>(&self, args: &M::Args, timeout: Duration) -> Result<M::Success, Error> {
        Ok(self.client.with_call_timeout(timeout).call::<M>(args).await?)
    }

    /// Creates a queue and waits until every partition has an owner. Returns notices about settings that have no effect.
    pub async fn create_queue(&self, spec: &QueueSpec) -> Result<Vec<String>, Error> {
        self.call_within::<rpc::CreateQueue>(&rpc::CreateQueueArgs { spec: spec.to_wire() }, time_to_create(spec)).await
    }

    /// Lists the queues.
    pub async fn list_queues(&self) -> Result<Vec<QueueDescription>, Error> {
        let queues = self.client.call::<rpc::ListQueues>(&rpc::ListQueuesArgs {}).await?;
        Ok(queues.into_iter().map(QueueDescription::from).collect())
    }

    /// Returns a queue's settings and state.
    pub async fn describe_queue(&self, queue: &str) -> Result<QueueDescription, Error> {
        Ok(self.client.call::<rpc::DescribeQueue>(&rpc::DescribeQueueArgs { queue_name: queue.into() }).await?.into())
    }

    /// Rejects puts and suspends delivery. Scans still work.
    pub async fn disable_queue(&self, queue: &str) -> Result<(), Error> {
        Ok(self.client.call::<rpc::DisableQueue>(&rpc::DisableQueueArgs { queue_name: queue.into() }).await?)
    }

    /// Reverses [`disable_queue`](Self::disable_queue).
    pub async fn enable_queue(&self, queue: &str) -> Result<(), Error> {
        Ok(self.client.call::<rpc::EnableQueue>(&rpc::EnableQueueArgs { queue_name: queue.into() }).await?)
    }

    /// Removes a disabled queue with its messages and subscribers.
    pub async fn drop_queue(&self, queue: &str) -> Result<(), Error> {
        Ok(self.client.call::<rpc::DropQueue>(&rpc::DropQueueArgs { queue_name: queue.into() }).await?)
    }

    /// Removes all messages. Subscribers are kept, and ids keep increasing.
    pub async fn truncate_queue(&self, queue: &str) -> Result<(), Error> {
        Ok(self.client.call::<rpc::TruncateQueue>(&rpc::TruncateQueueArgs { queue_name: queue.into() }).await?)
    }

    /// Changes a queue while it is in use. Returns the consequences, such as messages that expire, as sentences.
    pub async fn alter_queue(&self, queue: &str, changes: &QueueChanges) -> Result<Vec<String>, Error> {
        self.alter(queue, changes, false).await
    }

    /// Returns the consequences that [`alter_queue`](Self::alter_queue) would have. Changes nothing.
    pub async fn plan_alter_queue(&self, queue: &str, changes: &QueueChanges) -> Result<Vec<String>, Error> {
        self.alter(queue, changes, true).await
    }

    async fn alter(&self, queue: &str, changes: &QueueChanges, dry_run: bool) -> Result<Vec<String>, Error> {
        let timeout = CALL_TIMEOUT * 2 + CREATE_TIMEOUT_PER_PARTITION * changes.partitions.map_or(0, i32::unsigned_abs);
        let args = rpc::AlterQueueArgs { queue_name: queue.into(), changes: changes.to_wire(), dry_run };
        self.call_within::<rpc::AlterQueue>(&args, timeout).await
    }

    /// Lists up to `limit` (1 to 10,000) pending delayed puts, earliest first. `after` is the last handle of the previous page.
    pub async fn list_delayed(&self, queue: &str, after: Option<&str>, limit: u16) -> Result<Vec<DelayedPut>, Error> {
        let args = rpc::ListDelayedArgs {
            queue_name: queue.into(),
            after_handle: after.unwrap_or_default().to_owned(),
            limit: limit.into(),
        };
        Ok(self.client.call::<rpc::ListDelayed>(&args).await?.into_iter().map(DelayedPut::from).collect())
    }

    /// Cancels a delayed put. Fails with the code `NotFound` if it was already released or cancelled.
    pub async fn cancel_delayed(&self, queue: &str, handle: &str) -> Result<(), Error> {
        let args = rpc::CancelDelayedArgs { queue_name: queue.into(), handle: handle.to_owned() };
        self.client.call_with_refusal::<rpc::CancelDelayed>(&args).await?.map_err(Error::refused)
    }

    /// Adds a subscriber.
    pub async fn add_subscriber(&self, queue: &str, spec: &SubscriberSpec) -> Result<(), Error> {
        self.add_subscriber_with_secrets(queue, spec, &[]).await
    }

    /// Adds a subscriber whose webhook requests are signed with each of the `secrets` (`whsec_...`).
    pub async fn add_subscriber_with_secrets(&self, queue: &str, spec: &SubscriberSpec, secrets: &[String]) -> Result<(), Error> {
        self.add_filtered_subscriber(queue, spec, &Filter::default(), secrets).await
    }

    /// Adds a subscriber that also selects messages by topic prefix or header. `secrets` may be empty.
    pub async fn add_filtered_subscriber(
        &self,
        queue: &str,
        spec: &SubscriberSpec,
        filter: &Filter,
        secrets: &[String],
    ) -> Result<(), Error> {
        let spec = TSubscriberSpec {
            filter: filter.to_wire(),
            secrets: (!secrets.is_empty()).then(|| secrets.to_vec()),
            ..spec.to_wire()
        };
        self.call::<rpc::AddSubscriber>(&rpc::AddSubscriberArgs { queue_name: queue.into(), spec }).await
    }

    /// Adds the subscriber of one of this process's consumers. Unlike an operator's, its topics are replaced by those of the next consumer.
    pub(crate) async fn add_own_subscriber(
        &self,
        queue: &str,
        spec: &SubscriberSpec,
        filter: Option<TFilter>,
    ) -> Result<(), Error> {
        let spec = TSubscriberSpec { from_consumer: Some(true), filter, ..spec.to_wire() };
        self.call::<rpc::AddSubscriber>(&rpc::AddSubscriberArgs { queue_name: queue.into(), spec }).await
    }

    /// Removes a subscriber with its checkpoints. Fails with [`ErrorCode::WrongState`] for `tasks` and `celery` if the worker that
    /// recreates them would run finished jobs again.
    pub async fn delete_subscriber(&self, queue: &str, subscriber: &str) -> Result<(), Error> {
        let args = rpc::DeleteSubscriberArgs { queue_name: queue.into(), subscriber: subscriber.into() };
        Ok(self.client.call::<rpc::DeleteSubscriber>(&args).await?)
    }

    /// Like [`delete_subscriber`](Self::delete_subscriber), even if finished jobs will run again.
    pub async fn force_delete_subscriber(&self, queue: &str, subscriber: &str) -> Result<(), Error> {
        let args = rpc::ForceDeleteSubscriberArgs { queue_name: queue.into(), subscriber: subscriber.into() };
        Ok(self.client.call::<rpc::ForceDeleteSubscriber>(&args).await?)
    }

    /// The subscribers of a queue.
    pub async fn list_subscribers(&self, queue: &str) -> Result<Vec<SubscriptionStatus>, Error> {
        let args = rpc::ListSubscribersArgs { queue_name: queue.into() };
        let subscribers = self.client.call::<rpc::ListSubscribers>(&args).await?;
        subscribers.into_iter().map(SubscriptionStatus::read).collect()
    }

    /// The status of one subscriber. Its cost does not depend on how many others the queue has.
    pub async fn subscription_status(&self, queue: &str, subscriber: &str) -> Result<SubscriptionStatus, Error> {
        SubscriptionStatus::read(self.existing_subscriber(queue, subscriber).await?)
    }

    pub(crate) async fn existing_subscriber(&self, queue: &str, subscriber: &str) -> Result<TSubscriptionStatus, Error> {
        self.subscriber_status(queue, subscriber).await?.ok_or_else(|| Error::Refused {
            code: ErrorCode::NotFound,
            message: format!("queue {queue} has no subscriber {subscriber:?}"),
        })
    }

    /// The Thrift struct behind [`subscription_status`](Self::subscription_status), or `None` if there is no such subscriber.
    #[doc(hidden)]
    pub async fn subscriber_status(&self, queue: &str, subscriber: &str) -> Result<Option<TSubscriptionStatus>, Error> {
        let args = rpc::SubscriberStatusArgs { queue_name: queue.into(), subscriber: subscriber.into() };
        let listed = self.call::<rpc::SubscriberStatus>(&args).await?.subscriptions.unwrap_or_default();
        Ok(listed.into_iter().find(|status| status.name.as_deref() == Some(subscriber.as_bytes())))
    }

    /// A queue's partitions and subscriptions at this moment.
    pub async fn queue_status(&self, queue: &str) -> Result<QueueStatus, Error> {
        QueueStatus::read(self.client.call::<rpc::QueueStatus>(&rpc::QueueStatusArgs { queue_name: queue.into() }).await?)
    }

    /// All brokers and queues.
    pub async fn cluster_status(&self) -> Result<ClusterStatus, Error> {
        Ok(self.client.call::<rpc::ClusterStatus>(&rpc::ClusterStatusArgs {}).await?.into())
    }

    /// `host:port` of the owner of each partition, in the order of the partitions.
    pub async fn locations(&self, queue: &str) -> Result<Vec<String>, Error> {
        let args = rpc::GetQueueLocationsArgs { queue_name: queue.into() };
        let owners = self.client.call::<rpc::GetQueueLocations>(&args).await?;
        Ok(owners.into_iter().map(|owner| String::from_utf8_lossy(&owner).into_owned()).collect())
    }

    /// `host:port` of the server that stores each partition: the region server with HBase, otherwise the owner.
    pub async fn data_locations(&self, queue: &str) -> Result<Vec<String>, Error> {
        let args = rpc::GetDataLocationsArgs { queue_name: queue.into() };
        let hosts = self.client.call::<rpc::GetDataLocations>(&args).await?;
        Ok(hosts.into_iter().map(|host| String::from_utf8_lossy(&host).into_owned()).collect())
    }

    /// Moves a partition to a broker (a name or `host:port`) and waits until that broker owns it. Requires PostgreSQL or HBase.
    pub async fn move_partition(&self, queue: &str, partition: i16, broker: &str) -> Result<(), Error> {
        let args = rpc::MovePartitionArgs { queue_name: queue.into(), partition, broker: broker.to_owned() };
        Ok(self.client.call::<rpc::MovePartition>(&args).await?)
    }

    /// Turns the balancer on or off. While off, it assigns only new partitions and those of brokers that have left.
    pub async fn switch_balancer(&self, on: bool) -> Result<(), Error> {
        Ok(self.client.call::<rpc::SwitchBalancer>(&rpc::SwitchBalancerArgs { on }).await?)
    }

    /// Removes a broker that is permanently down. Returns its partitions by queue, which restart empty on the other brokers.
    pub async fn decommission_broker(&self, broker: &str) -> Result<BTreeMap<String, Vec<i16>>, Error> {
        self.decommission(broker, false).await
    }

    /// Returns the partitions whose messages [`decommission_broker`](Self::decommission_broker) would lose. Changes nothing.
    pub async fn plan_decommission(&self, broker: &str) -> Result<BTreeMap<String, Vec<i16>>, Error> {
        self.decommission(broker, true).await
    }

    async fn decommission(&self, broker: &str, dry_run: bool) -> Result<BTreeMap<String, Vec<i16>>, Error> {
        let lost =
            self.client.call::<rpc::DecommissionBroker>(&rpc::DecommissionBrokerArgs { broker: broker.into(), dry_run }).await?;
        let name = |name: Option<Vec<u8>>| String::from_utf8_lossy(&name.unwrap_or_default()).into_owned();
        Ok(lost.into_iter().map(|lost| (name(lost.queue_name), lost.partitions.unwrap_or_default())).collect())
    }

    /// Whether the balancer is on.
    pub async fn is_balancer_on(&self) -> Result<bool, Error> {
        Ok(self.client.call::<rpc::IsBalancerOn>(&rpc::IsBalancerOnArgs {}).await?)
    }

    /// Suspends delivery until the subscriber is [unpaused](Self::unpause_subscriber). Calls in flight finish.
    pub async fn pause_subscriber(&self, queue: &str, subscriber: &str) -> Result<(), Error> {
        let args = rpc::PauseSubscriberArgs { queue_name: queue.into(), subscriber: subscriber.into() };
        Ok(self.client.call::<rpc::PauseSubscriber>(&args).await?)
    }

    /// Reports what happened to a message, for one subscriber or for all.
    pub async fn explain_message(
        &self,
        queue: &str,
        partition: i16,
        id: MessageId,
        subscriber: Option<&str>,
    ) -> Result<Explanation, Error> {
        let id = TMessageID { timestamp: Some(id.timestamp), sequence_i_d: Some(id.sequence) };
        let subscriber = subscriber.unwrap_or_default().into();
        let args = rpc::ExplainMessageArgs { queue_name: queue.into(), partition, id, subscriber };
        Explanation::read(self.client.call::<rpc::ExplainMessage>(&args).await?)
    }

    /// Removes dead letters; returns how many. If `ids` is empty, removes all of the subscriber's dead letters.
    pub async fn drop_dead_letters(&self, queue: &str, subscriber: &str, ids: &[(i16, MessageId)]) -> Result<u32, Error> {
        let args = rpc::DropDeadLettersArgs { queue_name: queue.into(), subscriber: subscriber.into(), ids: letter_ids(ids) };
        let dropped = self.client.call::<rpc::DropDeadLetters>(&args).await?;
        Ok(u32::try_from(dropped).unwrap_or_default())
    }
}

/// A name as a broker sends it.
fn text(name: Option<Vec<u8>>) -> String {
    name.map(|n| String::from_utf8_lossy(&n).into_owned()).unwrap_or_default()
}
