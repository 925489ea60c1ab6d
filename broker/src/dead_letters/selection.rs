//! Reads the dead letters that a command names, from a dead-letter queue that this broker owns.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use hqueue_protocol::generated::{TDeadLetterID, TMessage};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::{Confirmation, store};
use crate::catalog::letter_format::{self, Key, Removal};
use crate::catalog::{OwnLetters, Queue};
use crate::partition::{MessageScanner, TopicFilter};
use crate::refusal::Refusal;
use crate::wire::to_i32;

const REMOVE_LETTERS: usize = 2_000;
/// A page is read again for letters that had to wait, so it is not much more than one key may offer at a time.
const READ_BYTES: usize = 128 << 10;
/// Named letters are often neighbors, so a read takes this much extra for each one that is left, up to `READ_BYTES`.
const READ_AHEAD: usize = 1 << 10;

#[derive(Debug)]
pub(super) struct Letter {
    /// Its id in the dead-letter queue.
    pub stored_id: MessageId,
    /// Its stored size.
    pub bytes: usize,
    pub key: Key,
    pub message: TMessage,
}

/// Some or all of one subscriber's dead letters, up to those that exist when it is created.
#[derive(Debug)]
pub struct Selection<'a> {
    pub(super) letters: &'a Queue,
    pub(super) subscriber: &'a str,
    /// Some letters with its name may be an earlier subscriber's.
    is_selective: bool,
    /// Empty means all.
    wanted: HashSet<(i16, MessageId)>,
    /// Where the wanted letters are stored.
    places: BTreeSet<MessageId>,
    resumed_at: Option<MessageId>,
    /// No selected letter is stored before this id.
    pub(super) start: MessageId,
    end: MessageId,
    scanner: MessageScanner,
}

impl<'a> Selection<'a> {
    /// Without `ids` it selects all. `resumed_at` excludes those that were stored before that id.
    pub fn new(
        letters: &'a Queue,
        own: Option<Arc<OwnLetters>>,
        subscriber: &'a str,
        ids: &[TDeadLetterID],
        resumed_at: Option<MessageId>,
    ) -> Result<Self, Refusal> {
        let read = |id: &TDeadLetterID| {
            let at = id.id.as_ref()?;
            Some((id.partition?, MessageId::new(at.timestamp?, at.sequence_i_d?)))
        };
        let wanted: Option<HashSet<_>> = ids.iter().map(read).collect();
        let wanted = wanted.ok_or_else(|| Refusal::invalid("a dead letter is identified by its partition and its id"))?;
        let end = letters.store.committed(0)?.last.map_or(MessageId::MIN, MessageId::successor);
        let oldest = letters.letters.as_ref().and_then(|index| index.oldest(subscriber)).unwrap_or(end);
        let is_selective = own.as_ref().is_some_and(|own| own.recipient.is_selective());
        let filter = TopicFilter::new(vec![subscriber.into()], Default::default()).among_letters(own);
        let start = oldest.max(resumed_at.unwrap_or(oldest));
        let scanner = MessageScanner::new(Arc::clone(&letters.store), 0, filter, start, end);
        let place = |&(partition, id)| letters.letters.as_ref()?.id_of(&Key { subscriber: subscriber.into(), partition, id });
        let places = wanted.iter().filter_map(place).filter(|at| (start..end).contains(at)).collect();
        Ok(Self { letters, subscriber, is_selective, wanted, places, resumed_at, start, end, scanner })
    }

    /// Removes the selected dead letters, and returns how many there were.
    pub async fn remove(mut self, mut confirmation: Confirmation<'_>) -> Result<i32, Refusal> {
        // The index still lists an expired letter for a while.
        let Some(first) = self.letters.store.statistics(0).await?.first else { return Ok(0) };
        let mut from = first.max(self.start);
        let mut removed = 0;
        loop {
            let page = self.keys(from).await?;
            let Some((last, _)) = page.last() else { return Ok(to_i32(removed)) };
            from = last.successor();
            confirmation.obtain(self.letters, page.iter().map(|(id, key)| (*id, key)).collect()).await?;
            let keys: Vec<Key> = page.into_iter().map(|(_, key)| key).collect();
            removed += store::remove(self.letters, &keys, Removal::Dropped).await?.len();
        }
    }

    /// The next page of keys, each with its letter's id. They come from the index, unless each letter's owner has to be checked.
    async fn keys(&mut self, mut from: MessageId) -> Result<Vec<(MessageId, Key)>, Refusal> {
        let Some(index) = &self.letters.letters else { return Ok(Vec::new()) };
        if self.is_selective {
            let mut page = Vec::new();
            while page.len() < REMOVE_LETTERS {
                let letters = self.read(from).await?;
                let Some(last) = letters.last() else { break };
                from = last.stored_id.successor();
                page.extend(letters.into_iter().map(|letter| (letter.stored_id, letter.key)));
            }
            return Ok(page);
        }
        if !self.is_named() {
            return Ok(index.page(self.subscriber, from..self.end, REMOVE_LETTERS));
        }
        let places = self.places.range(from..);
        Ok(places.flat_map(|at| index.page(self.subscriber, *at..at.successor(), 1)).take(REMOVE_LETTERS).collect())
    }

    pub(super) const fn resumed_at(&self) -> Option<MessageId> {
        self.resumed_at
    }

    pub(super) fn is_named(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// The next page of selected letters that are stored at or after `from`, oldest first. It is empty if there are none.
    pub(super) async fn read(&mut self, mut from: MessageId) -> Result<Vec<Letter>, Refusal> {
        let mut bytes = READ_BYTES;
        loop {
            if self.is_named() {
                let mut places = self.places.range(from..);
                let Some(place) = places.next() else { return Ok(Vec::new()) };
                from = *place;
                bytes = 1 + places.take(READ_BYTES / READ_AHEAD).count() * READ_AHEAD;
            }
            self.scanner.reset(from, None);
            self.scanner.fill_cold(1, bytes).await?;
            let slices = self.scanner.take(u32::MAX, usize::MAX)?;
            let letters: Vec<Letter> = self.selected(&slices).collect();
            if slices.is_empty() || !letters.is_empty() {
                return Ok(letters);
            }
            from = self.scanner.scanned_to();
        }
    }

    fn selected(&self, slices: &[StoredSlice]) -> impl Iterator<Item = Letter> {
        slices.iter().flat_map(StoredSlice::messages).flatten().filter_map(|stored| {
            let message = letter_format::decode(&stored).ok()?;
            let key = letter_format::key(&message).filter(|key| self.selects(key))?;
            Some(Letter { stored_id: stored.id, bytes: stored.raw.len(), key, message })
        })
    }

    fn selects(&self, key: &Key) -> bool {
        key.subscriber == self.subscriber.as_bytes() && (self.wanted.is_empty() || self.wanted.contains(&(key.partition, key.id)))
    }
}
