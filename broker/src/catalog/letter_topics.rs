//! Counts one subscriber's dead letters by their original topic.

use std::collections::btree_map::Entry;

use hqueue_delivery::{Topic, TopicId};

use crate::subscription::{LetterCounts, MAX_TASK_ROWS};

/// It has at most one entry for each letter, and no more names than a status can list.
#[derive(Debug, Default)]
pub(super) struct LetterTopics(LetterCounts);

impl LetterTopics {
    pub(super) fn add(&mut self, topic: &[u8]) -> TopicId {
        let id = TopicId::of(topic);
        let has_room = self.0.len() < MAX_TASK_ROWS;
        let count = self.0.entry(id).or_default();
        count.letters += 1;
        if count.topic.is_none() && has_room && !topic.is_empty() {
            count.topic = Some(Topic::new(topic));
        }
        id
    }

    pub(super) fn remove(&mut self, topic: TopicId) {
        if let Entry::Occupied(mut count) = self.0.entry(topic) {
            count.get_mut().letters -= 1;
            if count.get().letters == 0 {
                count.remove();
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn counts(&self) -> LetterCounts {
        self.0.clone()
    }
}
