//! Adds failures that were stored outside the history.

use hqueue_protocol::id::MessageId;
use uuid::Uuid;

use super::journal::Journal;
use super::keys::SubscriberId;
use super::lookup::StoredPast;
use super::rows::{Noted, rows_of};
use crate::refusal::Refusal;
use crate::subscription::report::attempt::Attempt;
use crate::subscription::report::call::Call;
use crate::subscription::report::entry::{LogEntry, ORDERS_PER_MS, What};
use crate::time::Moment;

impl Journal {
    /// Returns once they are stored. Repeating it adds nothing.
    pub async fn import(&self, subscriber: SubscriberId, failures: &[Attempt]) -> Result<(), Refusal> {
        let mut batch = Vec::new();
        for failure in failures {
            let partition = failure.partition;
            let mut past = StoredPast::new(self, partition, failure.first.into(), Some(subscriber));
            past.read_cell().await?;
            let is_same = |entry: &&LogEntry| entry.to_attempt(partition).is_some_and(|its| its.cursor() == failure.cursor());
            let known = past.of(subscriber).iter().filter(is_same).max_by_key(|entry| entry.what.heap_bytes());
            // Entries with the same order count as one call.
            let mut entry = known.cloned().unwrap_or_else(|| entry_of(failure));
            if let What::Call(call) = &mut entry.what {
                call.result.set_error(failure.error.clone());
                call.trace.clone_from(&failure.trace);
            }
            if known.is_none_or(|known| known.what.heap_bytes() < entry.what.heap_bytes()) {
                batch.push(Noted { partition, subscriber, entry });
            }
        }
        Ok(self.write(&rows_of(&batch, Uuid::new_v4().as_u64_pair().1)).await?)
    }
}

/// It names only the call's first message, because the others are not known exactly.
fn entry_of(failure: &Attempt) -> LogEntry {
    let first = MessageId::from(failure.first);
    let call = Call { ids: [first..=first].into(), ..Call::from_failure(failure.clone()) };
    LogEntry { at: Moment(failure.ended_ms), order: failure.ended_ms.saturating_mul(ORDERS_PER_MS), what: What::Call(call) }
}
