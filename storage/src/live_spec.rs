//! The settings of an open queue, which [`QueueStore::reconfigure`](crate::store::QueueStore::reconfigure) changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI16, Ordering};

use parking_lot::RwLock;
use uuid::Uuid;

use crate::expiry::GuardedTime;
use crate::holds::{Cutoff, Holds};
use crate::model::spec::{QueueSpec, SizeLimit};

/// A shorter TTL that applied earlier. Messages that expired under it stay expired.
///
/// A bare cutoff time would expire new messages on arrival if the clock that computed it was far ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FormerTtl {
    pub ttl_ms: i64,
    /// When it was replaced, in milliseconds since 1970 UTC.
    pub until_ms: i64,
}

/// A [`QueueSpec`] that can be updated through a shared reference.
#[derive(Debug)]
pub struct LiveSpec {
    pub name: String,
    pub uid: Uuid,
    pub(crate) holds: Arc<Holds>,
    pub(crate) is_compressed: AtomicBool,
    partitions: AtomicI16,
    retention: RwLock<Retention>,
}

#[derive(Clone, Copy, Debug)]
struct Retention {
    ttl_ms: i64,
    hold_ms: Option<i64>,
    former: Option<FormerTtl>,
    limit: Option<SizeLimit>,
    /// The TTL was lowered while the queue was open.
    was_shortened: bool,
}

impl Retention {
    fn former_cutoff_ms(&self, now_ms: i64) -> i64 {
        self.former.map_or(i64::MIN, |former| former.until_ms.min(now_ms).saturating_sub(former.ttl_ms))
    }
}

impl LiveSpec {
    #[must_use]
    pub fn new(QueueSpec { name, uid, partitions, ttl_ms, hold_ms, limit }: QueueSpec) -> Self {
        let retention = RwLock::new(Retention { ttl_ms, hold_ms, former: None, limit, was_shortened: false });
        let holds = Arc::new(Holds::new(hold_ms.is_some()));
        Self { name, uid, holds, is_compressed: false.into(), partitions: partitions.into(), retention }
    }

    pub fn partitions(&self) -> i16 {
        self.partitions.load(Ordering::Acquire)
    }

    pub fn ttl_ms(&self) -> i64 {
        self.retention.read().ttl_ms
    }

    pub fn limit(&self) -> Option<SizeLimit> {
        self.retention.read().limit
    }

    /// Messages that arrived before the returned time are past the TTL.
    fn expired_before(&self, now_ms: i64) -> i64 {
        let retention = *self.retention.read();
        now_ms.saturating_sub(retention.ttl_ms).max(retention.former_cutoff_ms(now_ms))
    }

    /// Like `expired_before`, but allows for the periods in which the clock was behind. While expiry is
    /// held, only a former TTL counts.
    pub(crate) fn cutoff_ms(&self, now: &GuardedTime) -> i64 {
        if now.holds_expiry {
            return now.lower(self.retention.read().former_cutoff_ms(now.earliest_ms).max(0));
        }
        now.lower(self.expired_before(now.earliest_ms))
    }

    pub fn cutoff(&self, partition: i16, now: &GuardedTime) -> Cutoff {
        Cutoff { before_ms: self.cutoff_ms(now), held_from: self.holds.get(partition) }
    }

    /// Whether expired messages may be deleted, or only hidden. Lowering the TTL is a request to delete, so it ends the grace period.
    pub fn may_delete(&self, now: GuardedTime) -> bool {
        let Retention { ttl_ms, was_shortened, .. } = *self.retention.read();
        !now.holds_expiry && (was_shortened || now.may_delete(ttl_ms))
    }

    pub fn snapshot(&self) -> QueueSpec {
        let Retention { ttl_ms, hold_ms, limit, .. } = *self.retention.read();
        QueueSpec { name: self.name.clone(), uid: self.uid, partitions: self.partitions(), ttl_ms, hold_ms, limit }
    }

    /// The store must be ready to serve the added partitions.
    pub fn update(&self, spec: &QueueSpec, former: Option<FormerTtl>) {
        let mut retention = self.retention.write();
        let was_shortened = retention.was_shortened || spec.ttl_ms < retention.ttl_ms;
        *retention = Retention { ttl_ms: spec.ttl_ms, hold_ms: spec.hold_ms, former, limit: spec.limit, was_shortened };
        drop(retention);
        self.partitions.fetch_max(spec.partitions, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cutoff_stands_still_until_the_longer_ttl_reaches_it() {
        let spec = QueueSpec { name: "q".to_owned(), uid: Uuid::nil(), partitions: 1, ttl_ms: 100, hold_ms: None, limit: None };
        let live = LiveSpec::new(spec.clone());
        live.update(&spec, Some(FormerTtl { ttl_ms: 10, until_ms: 1000 }));
        assert_eq!([500, 1000, 1050, 1090, 1200].map(|now| live.expired_before(now)), [490, 990, 990, 990, 1100]);
    }
}
