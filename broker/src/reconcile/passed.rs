//! Finds the messages for which a wider filter comes too late, and notes them in the subscriber's record.
//!
//! A filter that becomes narrower is noted too, so that the messages that it had delivered are not reported when their topics return.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_metadata::{FormerTopics, MetadataStore, PassedMessages, SubscriberRecord, paths};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::position::text_of_id;
use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::store::Cursor;

use crate::catalog::Queue;
use crate::partition::TopicFilter;
use crate::refusal::Refusal;
use crate::subscription::{Commands, Subscription};
use crate::time::Moment;

const READ_BYTES: usize = 256 << 10;
/// Long enough for an operator to see it, and for `status --check` to recover without one.
const SHOWN_FOR_MS: i64 = 24 * 3600 * 1000;

/// Until when `status` reports messages that a change of the filter skips now.
pub fn shown_until() -> Moment {
    Moment(Moment::now().0.saturating_add(SHOWN_FOR_MS))
}

/// The warning for `status` and for a consumer's log.
pub fn passed_warning(queue: &Queue, subscriber: &str, passed: &PassedMessages) -> String {
    let partitions = passed.partitions.iter().map(i16::to_string).collect::<Vec<_>>().join(",");
    let seek = format!("hqueue seek {} {subscriber} {} --partition {partitions}", queue.name, text_of_id(passed.position()));
    format!(
        "messages that the filter now selects were skipped before it was widened; `{seek}` delivers them, and repeats the finished \
         messages from that position on"
    )
}

/// How far one partition had come.
#[derive(Debug)]
struct Progress {
    partition: i16,
    /// The ids that the subscriber has passed since it began.
    passed: Range<MessageId>,
    checkpoint: MessageId,
}

/// A new filter, and where this broker's partitions were when it replaced the old one.
#[derive(Debug)]
pub struct FilterChange {
    before: TopicFilter,
    after: TopicFilter,
    partitions: Vec<Progress>,
    at: Moment,
    seeks: u64,
}

impl FilterChange {
    /// Returns `None` if the filter stays the same, or no partition is delivered here.
    pub fn of(subscription: &Subscription, after: &TopicFilter) -> Option<Self> {
        let before = Some(subscription.filter()).filter(|before| before != after)?;
        let mut partitions = Vec::new();
        for worker in subscription.workers() {
            let checkpoint = worker.checkpoint();
            let passed = checkpoint.began.map_or(MessageId::MIN, MessageId::successor)..Commands(&worker).passed().successor();
            partitions.push(Progress { partition: worker.partition(), passed, checkpoint: checkpoint.id });
        }
        let seeks = subscription.reporter().seeks.load(Relaxed);
        (!partitions.is_empty()).then(|| Self { before, after: after.clone(), partitions, at: Moment::now(), seeks })
    }

    pub(super) async fn store(self, queue: Arc<Queue>, subscription: Arc<Subscription>, metadata: MetadataStore) {
        if let Err(refusal) = self.try_store(&queue, &subscription, &metadata).await {
            let subscriber = &subscription.reporter().name;
            tracing::warn!(queue = %queue.name, subscriber, "cannot tell whether the new filter has missed messages: {refusal}");
        }
    }

    async fn try_store(&self, queue: &Queue, subscription: &Arc<Subscription>, metadata: &MetadataStore) -> Result<(), Refusal> {
        let subscriber = &subscription.reporter().name;
        let path = paths::subscriber(queue.name.as_str(), subscriber);
        // In turn, so that each change finds the former topics of the one before, and a queue's searches share one buffer.
        let _turn = queue.filter_changes.lock().await;
        let Some(stored) = metadata.get::<SubscriberRecord>(&path).await? else { return Ok(()) };
        let found = self.find_passed(queue, stored.record.former_topics.as_ref()).await?;
        let is_narrower = !self.after.includes(&self.before);
        if (found.is_none() && !is_narrower) || !queue.subscription(subscriber).is_ok_and(|now| Arc::ptr_eq(&now, subscription)) {
            return Ok(());
        }
        // An operator who has moved the subscriber since has dealt with its past.
        let found = found.filter(|_| subscription.reporter().seeks.load(Relaxed) == self.seeks);
        let note = |record: &mut SubscriberRecord| {
            if is_narrower {
                let former = FormerTopics::with(record.former_topics.take(), &self.before.store_topics(), self.at.0);
                record.former_topics = Some(former);
            }
            let earlier = record.passed.take().filter(|earlier| earlier.until > self.at.0);
            record.passed = earlier.into_iter().chain(found.clone()).reduce(PassedMessages::merge);
            Ok::<_, Refusal>(())
        };
        metadata.update(&path, note).await?;
        if let Some(found) = &found {
            tracing::warn!(queue = %queue.name, subscriber, "{}", passed_warning(queue, subscriber, found));
        }
        Ok(())
    }

    /// Searches the passed part of each partition for a message that only the new filter selects.
    pub async fn find_passed(&self, queue: &Queue, former: Option<&FormerTopics>) -> Result<Option<PassedMessages>, Refusal> {
        if self.before.includes(&self.after) {
            return Ok(None);
        }
        let mut found = Vec::new();
        for progress in &self.partitions {
            if let Some(first) = self.first_passed(queue, progress, former).await? {
                // A seek to a later id would skip the unfinished messages before it.
                let position = first.min(progress.checkpoint.successor());
                found.push(PassedMessages::new(progress.partition, position, shown_until().0));
            }
        }
        Ok(found.into_iter().reduce(PassedMessages::merge))
    }

    async fn first_passed(
        &self,
        queue: &Queue,
        Progress { partition, passed, .. }: &Progress,
        former: Option<&FormerTopics>,
    ) -> Result<Option<MessageId>, Refusal> {
        let is_missed = |message: &StoredMessage<'_>| {
            passed.contains(&message.id)
                && self.after.wants(message)
                && !self.before.selects(message)
                && !former.is_some_and(|former| former.covers(message.id, message.topic))
        };
        let mut cursor = Cursor::at(passed.start);
        let topics = self.added_topics();
        while cursor.from < passed.end {
            let read = queue.store.read_topics(*partition, cursor, READ_BYTES, Arc::clone(&topics)).await?;
            let parts = read.blocks.iter().flat_map(|block| &block.parts);
            let first = parts.flat_map(|part| part.messages().flatten()).find(&is_missed).map(|message| message.id);
            if first.is_some() || read.at_end {
                return Ok(first);
            }
            cursor = read.next;
            tokio::task::yield_now().await;
        }
        Ok(None)
    }

    /// The topics to which the store may restrict the search. Empty means all.
    fn added_topics(&self) -> Arc<[Vec<u8>]> {
        let topics = self.after.store_topics();
        if !self.before.conditions().is_empty() {
            return topics;
        }
        topics.iter().filter(|topic| !self.before.exact_topics().contains(topic)).cloned().collect()
    }
}
