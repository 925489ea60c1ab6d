//! Bounds the memory of receipt tables.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use hqueue_budget::{Budget, Reservation, Share, Tenant};

/// The memory of one entry, including its part of a half-full tree.
const KEY_BYTES: usize = 160;
const PRODUCER_BYTES: usize = 500;

/// What the receipt tables of a store share. Stored receipts are always loaded, even beyond these budgets.
#[derive(Clone, Debug)]
pub(crate) struct ReceiptMemory {
    keys: Budget,
    producers: Budget,
}

impl Default for ReceiptMemory {
    /// Without a limit, for the tables outside a broker.
    fn default() -> Self {
        Self::new(Budget::new(usize::MAX, Share::ThreeQuarters), Budget::new(usize::MAX, Share::All))
    }
}

impl ReceiptMemory {
    pub(crate) const fn new(keys: Budget, producers: Budget) -> Self {
        Self { keys, producers }
    }

    pub(super) fn for_keys(&self) -> Account {
        Account::new(&self.keys, KEY_BYTES)
    }

    pub(super) fn for_producers(&self) -> Account {
        Account::new(&self.producers, PRODUCER_BYTES)
    }
}

/// One table's part of a budget.
#[derive(Debug)]
pub(super) struct Account {
    entry_bytes: usize,
    entries: usize,
    /// The entries of each client that has any.
    clients: BTreeMap<NonZeroU32, Reservation>,
    /// The number of those entries.
    attributed: usize,
    /// The other entries, and who is charged for them.
    rest: Reservation,
    rest_client: Option<NonZeroU32>,
}

impl Account {
    fn new(budget: &Budget, entry_bytes: usize) -> Self {
        let rest = budget.count(Tenant::BROKER, 0);
        Self { entry_bytes, entries: 0, clients: BTreeMap::new(), attributed: 0, rest, rest_client: None }
    }

    /// Sets the number of entries. Call this after [`transfer`](Self::transfer).
    pub(super) fn set(&mut self, entries: usize) {
        self.entries = entries;
        self.rest.set(entries.saturating_sub(self.attributed) * self.entry_bytes);
    }

    /// Entries that were recovered or forwarded have no client. They are charged to the one that last used the table.
    pub(super) fn charge_rest_to(&mut self, client: NonZeroU32) {
        if self.rest_client.replace(client) != Some(client) {
            self.rest = self.rest.budget().count(Tenant::of(client), 0);
            self.set(self.entries);
        }
    }

    /// Records that one of the entries now belongs to another client. `None` is also used for an entry that comes or goes.
    pub(super) fn transfer(&mut self, from: Option<NonZeroU32>, to: Option<NonZeroU32>) {
        if from == to {
            return;
        }
        if let Some(client) = from
            && let Some(held) = self.clients.get_mut(&client)
        {
            self.attributed -= 1;
            held.set(held.size() - self.entry_bytes);
            if held.size() == 0 {
                self.clients.remove(&client);
            }
        }
        if let Some(client) = to {
            let held = self.clients.entry(client).or_insert_with(|| self.rest.budget().count(Tenant::of(client), 0));
            self.attributed += 1;
            held.set(held.size() + self.entry_bytes);
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.leaves_room(self.entries)
    }

    /// Counts the client's entries in all tables.
    pub(super) fn has_room_for(&self, client: NonZeroU32) -> bool {
        self.leaves_room(self.rest.budget().held_by(Tenant::of(client)) / self.entry_bytes)
    }

    /// A table or a client may hold three times what it leaves free, so it cannot take the room of the others.
    fn leaves_room(&self, entries: usize) -> bool {
        let budget = self.rest.budget();
        entries / 3 < budget.capacity().saturating_sub(budget.used()) / self.entry_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_table_leaves_room_for_the_next() {
        let budget = Budget::new(1600 * KEY_BYTES, Share::ThreeQuarters);
        let accounts = [(); 3].map(|()| {
            let mut account = Account::new(&budget, KEY_BYTES);
            while account.has_room() {
                account.set(account.entries + 1);
            }
            account
        });
        assert_eq!(accounts.each_ref().map(|account| account.entries), [1200, 300, 75]);
        drop(accounts);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_client_with_many_tables_leaves_room_for_the_next() {
        let budget = Budget::new(1600 * KEY_BYTES, Share::ThreeQuarters);
        let fill = |client| {
            let (mut account, client) = (Account::new(&budget, KEY_BYTES), NonZeroU32::new(client).unwrap());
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
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn recovered_entries_count_for_the_last_client_of_their_table() {
        let budget = Budget::new(1600 * KEY_BYTES, Share::ThreeQuarters);
        let (mut account, [first, second]) = (Account::new(&budget, KEY_BYTES), [1, 2].map(|id| NonZeroU32::new(id).unwrap()));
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
        assert_eq!(budget.used(), 0);
    }
}
