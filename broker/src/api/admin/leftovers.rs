//! Messages that outlived their queue's metadata: `create` must not hide them, and `create --adopt` brings them back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{Assignment, MetadataError, QueueRecord, paths};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::names::QueueName;
use hqueue_protocol::rpc;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::api::RequestContext;
use crate::api::context::Context;
use crate::catalog::queue_exists;
use crate::peer::ask_all;
use crate::peer::calls::{FindLeftover, ForgetWaiting};
use crate::placement::Placement;
use crate::refusal::Refusal;

/// A plain `create` continues without a broker that does not answer. That broker quarantines its data.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
const ADOPT_TIMEOUT: Duration = Duration::from_secs(50);

/// What one broker has stored under a queue's name.
#[derive(Debug, Serialize, Deserialize)]
pub struct Found {
    broker: String,
    location: String,
    uid: Uuid,
    /// Quarantined, or dropped while this broker was down. Such data does not block the name.
    superseded: bool,
    messages: u64,
    min_partitions: i16,
    /// The partitions that have messages.
    partitions: Vec<i16>,
    oldest_ms: i64,
}

#[derive(Debug)]
pub struct Leftovers {
    broker: Arc<Context>,
}

impl Leftovers {
    pub const fn new(broker: Arc<Context>) -> Self {
        Self { broker }
    }

    pub async fn find_local(&self, _: RequestContext, args: rpc::DescribeQueueArgs) -> Result<String, Refusal> {
        let name = QueueName::from_bytes(&args.queue_name).map_err(Refusal::invalid)?;
        serde_json::to_string(&self.inspect(name.as_str()).await?).map_err(|error| Refusal::failed(error.to_string()))
    }

    pub async fn forget_local(&self, _: RequestContext, question: ForgetWaiting) -> Result<(), Refusal> {
        self.forget(&question).await
    }

    async fn forget(&self, question: &ForgetWaiting) -> Result<(), Refusal> {
        let name = QueueName::from_bytes(question.queue.as_bytes()).map_err(Refusal::invalid)?;
        // A concurrent command may have adopted them.
        if self.broker.metadata.queue(name.as_str()).await?.is_none() {
            self.broker.store.forget_waiting(name.as_str(), question.uid).await?;
        }
        Ok(())
    }

    /// Fails if a new queue of this name would displace stored messages.
    pub async fn check_absent(&self, name: &str) -> Result<(), Refusal> {
        let Some(Found { location, messages, .. }) = self.find(name, false).await?.into_iter().find(|found| !found.superseded)
        else {
            return Ok(());
        };
        Err(wrong_state(format!(
            "{location} holds {messages} messages of an earlier queue {name} that was never dropped. Repeat the command with --adopt to \
             get them back; to discard them, truncate or drop the queue after that"
        )))
    }

    /// Finds the data to adopt, checks that `record` loses none of it, and gives the record its uid. Writes no metadata.
    pub async fn select(&self, name: &str, record: &mut QueueRecord) -> Result<Vec<Found>, Refusal> {
        let mut all = self.find(name, true).await?;
        // Brokers can have data of different queues of this name. The most recent one wins, and the rest is quarantined.
        let Some(newest) = all.iter().max_by_key(|found| (!found.superseded, found.oldest_ms)) else { return Ok(all) };
        record.uid = newest.uid;
        self.check_unused(name, record.uid).await?;
        all.retain(|found| found.uid == record.uid);
        let partitions = all.iter().map(|found| found.min_partitions).max().unwrap_or_default();
        if record.partitions < partitions {
            return Err(Refusal::invalid(format!("the stored messages of {name} need --partitions {partitions} or more")));
        }
        let oldest_ms = all.iter().filter(|found| found.messages > 0).map(|found| found.oldest_ms).min();
        let age = oldest_ms.map_or(0, |oldest| record.created.saturating_sub(oldest) / 1000);
        if record.ttl_seconds <= age {
            let hours = age / 3600 + 2;
            return Err(Refusal::invalid(format!("stored messages of {name} would expire at once: use --ttl {hours}h or more")));
        }
        Ok(all)
    }

    /// The store tells queues apart by their uid, which a copy of a directory shares with its original.
    async fn check_unused(&self, name: &str, uid: Uuid) -> Result<(), Refusal> {
        for other in self.broker.metadata.queue_names().await? {
            let record = match self.broker.metadata.queue(&other).await {
                // It must not prevent the recovery of another queue.
                Err(MetadataError::Unreadable { .. }) => None,
                record => record?,
            };
            if other != name && record.is_some_and(|stored| stored.record.uid == uid) {
                return Err(wrong_state(format!(
                    "the stored messages of {name} are a copy of queue {other}: adopt them in a separate broker, or use scan and import"
                )));
            }
        }
        Ok(())
    }

    /// Creates the queue over the selected data. The record is written last, so an interrupted command can be repeated.
    pub async fn adopt(&self, name: &str, record: &QueueRecord, found: &[Found]) -> Result<Vec<String>, Refusal> {
        let question = ForgetWaiting { queue: name.to_owned(), uid: record.uid };
        self.forget(&question).await?;
        if let Placement::Pinned(_) = self.broker.router.placement() {
            // A broker may be down. A record that stays matches no checkpoint, and only takes space.
            ask_all(&self.broker.router, question).await;
            self.broker.metadata.preassign(name, &assign(record.partitions, found)?).await?;
        }
        self.broker.metadata.delete(&paths::dropped(record.uid)).await?;
        if !self.broker.metadata.create_queue(name, record).await? {
            return Err(queue_exists(name));
        }
        Ok(found.iter().map(|found| format!("adopted {} messages from {}", found.messages, found.location)).collect())
    }

    /// Asks every broker that has a store of its own. Finds nothing if the queue exists.
    async fn find(&self, name: &str, needs_all: bool) -> Result<Vec<Found>, Refusal> {
        if self.broker.metadata.queue(name).await?.is_some() {
            return Ok(Vec::new());
        }
        let mut all = vec![self.inspect(name).await];
        if let Placement::Pinned(_) = self.broker.router.placement() {
            let args = rpc::DescribeQueueArgs { queue_name: name.into() };
            let replies =
                self.broker.router.broadcast::<FindLeftover>(&args, if needs_all { ADOPT_TIMEOUT } else { CHECK_TIMEOUT }).await;
            for (_, reply) in replies {
                match reply {
                    Ok(json) => all.push(serde_json::from_str(&json).map_err(|error| Refusal::failed(error.to_string()))),
                    Err(refusal) if needs_all || refusal.code == TErrorCode::FAILED => all.push(Err(refusal)),
                    Err(_) => {}
                }
            }
        }
        // The data may belong to a queue that a concurrent command has just created.
        if self.broker.metadata.queue(name).await?.is_some() {
            return Ok(Vec::new());
        }
        all.into_iter().filter_map(Result::transpose).collect()
    }

    async fn inspect(&self, name: &str) -> Result<Option<Found>, Refusal> {
        let Some(leftover) = self.broker.store.leftover(name).await? else { return Ok(None) };
        let (uid, path) = (leftover.stored.uid, leftover.stored.path.display());
        let (broker, location) = match self.broker.router.placement() {
            Placement::Pinned(cluster) => (cluster.members.name(), format!("{path} on {}", cluster.members.name())),
            _ => ("", path.to_string()),
        };
        Ok(Some(Found {
            broker: broker.to_owned(),
            location,
            uid,
            superseded: leftover.stored.quarantined || self.broker.metadata.exists(&paths::dropped(uid)).await?,
            messages: leftover.messages,
            min_partitions: leftover.min_partitions,
            partitions: leftover.partitions,
            oldest_ms: leftover.oldest_ms,
        }))
    }
}

/// Assigns each partition to the broker that has its messages, and an empty one to the same broker as the partition before it.
fn assign(partitions: i16, found: &[Found]) -> Result<Assignment, Refusal> {
    let mut holders = BTreeMap::new();
    for (partition, broker) in found.iter().flat_map(|found| found.partitions.iter().map(|p| (*p, found.broker.as_str()))) {
        if let Some(other) = holders.insert(partition, broker) {
            return Err(wrong_state(format!(
                "both {broker} and {other} have messages of partition {partition}: stop the broker whose copy you do not want"
            )));
        }
    }
    let holder = |p| holders.range(..=p).next_back().or(holders.first_key_value()).map(|(_, broker)| Arc::from(*broker));
    Ok(Assignment::of(&(0..partitions).filter_map(holder).collect::<Vec<_>>(), BTreeSet::new()))
}

fn wrong_state(message: String) -> Refusal {
    Refusal::new(TErrorCode::WRONG_STATE, message)
}
