//! Wakes the supervisor of a running job when its call is interrupted or has become obsolete.
//!
//! The state is reviewed whenever its lock is released, so the code that changes it does not have to know who is waiting.

use std::collections::BTreeMap;
use std::task::Waker;

use hqueue_delivery::CallId;

/// What decides whether a call is obsolete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Obsolete {
    pub(super) is_closed: bool,
    pub(super) up_to: CallId,
}

#[derive(Debug, Default)]
pub(super) struct JobWakers {
    wakers: BTreeMap<CallId, Waker>,
    /// As the waiting jobs have seen it.
    seen: Option<Obsolete>,
}

impl JobWakers {
    pub(super) fn is_empty(&self) -> bool {
        self.wakers.is_empty()
    }

    /// The call has to be [removed](Self::remove) when it ends.
    pub(super) fn insert(&mut self, call: CallId, waker: &Waker, obsolete: Obsolete) {
        self.wake_all_if_changed(obsolete);
        self.wakers.insert(call, waker.clone());
    }

    pub(super) fn remove(&mut self, call: CallId) -> Option<Waker> {
        let waker = self.wakers.remove(&call)?;
        if self.wakers.is_empty() {
            // An emptied map keeps its root node, which would add up over idle partitions.
            self.wakers = BTreeMap::new();
        }
        Some(waker)
    }

    pub(super) fn wake(&mut self, call: CallId) {
        if let Some(waker) = self.remove(call) {
            waker.wake();
        }
    }

    pub(super) fn wake_all_if_changed(&mut self, obsolete: Obsolete) {
        if self.seen.replace(obsolete) != Some(obsolete) {
            std::mem::take(&mut self.wakers).into_values().for_each(Waker::wake);
        }
    }
}
