//! Has the partitions store that jobs are dead, before a command changes their letters.
//!
//! A letter is stored up to a second before the progress that shows its job as finished. A crash in between makes the job unfinished again.
//! If the letter had been dropped, redriven or retried meanwhile, the job would then run or die a second time.

use std::collections::BTreeSet;

use hqueue_protocol::id::MessageId;

use super::retries::Owners;
use crate::catalog::Queue;
use crate::catalog::letter_format::Key;
use crate::peer::Router;
use crate::refusal::Refusal;

/// Older letters need no confirmation. This leaves room for a slow store, and for clocks that differ.
const UNCONFIRMED_MS: i64 = 60_000;

/// For one call of a command, whose letters were all stored before it began. So each partition is asked only once.
#[derive(Debug)]
pub struct Confirmation<'a> {
    owners: Owners<'a>,
    queue: &'a Queue,
    asked: BTreeSet<i16>,
}

impl<'a> Confirmation<'a> {
    pub const fn new(router: &'a Router, queue: &'a Queue, subscriber: &'a str) -> Self {
        Self { owners: Owners::new(router, subscriber), queue, asked: BTreeSet::new() }
    }

    /// Each key comes with the id of its letter in `letters`.
    pub(super) async fn obtain(&mut self, letters: &Queue, keys: Vec<(MessageId, &Key)>) -> Result<(), Refusal> {
        let recent_ms = letters.store.now().earliest_ms.saturating_sub(UNCONFIRMED_MS);
        let recent = keys.into_iter().filter(|(id, key)| id.timestamp > recent_ms && !self.asked.contains(&key.partition));
        let recent: Vec<Key> = recent.map(|(_, key)| key.clone()).collect();
        self.asked.extend(recent.iter().map(|key| key.partition));
        self.owners.confirm(self.queue, recent).await
    }
}
