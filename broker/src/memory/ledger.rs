//! One budget for each row of the plan.

use std::sync::Arc;
use std::time::Duration;

use hqueue_budget::{Budget, SharedMemory};

use super::plan::MemoryPlan;
use super::table::{Row, SMALL_LANE, Use};

/// Clones refer to the same budgets.
#[derive(Clone, Debug)]
pub struct Ledger {
    pub(super) shared: Arc<SharedMemory>,
    budgets: Vec<Budget>,
}

impl Ledger {
    pub fn new(plan: &MemoryPlan) -> Self {
        Self::sharing(plan, SharedMemory::new(plan.shared(), plan.evictable()))
    }

    /// For a part of the broker that runs alone. Every budget can reach the maximum that it has under `limit`.
    pub fn standalone(limit: usize) -> Self {
        Self::sharing(&MemoryPlan::unchecked(limit), SharedMemory::new(usize::MAX, 0))
    }

    fn sharing(plan: &MemoryPlan, shared: Arc<SharedMemory>) -> Self {
        let of_row = |row: Row| {
            // A cache does not borrow, because it has to give way to those who do.
            let own = if row.is_cache() { plan.max_of(row) } else { plan.guarantee_of(row) };
            Budget::borrowing(own, plan.max_of(row), row.share, Arc::clone(&shared))
        };
        let budget = |of: &Use| match of.row().passing {
            Some(max_request) => of_row(of.row()).with_small_lane(of_row(SMALL_LANE), max_request),
            None => of_row(of.row()),
        };
        Self { budgets: Use::ALL.iter().map(budget).collect(), shared }
    }

    /// The names of the budgets in which a request has been waiting for this long.
    pub fn waited_for(&self, time: Duration) -> Vec<&'static str> {
        let is_late = |of: &&Use| self.budget(**of).waiting_since().is_some_and(|since| since.elapsed() >= time);
        Use::ALL.iter().filter(is_late).map(|of| of.name()).collect()
    }

    #[expect(clippy::indexing_slicing, reason = "there is a budget for every variant")]
    pub fn budget(&self, of: Use) -> Budget {
        self.budgets[of as usize].clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::{DEFAULT_TAIL_CACHE, Tenant};

    #[test]
    fn budgets_and_caches_stay_within_the_limit_whichever_fills_first() {
        let plan = MemoryPlan::new(Some(128 << 20), None, DEFAULT_TAIL_CACHE);
        let (caches, mut others): (Vec<Use>, Vec<Use>) = Use::ALL.iter().partition(|of| of.row().is_cache());
        let cache_bytes: usize = caches.iter().map(|of| plan.max(*of)).sum();
        for _ in 0..others.len() {
            others.rotate_left(1);
            let (ledger, mut held) = (Ledger::new(&plan), Vec::new());
            for of in &others {
                let budget = ledger.budget(*of);
                held.extend((0..).map_while(|client| budget.try_fit(Tenant::of(client), 256 << 10).ok()));
                assert!(budget.used() >= plan.guarantee_of(of.row()), "{of:?}");
                let cached = cache_bytes / 100 * usize::from(ledger.shared.cache_percent());
                // The caches shrink in steps of one percent.
                assert!(held.len() * (256 << 10) + cached <= plan.limit + cache_bytes / 100, "{of:?}");
            }
        }
    }
}
