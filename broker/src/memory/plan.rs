//! The sizes that the table gives under one memory limit.

use hqueue_budget::MIN_CACHE_PERCENT;

use super::table::{MIB, Row, SMALL_LANE, Sizing, Use};

/// The smallest memory limit, in bytes.
pub const MIN_MEMORY_LIMIT: usize = 64 * MIB;
pub const DEFAULT_TAIL_CACHE: usize = 192 * MIB;
/// Beyond this, memory is more useful as page cache.
const MAX_DEFAULT_LIMIT: usize = 2048 * MIB;

/// The table, applied to one limit. All sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPlan {
    pub limit: usize,
    pub tail_cache: usize,
    /// The maximum of each [`Sizing::Lasting`] budget.
    lasting: usize,
}

impl MemoryPlan {
    /// Without a `limit`, uses three quarters of the `available` memory. The default tail cache shrinks to fit its row. Any other size
    /// is honored: it raises a default limit, or takes up to half of a given limit from the other rows.
    pub fn new(limit: Option<usize>, available: Option<usize>, tail_cache: usize) -> Self {
        let default = available.map_or(MAX_DEFAULT_LIMIT, |bytes| (bytes / 4 * 3).min(MAX_DEFAULT_LIMIT));
        let total = limit.unwrap_or(default).max(MIN_MEMORY_LIMIT);
        // The default is capped only for the sake of the page cache, so the cap must not reject queues or consumers.
        let lasting = available.filter(|_| limit.is_none()).map_or(0, |bytes| bytes / 4).max(total / 3);
        let (limit, tail_cache) = match limit {
            _ if tail_cache == DEFAULT_TAIL_CACHE => (total, tail_cache.min(total / 8)),
            Some(_) => (total, tail_cache.min(total / 2)),
            None => (total.saturating_add(tail_cache.saturating_sub(total / 8)), tail_cache),
        };
        Self { limit, tail_cache, lasting }
    }

    /// A plan for a part of the broker that runs alone. It accepts a limit below the minimum.
    pub(super) const fn unchecked(limit: usize) -> Self {
        Self { limit, tail_cache: 0, lasting: limit / 3 }
    }

    /// A 128th of the limit, or less if the tail cache is larger than its row.
    fn unit(&self) -> usize {
        (self.limit / 128).min((self.limit - self.tail_cache) / 112)
    }

    /// The most that a use can take, apart from its small lane.
    pub fn max(&self, of: Use) -> usize {
        self.max_of(of.row())
    }

    pub(super) fn max_of(&self, row: Row) -> usize {
        let bytes = match row.sizing {
            Sizing::Fixed(units) | Sizing::Cache(units) => self.unit() * units,
            Sizing::Firm(units) | Sizing::Elastic(_, units) => self.limit / 128 * units,
            Sizing::Lasting(_) => self.lasting,
            Sizing::Tail => self.tail_cache,
        };
        bytes.clamp(row.floor, row.ceiling)
    }

    /// What a row can take whatever the others do.
    pub(super) fn guarantee_of(&self, row: Row) -> usize {
        match row.sizing {
            Sizing::Fixed(_) | Sizing::Firm(_) => self.max_of(row),
            Sizing::Elastic(units, _) | Sizing::Lasting(units) => (self.unit() * units).min(self.max_of(row)),
            Sizing::Cache(_) | Sizing::Tail => self.max_of(row) / 100 * usize::from(MIN_CACHE_PERCENT),
        }
    }

    /// The guarantee of a use, including its small lane.
    fn guaranteed(&self, of: Use) -> usize {
        self.guarantee_of(of.row()) + of.row().passing.map_or(0, |_| self.guarantee_of(SMALL_LANE))
    }

    /// The maximum of a use, including its small lane.
    pub(super) fn capacity(&self, of: Use) -> usize {
        self.max(of) + of.row().passing.map_or(0, |_| self.max_of(SMALL_LANE))
    }

    /// What the guarantees leave of the limit, plus what a large machine adds for lasting state if no limit was given.
    pub(super) fn shared(&self) -> usize {
        let guaranteed = Use::ALL.iter().map(|of| self.guaranteed(*of)).sum();
        self.limit.saturating_sub(guaranteed).saturating_add(self.lasting.saturating_sub(self.limit / 3))
    }

    /// What the caches can give up.
    pub(super) fn evictable(&self) -> usize {
        Use::ALL.iter().filter(|of| of.row().is_cache()).map(|of| self.max(*of) - self.guaranteed(*of)).sum()
    }

    /// The buffered bytes at which the Thrift server closes connections. This is a last resort, which counts requests and replies again.
    pub fn connection_buffers(&self) -> usize {
        (self.limit / 4).max(48 * MIB)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TAIL: usize = DEFAULT_TAIL_CACHE;

    #[test]
    fn the_default_follows_the_available_memory() {
        for (available, limit, tail) in [(Some(512), 384, 48), (Some(64_000), 2048, 192), (None, 2048, 192), (Some(1), 64, 8)] {
            let plan = MemoryPlan::new(None, available.map(|mib| mib * MIB), TAIL);
            assert_eq!((plan.limit, plan.tail_cache), (limit * MIB, tail * MIB));
        }
    }

    #[test]
    fn without_a_limit_queues_may_take_a_quarter_of_the_machine() {
        let footprint = |limit| MemoryPlan::new(limit, Some(64_000 * MIB), TAIL).max(Use::Footprint);
        assert_eq!([None, Some(300 * MIB)].map(footprint), [16_000 * MIB, 100 * MIB]);
    }

    #[test]
    fn a_large_tail_cache_raises_the_default_limit() {
        let usual = MemoryPlan::new(None, None, TAIL);
        assert_eq!(MemoryPlan::new(None, None, 4096 * MIB), MemoryPlan { limit: 5888 * MIB, tail_cache: 4096 * MIB, ..usual });
    }

    #[test]
    fn the_table_fits_the_limit() {
        for limit in [MIN_MEMORY_LIMIT, 128 * MIB, 256 * MIB, 1_000_000_000, 2048 * MIB, usize::MAX] {
            for tail in [MIB, TAIL, usize::MAX] {
                let plan = MemoryPlan::new(Some(limit), Some(MIB), tail);
                let guaranteed: usize = Use::ALL.iter().map(|of| plan.guaranteed(*of)).sum();
                assert_eq!(guaranteed + plan.shared(), limit, "{plan:?}");
                assert!(plan.max(Use::Footprint) <= plan.shared(), "queues cannot reach their maximum: {plan:?}");
                assert!(tail == usize::MAX || plan.evictable() <= plan.shared(), "the caches never fill: {plan:?}");
            }
        }
    }

    /// Set `HQUEUE_WRITE_DOCS` to update the page.
    #[test]
    fn the_readme_shows_the_table() {
        let plans = [256, 2048].map(|mib| MemoryPlan::new(Some(mib * MIB), None, TAIL));
        let mib = |bytes: usize| (bytes + MIB / 2) / MIB;
        let mut table =
            "| Use | Of 256 MiB | Of 2 GiB | One client | When it is full | Pool |\n|---|---|---|---|---|---|\n".to_owned();
        for of in Use::ALL {
            let Row { share, pool, .. } = of.row();
            let (what, when_full) = of.description().trim().trim_end_matches('.').split_once(". ").unwrap();
            let [small, large] = plans.map(|plan| match [plan.guaranteed(*of), plan.capacity(*of)].map(mib) {
                [least, most] if least == most => most.to_string(),
                [least, most] => format!("{least} to {most}"),
            });
            let (share, pool) =
                (["1/4", "1/2", "3/4", ""][share as usize], pool.map(|pool| format!("`{pool}`")).unwrap_or_default());
            table += &format!("| {what} | {small} | {large} | {share} | {when_full} | {pool} |\n");
        }
        let [small, large] = plans.map(|plan| mib(plan.shared()));
        table += &format!("| Shared memory | {small} | {large} | | No budget grows beyond its guarantee | `shared` |");

        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/memory/README.md");
        let page = std::fs::read_to_string(path).unwrap();
        let shown = page.split("\n\n").find(|block| block.starts_with("| Use |")).unwrap();
        if std::env::var_os("HQUEUE_WRITE_DOCS").is_some() {
            std::fs::write(path, page.replace(shown, &table)).unwrap();
        } else {
            assert_eq!(shown, table, "run this test with HQUEUE_WRITE_DOCS=1");
        }
    }
}
