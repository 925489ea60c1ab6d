//! The broker's memory limit: how it is found, how it is divided, and the budgets that enforce it.
//!
//! `table` lists all uses, and the crate `hqueue-budget` has the rules that they share. The other modules say what each kind of work
//! reserves, and what a client is told when there is no room.

mod deliveries;
mod footprint;
mod ledger;
pub mod limit;
mod plan;
mod puts;
mod releases;
mod replies;
mod retained;
mod system;
mod table;

use std::sync::Arc;

pub use hqueue_budget::{Budget, Reservation, Share, Tenant};
use hqueue_protocol::server::RequestThrottle;
use hqueue_storage::admin::StoreAdmin;
use hqueue_storage::budgets::StoreBudgets;

pub use self::deliveries::{CacheAccount, DeliveryBudget, TransitPermit, TransitTurn};
pub use self::footprint::{Charge, Footprint, Size};
pub use self::ledger::Ledger;
pub use self::plan::{DEFAULT_TAIL_CACHE, MIN_MEMORY_LIMIT, MemoryPlan};
pub use self::puts::{Awaited, PutBudget};
pub use self::releases::ReleaseBudget;
pub use self::replies::{ReplyBudget, ReplyMemory};
pub use self::retained::{ConsumerMemory, Retained};
pub use self::system::thread_limit;
pub use self::table::{Use, cost};

/// The limit that applies to a broker with these settings, in bytes.
pub fn effective_limit(limit: Option<usize>, tail_cache_bytes: usize) -> usize {
    MemoryPlan::new(limit, system::available(), tail_cache_bytes).limit
}

/// The budgets of one broker. The store bounds its caches itself, with sizes from the plan.
#[derive(Debug)]
pub struct MemoryBudgets {
    pub max_message_bytes: usize,
    pub plan: MemoryPlan,
    pub requests: Arc<RequestThrottle>,
    pub replies: Arc<ReplyBudget>,
    pub retained: Arc<Retained>,
    pub deliveries: Arc<DeliveryBudget>,
    pub footprint: Arc<Footprint>,
    pub releases: Arc<ReleaseBudget>,
    pub ledger: Ledger,
}

/// The state of one budget, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// The label under which the metrics add it up.
    pub pool: &'static str,
    pub used: usize,
    pub capacity: usize,
}

impl MemoryBudgets {
    pub fn new(limit: Option<usize>, tail_cache_bytes: usize, max_message_bytes: usize) -> Self {
        let available = system::available();
        let plan = MemoryPlan::new(limit, available, tail_cache_bytes);
        tracing::info!(limit = plan.limit, tail_cache = plan.tail_cache, available, "memory");
        if available.is_some_and(|available| available < plan.limit) {
            tracing::warn!("the memory limit is higher than the memory available to this process");
        }
        let ledger = Ledger::new(&plan);
        let requests = RequestThrottle::with_bypass(ledger.budget(Use::Requests), ledger.budget(Use::BypassingRequests));
        Self {
            plan,
            max_message_bytes,
            replies: ReplyBudget::new(&ledger, max_message_bytes, Arc::clone(&requests)),
            requests,
            retained: Arc::new(Retained::new(&ledger)),
            deliveries: DeliveryBudget::within(&ledger),
            footprint: Footprint::new(ledger.budget(Use::Footprint)),
            releases: ReleaseBudget::within(&ledger),
            ledger,
        }
    }

    pub fn budget(&self, of: Use) -> Budget {
        self.ledger.budget(of)
    }

    pub fn for_store(&self) -> StoreBudgets {
        let [keys, producers, journals, compression] =
            [Use::Deduplication, Use::Producers, Use::DelayJournals, Use::Compression].map(|of| self.budget(of));
        let mut budgets = StoreBudgets::new(keys, producers, journals, compression);
        budgets.puts = [Use::Requests, Use::HttpUploads, Use::AbandonedPuts].map(|of| self.budget(of)).into();
        budgets
    }

    /// Runs forever, and takes the memory that budgets borrow out of the store's caches.
    pub fn balance(&self, store: Arc<dyn StoreAdmin>) -> impl Future<Output = ()> + use<> {
        let shared = Arc::clone(&self.ledger.shared);
        async move { shared.scale_caches(|percent| store.scale_caches(percent)).await }
    }

    /// The name and state of every budget, and of the shared memory.
    pub fn usage(&self) -> Vec<(&'static str, Usage)> {
        let usage = |of: &Use| {
            Some((of.name(), Usage { pool: of.row().pool?, used: self.budget(*of).used(), capacity: self.plan.capacity(*of) }))
        };
        let shared = Usage { pool: "shared", used: self.ledger.shared.borrowed(), capacity: self.ledger.shared.capacity() };
        Use::ALL.iter().filter_map(usage).chain([("Shared", shared)]).collect()
    }
}
