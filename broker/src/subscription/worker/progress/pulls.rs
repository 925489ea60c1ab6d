//! What a pull consumer has fetched and not yet committed. A commit names only a position, so this is how it is counted.

use std::collections::VecDeque;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

/// Twice the longest wait of a fetch.
const ACTIVE_FOR: Duration = Duration::from_secs(60);
/// Further fetches are merged into the last one.
const MAX_FETCHES: usize = 64;

#[derive(Debug, Default)]
pub struct Pulls {
    last_request: Option<Instant>,
    /// The last id of each fetch, and how many of its messages no earlier fetch had.
    uncommitted: VecDeque<(MessageId, u64)>,
}

impl Pulls {
    pub fn is_active(&self) -> bool {
        self.last_request.is_some_and(|at| at.elapsed() < ACTIVE_FOR)
    }

    pub(super) fn fetched(&mut self, checkpoint: MessageId, slices: &[StoredSlice]) {
        self.last_request = Some(Instant::now());
        let known = self.uncommitted.back().map_or(checkpoint, |(id, _)| checkpoint.max(*id));
        let Some(last) = slices.last().map(|slice| slice.last).filter(|last| *last > known) else { return };
        let new_in = |slice: &StoredSlice| match (slice.first > known, slice.last > known) {
            (true, _) => u64::from(slice.count),
            (false, true) => slice.messages().flatten().filter(|message| message.id > known).count() as u64,
            (false, false) => 0,
        };
        let merged = if self.uncommitted.len() < MAX_FETCHES { None } else { self.uncommitted.pop_back() };
        self.uncommitted.push_back((last, slices.iter().map(new_in).chain(merged.map(|(_, count)| count)).sum()));
    }

    /// Returns the number of messages in the fetches that this commit completes.
    pub fn committed(&mut self, id: MessageId) -> u64 {
        self.last_request = Some(Instant::now());
        let completed = self.uncommitted.partition_point(|(last, _)| *last <= id);
        self.uncommitted.drain(..completed).map(|(_, count)| count).sum()
    }

    /// Forgets the fetches before a seek.
    pub fn clear(&mut self) {
        self.uncommitted.clear();
    }
}
