//! Reads and writes a dead-letter queue that this broker owns.

use std::collections::HashSet;
use std::sync::Arc;

use hqueue_protocol::generated::{TDeadLetterID, TKeptLetter, TMessage, TMessageID};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{PutBatch, StoredMessage};
use hqueue_storage::store::StoreError;

use crate::catalog::letter_format::{self, Key, Removal};
use crate::catalog::{LetterIndex, Queue};
use crate::partition::{Found, look_up};
use crate::peer::calls::RemoveAccepted;
use crate::refusal::Refusal;
use crate::wire::{read_id, to_i32, wire_id};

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
        keys.iter().zip(letters).filter(|(key, _)| index.id_of(key).is_none() && seen.insert(*key)).unzip();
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

/// Removes the accepted letters that their command has not removed, and lets it count them if it is only between two calls.
pub(super) async fn remove_accepted(queue: &Queue, accepted: &RemoveAccepted) -> Result<(), Refusal> {
    let index = index_of(queue)?;
    // A replay names every message that it has consumed, and most of those have no letter.
    if index.oldest(&accepted.subscriber).is_none() {
        return Ok(());
    }
    let mut keys = Vec::new();
    for &(timestamp, sequence) in &accepted.ids {
        let id = MessageId::new(timestamp, sequence);
        let key = Key { subscriber: accepted.subscriber.as_str().into(), partition: accepted.partition, id };
        if let Some(stored_id) = index.id_of(&key) {
            index.note_accepted(stored_id);
            keys.push(key);
        }
    }
    if keys.is_empty() { Ok(()) } else { remove(queue, &keys, Removal::Accepted).await }
}

/// Removes dead letters durably, by appending a tombstone for each.
pub(super) async fn remove(queue: &Queue, keys: &[Key], why: Removal) -> Result<(), Refusal> {
    let index = index_of(queue)?;
    let _writing = index.writing.write().await;
    let stored: Vec<_> = keys.iter().filter_map(|key| Some((key, index.id_of(key)?))).collect();
    let mut tombstones: Vec<_> = stored.iter().map(|(key, id)| letter_format::removal(&key.subscriber, *id, why)).collect();
    if let Some(last) = tombstones.last_mut() {
        if index.has_only(keys) {
            letter_format::mark_drained(last);
        }
        let ids = append(queue, tombstones).await?;
        index.remove(stored.iter().map(|(key, _)| *key).zip(ids));
    }
    Ok(())
}

/// Returns every subscriber's dead letter for one message.
pub async fn find_local(queue: &Queue, partition: i16, id: MessageId) -> Result<Vec<TKeptLetter>, Refusal> {
    let mut found = Vec::new();
    for (subscriber, at) in index_of(queue)?.of_message(partition, id) {
        let Some(letter) = read_at(queue, at, letter_format::decode).await? else { continue };
        let (attempts, error) = letter.map(|letter| letter_format::attempts_and_error(&letter)).unwrap_or_default();
        let id = Some(wire_id(at));
        let attempts = Some(to_i32(attempts));
        found.push(TKeptLetter { subscriber: Some(subscriber), id, attempts, error: Some(error) });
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
