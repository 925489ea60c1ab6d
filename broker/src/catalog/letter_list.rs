//! One subscriber's dead letters, by their ids in the dead-letter queue and by their origins.

use std::sync::Arc;

use hqueue_delivery::TopicId;
use hqueue_protocol::id::MessageId;

use super::dense_map::{DenseMap, PackedId};
use super::letter_format::Origin;
use super::letter_format::TOPIC;
use super::letter_topics::LetterTopics;
use super::pending_letters::{PendingLetter, PendingLetters};
use crate::subscription::Recipient;

type PackedOrigin = (i16, PackedId);

#[derive(Debug, Default)]
pub(super) struct Letters {
    by_origin: DenseMap<PackedOrigin, PackedId>,
    /// The topic's hash is kept as bytes, which need no padding.
    by_id: DenseMap<PackedId, (PackedOrigin, [u8; 8])>,
    pub(super) topics: LetterTopics,
    pub(super) expired: u64,
    /// The other fields and `len` leave these out.
    pub(super) pending: PendingLetters,
    /// The letters of earlier subscribers with this name, each with its topic. The other fields and `len` leave these out too.
    apart: Vec<(MessageId, Origin, Box<[u8]>)>,
    /// The subscriber for which they were set apart.
    pub(super) recipient: Option<Arc<Recipient>>,
}

impl Letters {
    pub(super) const fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Counts the letters of every kind.
    pub(super) fn total(&self) -> usize {
        self.len() + self.pending.len() + self.apart.len()
    }

    /// The oldest letter, whether or not it is set apart.
    pub(super) fn first_id(&self) -> Option<MessageId> {
        self.apart.first().map(|(id, ..)| *id).into_iter().chain(self.oldest()).min()
    }

    /// Sets these letters apart instead of the former ones. They are in ascending order, and each has its topic.
    pub(super) fn set_apart(&mut self, recipient: Option<Arc<Recipient>>, left_out: Vec<(MessageId, Box<[u8]>)>) {
        self.recipient = recipient;
        for (id, origin, topic) in std::mem::take(&mut self.apart) {
            if self.any_id_of(origin).is_none() {
                self.add(origin, id, &topic);
            }
        }
        for (id, topic) in left_out {
            let Some(origin) = self.remove_id(PackedId::new(id)) else { continue };
            if self.by_origin.get(origin) == Some(PackedId::new(id)) {
                self.by_origin.remove(origin);
            }
            self.apart.push((id, unpack(origin), topic));
        }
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

    /// The letters of one partition's messages before an id, newest message first, each with its id and its topic.
    pub(super) fn iter_before(&self, origin: Origin) -> impl Iterator<Item = (MessageId, MessageId, TopicId)> + '_ {
        let own = self.by_origin.iter_before(pack(origin)).take_while(move |((partition, _), _)| *partition == origin.0);
        own.filter_map(|((_, message), id)| Some((message.get(), id.get(), TopicId(u64::from_ne_bytes(self.by_id.get(id)?.1)))))
    }

    /// The id of a message's letter, which may be pending.
    pub(super) fn any_id_of(&self, origin: Origin) -> Option<MessageId> {
        self.pending.get(origin).map(|letter| letter.id).or_else(|| self.id_of(origin))
    }

    /// Adds a letter of either kind. If it or the message's earlier letter is pending, it replaces that one, whose id is returned.
    pub(super) fn put<'a>(
        &mut self,
        origin: Origin,
        id: MessageId,
        header: impl Fn(&str) -> Option<&'a [u8]>,
    ) -> Option<MessageId> {
        let topic = header(TOPIC).unwrap_or_default();
        let Some(letter) = PendingLetter::read(id, header) else {
            self.add(origin, id, topic);
            return self.pending.remove(origin);
        };
        let replaced = self.remove(origin);
        self.pending.add(origin, letter, topic);
        replaced
    }

    pub(super) fn add(&mut self, origin: Origin, id: MessageId, topic: &[u8]) {
        let id = PackedId::new(id);
        self.by_origin.insert(pack(origin), id);
        if self.by_id.get(id).is_none() {
            self.by_id.insert(id, (pack(origin), self.topics.add(topic).0.to_ne_bytes()));
        }
    }

    /// Removes a letter of either kind, and returns its id.
    pub(super) fn remove(&mut self, origin: Origin) -> Option<MessageId> {
        if let Some(id) = self.pending.remove(origin) {
            return Some(id);
        }
        let id = self.by_origin.remove(pack(origin))?;
        self.remove_id(id);
        Some(id.get())
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(MessageId, Origin) -> bool) {
        self.pending.retain(&mut keeps);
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
        self.apart.retain(|(id, ..)| *id >= first);
        let pending = self.pending.len();
        self.pending.retain(|id, _| id >= first);
        self.expired += (pending - self.pending.len()) as u64;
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
