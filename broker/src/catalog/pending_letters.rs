//! One subscriber's pending letters, whose jobs are being retried.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_delivery::TopicId;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::{KEY_HEADER, is_invented, key_hash};

use super::dense_map::{DenseMap, PackedId};
use super::letter_format::{Origin, TOPIC};
use super::letter_topics::LetterTopics;
use super::pending_format::RetryMark;
use crate::subscription::RetryLoad;
use crate::time::Moment;

/// What it takes to choose the next letters without reading them.
#[derive(Clone, Copy, Debug)]
pub struct PendingLetter {
    /// Its id in the dead-letter queue.
    pub id: MessageId,
    pub mark: RetryMark,
    pub topic: TopicId,
    /// A hash of its key, or 0 if it has none.
    pub key: u32,
    /// How often it has been [postponed](PendingLetters::postpone).
    pub waits: u32,
}

#[derive(Debug, Default)]
pub struct PendingLetters {
    /// Sorted by the id of the message first, so that the jobs of a key are in their order.
    letters: DenseMap<(PackedId, i16), PendingLetter>,
    topics: LetterTopics,
    /// Those that were in calls when their workers were last asked.
    pub running: BTreeSet<Origin>,
    cancelled: BTreeSet<Origin>,
}

impl PendingLetter {
    /// Returns `None` unless these are the headers of a pending letter.
    pub fn read<'a>(id: MessageId, header: impl Fn(&str) -> Option<&'a [u8]>) -> Option<Self> {
        let mark = RetryMark::read(&header)?;
        let key = header(KEY_HEADER).filter(|key| !key.is_empty() && !is_invented(key));
        let key = key.map_or(0, |key| (key_hash(key) >> u32::BITS) as u32);
        Some(Self { id, mark, topic: TopicId::of(header(TOPIC).unwrap_or_default()), key, waits: 0 })
    }
}

impl PendingLetters {
    pub const fn len(&self) -> usize {
        self.letters.len()
    }

    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    pub fn get(&self, (partition, id): Origin) -> Option<PendingLetter> {
        self.letters.get((PackedId::new(id), partition))
    }

    /// The letters of the messages from this id on, in the order of those ids.
    pub fn iter_from(&self, id: MessageId) -> impl Iterator<Item = (Origin, PendingLetter)> {
        self.letters.iter_from((PackedId::new(id), 0)).map(|((id, partition), letter)| ((partition, id.get()), letter))
    }

    /// The letters that only wait for the end of a running attempt.
    pub fn cancelled(&self) -> impl Iterator<Item = Origin> {
        self.cancelled.iter().copied()
    }

    /// Moves the due time of a letter in memory alone, so a restart offers it sooner.
    pub fn postpone(&mut self, origin @ (partition, id): Origin, due_ms: i64) {
        if let Some(mut letter) = self.get(origin) {
            letter.mark.due_ms = due_ms;
            letter.waits = letter.waits.wrapping_add(1);
            self.letters.insert((PackedId::new(id), partition), letter);
        }
    }

    /// Counts them by partition and task.
    pub fn load(&self, now_ms: i64) -> Vec<RetryLoad> {
        let names = self.topics.counts();
        let mut loads = BTreeMap::new();
        for (origin @ (partition, _), letter) in self.iter_from(MessageId::MIN) {
            let load = loads.entry((partition, letter.topic)).or_insert_with(|| {
                let topic = names.get(&letter.topic).and_then(|count| count.topic.clone());
                RetryLoad {
                    partition,
                    topic_id: letter.topic,
                    topic,
                    due: 0,
                    running: 0,
                    waiting: 0,
                    retrying: 0,
                    due_since: None,
                }
            });
            if self.running.contains(&origin) || letter.mark.is_cancelled() {
                load.running += 1;
            } else if letter.mark.due_ms > now_ms {
                load.waiting += 1;
                load.retrying += 1;
            } else {
                load.due += 1;
                load.retrying += u64::from(letter.mark.attempts > 0);
                let due = Moment(letter.mark.due_ms.max(letter.id.timestamp).min(now_ms));
                load.due_since = load.due_since.into_iter().chain([due]).min();
            }
        }
        loads.into_values().collect()
    }

    /// The message must have no pending letter.
    pub(super) fn add(&mut self, (partition, id): Origin, letter: PendingLetter, topic: &[u8]) {
        self.topics.add(topic);
        self.cancelled.extend(letter.mark.is_cancelled().then_some((partition, id)));
        self.letters.insert((PackedId::new(id), partition), letter);
    }

    /// Returns the id of the letter.
    pub(super) fn remove(&mut self, origin @ (partition, id): Origin) -> Option<MessageId> {
        let letter = self.letters.remove((PackedId::new(id), partition))?;
        self.topics.remove(letter.topic);
        self.running.remove(&origin);
        self.cancelled.remove(&origin);
        Some(letter.id)
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(MessageId, Origin) -> bool) {
        self.letters.retain(|(id, partition), letter| {
            let is_kept = keeps(letter.id, (partition, id.get()));
            if !is_kept {
                self.topics.remove(letter.topic);
                self.cancelled.remove(&(partition, id.get()));
            }
            is_kept
        });
    }
}
