//! What `subscribe` and `attach` have in common: checking a registration, and creating its subscriber.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hqueue_metadata::{SubscriptionConfig, SubscriptionRecord, check_topics};
use hqueue_protocol::generated::{TErrorCode, TRegistration};
use hqueue_protocol::position::Position;

use super::positions::{Positions, check_name, check_partitions, check_size, parse_position};
use super::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::limit;
use crate::memory::Retained;
use crate::refusal::Refusal;

/// The subscription that a registration asks for.
#[derive(Debug)]
pub(super) struct Wanted {
    pub(super) name: String,
    pub(super) record: SubscriptionRecord,
    start: Position,
    partition_starts: BTreeMap<i16, Position>,
}

impl Wanted {
    pub(super) fn parse(queue: &Queue, request: TRegistration) -> Result<Self, Refusal> {
        let name = check_name(request.subscriber.as_deref().unwrap_or_default())?;
        let start = parse_position(request.start_position.as_deref())?;
        let mut partition_starts = BTreeMap::new();
        for (partition, text) in request.partition_start_positions.unwrap_or_default() {
            queue.check_partition(partition)?;
            partition_starts.insert(partition, parse_position(Some(&text))?);
        }
        limit::check_filter(request.topics.as_deref())?;
        let record = SubscriptionRecord {
            topics: check_topics(request.topics.unwrap_or_default()).map_err(Refusal::invalid)?,
            partitions: check_partitions(queue, request.partitions)?,
            options: SubscriptionConfig::for_new_subscription(),
            ..Default::default()
        };
        check_size(&record)?;
        Ok(Self { name, record, start, partition_starts })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Enrollment {
    pub(super) records: Arc<SubscriberRecords>,
    pub(super) positions: Arc<Positions>,
    pub(super) retained: Arc<Retained>,
}

impl Enrollment {
    /// Creates the subscriber, or adds the wanted partitions to it and stores the wanted topics. The caller holds its lock.
    pub(super) async fn create_or_extend(&self, queue: &Queue, wanted: &Wanted) -> Result<(), Refusal> {
        let (name, mut added) = (&wanted.name, queue.partitions_or_all(&wanted.record.partitions));
        let position_of = |partition| wanted.partition_starts.get(&partition).copied().unwrap_or(wanted.start);
        let Some(stored) = self.records.stored(queue, name).await? else {
            return self.positions.create_subscriber(queue, name, &wanted.record, position_of).await.map(drop);
        };
        if !stored.addresses.is_empty() {
            let (queue, addresses) = (&queue.name, stored.addresses.join(", "));
            let message = format!(
                "subscriber {name} of queue {queue} has fixed endpoints ({addresses}): remove them with set_subscriber --no-address"
            );
            return Err(Refusal::new(TErrorCode::EXISTS, message));
        }
        added.retain(|p| !stored.reads(*p));
        // A stored subscriber is always served, even if it is not running yet.
        let _memory = (!added.is_empty()).then(|| self.positions.admit(queue, name, &added, 0)).transpose()?;
        self.positions.initialize(queue, name, &added, position_of).await?;
        let all: BTreeSet<i16> = added.into_iter().chain(stored.partitions).collect();
        let extend = |record: &mut SubscriptionRecord| {
            let reads_all = all.iter().copied().eq(0..queue.partitions());
            record.partitions = if reads_all { Vec::new() } else { all.iter().copied().collect() };
            record.topics.clone_from(&wanted.record.topics);
            Ok(())
        };
        self.records.update(queue, name, extend).await.map(drop)
    }
}
