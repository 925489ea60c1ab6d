//! Names the waiting message, and its key, that makes a queue with `keep_unread` reject puts.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::TProblem;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::KEY_HEADER;
use tokio::time::timeout;

use crate::catalog::Queue;
use crate::partition::MessageScanner;
use crate::problem::Kind;
use crate::subscription::SubscriptionWorker;

/// A checkpoint is at the message before the unread one, so the lowest of them need not have the oldest unread message.
const CANDIDATES: usize = 8;
/// Well within the time that another broker allows for a report.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns `None` unless puts are rejected, and the oldest unread message on this broker is held back.
pub async fn problem(queue: &Queue, broker: &str) -> Option<TProblem> {
    if queue.lack_of_room().is_none() || !queue.record().0.retention.keep_unread {
        return None;
    }
    let mut oldest: Option<(MessageId, Vec<u8>, String, Arc<SubscriptionWorker>)> = None;
    for (subscriber, worker) in furthest_behind(queue) {
        let Some((id, key)) = timeout(READ_TIMEOUT, first_unread(queue, &worker)).await.ok()? else { continue };
        if oldest.as_ref().is_none_or(|oldest| id < oldest.0) {
            oldest = Some((id, key, subscriber, worker));
        }
    }
    let (id, key, subscriber, worker) = oldest?;
    let name = &queue.name;
    let partition = worker.partition();
    let summary = worker.summary(true);
    let (keys, advice) = if summary.keys.iter().any(|standing| standing.key == key && standing.held.is_some()) {
        (Some(vec![key]), "--key KEY` dead-letters the key's backlog".to_owned())
    } else {
        summary.obstacles.first().filter(|obstacle| obstacle.id == id)?;
        (None, format!("--partition {partition}` dead-letters it"))
    };
    let summary = format!("queue {name} has no room on {broker}, and --keep-unread keeps everything from message {id}");
    let detail =
        format!(" in partition {partition} on, which waits for subscriber {subscriber}; `skip {name} {subscriber} {advice}");
    Some(TProblem { keys, detail: Some(detail), ..Kind::Stuck.of_queue(name.as_str(), summary) })
}

/// The workers with unread messages that have the lowest checkpoints, each with its subscriber's name.
fn furthest_behind(queue: &Queue) -> Vec<(String, Arc<SubscriptionWorker>)> {
    let mut behind = Vec::new();
    for subscription in queue.subscriptions() {
        for worker in subscription.workers() {
            let checkpoint = worker.checkpoint().id;
            if queue.store.committed(worker.partition()).is_ok_and(|committed| committed.last > Some(checkpoint)) {
                behind.push((checkpoint, subscription.reporter().name.clone(), worker));
            }
        }
    }
    behind.sort_by_key(|(checkpoint, ..)| *checkpoint);
    behind.into_iter().take(CANDIDATES).map(|(_, subscriber, worker)| (subscriber, worker)).collect()
}

/// The id and the key of the oldest unfinished message.
async fn first_unread(queue: &Queue, worker: &SubscriptionWorker) -> Option<(MessageId, Vec<u8>)> {
    let from = worker.checkpoint().id.successor();
    let mut scanner = MessageScanner::new(Arc::clone(&queue.store), worker.partition(), worker.filter(), from, MessageId::MAX);
    let slice = scanner.next_message().await.ok()??;
    let message = slice.messages().next()?.ok()?;
    Some((message.id, message.header(KEY_HEADER).unwrap_or_default().to_vec()))
}
