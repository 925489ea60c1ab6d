//! What a connection holds of the memory that all connections of a server share.

use hqueue_budget::{Budget, Reservation, Tenant};

/// Bytes that each connection may hold without asking: small calls go on when large ones have used the bound up.
pub const FREE_BYTES: usize = 16 << 10;

/// The buffers of one connection, returned on drop.
#[derive(Debug)]
pub(super) struct Buffers(Reservation);

impl Buffers {
    pub(super) fn new(budget: &Budget) -> Self {
        Self(budget.count(Tenant::BROKER, 0))
    }

    /// Records that the connection now holds `bytes`. Returns false, changing nothing, if that exceeds the budget.
    pub(super) fn hold(&mut self, bytes: usize) -> bool {
        self.0.try_set(bytes.saturating_sub(FREE_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use hqueue_budget::Share;

    use super::*;

    #[test]
    fn what_is_beyond_the_bound_is_refused_and_given_back_at_the_end() {
        let budget = Budget::new(1000, Share::All);
        let mut one = Buffers::new(&budget);
        let mut two = Buffers::new(&budget);
        assert!(one.hold(FREE_BYTES + 700));
        assert!(two.hold(FREE_BYTES));
        assert!(!two.hold(FREE_BYTES + 301));
        assert!(two.hold(FREE_BYTES + 300));
        assert_eq!(budget.used(), 1000);
        assert!(one.hold(FREE_BYTES + 10));
        assert_eq!(budget.used(), 310);
        drop(one);
        drop(two);
        assert_eq!(budget.used(), 0);
    }
}
