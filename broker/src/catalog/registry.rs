//! The queues known to this broker, by name.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{MetadataStore, QueueRecord, QueueState};
use hqueue_protocol::names::QueueName;
use parking_lot::RwLock;
use tokio::sync::Notify;
use tokio::sync::watch;

use super::Queue;
use super::letter_format::dead_letter_queue;
use super::losses::Losses;
use crate::memory::Footprint;
use crate::refusal::Refusal;

/// How long a request waits for a queue that is being opened.
const OPEN_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
struct Entry {
    queue: Option<Arc<Queue>>,
    /// Set until the first reconciliation pass has ended.
    opening: bool,
    record: Option<QueueRecord>,
    /// Why the last pass failed.
    error: Option<Refusal>,
}

/// A queue that exists in the metadata but is not open on this broker.
#[derive(Debug)]
pub struct Unavailable {
    pub name: String,
    /// `None` if it has not been read.
    pub record: Option<QueueRecord>,
    pub reason: Refusal,
}

/// Holds the open queues and signals the end of every reconciliation pass.
#[derive(Debug)]
pub struct QueueRegistry {
    pub footprint: Arc<Footprint>,
    pub losses: Losses,
    /// Notified when a dead-letter queue may have got pending letters.
    pub has_retries: Notify,
    metadata: MetadataStore,
    entries: RwLock<BTreeMap<String, Entry>>,
    changed: watch::Sender<()>,
}

impl QueueRegistry {
    pub fn new(metadata: MetadataStore, footprint: Arc<Footprint>) -> Self {
        Self {
            footprint,
            losses: Losses::default(),
            has_retries: Notify::new(),
            metadata,
            entries: RwLock::default(),
            changed: watch::Sender::default(),
        }
    }

    /// Returns the queue if it is ready for requests. Never waits.
    pub fn get(&self, name: &[u8]) -> Option<Arc<Queue>> {
        self.entries.read().get(std::str::from_utf8(name).ok()?).filter(|entry| !entry.opening)?.queue.clone()
    }

    /// Like [`get`](Self::get), but includes a queue whose partitions are still being claimed.
    pub fn get_opening(&self, name: &[u8]) -> Option<Arc<Queue>> {
        self.entries.read().get(std::str::from_utf8(name).ok()?)?.queue.clone()
    }

    /// Returns the queue, waiting for one that is being opened or that another broker has just created.
    pub async fn find(&self, name: &[u8]) -> Result<Arc<Queue>, Refusal> {
        self.find_within(name, OPEN_TIMEOUT).await
    }

    pub async fn find_within(&self, name: &[u8], timeout: Duration) -> Result<Arc<Queue>, Refusal> {
        let text = String::from_utf8_lossy(name);
        let outcome = || self.get(name).map(Ok).or_else(|| self.error(&text).map(Err));
        if let Some(outcome) = outcome() {
            return outcome;
        }
        let exists = QueueName::from_bytes(name).is_ok()
            && self.metadata.queue(&text).await?.is_some_and(|found| found.record.state != QueueState::Dropping);
        if !exists {
            return Err(Refusal::no_queue(&text));
        }
        self.wait_for(timeout, outcome).await.unwrap_or_else(|| Err(still_opening(&text)))
    }

    /// Checks that a partition exists, waiting for one that another broker has just added.
    pub async fn find_partition(&self, queue: &Queue, partition: i16) -> Result<(), Refusal> {
        if partition >= queue.partitions()
            && let Ok(Some(stored)) = self.metadata.queue(queue.name.as_str()).await
            && partition < stored.record.partitions
            && !self.wait_until(OPEN_TIMEOUT, || partition < queue.partitions()).await
        {
            return Err(Refusal::in_progress(format!("partition {partition} of queue {} is being added", queue.name)));
        }
        queue.check_partition(partition)
    }

    /// The open queues, sorted by name.
    pub fn queues(&self) -> Vec<Arc<Queue>> {
        self.entries.read().values().filter_map(|entry| entry.queue.clone()).collect()
    }

    /// Makes the counts of a queue's dead letters leave out those of earlier subscribers. After a failure, they stay as they were.
    pub async fn recount_letters(&self, queue: &Queue) {
        let Some(letters) = self.get(dead_letter_queue(queue.name.as_str()).as_bytes()).filter(|letters| letters.owns(0)) else {
            return;
        };
        let Some(index) = &letters.letters else { return };
        let names: Vec<String> = index.summaries().into_iter().map(|summary| summary.subscriber).collect();
        let recipients = names.iter().map(|name| (name.as_bytes(), queue.recipient(name))).collect();
        let _ = index.set_apart(&letters.store, recipients).await;
    }

    /// The queues that failed to open or are still being opened, sorted by name.
    pub fn unavailable(&self) -> Vec<Unavailable> {
        let describe = |(name, entry): (&String, &Entry)| {
            let reason = entry.error.clone().or_else(|| entry.opening.then(|| still_opening(name)))?;
            Some(Unavailable { name: name.clone(), record: entry.record.clone(), reason })
        };
        self.entries.read().iter().filter(|(_, entry)| entry.queue.is_none()).filter_map(describe).collect()
    }

    pub fn contains(&self, name: &str) -> bool {
        self.entries.read().contains_key(name)
    }

    pub fn is_opening(&self) -> bool {
        self.entries.read().values().any(|entry| entry.opening)
    }

    /// Why the queue's last reconciliation pass failed.
    pub fn error(&self, name: &str) -> Option<Refusal> {
        self.entries.read().get(name)?.error.clone()
    }

    /// Like [`error`](Self::error), but only if that pass tried to drop the queue.
    pub fn drop_error(&self, name: &str) -> Option<Refusal> {
        let entries = self.entries.read();
        let entry = entries.get(name)?;
        let is_dropping = entry.record.as_ref()?.state == QueueState::Dropping;
        entry.error.clone().filter(|_| is_dropping)
    }

    /// Evaluates `probe` now and after every change, until it returns a value or the timeout expires.
    pub async fn wait_for<T: Send>(&self, timeout: Duration, mut probe: impl FnMut() -> Option<T> + Send) -> Option<T> {
        let mut found = None;
        self.watch(timeout, &mut || probe().map(|value| found = Some(value)).is_some()).await;
        found
    }

    /// Like [`wait_for`](Self::wait_for). Returns false on timeout.
    pub async fn wait_until(&self, timeout: Duration, mut condition: impl FnMut() -> bool + Send) -> bool {
        self.watch(timeout, &mut condition).await
    }

    async fn watch(&self, timeout: Duration, condition: &mut (dyn FnMut() -> bool + Send)) -> bool {
        let mut changed = self.changed.subscribe();
        let wait = async {
            while !condition() {
                changed.changed().await.ok()?;
            }
            Some(())
        };
        tokio::time::timeout(timeout, wait).await.ok().flatten().is_some()
    }

    /// Wakes the waiters after a change outside the registry, such as a broker joining.
    pub fn notify(&self) {
        self.changed.send_replace(());
    }

    /// Announces that the reconciler is about to open a queue. An error from an earlier attempt on the same queue stays visible.
    pub fn begin_open(&self, name: &str, record: Option<QueueRecord>) {
        self.update(name, |entry| {
            let error = entry.error.take().filter(|_| entry.record == record);
            *entry = Entry { queue: None, opening: error.is_none(), record, error };
        });
    }

    /// Adds a queue. Requests see it once the current pass has ended.
    pub fn insert(&self, queue: &Arc<Queue>) {
        self.losses.forget(queue.name.as_str());
        self.update(queue.name.as_str(), |entry| {
            *entry = Entry { queue: Some(Arc::clone(queue)), opening: true, ..Entry::default() }
        });
        self.notify();
    }

    /// Notes the record of a queue that is not open, and forgets an error that belongs to another record.
    pub fn set_record(&self, name: &str, record: QueueRecord) {
        self.update(name, |entry| {
            entry.error.take_if(|_| entry.record.as_ref() != Some(&record));
            entry.record = Some(record);
        });
    }

    pub fn end_pass(&self, name: &str, error: Option<Refusal>) {
        self.update(name, |entry| (entry.opening, entry.error) = (false, error));
        self.notify();
    }

    pub fn remove(&self, name: &str) {
        self.entries.write().remove(name);
        self.notify();
    }

    fn update(&self, name: &str, change: impl FnOnce(&mut Entry)) {
        change(self.entries.write().entry(name.to_owned()).or_default());
    }
}

fn still_opening(name: &str) -> Refusal {
    Refusal::in_progress(format!("queue {name} is still being opened"))
}

#[cfg(test)]
mod tests {
    use hqueue_coordination::embedded::EmbeddedCoordinator;
    use hqueue_storage::disk::RealDisk;
    use serde_json::json;

    use super::*;
    use crate::memory::{Budget, Share};

    fn record(state: QueueState) -> QueueRecord {
        let uid = uuid::Uuid::nil();
        let fields = json!({"uid": uid, "partitions": 1, "ttl_seconds": 60, "configuration": {}, "state": state, "created": 0});
        serde_json::from_value(fields).unwrap()
    }

    #[tokio::test]
    async fn a_failure_to_open_is_never_taken_for_a_failure_to_drop() {
        let folder = tempfile::tempdir().unwrap();
        let metadata = MetadataStore::new(Arc::new(EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap()));
        let registry = QueueRegistry::new(metadata, Footprint::new(Budget::new(usize::MAX, Share::All)));

        registry.begin_open("q", Some(record(QueueState::Disabled)));
        registry.end_pass("q", Some(Refusal::failed("the table is missing")));
        assert_eq!(registry.drop_error("q"), None);

        registry.set_record("q", record(QueueState::Dropping));
        assert_eq!(registry.drop_error("q"), None);

        let refusal = Refusal::failed("the table cannot be deleted");
        registry.end_pass("q", Some(refusal.clone()));
        assert_eq!(registry.drop_error("q"), Some(refusal));
    }
}
