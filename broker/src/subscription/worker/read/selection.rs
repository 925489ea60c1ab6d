//! Stores with the checkpoint of a filtered worker that has fallen behind which of the next messages are its own. After a restart or a
//! failover, everything that had expired since its position would otherwise count as its loss.

use std::sync::Arc;

use hqueue_delivery::Position;
use hqueue_metadata::{Checkpoint, Selection};
use parking_lot::Mutex;

use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// A worker at a newer message is keeping up, and has nothing to store.
const BEHIND_MS: i64 = 1000;

/// The selection that goes with the next checkpoint. No other lock is taken under this one.
#[derive(Debug)]
pub struct StoredSelection(Mutex<Option<Arc<Selection>>>);

impl StoredSelection {
    pub fn new(selection: Option<Selection>) -> Self {
        Self(Mutex::new(selection.map(Arc::new)))
    }

    pub fn get(&self) -> Option<Arc<Selection>> {
        self.0.lock().clone()
    }

    /// What to store with this checkpoint. A selection that it has passed is dropped.
    pub fn to_store(&self, checkpoint: Checkpoint) -> Option<Selection> {
        let mut stored = self.0.lock();
        stored.take_if(|stored| checkpoint.number >= Some(stored.end()));
        stored.as_deref().cloned()
    }
}

/// `first_stored` is the running number of the first stored message after `read`. This neither wakes the worker nor
/// asks for a write. The watchdog or a shutdown stores the result.
pub fn renew(worker: &SubscriptionWorker, read: Position, first_stored: u64) {
    if worker.context.store.now().latest_ms.saturating_sub(read.id.timestamp) < BEHIND_MS {
        return;
    }
    let filter = worker.filter();
    let Some(next) = read.number.and_then(|number| worker.guide().selection(&filter, read.id.successor(), number)) else {
        return;
    };
    let mut stored = worker.selection.0.lock();
    let end = stored.as_ref().filter(|stored| stored.is_for(filter.fingerprint())).map(|stored| stored.end());
    let end = end.max(read.number).unwrap_or(0);
    // Renewing it only once that doubles its reach takes about two writes per TTL.
    if next.end().saturating_sub(end) <= end.saturating_sub(first_stored) {
        return;
    }
    *stored = Some(Arc::new(next));
    drop(stored);
    let mut checkpoint = worker.state.checkpoint();
    if end < first_stored { checkpoint.touch() } else { checkpoint.touch_lazily() }
}
