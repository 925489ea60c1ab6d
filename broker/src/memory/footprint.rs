//! Counts the memory that queues, partitions and subscribers take for as long as they exist.
//!
//! What is stored is always counted and served. Only a command that would add more is refused. The caches give up
//! what the footprint takes.

use std::ops::Add;
use std::sync::Arc;

use hqueue_budget::{Budget, Reservation, Tenant};

use super::limit::Limit;
use crate::refusal::Refusal;

// The growth of anonymous memory on the local log, after a delivered and a pending delayed put in each partition, rounded up.
const QUEUE_BYTES: usize = 14 << 10;
const PARTITION_BYTES: usize = 3 << 10;
const SUBSCRIBER_BYTES: usize = 8 << 10;
/// For each partition that a subscriber reads on this broker.
const WORKER_BYTES: usize = 6 << 10;
/// The same for a subscriber with a filter, while the partition has no message for it.
const RESTING_WORKER_BYTES: usize = 2 << 10;
/// What a command assumes for a connection to an endpoint: that of a webhook.
const ENDPOINT_BYTES: usize = 32 << 10;
/// How full the budget is when `status` starts to warn.
const WARNING_PERCENT: usize = 80;

/// An estimate, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size(pub usize);

impl Size {
    pub const QUEUE: Self = Self(QUEUE_BYTES);
    pub const SUBSCRIBER: Self = Self(SUBSCRIBER_BYTES);
    pub const WORKER_STATE: Self = Self(WORKER_BYTES - RESTING_WORKER_BYTES);

    pub fn partitions(count: i16) -> Self {
        Self(usize::try_from(count).unwrap_or_default() * PARTITION_BYTES)
    }

    pub const fn endpoints(count: usize) -> Self {
        Self(count * ENDPOINT_BYTES)
    }

    /// Workers with a filter are charged their [state](Self::WORKER_STATE) only while they have one.
    pub const fn workers(count: usize, has_filter: bool) -> Self {
        Self(count * if has_filter { RESTING_WORKER_BYTES } else { WORKER_BYTES })
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0)
    }
}

#[derive(Debug)]
pub struct Footprint(Budget);

/// A part of the footprint, returned on drop.
#[derive(Debug)]
#[must_use]
pub struct Charge(Reservation);

impl Footprint {
    pub fn new(budget: Budget) -> Arc<Self> {
        Arc::new(Self(budget))
    }

    /// An empty charge, for something that exists already.
    pub fn charge(&self) -> Charge {
        Charge(self.0.count(Tenant::BROKER, 0))
    }

    /// Warns that commands will soon be refused.
    pub fn warning(&self) -> Option<String> {
        let percent = self.0.used().saturating_mul(100) / self.0.capacity().max(1);
        (percent >= WARNING_PERCENT).then(|| {
            format!(
                "queues and subscribers take {percent}% of the memory for them, and no more can be added at 100%: remove some, \
                 or raise --memory-limit"
            )
        })
    }

    /// Reserves room for `what` a command is about to store, until the reconciler counts it.
    pub fn admit(&self, what: &str, Size(bytes): Size) -> Result<Charge, Refusal> {
        self.0.try_fit(Tenant::BROKER, bytes).map(Charge).map_err(|shortage| {
            let [needed, used, capacity] = [bytes, self.0.used(), self.0.capacity()].map(|bytes| bytes.div_ceil(1024));
            let message = format!(
                "no memory for {what}: it needs {needed} KiB, and queues and subscribers take {used} of their {capacity} KiB; \
                 remove some, use fewer partitions, or raise --memory-limit"
            );
            Limit::Footprint.short(shortage, None, message)
        })
    }
}

impl Charge {
    /// Never fails, even beyond the capacity.
    pub fn set(&mut self, Size(bytes): Size) {
        self.0.set(bytes);
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::generated::TErrorCode;

    use super::*;
    use crate::memory::Share;

    #[test]
    fn concurrent_commands_cannot_take_the_same_room() {
        let footprint = Footprint::new(Budget::new(QUEUE_BYTES, Share::All));
        let first = footprint.admit("a queue", Size::QUEUE).unwrap();
        assert_eq!(footprint.admit("a queue", Size::QUEUE).unwrap_err().code, TErrorCode::TOO_LARGE);
        footprint.charge().set(Size::QUEUE);
        drop(first);
        assert_eq!(footprint.0.used(), 0);
    }
}
