//! The table that divides the memory limit. The budgets, their metrics and `docs/memory.md` are generated from it.

use super::budget::Share;
use super::shared::MIN_CACHE_PERCENT;

const MIB: usize = 1 << 20;

/// The smallest memory limit, in bytes.
pub const MIN_MEMORY_LIMIT: usize = 64 * MIB;
pub const DEFAULT_TAIL_CACHE: usize = 192 * MIB;
/// Beyond this, memory is more useful as page cache.
const MAX_DEFAULT_LIMIT: usize = 2048 * MIB;

/// Sizes are in 128ths of the limit, so they read as MiB under a limit of 128 MiB. [`MemoryPlan::max`] has the floors and ceilings.
#[derive(Clone, Copy, Debug)]
enum Sizing {
    /// The whole size is guaranteed.
    Fixed(usize),
    /// The guaranteed size, and the maximum that it can reach by borrowing.
    Elastic(usize, usize),
    /// The guaranteed size of state that outlives requests. It can borrow up to a third of the limit.
    Lasting(usize),
    /// The full size of a cache, which shrinks while others borrow.
    Cache(usize),
}

#[derive(Debug)]
pub struct Row {
    pub name: &'static str,
    sizing: Sizing,
    pub share: Share,
    /// The label in the metrics. Rows without one only size a component that bounds itself.
    pub pool: Option<&'static str>,
    /// One sentence on what it holds, and one on what happens when it is full.
    #[cfg(test)]
    pub description: &'static str,
}

macro_rules! table {
    ($(#[doc = $doc:literal] $name:ident: $sizing:ident $sizes:tt, $share:ident, $pool:expr;)*) => {
        /// A use of memory.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Use {
            $(#[doc = $doc] $name,)*
        }

        impl Use {
            pub(super) const ALL: &[Self] = &[$(Self::$name),*];

            pub(super) const fn row(self) -> Row {
                match self {
                    $(Self::$name => Row {
                        name: stringify!($name),
                        sizing: Sizing::$sizing $sizes,
                        share: Share::$share,
                        pool: $pool,
                        #[cfg(test)]
                        description: $doc,
                    },)*
                }
            }
        }
    };
}

table! {
    /// Code, stacks and the allocator's overhead. This is an allowance, which is not enforced.
    Program:         Fixed(12),      All,           None;
    /// Queues, partitions and subscribers. New ones are rejected.
    Footprint:       Lasting(4),     All,           Some("footprint");
    /// Registered and attached consumers. Further consumers of a subscriber are rejected.
    Consumers:       Lasting(2),     ThreeQuarters, Some("consumers");
    /// Idempotency keys and producers' sequence numbers. Puts with a new key get `BUSY`.
    Deduplication:   Fixed(10),      ThreeQuarters, Some("deduplication");
    /// Thrift connections. They are counted, but only their number is limited.
    Connections:     Elastic(1, 40), All,           Some("connections");
    /// Thrift requests over 16 KiB. They wait.
    Requests:        Fixed(8),       Half,          Some("requests");
    /// `publishMany` calls with over 1,024 requests. They get `BUSY`.
    LargeBatches:    Elastic(1, 16), All,           Some("large_batches");
    /// Replies to scans and fetches. Reads wait 8 s, then get `BUSY`.
    Replies:         Elastic(4, 16), Half,          Some("replies");
    /// Replies from other brokers. Reads wait 8 s, then get `BUSY`.
    RelayedReplies:  Elastic(1, 8),  Half,          Some("replies");
    /// Messages that scanners have read ahead. They are read again.
    ScannerBuffers:  Elastic(0, 4),  All,           Some("replies");
    /// Backups that are being read. A fifth one gets `BUSY`.
    Backups:         Elastic(0, 8),  All,           Some("replies");
    /// Open scanners. New ones are rejected.
    Scanners:        Elastic(1, 10), Half,          Some("readers");
    /// Fetches that wait for messages. They get `BUSY`.
    Polls:           Elastic(2, 16), ThreeQuarters, Some("readers");
    /// Fetches that wait at another broker. They ask it twice a second.
    RelayedPolls:    Elastic(0, 4),  Half,          Some("readers");
    /// Batches that are being read or sent. Queues take turns.
    Pushes:          Elastic(6, 16), All,           Some("deliveries");
    /// Batches for endpoints that read slowly or not at all. Queues take turns.
    BlockedPushes:   Elastic(2, 10), All,           Some("deliveries");
    /// Small batches that pass waiting large ones. Queues take turns.
    SmallPushes:     Fixed(1),       ThreeQuarters, Some("deliveries");
    /// The state of unfinished messages. It is kept on disk, and batches get smaller.
    Lookahead:       Elastic(2, 8),  All,           Some("deliveries");
    /// Connections to an endpoint after the first. Fewer are opened.
    PushConnections: Elastic(1, 4),  All,           Some("deliveries");
    /// Dead letters that are being stored. Queues take turns.
    DeadLetters:     Elastic(1, 8),  Half,          Some("dead_letters");
    /// Running redrives. A call waits 5 s, then returns where to resume.
    Redrives:        Elastic(1, 16), Half,          Some("dead_letters");
    /// Delayed puts that are being released. Queues take turns.
    Releases:        Elastic(1, 4),  All,           Some("delayed");
    /// Small releases that pass waiting large ones. Queues take turns.
    SmallReleases:   Fixed(1),       Quarter,       Some("delayed");
    /// Rows from outboxes. Queues take turns.
    Outbox:          Elastic(0, 16), All,           Some("outbox");
    /// Journals of delayed puts and waiting messages. They are compacted early.
    DelayJournals:   Fixed(4),       All,           None;
    /// HTTP requests in progress. They get 503.
    HttpRequests:    Elastic(2, 16), ThreeQuarters, Some("http");
    /// HTTP request bodies over 16 KiB. They wait.
    HttpUploads:     Elastic(1, 4),  Half,          Some("http");
    /// Responses to `GET` over 16 KiB. They get 503.
    HttpResponses:   Elastic(1, 4),  Half,          Some("http");
    /// Small responses while large ones fill their budget. They get 503.
    SmallResponses:  Elastic(1, 2),  Quarter,       Some("http");
    /// Read buffers of HTTP connections. Reads get smaller.
    HttpBuffers:     Fixed(4),       All,           None;
    /// Failed attempts. The subscriber with the most loses its oldest.
    FailedAttempts:  Fixed(1),       All,           None;
    /// The console's charts. Fewer series are kept.
    History:         Fixed(1),       All,           None;
    /// The cache of the log's index. The disk is read.
    IndexCache:      Fixed(2),       All,           None;
    /// The cache of recent messages. The store is read.
    TailCache:       Cache(16),      All,           None;
    /// The cache of older messages. The disk is read.
    ReadCache:       Cache(8),       All,           None;
    /// Messages that were read ahead for subscribers. They are read again.
    PushCache:       Cache(16),      All,           Some("deliveries");
}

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

    /// The most that a use can take.
    pub fn max(&self, of: Use) -> usize {
        let bytes = match of.row().sizing {
            // A larger tail cache must not reject keys.
            Sizing::Fixed(units) if of == Use::Deduplication => self.limit / 128 * units,
            Sizing::Fixed(units) | Sizing::Cache(units) => self.unit() * units,
            Sizing::Elastic(_, units) => self.limit / 128 * units,
            Sizing::Lasting(_) => self.lasting,
        };
        match of {
            Use::TailCache => self.tail_cache,
            Use::ReadCache => bytes.clamp(4 * MIB, 64 * MIB),
            // The log derives this size from that of its read cache.
            Use::DelayJournals => self.max(Use::ReadCache) / 2,
            Use::IndexCache => bytes.clamp(MIB, 16 * MIB),
            Use::FailedAttempts => bytes.min(8 * MIB),
            Use::Connections => 10_000 * cost::CONNECTION,
            Use::Backups => 4 * cost::BACKUP,
            Use::Scanners => 20_000 * cost::SCANNER,
            Use::LargeBatches => bytes.max(hqueue_protocol::limits::MAX_PUBLISH_REQUESTS * cost::BATCHED_REQUEST),
            Use::RelayedPolls => bytes.min(2048 * cost::RELAYED_POLL),
            Use::HttpRequests => bytes.clamp(768 * cost::HTTP_REQUEST, 8192 * cost::HTTP_REQUEST),
            Use::DeadLetters => bytes.max(4 * MIB),
            _ => bytes,
        }
    }

    /// What a use can take whatever the others do.
    pub(super) fn guaranteed(&self, of: Use) -> usize {
        match of.row().sizing {
            Sizing::Fixed(_) => self.max(of),
            Sizing::Elastic(units, _) | Sizing::Lasting(units) => (self.unit() * units).min(self.max(of)),
            Sizing::Cache(_) => self.max(of) / 100 * usize::from(MIN_CACHE_PERCENT),
        }
    }

    /// What the guarantees leave of the limit, plus what a large machine adds for lasting state if no limit was given.
    pub(super) fn shared(&self) -> usize {
        let guaranteed = Use::ALL.iter().map(|of| self.guaranteed(*of)).sum();
        self.limit.saturating_sub(guaranteed).saturating_add(self.lasting.saturating_sub(self.limit / 3))
    }

    /// What the caches can give up.
    pub(super) fn evictable(&self) -> usize {
        Use::ALL.iter().filter(|of| of.is_cache()).map(|of| self.max(*of) - self.guaranteed(*of)).sum()
    }

    /// The buffered bytes at which the Thrift server closes connections. This is a last resort, which counts requests and replies again.
    pub fn connection_buffers(&self) -> usize {
        (self.limit / 4).max(48 * MIB)
    }
}

impl Use {
    pub(super) const fn is_cache(self) -> bool {
        matches!(self.row().sizing, Sizing::Cache(_))
    }
}

/// The bytes that are charged for things of a fixed size.
pub mod cost {
    pub const CONNECTION: usize = 4 << 10;
    /// One decoded request of a `publishMany`, however small it was on the wire.
    pub const BATCHED_REQUEST: usize = 1 << 10;
    /// A few copies of one reply.
    pub const BACKUP: usize = 2 << 20;
    /// A scanner without a filter.
    pub const SCANNER: usize = 512;
    pub const POLL: usize = 4 << 10;
    /// The connection on which a fetch waits at another broker.
    pub const RELAYED_POLL: usize = 16 << 10;
    /// An HTTP request and its connection.
    pub const HTTP_REQUEST: usize = 32 << 10;
    /// A few copies of one page of dead letters.
    pub const REDRIVE: usize = 8 << 20;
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
    fn the_manual_shows_the_table() {
        let plans = [256, 2048].map(|mib| MemoryPlan::new(Some(mib * MIB), None, TAIL));
        let mib = |bytes: usize| (bytes + MIB / 2) / MIB;
        let mut table =
            "| Use | Of 256 MiB | Of 2 GiB | One client | When it is full | Pool |\n|---|---|---|---|---|---|\n".to_owned();
        for of in Use::ALL {
            let Row { share, pool, description, .. } = of.row();
            let (what, when_full) = description.trim().trim_end_matches('.').split_once(". ").unwrap();
            let [small, large] = plans.map(|plan| match [plan.guaranteed(*of), plan.max(*of)].map(mib) {
                [least, most] if least == most => most.to_string(),
                [least, most] => format!("{least} to {most}"),
            });
            let (share, pool) =
                (["1/4", "1/2", "3/4", ""][share as usize], pool.map(|pool| format!("`{pool}`")).unwrap_or_default());
            table += &format!("| {what} | {small} | {large} | {share} | {when_full} | {pool} |\n");
        }
        let [small, large] = plans.map(|plan| mib(plan.shared()));
        table += &format!("| Shared memory | {small} | {large} | | No budget grows beyond its guarantee | `shared` |");

        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/memory.md");
        let page = std::fs::read_to_string(path).unwrap();
        let shown = page.split("\n\n").find(|block| block.starts_with("| Use |")).unwrap();
        if std::env::var_os("HQUEUE_WRITE_DOCS").is_some() {
            std::fs::write(path, page.replace(shown, &table)).unwrap();
        } else {
            assert_eq!(shown, table, "run this test with HQUEUE_WRITE_DOCS=1");
        }
    }
}
