//! `skip --key`. A key can have messages in any partition, so the owners of all that the subscriber reads take part.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_metadata::Ordering;
use hqueue_protocol::generated::{TErrorCode, TSkippedKey};
use hqueue_protocol::rpc;

use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::cluster::Feature;
use crate::peer::ask;
use crate::peer::calls::SkipOwnedKey;
use crate::refusal::Refusal;
use crate::subscription::{Commands, KeyUnskippable, SkippedKey};
use crate::wire::to_i64;

/// More than a worker takes to read its partition and wait for the letters, and less than a client's timeout of 30 s.
pub(super) const PEER_TIMEOUT: Duration = Duration::from_secs(28);

#[derive(Debug)]
pub struct KeySkips {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
}

impl KeySkips {
    pub const fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>) -> Self {
        Self { broker, records }
    }

    /// Dead-letters the unfinished messages of a key. Nothing is skipped if a partition is known to be offline.
    pub async fn skip(&self, context: RequestContext, args: rpc::SkipKeyArgs) -> Result<TSkippedKey, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let router = &self.broker.router;
        let subscriber = String::from_utf8_lossy(&args.subscriber).into_owned();
        let record = self.records.require(&queue, &subscriber).await?;
        if record.options.ordering != Ordering::Key {
            return Err(not_keyed(&subscriber));
        }
        router.placement().require_of_running(Feature::SKIP_KEY)?;
        let by_owner = router.by_owner(&queue, queue.partitions_or_all(&record.partitions), "nothing is skipped")?;
        let key = args.key;
        let is_dry_run = args.dry_run;
        let all = SkipOwnedKey { queue: queue.name.to_string(), subscriber, key, is_dry_run, partitions: Vec::new() };
        let part = |(owner, partitions)| self.skip_at(context, owner, SkipOwnedKey { partitions, ..all.clone() });
        let parts: Vec<_> = by_owner.into_iter().map(part).collect();
        let (messages, remaining) = total(join_all(parts).await).map_err(|refusal| {
            let effect = if is_dry_run { "" } else { "; messages in other partitions may have been skipped" };
            Refusal { message: format!("{}{effect}", refusal.message), ..refusal }
        })?;
        if !is_dry_run && messages > 0 {
            tracing::info!(queue = all.queue, subscriber = all.subscriber, messages, "messages of a key skipped by command");
        }
        Ok(TSkippedKey::new(to_i64(messages), to_i64(remaining)))
    }

    async fn skip_at(&self, context: RequestContext, owner: Option<String>, part: SkipOwnedKey) -> Result<(u64, u64), Refusal> {
        let Some(address) = owner else { return self.skip_local(context, part).await };
        let peer = self.broker.router.peer(&address)?.dedicated(PEER_TIMEOUT);
        ask(&peer, part).await?.ok_or_else(|| wrong_state(format!("broker {address} does not support skip --key: upgrade it")))
    }

    pub async fn skip_local(&self, _: RequestContext, part: SkipOwnedKey) -> Result<(u64, u64), Refusal> {
        let queue = self.broker.registry.find(part.queue.as_bytes()).await?;
        let skips: Vec<_> = part.partitions.iter().map(|partition| self.skip_in(&queue, *partition, &part)).collect();
        total(join_all(skips).await)
    }

    async fn skip_in(&self, queue: &Queue, partition: i16, part: &SkipOwnedKey) -> Result<(u64, u64), Refusal> {
        let place = format!("partition {partition} of subscriber {}", part.subscriber);
        // A handover waits for the guard.
        let (Some(_guard), Some(worker)) = (queue.ownership.enter(partition), queue.worker(&part.subscriber, partition)) else {
            return Err(Refusal::offline(format!("{place} is not being delivered: see the status")));
        };
        let skipped = Commands(&worker).skip_key(&part.key, part.is_dry_run).await;
        let SkippedKey { messages, remaining } = skipped.map_err(|why| unskippable(why, queue, &part.subscriber, &place))?;
        if !part.is_dry_run && messages > 0 {
            self.broker.checkpoints.write_now(&worker).await;
        }
        Ok((messages, remaining))
    }
}

fn total(parts: Vec<Result<(u64, u64), Refusal>>) -> Result<(u64, u64), Refusal> {
    parts.into_iter().try_fold((0, 0), |sum, part| part.map(|part| (sum.0 + part.0, sum.1 + part.1)))
}

pub(super) fn unskippable(why: KeyUnskippable, queue: &Queue, subscriber: &str, place: &str) -> Refusal {
    match why {
        KeyUnskippable::NotKeyed => not_keyed(subscriber),
        KeyUnskippable::NoDeadLetterQueue => wrong_state(format!("queue {} has no dead-letter queue", queue.name)),
        KeyUnskippable::SpanIsFull => {
            wrong_state(format!("{place} cannot be read to its end: raise --max-span with set_subscriber"))
        }
        KeyUnskippable::NotYet => Refusal::busy(format!("{place} is still being read: repeat the command")),
    }
}

pub(super) fn not_keyed(subscriber: &str) -> Refusal {
    wrong_state(format!("subscriber {subscriber} does not have --ordering key: skip single messages with --partition"))
}

pub(super) fn wrong_state(message: String) -> Refusal {
    Refusal::new(TErrorCode::WRONG_STATE, message)
}
