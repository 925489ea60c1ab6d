//! The in-memory index of a dead-letter queue: which letters exist or were removed, and which messages readers must not see.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use hqueue_delivery::TopicId;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::names::SubscriberName;
use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::store::{QueueStore, StoreError};
use parking_lot::Mutex;
use tokio::sync::{Notify, RwLock};
use tokio::time::{Instant, timeout};

use super::dense_map::{DenseMap, PackedId};
use super::letter_format::{self, Key, Origin};
use super::letter_list::Letters;
use super::letter_removals::{DrainedScan, RemovedLetter, Tombstones};
use super::pending_format::RetryMark;
use super::pending_letters::PendingLetters;
use crate::partition::{HiddenMessages, MessageScanner, TopicFilter};
use crate::subscription::{LetterCounts, Recipient};

const READ_BYTES: usize = 4 << 20;
/// The offered letters of a few redrives that are between two calls.
const MAX_ACCEPTED: usize = 4 * hqueue_delivery::MAX_OFFERS;
/// A drained queue can be used without an index, so its opening waits no longer for one. The first lookup indexes the rest.
const DRAINED_INDEXING_TIME: Duration = Duration::from_millis(500);

#[cfg(test)]
thread_local! {
    /// A planted fault for the simulation: a reload leaves out the pending letters.
    pub static FORGETS_PENDING_LETTERS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Rebuilt from the queue's messages when it is opened.
#[derive(Debug, Default)]
pub struct LetterIndex {
    state: Mutex<State>,
    /// Set while the removed letters of a drained queue are not all indexed.
    drained_scan: tokio::sync::Mutex<Option<DrainedScan>>,
    /// Shared while letters are added. Exclusive for whatever depends on the index being complete.
    pub writing: RwLock<()>,
    /// The letters that are being added.
    claims: Mutex<HashSet<Key>>,
    claim_ended: Notify,
    /// The latest letters that were removed as accepted without their redrive, oldest first.
    accepted: Mutex<VecDeque<MessageId>>,
    /// A write of replacements has failed or was interrupted, so the queue may have pending letters that the index lacks.
    pub may_lack_replacements: AtomicBool,
}

/// The exclusive right to add some letters.
#[derive(Debug)]
struct RightToAdd<'a>(&'a LetterIndex, &'a [Key]);

impl Drop for RightToAdd<'_> {
    fn drop(&mut self) {
        let mut claims = self.0.claims.lock();
        for key in self.1 {
            claims.remove(key);
        }
        self.0.claim_ended.notify_waiters();
    }
}

#[derive(Debug, Default)]
struct State {
    subscribers: BTreeMap<Vec<u8>, Letters>,
    /// The tombstone of each letter that has one.
    removed: DenseMap<PackedId, PackedId>,
    tombstones: Tombstones,
    /// The letters that later ones have replaced, and that have no tombstones yet, each with its subscriber.
    replaced: Vec<(Vec<u8>, MessageId)>,
    /// Every letter up to this id has a tombstone, without being listed in `removed`.
    drained_at: Option<MessageId>,
    /// No earlier message is indexed.
    start: Option<MessageId>,
    /// Earlier letters may be hidden by a wrong clock, and may reappear.
    may_be_partial: bool,
}

impl State {
    /// Takes the result of [`visible_start`].
    fn forget_before(&mut self, (first, may_be_partial): (MessageId, bool)) {
        if self.start != Some(first) {
            self.tombstones.forget_before(first);
            self.removed.retain(|letter, _| letter.get() >= first);
        }
        self.start = Some(first);
        self.may_be_partial = may_be_partial;
        for letters in self.subscribers.values_mut() {
            letters.expire_before(first);
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct LetterSummary {
    pub subscriber: String,
    pub stored: usize,
    pub oldest: Option<MessageId>,
    /// Letters that expired since the index was loaded.
    pub expired: u64,
}

impl LetterIndex {
    /// Rebuilds the index in one pass over the queue, reading only headers.
    pub async fn reload(&self, store: &Arc<dyn QueueStore>) -> Result<(), StoreError> {
        let mut drained_scan = self.drained_scan.lock().await;
        if let Some(id) = drained_at(store).await? {
            *self.state.lock() = State { drained_at: Some(id), ..State::default() };
            self.hold_pending(&**store);
            *drained_scan = Some(DrainedScan::up_to(id));
            drop(drained_scan);
            return self.index_drained(&**store, DRAINED_INDEXING_TIME).await.map(drop);
        }
        let (start, may_be_partial) = visible_start(store).await?;
        let mut subscribers: BTreeMap<Vec<u8>, Letters> = BTreeMap::new();
        let mut removed = DenseMap::default();
        let mut replaced = BTreeMap::new();
        let mut scanner = MessageScanner::new(Arc::clone(store), 0, TopicFilter::default(), MessageId::MIN, MessageId::MAX);
        loop {
            scanner.fill_cold(u32::MAX, READ_BYTES).await?;
            let slices = scanner.take(u32::MAX, usize::MAX)?;
            if slices.is_empty() {
                break;
            }
            for message in slices.iter().flat_map(|slice| slice.messages()).flatten() {
                if let Some(letter) = letter_format::removed_by(&message) {
                    removed.insert(PackedId::new(letter), PackedId::new(message.id));
                    replaced.remove(&letter);
                } else if let Some(origin) = letter_format::origin(|name| message.header(name)) {
                    #[cfg(test)]
                    if FORGETS_PENDING_LETTERS.get() && RetryMark::read(|name| message.header(name)).is_some() {
                        continue;
                    }
                    let letters = subscribers.entry(message.topic.to_vec()).or_default();
                    if let Some(earlier) = letters.put(origin, message.id, |name| message.header(name))
                        && removed.get(PackedId::new(earlier)).is_none()
                    {
                        removed.insert(PackedId::new(earlier), PackedId::new(message.id));
                        replaced.insert(earlier, message.topic.to_vec());
                    }
                }
            }
        }
        let mut tombstones = Tombstones::default();
        for letters in subscribers.values_mut().filter(|_| removed.len() > 0) {
            letters.retain(|letter, origin| {
                let Some(tombstone) = removed.get(PackedId::new(letter)) else { return true };
                tombstones.add(origin, RemovedLetter { letter, tombstone: tombstone.get() });
                false
            });
        }
        let replaced = replaced.into_iter().map(|(id, subscriber)| (subscriber, id)).collect();
        *self.state.lock() =
            State { subscribers, removed, tombstones, replaced, drained_at: None, start: Some(start), may_be_partial };
        *drained_scan = None;
        // The scan has also seen the letters that were only held because the pending ones were unknown.
        self.hold_pending(&**store);
        let visible = visible_start(store).await?;
        let state = &mut *self.state.lock();
        state.forget_before(visible);
        state.subscribers.values_mut().for_each(|letters| letters.expired = 0);
        Ok(())
    }

    /// Takes the letters that these subscribers leave out from all lookups and counts, and puts the others back. It is cancel-safe.
    ///
    /// One pass over the queue serves all selective subscribers that have changed, because a start may find thousands of them.
    pub async fn set_apart(
        &self,
        store: &Arc<dyn QueueStore>,
        recipients: Vec<(&[u8], Arc<Recipient>)>,
    ) -> Result<(), StoreError> {
        let mut changed = BTreeMap::new();
        let mut first = MessageId::MAX;
        for (name, recipient) in recipients {
            let mut state = self.state.lock();
            let Some(letters) = state.subscribers.get_mut(name) else { continue };
            if !recipient.is_selective() {
                letters.set_apart(None, Vec::new());
            } else if letters.recipient.as_ref() != Some(&recipient) {
                first = first.min(letters.first_id().unwrap_or(first));
                changed.insert(name, (recipient, Vec::new()));
            }
        }
        let mut scanner = MessageScanner::new(Arc::clone(store), 0, TopicFilter::default(), first, MessageId::MAX);
        let mut has_more = first < MessageId::MAX;
        while has_more {
            scanner.fill_cold(u32::MAX, READ_BYTES).await?;
            let slices = scanner.take(u32::MAX, usize::MAX)?;
            has_more = !slices.is_empty();
            for letter in slices.iter().flat_map(|slice| slice.messages()).flatten() {
                if let Some((recipient, left_out)) = changed.get_mut(letter.topic)
                    && recipient.leaves_out(letter.id, |name| letter.header(name))
                {
                    left_out.push((letter.id, letter.header(letter_format::TOPIC).unwrap_or_default().into()));
                }
            }
        }
        let mut state = self.state.lock();
        for (name, (recipient, left_out)) in changed {
            if let Some(letters) = state.subscribers.get_mut(name) {
                letters.set_apart(Some(recipient), left_out);
            }
        }
        Ok(())
    }

    /// A letter that is being retried is unfinished work, so it outlasts the TTL.
    fn hold_pending(&self, store: &dyn QueueStore) {
        let state = self.state.lock();
        let pending = state.subscribers.values().flat_map(|letters| letters.pending.iter_from(MessageId::MIN));
        store.holds().set(0, pending.map(|(_, letter)| letter.id).min().unwrap_or(MessageId::MAX));
    }

    /// Continues to index a drained queue for at most `limit`, and returns whether all removed letters are indexed. It is cancel-safe.
    pub async fn index_drained(&self, store: &dyn QueueStore, limit: Duration) -> Result<bool, StoreError> {
        let began = Instant::now();
        let Ok(mut unfinished) = timeout(limit, self.drained_scan.lock()).await else { return Ok(false) };
        let add = |origin, removed| self.state.lock().tombstones.add(origin, removed);
        if let Some(scan) = &mut *unfinished
            && scan.finish(store, limit.saturating_sub(began.elapsed()), add).await?
        {
            *unfinished = None;
        }
        Ok(unfinished.is_none())
    }

    /// The removed letters of one message, oldest first. Call [`index_drained`](Self::index_drained) before.
    pub fn removed_of_message(&self, partition: i16, id: MessageId) -> Vec<RemovedLetter> {
        self.state.lock().tombstones.of((partition, id))
    }

    /// Waits until nobody else is adding one of these letters, and keeps others from doing so until the result is dropped.
    pub async fn claim<'a>(&'a self, keys: &'a [Key]) -> impl Sized + 'a {
        loop {
            let ended = self.claim_ended.notified();
            {
                let mut claims = self.claims.lock();
                if !keys.iter().any(|key| claims.contains(key)) {
                    claims.extend(keys.iter().cloned());
                    return RightToAdd(self, keys);
                }
            }
            ended.await;
        }
    }

    pub fn note_accepted(&self, id: MessageId) {
        let mut accepted = self.accepted.lock();
        if accepted.len() == MAX_ACCEPTED {
            accepted.pop_front();
        }
        accepted.push_back(id);
    }

    /// How many of these removed letters were noted as accepted. Each is counted only once.
    pub fn take_accepted(&self, mut ids: BTreeSet<MessageId>) -> usize {
        let count = ids.len();
        self.accepted.lock().retain(|id| !ids.remove(id));
        count - ids.len()
    }

    /// The id of a message's letter, which may be pending.
    pub fn any_id_of(&self, key: &Key) -> Option<MessageId> {
        self.state.lock().subscribers.get(&key.subscriber)?.any_id_of((key.partition, key.id))
    }

    /// Whether the subscriber has an ordinary or a pending letter.
    pub fn has_any(&self, subscriber: &str) -> bool {
        self.state.lock().subscribers.get(subscriber.as_bytes()).is_some_and(|letters| letters.len() + letters.pending.len() > 0)
    }

    /// Returns `None` if the subscriber has no pending letters.
    pub fn with_pending<T>(&self, subscriber: &str, visit: impl FnOnce(&mut PendingLetters) -> T) -> Option<T> {
        let mut state = self.state.lock();
        let pending = &mut state.subscribers.get_mut(subscriber.as_bytes())?.pending;
        (pending.len() > 0).then(|| visit(pending))
    }

    pub fn subscribers_with_pending(&self) -> Vec<String> {
        let state = self.state.lock();
        let found = state.subscribers.iter().filter(|(_, letters)| letters.pending.len() > 0);
        found.map(|(name, _)| String::from_utf8_lossy(name).into_owned()).collect()
    }

    /// Up to `count` letters of one partition's messages before an id, newest message first: that id, the letter's, and the topic.
    pub fn before(&self, subscriber: &str, origin: Origin, count: usize) -> Vec<(MessageId, MessageId, TopicId)> {
        let state = self.state.lock();
        state
            .subscribers
            .get(subscriber.as_bytes())
            .into_iter()
            .flat_map(|letters| letters.iter_before(origin))
            .take(count)
            .collect()
    }

    /// Records that a letter was stored in place of its message's earlier one. One of the two is pending.
    pub fn replace(&self, key: &Key, id: MessageId, headers: &BTreeMap<String, Vec<u8>>) {
        let state = &mut *self.state.lock();
        let letters = state.subscribers.entry(key.subscriber.clone()).or_default();
        if let Some(earlier) = letters.put((key.partition, key.id), id, |name| headers.get(name).map(Vec::as_slice)) {
            state.removed.insert(PackedId::new(earlier), PackedId::new(id));
            state.replaced.push((key.subscriber.clone(), earlier));
        }
    }

    /// The replaced letters that have no tombstones yet, each with its subscriber.
    pub fn replaced(&self) -> Vec<(Vec<u8>, MessageId)> {
        self.state.lock().replaced.clone()
    }

    /// Records that they have got them.
    pub fn forget_replaced(&self) {
        self.state.lock().replaced = Vec::new();
    }

    /// The id of a message's letter, unless that is pending.
    pub fn id_of(&self, key: &Key) -> Option<MessageId> {
        self.state.lock().subscribers.get(&key.subscriber)?.id_of((key.partition, key.id))
    }

    /// Whether removing these letters would leave none.
    pub fn has_only(&self, keys: &[Key]) -> bool {
        let ids: BTreeSet<MessageId> = keys.iter().filter_map(|key| self.any_id_of(key)).collect();
        let state = self.state.lock();
        !state.may_be_partial && state.subscribers.values().map(Letters::total).sum::<usize>() == ids.len()
    }

    /// The letters of one message, including pending ones, sorted by subscriber.
    pub fn of_message(&self, partition: i16, id: MessageId) -> Vec<(Vec<u8>, MessageId)> {
        let state = self.state.lock();
        let subscribers = state.subscribers.iter();
        subscribers.filter_map(|(name, letters)| letters.any_id_of((partition, id)).map(|id| (name.clone(), id))).collect()
    }

    /// The origins with one of these ids, among a subscriber's letters from `start` on.
    pub fn origins(&self, subscriber: &[u8], ids: &BTreeSet<MessageId>, start: MessageId) -> Vec<Origin> {
        let state = self.state.lock();
        let Some(letters) = state.subscribers.get(subscriber) else { return Vec::new() };
        let found =
            letters.iter_from(start).filter(|(at, origin)| ids.contains(&origin.1) && letters.id_of(*origin) == Some(*at));
        found.map(|(_, origin)| origin).collect()
    }

    /// The first `count` of a subscriber's letters with these ids in the dead-letter queue.
    pub fn page(&self, subscriber: &str, ids: Range<MessageId>, count: usize) -> Vec<(MessageId, Key)> {
        let state = self.state.lock();
        let letters = state.subscribers.get(subscriber.as_bytes()).into_iter().flat_map(|letters| letters.iter_from(ids.start));
        let page = letters.take_while(|(at, _)| *at < ids.end).take(count);
        page.map(|(at, (partition, id))| (at, Key { subscriber: subscriber.into(), partition, id })).collect()
    }

    pub fn oldest(&self, subscriber: &str) -> Option<MessageId> {
        self.state.lock().subscribers.get(subscriber.as_bytes())?.oldest()
    }

    pub fn summaries(&self) -> Vec<LetterSummary> {
        let summary = |(name, letters): (&Vec<u8>, &Letters)| {
            // The name becomes a metric label, and a topic can be any bytes.
            let subscriber = SubscriberName::from_bytes(name).ok()?.to_string();
            let oldest = letters.oldest();
            Some(LetterSummary { subscriber, stored: letters.len(), oldest, expired: letters.expired })
        };
        self.state.lock().subscribers.iter().filter_map(summary).collect()
    }

    pub fn count_by_topic(&self, subscriber: &str) -> LetterCounts {
        self.state.lock().subscribers.get(subscriber.as_bytes()).map(|letters| letters.topics.counts()).unwrap_or_default()
    }

    pub fn add(&self, key: Key, id: MessageId, topic: &[u8]) {
        let mut state = self.state.lock();
        let letters = state.subscribers.entry(key.subscriber).or_default();
        letters.add((key.partition, key.id), id, topic);
    }

    /// Records that the tombstones of these letters have been written, with these ids.
    pub fn remove<'a>(&self, tombstones: impl IntoIterator<Item = (&'a Key, MessageId)>) {
        let state = &mut *self.state.lock();
        for (key, tombstone) in tombstones {
            if let Some(letters) = state.subscribers.get_mut(&key.subscriber)
                && let Some(id) = letters.remove((key.partition, key.id))
            {
                state.removed.insert(PackedId::new(id), PackedId::new(tombstone));
                state.tombstones.add((key.partition, key.id), RemovedLetter { letter: id, tombstone });
            }
        }
    }

    /// Drops the entries of messages that the store no longer has, and counts the letters among them as expired. Reloads the index if
    /// messages have reappeared because the clock was corrected.
    pub async fn forget_expired(&self, store: &Arc<dyn QueueStore>) -> Result<(), StoreError> {
        let indexed = self.state.lock().start;
        self.hold_pending(&**store);
        let (first, may_be_partial) = visible_start(store).await?;
        if Some(first) < indexed {
            let _writing = self.writing.write().await;
            return self.reload(store).await;
        }
        self.state.lock().forget_before((first, may_be_partial));
        Ok(())
    }

    /// Forgets everything after a truncation, without counting it as expired.
    pub fn clear(&self) {
        *self.state.lock() = State::default();
    }
}

/// No visible message is before the returned id. The flag says whether earlier ones may only be hidden.
async fn visible_start(store: &Arc<dyn QueueStore>) -> Result<(MessageId, bool), StoreError> {
    // Read first, so that a letter added in between is after the end.
    let (committed, is_final) = (store.committed(0)?, store.may_delete_expired());
    let visible = store.statistics(0).await?;
    let end = committed.last.map_or(MessageId::MIN, MessageId::successor);
    Ok((visible.first.unwrap_or(end), !is_final && visible.messages < committed.next_number))
}

/// The id of the newest message, if it is a tombstone that left no letter.
async fn drained_at(store: &Arc<dyn QueueStore>) -> Result<Option<MessageId>, StoreError> {
    let Some(last) = store.committed(0)?.last else { return Ok(None) };
    let mut scanner = MessageScanner::new(Arc::clone(store), 0, TopicFilter::default(), last, last.successor());
    let newest = scanner.next_message().await?;
    Ok(newest.iter().flat_map(|slice| slice.messages()).flatten().find(letter_format::is_drained).map(|message| message.id))
}

impl HiddenMessages for LetterIndex {
    fn hides(&self, message: &StoredMessage<'_>) -> bool {
        let state = self.state.lock();
        Some(message.id) <= state.drained_at
            || state.removed.get(PackedId::new(message.id)).is_some()
            || letter_format::removed_by(message).is_some()
            || RetryMark::read(|name| message.header(name)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use hqueue_protocol::stored::PutBatch;
    use hqueue_storage::conformance::{ManualClock, START_MS};
    use hqueue_storage::memory::MemoryStore;
    use hqueue_storage::store::{CommitListener, MessageStore, QueueSpec};

    use super::*;

    #[derive(Debug)]
    struct Nobody;

    impl CommitListener for Nobody {
        fn committed(&self, _: i16) {}
    }

    fn key(n: i64) -> Key {
        Key { subscriber: b"s".to_vec(), partition: 0, id: MessageId::new(n, 0) }
    }

    async fn put(store: &Arc<dyn QueueStore>) -> MessageId {
        let mut batch = PutBatch::default();
        batch.push(b"s", b"v", &[]);
        append(store, batch).await
    }

    async fn put_removed(store: &Arc<dyn QueueStore>, origin: MessageId, is_last: bool) -> RemovedLetter {
        let mut batch = PutBatch::default();
        batch.push(b"s", b"v", &[("hq-partition", b"0"), ("hq-id", origin.to_string().as_bytes())]);
        let letter = append(store, batch).await;
        let mut tombstone = letter_format::removal(b"s", letter, letter_format::Removal::Dropped);
        if is_last {
            letter_format::mark_drained(&mut tombstone);
        }
        let mut batch = PutBatch::default();
        letter_format::encode(&tombstone, &mut batch).unwrap();
        RemovedLetter { letter, tombstone: append(store, batch).await }
    }

    async fn append(store: &Arc<dyn QueueStore>, batch: PutBatch) -> MessageId {
        let append = store.append(0, batch).unwrap();
        append.done.await.unwrap().unwrap();
        append.ids.iter().next().unwrap()
    }

    #[tokio::test]
    async fn removed_letters_are_indexed_after_a_restart_also_if_that_is_interrupted() {
        for is_drained in [false, true] {
            let spec = QueueSpec {
                name: "q.dlq".to_owned(),
                uid: uuid::Uuid::nil(),
                partitions: 1,
                ttl_ms: 1000,
                hold_ms: None,
                limit: None,
            };
            let memory = MemoryStore::new(Arc::new(ManualClock::at(START_MS)));
            let store = memory.open_queue(spec, Arc::new(Nobody)).await.unwrap();
            let first = put_removed(&store, key(1).id, false).await;
            for other in 2..1000 {
                put_removed(&store, key(other).id, false).await;
            }
            let second = put_removed(&store, key(1).id, is_drained).await;
            let index = LetterIndex::default();
            if is_drained {
                assert!(index.reload(&store).now_or_never().is_none(), "it yields between two reads");
            } else {
                index.reload(&store).await.unwrap();
            }
            assert!(index.index_drained(&*store, Duration::from_secs(60)).await.unwrap());
            assert_eq!(index.removed_of_message(0, key(1).id), [first, second]);
            assert!((2..1000).all(|other| index.removed_of_message(0, key(other).id).len() == 1));
            assert_eq!(index.removed_of_message(1, key(1).id), []);
        }
    }

    #[tokio::test]
    async fn letters_that_a_wrong_clock_hides_are_not_drained_and_come_back() {
        let clock = Arc::new(ManualClock::at(START_MS));
        let spec = QueueSpec {
            name: "q.dlq".to_owned(),
            uid: uuid::Uuid::nil(),
            partitions: 1,
            ttl_ms: 3_600_000,
            hold_ms: None,
            limit: None,
        };
        let memory = MemoryStore::new(Arc::clone(&clock) as _);
        let id = put(&memory.open_queue(spec.clone(), Arc::new(Nobody)).await.unwrap()).await;
        clock.set_wall(START_MS + 2 * spec.ttl_ms);
        let memory = memory.restarted();
        let (store, index) = (memory.open_queue(spec, Arc::new(Nobody)).await.unwrap(), LetterIndex::default());
        index.reload(&store).await.unwrap();
        assert!(!index.has_only(&[]));
        index.add(key(1), put(&store).await, b"t");
        clock.set_wall(START_MS);
        index.forget_expired(&store).await.unwrap();
        let start = index.state.lock().start;
        assert_eq!((start, index.id_of(&key(1))), (Some(id), None), "it is rebuilt from the messages");
    }

    #[tokio::test]
    async fn what_has_expired_is_forgotten() {
        let clock = Arc::new(ManualClock::at(START_MS));
        let spec = QueueSpec {
            name: "q.dlq".to_owned(),
            uid: uuid::Uuid::from_u128(1),
            partitions: 1,
            ttl_ms: 300,
            hold_ms: None,
            limit: None,
        };
        let memory = MemoryStore::new(Arc::clone(&clock) as _);
        let store = memory.open_queue(spec, Arc::new(Nobody)).await.unwrap();
        let index = LetterIndex::default();
        index.forget_expired(&store).await.unwrap();
        index.add(key(1), put(&store).await, b"t");
        index.add(key(2), put(&store).await, b"t");
        index.remove([(&key(2), put(&store).await)]);
        index.forget_expired(&store).await.unwrap();
        assert_eq!((index.id_of(&key(1)).is_some(), index.state.lock().removed.len()), (true, 1), "all of it is there still");
        assert_eq!(index.removed_of_message(0, key(2).id).len(), 1);
        clock.advance(1000);
        index.forget_expired(&store).await.unwrap();
        assert_eq!(index.state.lock().removed.len(), 0);
        assert_eq!(index.removed_of_message(0, key(2).id), []);
        assert!(index.count_by_topic("s").is_empty());
        let only_the_unhandled_one = LetterSummary { subscriber: "s".to_owned(), stored: 0, oldest: None, expired: 1 };
        assert_eq!(index.summaries(), [only_the_unhandled_one]);
        index.add(key(1), put(&store).await, b"t");
        index.forget_expired(&store).await.unwrap();
        assert!(index.id_of(&key(1)).is_some(), "a new one is not forgotten");
    }
}
