//! When messages of the memory store go.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;

use super::partition::{Partition, State};
use crate::expiry::GuardedTime;
use crate::store::MissingReason;

impl Partition {
    /// Removes or hides every block that is older than `ttl_ms` and not held. Returns the number of removed messages.
    pub(super) fn expire(&mut self, now: GuardedTime, ttl_ms: i64, held_from: MessageId) -> u64 {
        let cutoff_ms = now.cutoff_ms(ttl_ms);
        let is_expired = |arrival_ms: i64| arrival_ms < cutoff_ms;
        if !self.oldest_arrival_ms.is_some_and(is_expired) {
            return 0;
        }
        let (mut expired, mut oldest_ms) = (0, i64::MAX);
        for entry in &mut self.entries {
            let (State::Here(block) | State::Hidden(block)) = &entry.state else { continue };
            entry.state = if !is_expired(block.arrival_ms) || block.last >= held_from {
                oldest_ms = oldest_ms.min(block.arrival_ms);
                State::Here(Arc::clone(block))
            } else if now.may_delete(ttl_ms) {
                expired += u64::from(entry.count);
                State::Gone(MissingReason::Expired)
            } else {
                oldest_ms = i64::MIN;
                State::Hidden(Arc::clone(block))
            };
        }
        self.oldest_arrival_ms = Some(oldest_ms);
        expired
    }
}
