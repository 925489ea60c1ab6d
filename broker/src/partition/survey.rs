//! Reads a partition once for many filtered workers that start behind its end, as they do after a crash or a failover.
//!
//! A survey extends their maps back to their checkpoints. It goes into the past in windows of doubling length, so a worker waits for
//! no more than twice its own distance. Whoever it cannot serve reads alone, which is slower but always correct.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::{Block, Cursor, QueueStore};
use tokio::task::yield_now;
use tokio::time::Instant;

use super::filter::TopicFilter;
use super::interests::{Interests, MANY_READERS};
use super::readers::{Finished, Readers};
use super::waiters::{CommitWaiters, READERS_PER_LOCK};
use super::wanted::{Span, WantedMap};

/// Fewer subscribers read alone, since any large put discards their maps. The work is at most this many times a survey's.
const MIN_SUBSCRIBERS: usize = MANY_READERS;
/// How long a survey may hold its workers, for each of them. A few dozen with large backlogs are not delayed noticeably, while
/// thousands wait for as long as reading alone would take them at best.
const PATIENCE_PER_WORKER: Duration = Duration::from_millis(10);
/// The shortest window. Each takes a pass over the workers, which is not worth it for a few messages.
const MIN_WINDOW_MS: i64 = 10_000;
/// Matching this much keeps a thread for about a millisecond.
const READ_BYTES: usize = 128 << 10;

/// Holds the filtered workers that start while it exists, and has them surveyed when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct JointStart {
    waiters: Arc<CommitWaiters>,
    store: Arc<dyn QueueStore>,
    partitions: Vec<i16>,
}

impl JointStart {
    /// Returns `None` if there are too few subscribers.
    pub fn new(
        waiters: &Arc<CommitWaiters>,
        store: &Arc<dyn QueueStore>,
        partitions: &[i16],
        subscribers: usize,
    ) -> Option<Self> {
        (subscribers >= MIN_SUBSCRIBERS).then(|| {
            waiters.holds_new_workers.store(true, Relaxed);
            Self { waiters: Arc::clone(waiters), store: Arc::clone(store), partitions: partitions.to_vec() }
        })
    }
}

impl Drop for JointStart {
    fn drop(&mut self) {
        self.waiters.holds_new_workers.store(false, Relaxed);
        for &partition in &self.partitions {
            let ids = self.waiters.with(partition, Readers::take_unsurveyed).unwrap_or_default();
            if !ids.is_empty() {
                let waiters = Arc::downgrade(&self.waiters);
                let store = Arc::clone(&self.store);
                let survey =
                    Survey { waiters, store, partition, began: Instant::now(), members: BTreeMap::new(), is_holding: true };
                self.waiters.scope.spawn_until_stop(survey.run(ids));
            }
        }
    }
}

/// A worker whose map does not reach back to its checkpoint.
#[derive(Debug)]
struct Member {
    filter: TopicFilter,
    finished: Finished,
    /// Where its map begins.
    known_after: MessageId,
    /// Its messages in the current window.
    found: WantedMap,
}

#[derive(Debug)]
struct Survey {
    waiters: Weak<CommitWaiters>,
    store: Arc<dyn QueueStore>,
    partition: i16,
    began: Instant,
    /// By reader id.
    members: BTreeMap<u64, Member>,
    /// The members are still held.
    is_holding: bool,
}

/// The first block of a window.
#[derive(Clone, Copy, Debug)]
struct Beginning {
    id: MessageId,
    number: u64,
}

impl Survey {
    async fn run(mut self, ids: Vec<u64>) {
        self.visit(&ids, |members, id, readers| {
            let end = readers.end();
            let Some((entry, filter)) = readers.selective(id) else { return };
            let finished = entry.reader.finished();
            let known_after = entry.map.known_after();
            // A worker that something else has woken may have caught up since it was held.
            if finished.id < known_after {
                members.insert(
                    id,
                    Member { filter: filter.clone(), finished, known_after, found: WantedMap::after(MessageId::MIN) },
                );
            } else {
                entry.is_surveyed = false;
                entry.release(end);
            }
        })
        .await;
        let mut interests = Interests::default();
        for (id, member) in &self.members {
            interests.insert(*id, member.filter.clone());
            tokio::task::coop::consume_budget().await;
        }
        while let Some((after, last)) = self.next_window()
            && let Some(beginning) = self.read(after, last, &interests).await
        {
            self.extend_maps(after, beginning).await;
        }
        self.release(|_| false).await;
    }

    /// The ids after the first and up to the second. The window begins at a checkpoint, so it serves at least one member.
    fn next_window(&self) -> Option<(MessageId, MessageId)> {
        let checkpoints = || self.members.values().map(|member| member.finished.id);
        let last = self.members.values().map(|member| member.known_after).max()?;
        let newest = checkpoints().max()?;
        let length = last.timestamp.saturating_sub(newest.timestamp).max(MIN_WINDOW_MS);
        let after = checkpoints().filter(|id| id.timestamp >= newest.timestamp.saturating_sub(length)).min()?;
        Some((after, last))
    }

    /// Finds the members' messages in a window. If messages are missing inside it, as when they expire during the read, it begins
    /// after them, because each worker has to meet and report such a gap itself.
    async fn read(&mut self, after: MessageId, last: MessageId, interests: &Interests) -> Option<Beginning> {
        let mut cursor = Cursor::at(after.successor());
        let mut beginning = None;
        let mut next_number = None;
        loop {
            let read = self.store.read(self.partition, cursor, READ_BYTES).await.ok()?;
            for block in &read.blocks {
                if next_number.replace(block.number + u64::from(block.count)).is_some_and(|next| next != block.number) {
                    beginning = None;
                    for member in self.members.values_mut() {
                        member.found = WantedMap::after(MessageId::MIN);
                    }
                }
                beginning.get_or_insert(Beginning { id: block.first, number: block.number });
                self.note(block, interests)?;
                if block.last >= last {
                    return beginning;
                }
            }
            if self.is_holding && self.began.elapsed() > PATIENCE_PER_WORKER * u32::try_from(self.members.len()).ok()? {
                // The maps still make the lag cheap to count, but the store can count exact topics itself.
                self.release(|member| !member.filter.conditions().is_empty()).await;
            }
            if read.at_end || self.members.is_empty() {
                return None;
            }
            cursor = read.next;
            yield_now().await;
        }
    }

    /// Returns `None` if the block cannot be parsed.
    fn note(&mut self, block: &Block, interests: &Interests) -> Option<()> {
        let mut ids = Vec::new();
        for (message, number) in block.parts.iter().flat_map(|part| part.messages()).zip(block.number..) {
            let message = message.ok()?;
            interests.of_message(&message, &mut ids);
            for id in &ids {
                let is_unmapped = |member: &&mut Member| member.finished.id < message.id && message.id <= member.known_after;
                if let Some(member) = self.members.get_mut(id).filter(is_unmapped) {
                    member.found.push(Span {
                        first: message.id,
                        last: message.id,
                        number,
                        next_number: number + 1,
                        wanted: 1,
                        is_merged: false,
                    });
                }
            }
        }
        Some(())
    }

    /// Adds a window to the maps, and releases the members that need no earlier one.
    async fn extend_maps(&mut self, after: MessageId, beginning: Beginning) {
        let ids: Vec<u64> = self.members.keys().copied().collect();
        self.visit(&ids, |members, id, readers| {
            let end = readers.end();
            let Some((mut member, (entry, _))) = members.remove(&id).zip(readers.selective(id)) else { return };
            // Messages may have expired between a checkpoint and the window. The worker counts those when it reads there.
            let is_intact = member.finished.id >= beginning.id || member.finished.next_number == Some(beginning.number);
            let start = if is_intact { member.finished.id } else { beginning.id.predecessor() };
            let is_extended = start < member.known_after && entry.map.known_after() == member.known_after;
            let found = std::mem::replace(&mut member.found, WantedMap::after(MessageId::MIN));
            if is_extended {
                entry.map.prepend(found.starting_after(start, (start < beginning.id).then_some(beginning.number)));
                member.known_after = start;
            }
            if member.finished.id < after.min(member.known_after) && entry.map.known_after() == member.known_after {
                members.insert(id, member);
            } else {
                entry.is_surveyed = false;
                entry.release(end);
            }
        })
        .await;
    }

    /// Lets all members read for themselves, and goes on only for those that it `keeps`.
    async fn release(&mut self, keeps: fn(&Member) -> bool) {
        self.is_holding = false;
        let ids: Vec<u64> = self.members.keys().copied().collect();
        self.visit(&ids, |members, id, readers| {
            let end = readers.end();
            let Some((member, (entry, _))) = members.remove(&id).zip(readers.selective(id)) else { return };
            entry.is_surveyed &= keeps(&member);
            entry.release(end);
            members.extend(entry.is_surveyed.then_some((id, member)));
        })
        .await;
    }

    /// Runs `action` for each id under the partition's lock. The survey ends if the queue has been closed.
    async fn visit(&mut self, ids: &[u64], action: impl Fn(&mut BTreeMap<u64, Member>, u64, &mut Readers)) {
        for ids in ids.chunks(READERS_PER_LOCK) {
            let visit = |readers: &mut Readers| ids.iter().for_each(|id| action(&mut self.members, *id, readers));
            if self.waiters.upgrade().and_then(|waiters| waiters.with(self.partition, visit)).is_none() {
                return self.members.clear();
            }
            yield_now().await;
        }
    }
}
