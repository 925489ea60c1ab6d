//! What the broker reports for a queue's size limit. Enforcing the limit is up to the backend.

use std::collections::HashMap;

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;

use crate::live_spec::LiveSpec;
use crate::store::SizeLimit;

/// One write takes at most this fraction of the limit, so that a burst does not need room for all of it at once.
const CALL_FRACTION: u64 = 4;

#[derive(Debug, Default)]
pub struct LimitInputs {
    /// This broker's partitions, and all of them.
    share: Mutex<Option<(i16, i16)>>,
    needed: Mutex<HashMap<i16, MessageId>>,
}

impl LimitInputs {
    /// The queue's limit, reduced to this broker's share.
    pub fn share_of(&self, spec: &LiveSpec) -> Option<SizeLimit> {
        let limit = spec.limit()?;
        Some(self.share.lock().map_or(limit, |(here, all)| SizeLimit { max_bytes: limit.share(here, all), ..limit }))
    }

    /// The first id that a subscriber still needs.
    pub fn needed_from(&self, partition: i16) -> MessageId {
        self.needed.lock().get(&partition).copied().unwrap_or(MessageId::MIN)
    }

    pub(super) fn set_share(&self, here: i16, all: i16) {
        *self.share.lock() = Some((here, all));
    }

    pub(super) fn keep_from(&self, partition: i16, from: MessageId) {
        self.needed.lock().insert(partition, from);
    }

    pub(super) fn bytes_per_call(&self, spec: &LiveSpec) -> usize {
        self.share_of(spec).and_then(|limit| usize::try_from(limit.max_bytes / CALL_FRACTION).ok()).unwrap_or(usize::MAX)
    }
}
