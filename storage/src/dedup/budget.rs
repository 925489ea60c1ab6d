//! Bounds the memory of all receipt tables of the process together.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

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
    clients: Mutex<ByClient>,
}

impl Budget {
    const fn new() -> Self {
        Self { limit: AtomicUsize::new(usize::MAX), used: AtomicUsize::new(0), clients: Mutex::new(ByClient(BTreeMap::new())) }
    }

    /// A table or a client may hold three times what it leaves free, so it cannot take the room of the others.
    fn has_room(&self, held: usize) -> bool {
        held / 3 < self.limit.load(Relaxed).saturating_sub(self.used.load(Relaxed))
    }
}

/// The entries of each client that has any.
#[derive(Debug)]
struct ByClient(BTreeMap<NonZeroU32, usize>);

impl ByClient {
    fn add(&mut self, client: NonZeroU32, entries: usize) {
        *self.0.entry(client).or_default() += entries;
    }

    fn remove(&mut self, client: NonZeroU32, entries: usize) {
        match self.0.get_mut(&client) {
            Some(held) if *held > entries => *held -= entries,
            _ => _ = self.0.remove(&client),
        }
    }
}

/// One table's part of a budget.
#[derive(Debug)]
pub(super) struct Account {
    budget: &'static Budget,
    entries: usize,
    clients: ByClient,
    /// The sum of `clients`.
    attributed: usize,
    /// Who is charged for the other entries, and for how many.
    rest: Option<(NonZeroU32, usize)>,
}

impl Account {
    pub(super) const fn new(budget: &'static Budget) -> Self {
        Self { budget, entries: 0, clients: ByClient(BTreeMap::new()), attributed: 0, rest: None }
    }

    pub(super) fn set(&mut self, entries: usize) {
        if entries != self.entries {
            self.budget.used.fetch_add(entries.wrapping_sub(std::mem::replace(&mut self.entries, entries)), Relaxed);
        }
        if let Some((client, _)) = self.rest {
            self.charge_rest_to(client);
        }
    }

    /// Entries that were recovered or forwarded have no client. They are charged to the one that last used the table.
    pub(super) fn charge_rest_to(&mut self, client: NonZeroU32) {
        let rest = (client, self.entries.saturating_sub(self.attributed));
        let former = self.rest.replace(rest);
        if former != Some(rest) {
            let mut clients = self.budget.clients.lock();
            former.into_iter().for_each(|(client, entries)| clients.remove(client, entries));
            if rest.1 > 0 {
                clients.add(client, rest.1);
            }
        }
    }

    /// Records that one of the entries now belongs to another client. `None` is also used for an entry that comes or goes.
    pub(super) fn transfer(&mut self, from: Option<NonZeroU32>, to: Option<NonZeroU32>) {
        if from != to {
            self.attributed = (self.attributed + usize::from(to.is_some())).saturating_sub(from.is_some().into());
            for clients in [&mut self.clients, &mut *self.budget.clients.lock()] {
                from.into_iter().for_each(|client| clients.remove(client, 1));
                to.into_iter().for_each(|client| clients.add(client, 1));
            }
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.budget.has_room(self.entries)
    }

    /// Counts the client's entries in all tables.
    pub(super) fn has_room_for(&self, client: NonZeroU32) -> bool {
        self.budget.has_room(self.budget.clients.lock().0.get(&client).copied().unwrap_or(0))
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set(0);
        self.clients.0.iter().for_each(|(client, entries)| self.budget.clients.lock().remove(*client, *entries));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_table_leaves_room_for_the_next() {
        static BUDGET: Budget = Budget::new();
        BUDGET.limit.store(1600, Relaxed);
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

    #[test]
    fn a_client_with_many_tables_leaves_room_for_the_next() {
        static BUDGET: Budget = Budget::new();
        BUDGET.limit.store(1600, Relaxed);
        let fill = |client| {
            let (mut account, client) = (Account::new(&BUDGET), NonZeroU32::new(client).unwrap());
            while account.has_room() && account.has_room_for(client) {
                account.transfer(None, Some(client));
                account.set(account.entries + 1);
            }
            account
        };
        let mut accounts = [1, 1, 1, 2].map(fill);
        assert_eq!(accounts.each_ref().map(|account| account.entries), [1200, 0, 0, 300]);
        (0..1200).for_each(|_| accounts[0].transfer(NonZeroU32::new(1), None));
        assert!(accounts[1].has_room_for(NonZeroU32::MIN));
        drop(accounts);
        assert!(BUDGET.clients.lock().0.is_empty());
    }

    #[test]
    fn recovered_entries_count_for_the_last_client_of_their_table() {
        static BUDGET: Budget = Budget::new();
        BUDGET.limit.store(1600, Relaxed);
        let (mut account, [first, second]) = (Account::new(&BUDGET), [1, 2].map(|id| NonZeroU32::new(id).unwrap()));
        let rooms = |account: &Account| [first, second].map(|client| account.has_room_for(client));
        account.set(1200);
        assert_eq!(rooms(&account), [true, true]);
        account.charge_rest_to(first);
        assert_eq!(rooms(&account), [false, true]);
        account.charge_rest_to(second);
        assert_eq!(rooms(&account), [true, false]);
        account.set(1100);
        assert_eq!(rooms(&account), [true, true]);
        drop(account);
        assert!(BUDGET.clients.lock().0.is_empty());
    }
}
