//! Reads and writes a dead-letter queue that this broker owns.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::generated::{TDeadLetterID, TKeptLetter, TMessage, TMessageID};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::stored::{PutBatch, StoredMessage};
use hqueue_storage::store::StoreError;

use crate::catalog::RetryMark;
use crate::catalog::letter_format::{self, Key, Removal};
use crate::catalog::{LetterIndex, Queue};
use crate::partition::{Found, look_up};
use crate::partition::{MessageScanner, TopicFilter};
use crate::peer::calls::RemoveAccepted;
use crate::refusal::Refusal;
use crate::wire::{read_id, to_i32, wire_id};

/// The letters that one command changes are often close together.
const READ_BYTES: usize = 64 << 10;

/// Stores those of the dead letters that are not there yet, durably and in this order. Concurrent calls share a sync.
pub async fn add_local(queue: &Queue, letters: Vec<TMessage>) -> Result<(), Refusal> {
    let index = index_of(queue)?;
    let Some(keys) = letters.iter().map(letter_format::key).collect::<Option<Vec<Key>>>() else {
        return Err(Refusal::invalid("invalid dead letter: its headers do not name a partition and an id"));
    };
    let _claim = index.claim(&keys).await;
    let _writing = index.writing.read().await;
    let mut seen = HashSet::new();
    let (new_keys, letters): (Vec<&Key>, Vec<TMessage>) =
        keys.iter().zip(letters).filter(|(key, _)| index.any_id_of(key).is_none() && seen.insert(*key)).unzip();
    if !letters.is_empty() {
        let topic_of = |letter: &TMessage| letter.headers.as_ref()?.get(letter_format::TOPIC).cloned();
        let topics: Vec<_> = letters.iter().map(topic_of).collect();
        let ids = append(queue, letters).await?;
        for ((key, id), topic) in new_keys.into_iter().zip(ids).zip(topics) {
            index.add(key.clone(), id, &topic.unwrap_or_default());
        }
    }
    Ok(())
}

/// Removes letters for a worker. A redrive that is only between two calls can still count the accepted ones.
pub(super) async fn remove_accepted(queue: &Queue, accepted: &RemoveAccepted) -> Result<(), Refusal> {
    let index = index_of(queue)?;
    // A replay names every message that it has consumed, and most of those have no letter.
    if !index.has_any(&accepted.subscriber) {
        return Ok(());
    }
    let why = if accepted.are_cancelled { Removal::Cancelled } else { Removal::Accepted };
    let mut keys = Vec::new();
    for &(timestamp, sequence) in &accepted.ids {
        let id = MessageId::new(timestamp, sequence);
        let key = Key { subscriber: accepted.subscriber.as_str().into(), partition: accepted.partition, id };
        if let Some(stored_id) = index.any_id_of(&key) {
            if why == Removal::Accepted {
                index.note_accepted(stored_id);
            }
            keys.push(key);
        }
    }
    if keys.is_empty() { Ok(()) } else { remove(queue, &keys, why).await.map(drop) }
}

/// Removes letters durably, by appending a tombstone for each, and returns their keys. A drop leaves pending letters alone.
pub(super) async fn remove(queue: &Queue, keys: &[Key], why: Removal) -> Result<Vec<Key>, Refusal> {
    let id_of = |index: &LetterIndex, key: &Key| match why {
        Removal::Dropped => index.id_of(key),
        Removal::Accepted | Removal::Cancelled | Removal::Replaced => index.any_id_of(key),
    };
    let index = index_of(queue)?;
    let _writing = index.writing.write().await;
    if why == Removal::Cancelled && index.may_lack_replacements.load(Relaxed) {
        // A copy without a tombstone would run the job after a restart.
        queue.store.sync().await?;
        index.reload(&queue.store).await?;
        index.may_lack_replacements.store(false, Relaxed);
    }
    let (keys, letters): (Vec<Key>, Vec<MessageId>) =
        keys.iter().filter_map(|key| Some((key.clone(), id_of(index, key)?))).unzip();
    let mut tombstones: Vec<_> =
        keys.iter().zip(letters).map(|(key, id)| letter_format::removal(&key.subscriber, id, why)).collect();
    if let Some(last) = tombstones.last_mut() {
        // Until it has a tombstone, a replaced letter is hidden only by its newer copy.
        bury_replaced(queue, index).await?;
        if index.has_only(&keys) {
            letter_format::mark_drained(last);
        }
        let ids = append(queue, tombstones).await?;
        index.remove(keys.iter().zip(ids));
    }
    Ok(keys)
}

/// Stores changed copies of letters in their places, and returns how many. Each comes with the id of the letter that it was made from, and
/// is left out if that has been removed or replaced since. Either the letter or its copy has to be pending.
pub(super) async fn replace(queue: &Queue, copies: Vec<(MessageId, TMessage)>) -> Result<usize, Refusal> {
    let index = index_of(queue)?;
    let _writing = index.writing.write().await;
    let mut indexed = Vec::new();
    let mut letters = Vec::new();
    for (replaced, letter) in copies {
        if let Some(key) = letter_format::key(&letter).filter(|key| index.any_id_of(key) == Some(replaced)) {
            indexed.push((key, letter.headers.clone().unwrap_or_default()));
            letters.push(letter);
        }
    }
    if letters.is_empty() {
        return Ok(0);
    }
    let was_in_doubt = index.may_lack_replacements.swap(true, Relaxed);
    // The copies have a write of their own, because a store may keep any part of one that is interrupted.
    for ((key, headers), id) in indexed.iter().zip(append(queue, letters).await?) {
        index.replace(key, id, headers);
    }
    index.may_lack_replacements.store(was_in_doubt, Relaxed);
    // The newest copy wins anyway, and the next write adds the tombstones.
    let _ = bury_replaced(queue, index).await;
    Ok(indexed.len())
}

async fn bury_replaced(queue: &Queue, index: &LetterIndex) -> Result<(), Refusal> {
    let replaced = index.replaced();
    if !replaced.is_empty() {
        append(
            queue,
            replaced.iter().map(|(subscriber, id)| letter_format::removal(subscriber, *id, Removal::Replaced)).collect(),
        )
        .await?;
        index.forget_replaced();
    }
    Ok(())
}

/// Reads the first of these ascending letters, until they take `max_bytes`. One that has expired or is damaged is `None`.
pub async fn read_many(queue: &Queue, ids: &[MessageId], max_bytes: usize) -> Result<Vec<Option<TMessage>>, Refusal> {
    let Some((first, last)) = ids.first().zip(ids.last()) else { return Ok(Vec::new()) };
    let mut scanner = MessageScanner::new(Arc::clone(&queue.store), 0, TopicFilter::default(), *first, last.successor());
    let mut letters = Vec::new();
    let mut bytes = 0;
    let mut next: Option<StoredSlice> = None;
    for id in ids {
        while next.as_ref().is_none_or(|message| message.first < *id) {
            if scanner.is_hand_empty() {
                scanner.reset(*id, None);
                scanner.fill_cold(1, if id == last { 1 } else { READ_BYTES }).await?;
            }
            next = scanner.take(1, usize::MAX)?.pop();
            if next.is_none() {
                break;
            }
        }
        let found = next.take_if(|message| message.first == *id);
        bytes += found.as_ref().map_or(0, |slice| slice.bytes.len());
        letters.push(found.and_then(|slice| letter_format::decode(&slice.messages().next()?.ok()?).ok()));
        if bytes >= max_bytes {
            break;
        }
    }
    Ok(letters)
}

/// Returns every subscriber's dead letter for one message.
pub async fn find_local(parent: &Queue, queue: &Queue, partition: i16, id: MessageId) -> Result<Vec<TKeptLetter>, Refusal> {
    let mut found = Vec::new();
    for (subscriber, at) in index_of(queue)?.of_message(partition, id) {
        let Some(letter) = read_at(queue, at, letter_format::decode).await? else { continue };
        if letter.as_ref().is_ok_and(|letter| parent.leaves_out(at, letter)) {
            continue;
        }
        let pending =
            index_of(queue)?.with_pending(&String::from_utf8_lossy(&subscriber), |pending| pending.get((partition, id)));
        // The index has the later due time of a job that is deferred.
        let indexed = pending.flatten().filter(|pending| pending.id == at).map(|pending| pending.mark);
        let mark = indexed.or_else(|| RetryMark::of(letter.as_ref().ok()?));
        let (attempts, error) = letter.map(|letter| letter_format::attempts_and_error(&letter)).unwrap_or_default();
        let id = Some(wire_id(at));
        let attempts = Some(to_i32(attempts));
        found.push(TKeptLetter {
            subscriber: Some(subscriber),
            id,
            attempts,
            error: Some(error),
            retry_due_at_ms: mark.map(|mark| mark.due_ms),
            retry_attempts: mark.map(|mark| to_i32(mark.attempts)),
        });
    }
    Ok(found)
}

/// Returns a subscriber's dead letters that had one of these ids, in any partition.
pub async fn locate_local(queue: &Queue, subscriber: &[u8], ids: &[TMessageID]) -> Result<Vec<TDeadLetterID>, Refusal> {
    let ids = ids.iter().map(read_id).collect::<Result<_, _>>()?;
    // The index still lists an expired letter for a while.
    let Some(first) = queue.store.statistics(0).await?.first else { return Ok(Vec::new()) };
    let found = index_of(queue)?.origins(subscriber, &ids, first);
    Ok(found.into_iter().map(|(partition, id)| TDeadLetterID { partition: Some(partition), id: Some(wire_id(id)) }).collect())
}

/// Applies `read` to a letter or a tombstone, unless it has expired. The index still lists those for a while.
pub(super) async fn read_at<T>(
    queue: &Queue,
    id: MessageId,
    read: impl FnOnce(&StoredMessage<'_>) -> T,
) -> Result<Option<T>, StoreError> {
    let Found::Stored(slice) = look_up(&*queue.store, 0, id).await? else { return Ok(None) };
    Ok(slice.messages().flatten().next().map(|message| read(&message)))
}

pub(super) fn index_of(queue: &Queue) -> Result<&Arc<LetterIndex>, Refusal> {
    queue.letters.as_ref().ok_or_else(|| Refusal::invalid(format!("queue {} is not a dead-letter queue", queue.name)))
}

/// Appends messages and returns their ids once they are durable.
async fn append(queue: &Queue, messages: Vec<TMessage>) -> Result<Vec<MessageId>, Refusal> {
    let Some(guard) = queue.ownership.enter(0) else {
        return Err(Refusal::offline(format!("queue {} is not owned by this broker", queue.name)));
    };
    let count = messages.len();
    let mut batch = PutBatch::with_capacity(count, 0);
    for message in messages {
        letter_format::encode(&message, &mut batch).map_err(Refusal::invalid)?;
    }
    if let Some(ready) = queue.store.ready(0, count) {
        ready.await?;
    }
    let append = queue.store.append(0, batch)?;
    append.done.await.unwrap_or(Err(StoreError::Closed))?;
    if !guard.still() {
        return Err(Refusal::offline(format!("queue {} went offline during the put", queue.name)));
    }
    Ok(append.ids.iter().collect())
}
