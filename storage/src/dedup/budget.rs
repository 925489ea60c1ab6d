//! Bounds the memory of all receipt tables of the process together.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The memory of one entry, including its part of a half-full tree.
const KEY_BYTES: usize = 160;
const PRODUCER_BYTES: usize = 500;

pub(super) static KEYS: Budget = Budget::new();
pub(super) static PRODUCERS: Budget = Budget::new();

/// Limits the memory of idempotency keys in this process to `bytes`, and that of producers' sequence numbers to a quarter as much.
/// There is no limit by default. Stored receipts are always loaded, even beyond it.
pub fn limit_memory(bytes: usize) {
    KEYS.limit.store(bytes / KEY_BYTES, Relaxed);
    PRODUCERS.limit.store(bytes / 4 / PRODUCER_BYTES, Relaxed);
}

/// The estimated memory of all receipt tables in this process, in bytes.
#[must_use]
pub fn memory_used() -> usize {
    KEYS.used.load(Relaxed) * KEY_BYTES + PRODUCERS.used.load(Relaxed) * PRODUCER_BYTES
}

/// Counts entries.
#[derive(Debug)]
pub(super) struct Budget {
    limit: AtomicUsize,
    used: AtomicUsize,
}

impl Budget {
    const fn new() -> Self {
        Self { limit: AtomicUsize::new(usize::MAX), used: AtomicUsize::new(0) }
    }
}

/// One table's part of a budget.
#[derive(Debug)]
pub(super) struct Account {
    budget: &'static Budget,
    entries: usize,
}

impl Account {
    pub(super) const fn new(budget: &'static Budget) -> Self {
        Self { budget, entries: 0 }
    }

    pub(super) fn set(&mut self, entries: usize) {
        if entries != self.entries {
            self.budget.used.fetch_add(entries.wrapping_sub(std::mem::replace(&mut self.entries, entries)), Relaxed);
        }
    }

    /// A table may hold three times what it leaves free, so a busy queue cannot take the room of the others.
    pub(super) fn has_room(&self) -> bool {
        self.entries / 3 < self.budget.limit.load(Relaxed).saturating_sub(self.budget.used.load(Relaxed))
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_table_leaves_room_for_the_next() {
        static BUDGET: Budget = Budget { limit: AtomicUsize::new(1600), used: AtomicUsize::new(0) };
        let accounts = [(); 3].map(|()| {
            let mut account = Account::new(&BUDGET);
            while account.has_room() {
                account.set(account.entries + 1);
            }
            account
        });
        assert_eq!(accounts.each_ref().map(|account| account.entries), [1200, 300, 75]);
        drop(accounts);
        assert_eq!(BUDGET.used.load(Relaxed), 0);
    }
}
