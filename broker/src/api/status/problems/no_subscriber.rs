//! Finds jobs in a queue that has no subscriber. Other queues may well have none, because scanners and Flink need no subscriber.

use std::sync::Arc;

use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::TProblem;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::{KEY_HEADER, is_invented};

use crate::catalog::Queue;
use crate::partition::MessageScanner;
use crate::problem::Kind;
use crate::wire::to_i64;

/// Jobs can also come over HTTP or from an outbox. A queue that no task layer has used is judged once, by this many of its
/// first messages, which one small read returns.
const SAMPLE_MESSAGES: u32 = 64;
const SAMPLE_BYTES: usize = 64 << 10;

pub async fn problem(queue: &Queue) -> Option<TProblem> {
    if queue.subscription_count() > 0 || queue.letters.is_some() {
        return None;
    }
    let mut jobs = 0;
    for partition in (0..queue.partitions()).filter(|partition| queue.owns(*partition)) {
        if queue.store.committed(partition).is_ok_and(|committed| committed.last.is_some())
            && holds_jobs(queue, partition).await == Some(true)
        {
            jobs += queue.store.statistics(partition).await.ok()?.messages;
        }
    }
    let name = queue.name.as_str();
    (jobs > 0).then(|| TProblem {
        backlog: Some(to_i64(jobs)),
        detail: Some("; start a worker, which creates it".to_owned()),
        ..Kind::NoSubscriber.of_queue(name, format!("queue {name} has jobs but no subscriber"))
    })
}

async fn holds_jobs(queue: &Queue, partition: i16) -> Option<bool> {
    if queue.has_jobs() {
        return Some(true);
    }
    if let Some(known) = queue.holds_jobs.get() {
        return Some(*known);
    }
    let found = has_invented_key(queue, partition).await?;
    Some(*queue.holds_jobs.get_or_init(|| found))
}

/// Returns `None` if there is no message to judge by.
async fn has_invented_key(queue: &Queue, partition: i16) -> Option<bool> {
    let all = queue.filter(Vec::new(), Filter::default());
    let mut scanner = MessageScanner::new(Arc::clone(&queue.store), partition, all, MessageId::MIN, MessageId::MAX);
    scanner.fill_cold(SAMPLE_MESSAGES, SAMPLE_BYTES).await.ok()?;
    let slices = scanner.take(SAMPLE_MESSAGES, usize::MAX).ok()?;
    let messages = slices.iter().flat_map(|slice| slice.messages().flatten());
    messages.map(|message| message.header(KEY_HEADER).is_some_and(is_invented)).max()
}
