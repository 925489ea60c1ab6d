//! The table that divides the memory limit. The budgets, their metrics and the table in `README.md` are generated from it.

use hqueue_budget::Share::{self, Half, Quarter, ThreeQuarters};
use hqueue_protocol::limits::MAX_PUBLISH_REQUESTS;

pub(super) const MIB: usize = 1 << 20;

/// Sizes are in 128ths of the limit, so they read as MiB under a limit of 128 MiB.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sizing {
    /// The whole size is guaranteed.
    Fixed(usize),
    /// Like `Fixed`, but it does not shrink for a larger tail cache, which must not make the broker reject puts.
    Firm(usize),
    /// The guaranteed size, and the maximum that it can reach by borrowing.
    Elastic(usize, usize),
    /// The guaranteed size of state that outlives requests. It can borrow up to a third of the limit.
    Lasting(usize),
    /// The full size of a cache, which shrinks while others borrow.
    Cache(usize),
    /// A cache whose size is a setting.
    Tail,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) sizing: Sizing,
    /// The bounds of its maximum under any limit, in bytes.
    pub(super) floor: usize,
    pub(super) ceiling: usize,
    pub(super) share: Share,
    /// The largest request that may use a [`SMALL_LANE`], if the row has one.
    pub(super) passing: Option<usize>,
    /// The label in the metrics. Rows without one only size a component that bounds itself.
    pub(super) pool: Option<&'static str>,
}

/// What a row with [`passing`](Row::passing) keeps for small requests, beside its own size.
pub(super) const SMALL_LANE: Row = elastic(1, 2).share(Quarter);

const fn row(sizing: Sizing) -> Row {
    Row { sizing, floor: 0, ceiling: usize::MAX, share: Share::All, passing: None, pool: None }
}

const fn fixed(units: usize) -> Row {
    row(Sizing::Fixed(units))
}

const fn firm(units: usize) -> Row {
    row(Sizing::Firm(units))
}

const fn elastic(guaranteed: usize, max: usize) -> Row {
    row(Sizing::Elastic(guaranteed, max))
}

const fn lasting(guaranteed: usize) -> Row {
    row(Sizing::Lasting(guaranteed))
}

const fn cache(units: usize) -> Row {
    row(Sizing::Cache(units))
}

const fn tail() -> Row {
    row(Sizing::Tail)
}

impl Row {
    const fn at_least(self, floor: usize) -> Self {
        Self { floor, ..self }
    }

    const fn at_most(self, ceiling: usize) -> Self {
        Self { ceiling, ..self }
    }

    const fn exactly(self, bytes: usize) -> Self {
        self.at_least(bytes).at_most(bytes)
    }

    const fn share(self, share: Share) -> Self {
        Self { share, ..self }
    }

    const fn passing(self, max_request: usize) -> Self {
        Self { passing: Some(max_request), ..self }
    }

    const fn pool(self, pool: &'static str) -> Self {
        Self { pool: Some(pool), ..self }
    }

    pub(super) const fn is_cache(self) -> bool {
        matches!(self.sizing, Sizing::Cache(_) | Sizing::Tail)
    }
}

macro_rules! table {
    ($(#[doc = $doc:literal] $name:ident: $row:expr;)*) => {
        /// A use of memory.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Use {
            $(#[doc = $doc] $name,)*
        }

        impl Use {
            pub(super) const ALL: &[Self] = &[$(Self::$name),*];

            pub(super) const fn row(self) -> Row {
                match self {
                    $(Self::$name => $row,)*
                }
            }

            pub(super) const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// One sentence on what it holds, and one on what happens when it is full.
            #[cfg(test)]
            pub(super) const fn description(self) -> &'static str {
                match self {
                    $(Self::$name => $doc,)*
                }
            }
        }
    };
}

table! {
    /// Code, stacks and the allocator's overhead. This is an allowance, which is not enforced.
    Program: fixed(12);
    /// Queues, partitions and subscribers. New ones are rejected.
    Footprint: lasting(4).pool("footprint");
    /// Registered and attached consumers. Further consumers of a subscriber are rejected.
    Consumers: lasting(2).share(ThreeQuarters).pool("consumers");
    /// Jobs that reconnecting workers say they are running or have finished. Further ones may run again.
    NamedJobs: elastic(0, 16).share(ThreeQuarters).pool("named_jobs");
    /// Idempotency keys. Puts with a new key get `BUSY`.
    Deduplication: firm(8).share(ThreeQuarters).pool("deduplication");
    /// Producers' sequence numbers. The least recently used are forgotten.
    Producers: firm(2).share(ThreeQuarters).pool("deduplication");
    /// Thrift connections. They are counted, but only their number is limited.
    Connections: elastic(1, 40).exactly(10_000 * cost::CONNECTION).pool("connections");
    /// Thrift requests over 16 KiB. They wait.
    Requests: fixed(8).share(Half).pool("requests");
    /// One further Thrift request for each queue, while the others wait. They wait too.
    BypassingRequests: elastic(0, 32).pool("bypassing_requests");
    /// `publishMany` calls with over 1,024 requests. They get `BUSY`.
    LargeBatches: elastic(1, 16).at_least(MAX_PUBLISH_REQUESTS * cost::BATCHED_REQUEST).pool("large_batches");
    /// Puts that still wait for the store after their request has ended. Further puts to their queue get `BUSY`.
    AbandonedPuts: elastic(0, 32).share(Quarter).pool("abandoned_puts");
    /// Blocks that are being compressed or written. They are counted, and the puts in progress limit them.
    Compression: elastic(0, 16).pool("compression");
    /// Replies to scans and fetches. Reads wait 8 s, then get `BUSY`.
    Replies: elastic(4, 16).share(Half).pool("replies");
    /// Replies to other brokers. Reads wait 8 s, then get `BUSY`.
    ForwardedReplies: elastic(1, 16).share(Half).pool("replies");
    /// Replies from other brokers. Reads wait 8 s, then get `BUSY`.
    RelayedReplies: elastic(1, 8).share(Half).pool("replies");
    /// Messages that scanners have read ahead. They are read again.
    ScannerBuffers: elastic(0, 4).pool("replies");
    /// Backups that are being read. A fifth one gets `BUSY`.
    Backups: elastic(0, 8).exactly(4 * cost::BACKUP).pool("replies");
    /// Open scanners. New ones are rejected.
    Scanners: elastic(1, 10).exactly(20_000 * cost::SCANNER).share(Half).pool("readers");
    /// Fetches that wait for messages. They get `BUSY`.
    Polls: elastic(2, 16).share(ThreeQuarters).pool("readers");
    /// Fetches that wait at another broker. They ask it twice a second.
    RelayedPolls: elastic(0, 4).at_most(2048 * cost::RELAYED_POLL).share(Half).pool("readers");
    /// Batches that are being read or sent. Queues take turns, and small batches pass.
    Pushes: elastic(6, 16).passing(cost::SMALL_PUSH).pool("deliveries");
    /// Batches for endpoints that read slowly or not at all. Queues take turns.
    BlockedPushes: elastic(2, 10).pool("deliveries");
    /// The state of unfinished messages. It is kept on disk, and batches get smaller.
    Lookahead: elastic(2, 8).pool("deliveries");
    /// Connections to an endpoint after the first. Fewer are opened.
    PushConnections: elastic(1, 4).pool("deliveries");
    /// Threads that look up the names of subscribers. Lookups wait.
    Lookups: elastic(0, 32).at_most(2048 * cost::LOOKUP).pool("lookups");
    /// Dead letters that are being stored. Queues take turns.
    DeadLetters: elastic(1, 8).at_least(4 * MIB).share(Half).pool("dead_letters");
    /// Running redrives. A call waits 5 s, then returns where to resume.
    Redrives: elastic(1, 16).share(Half).pool("dead_letters");
    /// Delayed puts that are being released. Queues take turns, and small releases pass.
    Releases: elastic(1, 4).passing(usize::MAX).pool("delayed");
    /// Rows from outboxes. Queues take turns.
    Outbox: elastic(0, 16).pool("outbox");
    /// Journals of delayed puts, waiting messages and history. They are compacted early.
    DelayJournals: fixed(4).at_least(2 * MIB).at_most(32 * MIB).pool("journals");
    /// HTTP requests in progress. They get 503.
    HttpRequests: elastic(2, 16).at_least(768 * cost::HTTP_REQUEST).at_most(8192 * cost::HTTP_REQUEST).share(ThreeQuarters).pool("http");
    /// HTTP request bodies over 16 KiB. They wait.
    HttpUploads: elastic(1, 4).share(Half).pool("http");
    /// Responses to `GET` over 16 KiB. Large ones get 503 first.
    HttpResponses: elastic(1, 4).passing(usize::MAX).share(Half).pool("http");
    /// Read buffers of HTTP connections. Reads get smaller.
    HttpBuffers: fixed(4);
    /// Failed attempts. The subscriber with the most loses its oldest.
    FailedAttempts: fixed(1).at_most(8 * MIB);
    /// The history of jobs, until it is stored. Further entries are dropped.
    JobHistory: elastic(0, 16).at_most(128 * MIB).share(Half).pool("history");
    /// Figures by task. Further tasks are added up in one row.
    TaskFigures: elastic(0, 8).at_most(10_000 * cost::TASK_ROW).pool("task_figures");
    /// The console's charts. Fewer series are kept.
    History: fixed(1);
    /// The cache of the log's index. The disk is read.
    IndexCache: fixed(2).at_least(MIB).at_most(16 * MIB);
    /// The cache of recent messages. The store is read.
    TailCache: tail();
    /// The cache of older messages. The disk is read.
    ReadCache: cache(8).at_least(4 * MIB).at_most(64 * MIB);
    /// Messages that were read ahead for subscribers. They are read again.
    PushCache: cache(16).pool("deliveries");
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
    /// The largest batch that passes those that wait for memory.
    pub const SMALL_PUSH: usize = 64 << 10;
    /// The figures of a task, with its name and its last error.
    pub const TASK_ROW: usize = 1 << 10;
    /// A thread in the system's resolver, with its stack in the kernel.
    pub const LOOKUP: usize = 64 << 10;
    /// A few copies of one page of dead letters.
    pub const REDRIVE: usize = 8 << 20;
}
