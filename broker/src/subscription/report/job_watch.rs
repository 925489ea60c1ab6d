//! Wakes the callers of `awaitJob` when something happens to their jobs.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::entry::What;

type Job = (i16, MessageId);

/// The watched jobs of one subscription.
#[derive(Debug, Default)]
pub struct WatchedJobs {
    /// Spares the other subscriptions the lock.
    has_any: AtomicBool,
    jobs: Mutex<BTreeMap<Job, watch::Sender<()>>>,
}

#[derive(Debug)]
pub struct JobWatch {
    all: Weak<WatchedJobs>,
    job: Job,
    changes: Option<watch::Receiver<()>>,
}

impl WatchedJobs {
    pub fn watch(self: &Arc<Self>, partition: i16, id: MessageId) -> JobWatch {
        let mut jobs = self.jobs.lock();
        let changes = jobs.entry((partition, id)).or_default().subscribe();
        self.has_any.store(true, SeqCst);
        JobWatch { all: Arc::downgrade(self), job: (partition, id), changes: Some(changes) }
    }

    /// The ids that an entry may concern, if any job is watched.
    #[inline]
    pub(super) fn span_of(&self, what: &What) -> Option<(MessageId, MessageId)> {
        match what {
            _ if !self.has_any.load(SeqCst) => None,
            What::Call(call) => Some((call.first, call.last)),
            What::Skipped { ids, .. } => Some((*ids.first()?.start(), *ids.last()?.end())),
            What::Buried { id, .. } => Some((*id, *id)),
            What::Moved { .. } | What::Missed { .. } | What::Topics { .. } => Some((MessageId::MIN, MessageId::MAX)),
        }
    }

    pub(super) fn wake(&self, partition: i16, (first, last): (MessageId, MessageId)) {
        for (_, sender) in self.jobs.lock().range((partition, first.min(last))..=(partition, last)) {
            sender.send_replace(());
        }
    }
}

impl JobWatch {
    /// Returns once there has been an event since the previous call, or the subscription has stopped.
    pub async fn changed(&mut self) {
        if let Some(changes) = &mut self.changes {
            let _ = changes.changed().await;
        }
    }
}

impl Drop for JobWatch {
    fn drop(&mut self) {
        self.changes = None;
        let Some(all) = self.all.upgrade() else { return };
        let mut jobs = all.jobs.lock();
        if jobs.get(&self.job).is_some_and(watch::Sender::is_closed) {
            jobs.remove(&self.job);
        }
        all.has_any.store(!jobs.is_empty(), SeqCst);
    }
}
