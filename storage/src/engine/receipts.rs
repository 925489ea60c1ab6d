//! The receipt tables of all queues.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::dedup::{ReceiptMemory, ReceiptTable};
use crate::expiry::GuardedTime;

const SWEEP_MS: u64 = 1000;

/// A table frees its expired receipts during its own queue's puts. Without this, an idle queue would keep their memory from the others.
#[derive(Debug, Default)]
pub(super) struct ReceiptTables(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    tables: Vec<Weak<Mutex<ReceiptTable>>>,
    memory: ReceiptMemory,
    swept_ms: i64,
}

impl ReceiptTables {
    pub(super) fn use_memory(&self, memory: ReceiptMemory) {
        self.0.lock().memory = memory;
    }

    pub(super) fn add(&self) -> Arc<Mutex<ReceiptTable>> {
        let State { tables, memory, .. } = &mut *self.0.lock();
        let table = Arc::new(Mutex::new(ReceiptTable::within(memory)));
        if tables.len() == tables.capacity() {
            tables.retain(|table| table.strong_count() > 0);
        }
        tables.push(Arc::downgrade(&table));
        table
    }

    /// Frees expired receipts, unless that was done recently. The caller must not have locked a table.
    pub(super) fn sweep(&self, now: &GuardedTime) {
        let mut state = self.0.lock();
        if now.earliest_ms.abs_diff(state.swept_ms) >= SWEEP_MS {
            state.swept_ms = now.earliest_ms;
            state.tables.iter().filter_map(Weak::upgrade).for_each(|table| table.lock().sweep_at(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::*;
    use crate::dedup::Tag;

    #[test]
    fn an_idle_table_loses_only_its_expired_receipts() {
        let tables = ReceiptTables::default();
        let idle = tables.add();
        for (hash, window_ms) in [(1, 10_000), (2, 30_000)] {
            idle.lock().insert(Tag::key(hash, 0, window_ms).receipt(0, MessageId::MIN, 1, 0));
        }
        (0..100).for_each(|_| drop(tables.add()));
        tables.sweep(&GuardedTime::exact(20_000));
        assert_eq!(idle.lock().iter().map(|receipt| receipt.expires_ms).collect::<Vec<_>>(), [30_000]);
        assert!(tables.0.lock().tables.len() < 10);
    }
}
