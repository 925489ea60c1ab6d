//! Finds out what has become of a delayed put.
//!
//! The history of releases names a few ids, among which the message is recognized by its `hq-delayed` header. Only a put that the
//! history lacks needs a search of the partition, for example one that was released just before a crash.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use hqueue_storage::delayed::{HEADER, Handle};
use hqueue_storage::store::{QueueStore, StoreError};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use uuid::Uuid;

use crate::delayed::Scheduler;
use crate::partition::{Walked, walk};
use crate::refusal::Refusal;

/// A release is never early, but a step of the clock by up to a minute goes unnoticed.
const CLOCK_MARGIN_MS: i64 = 60_000;
/// A search and the wait for its turn together stay within a peer's timeout.
const SEARCH_TIME: Duration = Duration::from_secs(4);
const TURN_TIME: Duration = Duration::from_secs(2);
/// The messages before the due time matter only after a step of the clock.
const EARLIER_SEARCH_TIME: Duration = Duration::from_millis(500);
/// A read is short, and usually holds less than 1 MiB, but a put can have 6 MiB.
const CONCURRENT_READS: usize = 4;
/// Each search takes a core. With two, one long search does not hold up all others.
const CONCURRENT_SEARCHES: usize = 2;
/// An application that polls a job pays for its search once. These results take 80 KiB.
const KEPT_SEARCHES: usize = 1024;

/// What became of a delayed put.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Release {
    Pending {
        topic: Vec<u8>,
    },
    Stored(MessageId),
    /// The put has no message with that number.
    NoSuchMessage,
    /// The history says that the put was cancelled or replaced.
    Cancelled,
    /// The queue has no trace of the put. It may belong to another queue, or have been lost in a restore.
    NotFound,
    /// Messages are missing where it would be.
    MayBeGone,
    /// The history lacks the put, and the partition is too large to search.
    Unknown,
}

/// One message of a delayed put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DelayedMessage {
    pub queue: Uuid,
    pub handle: Handle,
    pub index: u32,
}

/// Bounds the lookups of all queues. Searches have their own limit, so that they delay no other lookup.
#[derive(Debug)]
pub struct ReleaseFinder {
    reads: Semaphore,
    searches: Semaphore,
    /// The latest results of searches, oldest first.
    searched: Mutex<VecDeque<(DelayedMessage, Release)>>,
}

impl ReleaseFinder {
    pub const fn new() -> Self {
        Self {
            reads: Semaphore::const_new(CONCURRENT_READS),
            searches: Semaphore::const_new(CONCURRENT_SEARCHES),
            searched: Mutex::new(VecDeque::new()),
        }
    }

    pub async fn find(&self, store: &dyn QueueStore, delayed: &Scheduler, wanted: DelayedMessage) -> Result<Release, Refusal> {
        let handle = wanted.handle;
        // A put that is due has usually been released, and that answer need not wait for a busy releaser.
        if handle.due_ms() <= store.now().latest_ms {
            let releases = delayed.history().releases_around(handle).await?;
            if let Some(found) = self.among(store, &releases, wanted).await? {
                return Ok(found);
            }
        }
        // The releaser adds to the history before it answers that a put is not pending, so in this order neither is missed.
        if let Some(found) = self.pending(delayed, wanted).await? {
            return Ok(found);
        }
        let releases = delayed.history().releases_around(handle).await?;
        if let Some(found) = self.among(store, &releases, wanted).await? {
            return Ok(found);
        }
        // This comes last, because damage or a restore can bring a cancelled put back.
        if delayed.history().is_cancelled(handle).await? {
            return Ok(Release::Cancelled);
        }
        let earliest = releases.iter().map(|ids| ids.end.timestamp).fold(handle.due_ms(), i64::min);
        if may_lack_messages(store, handle.partition(), earliest, delayed.retained_from_ms()).await? {
            // Any message with the header could be a copy.
            return Ok(Release::MayBeGone);
        }
        self.search_once(store, wanted).await
    }

    async fn pending(&self, delayed: &Scheduler, wanted: DelayedMessage) -> Result<Option<Release>, Refusal> {
        let Some(put) = delayed.pending(wanted.handle).await? else { return Ok(None) };
        if put.messages == 1 && wanted.index == 0 {
            return Ok(Some(Release::Pending { topic: put.topic }));
        }
        let _permit = self.reads.acquire().await;
        let Some(body) = delayed.read(wanted.handle).await? else { return Ok(None) };
        let Ok(Some(slice)) = StoredSlice::from_stored(body) else { return Ok(Some(Release::Unknown)) };
        let mut matcher = Matcher::new(wanted);
        let found = slice.messages().flatten().find(|message| matcher.visit(message).is_break());
        Ok(found.map(|message| Release::Pending { topic: message.topic.to_vec() }).or_else(|| matcher.without_match()))
    }

    async fn among(
        &self,
        store: &dyn QueueStore,
        releases: &[Range<MessageId>],
        wanted: DelayedMessage,
    ) -> Result<Option<Release>, StoreError> {
        let mut matcher = Matcher::new(wanted);
        for ids in releases {
            let _permit = self.reads.acquire().await;
            let walked = walk(store, wanted.handle.partition(), ids.clone(), SEARCH_TIME, |message| matcher.visit(message));
            if let Walked::Stopped(id) = walked.await? {
                return Ok(Some(Release::Stored(id)));
            }
        }
        Ok(matcher.without_match())
    }

    async fn search_once(&self, store: &dyn QueueStore, wanted: DelayedMessage) -> Result<Release, Refusal> {
        if let Some((_, found)) = self.searched.lock().iter().find(|(message, _)| *message == wanted) {
            return Ok(found.clone());
        }
        let Ok(_permit) = timeout(TURN_TIME, self.searches.acquire()).await else {
            return Err(Refusal::busy("too many searches for delayed puts are running; retry"));
        };
        let found = search(store, wanted).await?;
        // A search that has run out of time may succeed on a less busy broker.
        if found != Release::Unknown {
            let mut searched = self.searched.lock();
            if searched.len() == KEPT_SEARCHES {
                searched.pop_front();
            }
            searched.push_back((wanted, found.clone()));
        }
        Ok(found)
    }
}

/// Whether messages from `from_ms` on may have been removed. A read does not tell, because not every store knows their ids.
async fn may_lack_messages(
    store: &dyn QueueStore,
    partition: i16,
    from_ms: i64,
    retained_from_ms: i64,
) -> Result<bool, StoreError> {
    let stored = store.statistics(partition).await?;
    let committed = store.committed(partition)?;
    let has_removed = stored.messages < committed.next_number;
    let starts_later = stored.first.or(committed.last).is_some_and(|first| first.timestamp >= from_ms);
    let is_retained = from_ms >= retained_from_ms && store.truncated_below(partition) == 0;
    Ok(has_removed && starts_later && !is_retained)
}

/// Reads the partition from the due time on, where the original comes before its copies, and then the earlier messages.
async fn search(store: &dyn QueueStore, wanted: DelayedMessage) -> Result<Release, StoreError> {
    let now_ms = store.now().earliest_ms;
    let is_due = wanted.handle.due_ms() <= now_ms;
    let due = MessageId::new(wanted.handle.due_ms().min(now_ms), 0);
    let margin = MessageId::new((due.timestamp - CLOCK_MARGIN_MS).max(0), 0);
    let parts =
        [(due..MessageId::MAX, SEARCH_TIME), (margin..due, EARLIER_SEARCH_TIME), (MessageId::MIN..margin, EARLIER_SEARCH_TIME)];
    let mut matcher = Matcher::new(wanted);
    for (ids, limit) in parts {
        let is_after_due = ids.end == MessageId::MAX;
        match walk(store, wanted.handle.partition(), ids, limit, |message| matcher.visit(message)).await? {
            Walked::Stopped(id) => return Ok(Release::Stored(id)),
            Walked::Finished { has_gaps: true } if is_after_due && is_due => return Ok(Release::MayBeGone),
            // A put that is not due has no release to find, as far as the clock can be trusted.
            Walked::TimedOut if is_after_due || is_due => return Ok(Release::Unknown),
            Walked::Finished { .. } | Walked::TimedOut => {}
        }
    }
    Ok(matcher.without_match().unwrap_or(Release::NotFound))
}

/// Recognizes a message by its header.
struct Matcher {
    wanted: String,
    first_of_put: String,
    has_seen_put: bool,
}

impl Matcher {
    fn new(DelayedMessage { handle, index, .. }: DelayedMessage) -> Self {
        Self { wanted: format!("{handle}.{index}"), first_of_put: format!("{handle}.0"), has_seen_put: false }
    }

    fn visit(&mut self, message: &StoredMessage<'_>) -> ControlFlow<MessageId> {
        let stamp = message.header(HEADER).unwrap_or_default();
        self.has_seen_put |= stamp == self.first_of_put.as_bytes();
        if stamp == self.wanted.as_bytes() { ControlFlow::Break(message.id) } else { ControlFlow::Continue(()) }
    }

    /// What follows from the visited messages if none was the wanted one.
    fn without_match(&self) -> Option<Release> {
        self.has_seen_put.then_some(Release::NoSuchMessage)
    }
}
