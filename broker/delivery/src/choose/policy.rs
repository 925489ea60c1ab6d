//! The limits that a subscriber's options set.

use hqueue_metadata::{Ordering, SubscriptionConfig};

use crate::lanes::{Parallelism, Rules};
use crate::tasks::UNLIMITED_SPAN;

/// Enough independent keys to fill the calls of many connections, even if the batches are small.
const MIN_WINDOW: u32 = 2000;

#[derive(Clone, Copy, Debug)]
pub struct Policy {
    pub ordering: Ordering,
    pub parallelism: Parallelism,
    max_calls: u32,
    /// The most messages from the oldest unfinished one to the last one read.
    pub max_span: u64,
    /// Under key ordering, how many quiet lanes are kept ready.
    pub window: u32,
}

impl Policy {
    pub fn new(options: &SubscriptionConfig, parallelism: Parallelism) -> Self {
        let max_calls = match options.ordering {
            Ordering::Partition => 1,
            Ordering::Key => u32::MAX,
            Ordering::None => options.call_limit().unwrap_or(u32::MAX),
        };
        let has_span = options.ordering != Ordering::Partition && options.max_span < UNLIMITED_SPAN;
        Self {
            ordering: options.ordering,
            parallelism: if options.ordering == Ordering::Key { parallelism } else { Parallelism::NONE },
            max_calls,
            max_span: if has_span { options.max_span.into() } else { u64::MAX },
            window: MIN_WINDOW.max(options.batch_messages.saturating_mul(2)).min(options.max_span),
        }
    }

    /// Whether lanes that were formed by these rules have to be regrouped.
    pub fn regroups(self, rules: &Rules) -> bool {
        self.ordering != rules.ordering || self.parallelism.sorting() != rules.sorting
    }

    /// Whether another call may start beside `calls` others. `has_untracked`: the keys of one of them are unknown.
    #[inline]
    pub fn allows_call(self, calls: u32, has_untracked: bool) -> bool {
        calls < if has_untracked && self.ordering != Ordering::None { 1 } else { self.max_calls }
    }
}
