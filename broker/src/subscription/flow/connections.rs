//! Limits an endpoint's connections by their memory.

use std::sync::Arc;

use crate::memory::{DeliveryBudget, Reservation, Tenant};

/// The first connection is always allowed. The others together may take no more than they leave free.
#[derive(Debug)]
pub struct ConnectionAccount {
    budget: Arc<DeliveryBudget>,
    connection_bytes: usize,
    /// The bytes of the first connection, and of the others.
    first: Reservation,
    held: Reservation,
}

impl ConnectionAccount {
    pub fn new(budget: Arc<DeliveryBudget>, connection_bytes: usize) -> Self {
        let first = budget.first_connections.count(Tenant::BROKER, 0);
        let held = budget.connections.count(Tenant::BROKER, 0);
        Self { budget, connection_bytes, first, held }
    }

    /// How many connections may be open. It falls below their number when other endpoints open some.
    pub fn limit(&self) -> u32 {
        Self::limit_within(self.held.left_of(self.budget.connections.capacity()), self.connection_bytes)
    }

    /// The limit of an endpoint to which the others leave `free_bytes`.
    pub fn limit_within(free_bytes: usize, connection_bytes: usize) -> u32 {
        u32::try_from(1 + free_bytes / 2 / connection_bytes).unwrap_or(u32::MAX)
    }

    /// Whether the connections of all endpoints leave the memory to keep one open between calls.
    pub fn may_idle(&self) -> bool {
        self.budget.first_connections.used() <= self.budget.first_connections.capacity()
    }

    /// Whether one may stay open without being used. Half of the memory is kept for endpoints that are in use.
    pub fn may_stay(&self) -> bool {
        self.budget.first_connections.used() <= self.budget.first_connections.capacity() / 2
    }

    pub fn set_open(&mut self, connections: u32) {
        self.first.set(connections.min(1) as usize * self.connection_bytes);
        self.held.set(connections.saturating_sub(1) as usize * self.connection_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_converge_on_equal_shares_and_keep_one_connection() {
        for (endpoints, expected) in [(1, 65..=65), (3, 32..=34), (500, 1..=2)] {
            let budget = DeliveryBudget::new(32 << 20);
            let mut accounts: Vec<_> = (0..endpoints).map(|_| ConnectionAccount::new(Arc::clone(&budget), 32 << 10)).collect();
            for _ in 0..100 {
                for account in &mut accounts {
                    account.set_open(account.limit());
                }
                assert!(budget.used() <= 4 << 20);
            }
            assert!(accounts.iter().all(|account| expected.contains(&account.limit())), "{endpoints} endpoints");
            drop(accounts);
            assert_eq!((budget.used(), budget.first_connections.used()), (0, 0));
        }
    }
}
