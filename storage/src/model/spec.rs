//! The settings of a queue.

use uuid::Uuid;

/// What a store has to know of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueSpec {
    /// The queue's name, for folders and messages to people.
    pub name: String,
    /// Made when the queue was created; a later queue of the same name has another.
    pub uid: Uuid,
    /// 1 to 32,767.
    pub partitions: i16,
    /// A message older than this is never returned, unless it is held. Milliseconds.
    pub ttl_ms: i64,
    /// Set if the queue starts with its [holds](crate::holds) enabled. A database that deletes by age on its own does so at this age,
    /// instead of the TTL.
    pub hold_ms: Option<i64>,
    /// How large the queue may become. `None`: as large as the disk.
    pub limit: Option<SizeLimit>,
}

/// How large a queue may become, and what happens then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeLimit {
    /// Of the messages of all partitions, in stored form. A store that has only some of the partitions takes its share of it,
    /// [`set_share`](crate::store::QueueStore::set_share).
    pub max_bytes: u64,
    pub when_full: WhenFull,
    /// With `DropOldest`: what [`keep_from`](crate::store::QueueStore::keep_from) says is still needed is not dropped before its TTL; appends are refused instead.
    pub keep_unread: bool,
}

impl SizeLimit {
    /// Of a queue with so many partitions the part that falls to `here` of them. Bytes.
    #[must_use]
    pub fn share(&self, here: i16, partitions: i16) -> u64 {
        let all = partitions.max(1).unsigned_abs();
        let bytes = u128::from(self.max_bytes) * u128::from(here.max(0).unsigned_abs().min(all)) / u128::from(all);
        u64::try_from(bytes).unwrap_or(u64::MAX)
    }
}

/// What an append does that would make the queue too large.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WhenFull {
    /// It fails, until messages expire or are truncated.
    #[default]
    Reject,
    /// The oldest messages of the queue go, in whole blocks and up to 1/64 of the limit more than it takes, so that this is not done with
    /// every append.
    DropOldest,
}
