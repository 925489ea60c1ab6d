//! The broker-wide limit on delayed messages that are in memory while they are released.

use std::sync::Arc;

use hqueue_budget::{Budget, Reservation, Tenant};

use super::ledger::Ledger;
use super::table::Use;

/// A release holds its messages twice: as they were read, and as the batch that is appended.
const COPIES: usize = 2;

#[derive(Debug)]
pub struct ReleaseBudget(Budget);

impl ReleaseBudget {
    #[cfg(test)]
    pub fn new(bytes: usize) -> Arc<Self> {
        Self::within(&Ledger::standalone(32 * bytes))
    }

    pub(super) fn within(ledger: &Ledger) -> Arc<Self> {
        Arc::new(Self(ledger.budget(Use::Releases)))
    }

    /// Waits for the memory to release messages of this size. A release that exceeds the budget runs alone.
    pub async fn reserve(&self, queue: &str, bytes: usize) -> Reservation {
        self.0.reserve(Tenant::of(queue), bytes * COPIES).await
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_burst_of_large_releases_does_not_hold_back_another_queue() {
        let budget = ReleaseBudget::new(4 * MIB);
        let held = budget.reserve("busy", 4 * MIB).now_or_never().unwrap();
        let mut waiting: Vec<_> =
            ["busy"; 10].into_iter().chain(["large"]).map(|queue| Box::pin(budget.reserve(queue, 4 * MIB))).collect();
        assert!(waiting.iter_mut().all(|release| release.now_or_never().is_none()));
        assert!(budget.reserve("small", 1000).now_or_never().is_some());
        drop(held);
        let served: Vec<_> = (0..waiting.len()).filter(|n| (&mut waiting[*n]).now_or_never().is_some()).collect();
        assert_eq!(served, [0, 10]);
    }
}
