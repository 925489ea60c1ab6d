//! The subscribers that need the attention of the tasks behind the `notify` option.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Names a subscriber within the broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SubscriberKey {
    pub queue: Arc<str>,
    pub subscriber: Arc<str>,
}

#[derive(Debug, Default)]
pub struct Watchlists {
    /// Those for which an outage may have to be begun, announced or ended.
    pub troubled: Watchlist,
    /// Those whose record has unsent events.
    pub unsent: Watchlist,
}

/// It is a set, so the number of subscribers bounds it. One task takes from it.
#[derive(Debug, Default)]
pub struct Watchlist {
    keys: Mutex<BTreeSet<SubscriberKey>>,
    added: Notify,
}

impl Watchlist {
    pub(super) fn add(&self, key: &SubscriberKey) {
        if self.keys.lock().insert(key.clone()) {
            self.added.notify_one();
        }
    }

    pub fn take(&self) -> BTreeSet<SubscriberKey> {
        std::mem::take(&mut self.keys.lock())
    }

    /// Waits until it is not empty. This is cancel safe.
    pub async fn filled(&self) {
        while self.keys.lock().is_empty() {
            self.added.notified().await;
        }
    }
}
