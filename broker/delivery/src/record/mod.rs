//! The durable record of a subscriber's unfinished messages in one partition.
//!
//! Its head says up to where it is complete. Every message up to there is finished, unless a lane's row names it. So a stale or partial
//! record would skip messages, which these rules prevent:
//!
//! 1. Rows are keyed by a random token, and count only while the checkpoint node names that token at its current version.
//! 2. Rows and head change in one write. The head's end advances only as far as the rows of that write cover.
//! 3. The head of an unused record is deleted before its other rows.
//!
//! A subscriber with nothing waiting has no record. One begins when a message fails or stays unfinished for a whole interval, and
//! ends when the stored checkpoint has passed it. Memory is a cache of it: a lane that is only in the record is *absent*.

mod absent;
mod census;
mod codec;
mod due_count;
mod due_times;
mod eviction;
mod head;
mod inspect;
mod key_filter;
mod keys;
mod leftovers;
mod loading;
mod parked;
mod recorder;
mod sieve;
mod snapshot;
mod state;
mod writing;

pub use census::Census;
pub use eviction::{drop_finished, evict, is_nearly_full, park};
pub use head::{Damaged, Head, Replay, subscriber_of};
pub use inspect::finished_ids;
pub use keys::{Token, head_key, rows_of, token_of};
#[cfg(any(test, feature = "checks"))]
pub use loading::check_stock;
pub use loading::{Loader, Query, count_due, has_queries, page_size, queries, queries_for, queries_for_first, take_stock};
pub use parked::has_parked_obstacles;
pub use recorder::Recorder;
pub use sieve::{Listing, Sieve};
pub use state::{Record, RecordWrite, has_earlier_generation, has_former, passed, unfinished};
pub use writing::{Extent, HeadContext, Occasion, has_changes, refresh};
