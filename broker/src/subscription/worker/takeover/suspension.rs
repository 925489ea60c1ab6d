//! Compares a worker with the store, while the broker claims its partition again after a lost session.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::Node;
use hqueue_metadata::Checkpoint;
use tokio::time::timeout;

use crate::subscription::checkpoint::Checkpointed;
use crate::subscription::worker::progress::keeper::Keeper;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// The partition is offline during the check of a record, which may have to wait for a write from before the outage.
const RECORD_TIMEOUT: Duration = Duration::from_secs(4);

impl SubscriptionWorker {
    /// Whether a new worker at the stored checkpoint would certainly repeat nothing.
    pub fn is_replaceable(&self) -> bool {
        let Ok(_no_write) = self.write_lock().try_lock() else { return false };
        self.is_resting() && !self.checkpoint_state().is_urgent()
    }

    /// Whether this is the checkpoint that the worker loaded or wrote last. That includes a write whose reply was lost.
    pub fn is_own_checkpoint(&self, node: &Node) -> bool {
        let Ok(stored) = Checkpoint::from_payload(&node.payload, node.version) else { return false };
        let mut state = self.checkpoint_state();
        let is_foreign = state.observe(stored, drop);
        !is_foreign && !state.is_detached() && state.current().version == stored.version
    }

    /// The same for its record of waiting messages, if it has one. A record that cannot be read counts as changed.
    pub async fn is_record_unchanged(self: &Arc<Self>) -> bool {
        let Some(token) = self.token() else { return true };
        let check = async { Keeper::new(self).await.is_unchanged(token).await };
        timeout(RECORD_TIMEOUT, check).await == Ok(true)
    }
}
