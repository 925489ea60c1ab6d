//! One budget for each row of the plan.

use std::sync::Arc;
use std::time::Duration;

use super::budget::Budget;
use super::plan::{MemoryPlan, Use};
use super::shared::SharedMemory;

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
        let budget = |of: &Use| {
            // A cache does not borrow, because it has to give way to those who do.
            let own = if of.is_cache() { plan.max(*of) } else { plan.guaranteed(*of) };
            Budget::borrowing(own, plan.max(*of), of.row().share, Arc::clone(&shared))
        };
        Self { budgets: Use::ALL.iter().map(budget).collect(), shared }
    }

    /// The names of the budgets in which a request has been waiting for this long.
    pub fn waited_for(&self, time: Duration) -> Vec<&'static str> {
        let is_late = |of: &&Use| self.budget(**of).waiting_since().is_some_and(|since| since.elapsed() >= time);
        Use::ALL.iter().filter(is_late).map(|of| of.row().name).collect()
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
        let (caches, mut others): (Vec<Use>, Vec<Use>) = Use::ALL.iter().partition(|of| of.is_cache());
        let cache_bytes: usize = caches.iter().map(|of| plan.max(*of)).sum();
        for _ in 0..others.len() {
            others.rotate_left(1);
            let (ledger, mut held) = (Ledger::new(&plan), Vec::new());
            for of in &others {
                let budget = ledger.budget(*of);
                held.extend((0..).map_while(|client| budget.try_fit(Tenant::of(client), 256 << 10).ok()));
                assert!(budget.used() >= plan.guaranteed(*of), "{of:?}");
                let cached = cache_bytes / 100 * usize::from(ledger.shared.cache_percent());
                // The caches shrink in steps of one percent.
                assert!(held.len() * (256 << 10) + cached <= plan.limit + cache_bytes / 100, "{of:?}");
            }
        }
    }
}
