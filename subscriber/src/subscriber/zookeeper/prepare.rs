//! Creates the persistent nodes that a registration needs: the subscription and its checkpoints.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_metadata::{Checkpoint, MetadataError, MetadataStore, SubscriberRecord, TopicsRecord, paths};
use hqueue_protocol::client::RpcClient;
use hqueue_protocol::generated::{TErrorCode, TPrepared};
use hqueue_protocol::position::Position;
use hqueue_protocol::rpc::{DescribeQueue, DescribeQueueArgs, PrepareSubscriber, PrepareSubscriberArgs};

use super::{ANSWER, SubscriberZooKeeper, Subscription};
use crate::admin::{Admin, SubscriberSpec};
use crate::error::{Error, ErrorCode};

/// Checkpoints created concurrently.
const CONCURRENCY: usize = 40;
const PREPARE_TIMEOUT: Duration = Duration::from_secs(60);

impl SubscriberZooKeeper {
    /// Creates or extends the subscription, and adopts the topics and partitions to register with.
    pub(super) async fn prepare(&mut self) -> Result<(), Error> {
        let (Self { client, queue, subscription: wanted, request, .. }, store) = (&*self, self.cluster.store());
        // The short timeout also detects a broker that hangs, before the slower call.
        let args = DescribeQueueArgs { queue_name: queue.clone().into() };
        let count = client.with_call_timeout(ANSWER).call::<DescribeQueue>(&args).await?.partitions.unwrap_or_default();
        if let Some(p) = wanted.partitions.keys().find(|p| !(0..count).contains(&i32::from(**p))) {
            let message = format!("queue {queue} has no partition {p}: it has {count}");
            return Err(Error::Refused { code: ErrorCode::Invalid, message });
        }
        let or_all =
            |named: Vec<i16>| if named.is_empty() { (0..i16::try_from(count).unwrap_or(i16::MAX)).collect() } else { named };
        let partitions = or_all(wanted.partitions.keys().copied().collect());
        store.check_registration_fits(queue, &wanted.name, &partitions)?;
        let args = PrepareSubscriberArgs { queue_name: args.queue_name, registration: request.clone() };
        let prepared = match client.with_call_timeout(PREPARE_TIMEOUT).call::<PrepareSubscriber>(&args).await {
            Err(error) if request.filter.is_none() && error.code() == Some(TErrorCode::FAILED) => {
                prepare_directly(client, store, queue, wanted, partitions).await?;
                TPrepared::new(request.topics.clone(), request.partitions.clone(), None, None)
            }
            prepared => prepared?,
        };
        let (topics, named) = (TopicsRecord(prepared.topics.unwrap_or_default()), prepared.partitions.unwrap_or_default());
        self.writer = store.registration(queue, &wanted.name, &self.endpoint, &topics);
        (self.wants_all, self.partitions, self.request.queue_i_d) = (named.is_empty(), or_all(named), prepared.queue_i_d);
        self.monitor.warn(&prepared.warnings.unwrap_or_default());
        Ok(())
    }
}

/// Does the work of a broker that cannot read the subscription's record.
async fn prepare_directly(
    client: &RpcClient,
    store: &MetadataStore,
    queue: &str,
    wanted: &Subscription,
    partitions: Vec<i16>,
) -> Result<(), Error> {
    let mut start = partitions.first().map_or(wanted.start, |p| start_of(wanted, *p));
    if partitions.iter().any(|p| start_of(wanted, *p) != start) {
        // A broker takes one start position for all partitions, and keeps the checkpoints that exist.
        start = Some(Position::Latest);
        let explicit: Vec<i16> = partitions.iter().copied().filter(|p| start_of(wanted, *p) != start).collect();
        create_checkpoints(store, queue, wanted, &explicit).await?;
    }
    let (name, topics, named) = (wanted.name.clone(), wanted.topics.clone(), wanted.partitions.keys().copied().collect());
    let spec = SubscriberSpec { name, topics, partitions: named, start, ..SubscriberSpec::default() };
    match Admin::new(client.clone()).add_own_subscriber(queue, &spec, None).await {
        Err(error) if error.code() == Some(ErrorCode::Exists) => {
            create_checkpoints(store, queue, wanted, &partitions).await?;
            let extend = |record: &mut SubscriberRecord| {
                if record.addresses.is_empty() && wanted.partitions.is_empty() {
                    // Includes partitions that are added later.
                    record.partitions.clear();
                } else if record.addresses.is_empty() && !record.partitions.is_empty() {
                    record.partitions.extend(&partitions);
                    record.partitions.sort_unstable();
                    record.partitions.dedup();
                }
                Ok(())
            };
            match store.update(&paths::subscriber(queue, &wanted.name), extend).await {
                Ok(_) | Err(MetadataError::Unreadable { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        other => other?,
    }
    Ok(())
}

fn start_of(wanted: &Subscription, partition: i16) -> Option<Position> {
    wanted.partitions.get(&partition).copied().flatten().or(wanted.start)
}

/// Creates checkpoints in the partitions that are new to the subscription. A checkpoint that is missing elsewhere was lost, and is
/// left to the broker: recreating it here would skip the backlog.
async fn create_checkpoints(store: &MetadataStore, queue: &str, wanted: &Subscription, partitions: &[i16]) -> Result<(), Error> {
    let existing = match store.subscription(queue, &wanted.name).await {
        Err(MetadataError::Unreadable { .. }) => Some(SubscriberRecord::default()),
        other => other?,
    };
    let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(i64::MAX);
    let new: Vec<i16> =
        partitions.iter().copied().filter(|p| !existing.as_ref().is_some_and(|record| record.reads(*p))).collect();
    let writes = stream::iter(new).map(|partition| async move {
        let payload = match start_of(wanted, partition) {
            None | Some(Position::Latest) => Vec::new(),
            Some(start) => Checkpoint::at(start.resolve(now, None).predecessor()).to_payload(),
        };
        store.create_node(&paths::checkpoint(queue, partition, &wanted.name), &payload).await.map(drop)
    });
    Ok(writes.buffer_unordered(CONCURRENCY).try_collect().await?)
}
