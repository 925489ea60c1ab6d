//! The memory budgets that a broker gives to its store.

use hqueue_budget::Budget;

use crate::dedup::ReceiptMemory;

/// See [`MessageStore::use_budgets`](crate::store::MessageStore::use_budgets).
#[derive(Clone, Debug)]
pub struct StoreBudgets {
    pub(crate) receipts: ReceiptMemory,
    pub(crate) journals: Budget,
    pub(crate) compression: Budget,
    /// Those to which the broker charges the appends that wait. The store only reads them.
    pub puts: Vec<Budget>,
}

impl StoreBudgets {
    /// `keys` must track its tenants, so its share cannot be [`All`](hqueue_budget::Share::All).
    #[must_use]
    pub fn new(keys: Budget, producers: Budget, journals: Budget, compression: Budget) -> Self {
        Self { receipts: ReceiptMemory::new(keys, producers), journals, compression, puts: Vec::new() }
    }
}
