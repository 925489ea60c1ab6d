//! One subscriber's dead letters, by their ids in the dead-letter queue and by their origins.

use hqueue_delivery::TopicId;
use hqueue_protocol::id::MessageId;

use super::dense_map::{DenseMap, PackedId};
use super::letter_format::Origin;
use super::letter_topics::LetterTopics;

type PackedOrigin = (i16, PackedId);

#[derive(Debug, Default)]
pub(super) struct Letters {
    by_origin: DenseMap<PackedOrigin, PackedId>,
    /// The topic's hash is kept as bytes, which need no padding.
    by_id: DenseMap<PackedId, (PackedOrigin, [u8; 8])>,
    pub(super) topics: LetterTopics,
    pub(super) expired: u64,
}

impl Letters {
    pub(super) const fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn id_of(&self, origin: Origin) -> Option<MessageId> {
        self.by_origin.get(pack(origin)).map(PackedId::get)
    }

    pub(super) fn oldest(&self) -> Option<MessageId> {
        self.by_id.iter().next().map(|(id, _)| id.get())
    }

    /// In ascending order of their ids.
    pub(super) fn iter_from(&self, start: MessageId) -> impl Iterator<Item = (MessageId, Origin)> + '_ {
        self.by_id.iter_from(PackedId::new(start)).map(|(id, (origin, _))| (id.get(), unpack(origin)))
    }

    pub(super) fn add(&mut self, origin: Origin, id: MessageId, topic: &[u8]) {
        let id = PackedId::new(id);
        self.by_origin.insert(pack(origin), id);
        if self.by_id.get(id).is_none() {
            self.by_id.insert(id, (pack(origin), self.topics.add(topic).0.to_ne_bytes()));
        }
    }

    /// Returns the id of the letter.
    pub(super) fn remove(&mut self, origin: Origin) -> Option<MessageId> {
        let id = self.by_origin.remove(pack(origin))?;
        self.remove_id(id);
        Some(id.get())
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(MessageId, Origin) -> bool) {
        self.by_origin = DenseMap::default();
        self.by_id.retain(|id, (origin, topic)| {
            let is_kept = keeps(id.get(), unpack(origin));
            if is_kept {
                self.by_origin.insert(origin, id);
            } else {
                self.topics.remove(TopicId(u64::from_ne_bytes(topic)));
            }
            is_kept
        });
    }

    pub(super) fn expire_before(&mut self, first: MessageId) {
        while let Some(id) = self.oldest().filter(|id| *id < first).map(PackedId::new)
            && let Some(origin) = self.remove_id(id)
        {
            // A retried write can leave a second, later letter for the same message.
            if self.by_origin.get(origin) == Some(id) {
                self.by_origin.remove(origin);
                self.expired += 1;
            }
        }
    }

    fn remove_id(&mut self, id: PackedId) -> Option<PackedOrigin> {
        let (origin, topic) = self.by_id.remove(id)?;
        self.topics.remove(TopicId(u64::from_ne_bytes(topic)));
        Some(origin)
    }
}

const fn pack((partition, id): Origin) -> PackedOrigin {
    (partition, PackedId::new(id))
}

const fn unpack((partition, id): PackedOrigin) -> Origin {
    (partition, id.get())
}
