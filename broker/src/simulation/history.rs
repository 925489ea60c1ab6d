//! What the clients of one queue have seen, and the guarantees that it must satisfy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{TMessage, TPublishResult};
use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::wire::read_id;

pub type SharedHistory = Arc<Mutex<History>>;

/// Identifies a message by its value. Each key has one producer, which numbers its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Label {
    pub key: u8,
    pub number: u32,
}

impl Label {
    pub fn message(self, padding: usize) -> TMessage {
        TMessage::new(None, None, b"t".to_vec(), [&[self.key][..], &self.number.to_be_bytes(), &vec![0; padding]].concat(), None)
    }

    pub fn of(message: &TMessage) -> Self {
        Self::of_value(message.value.as_ref().unwrap())
    }

    pub fn of_value(value: &[u8]) -> Self {
        Self { key: value[0], number: u32::from_be_bytes(value[1..5].try_into().unwrap()) }
    }
}

fn place(message: &TMessage) -> (i16, MessageId) {
    (message.partition_i_d.unwrap(), read_id(message.id.as_ref().unwrap()).unwrap())
}

#[derive(Debug, Default)]
pub struct History {
    pub sent: BTreeMap<Label, Instant>,
    pub acknowledged: BTreeMap<Label, (i16, MessageId)>,
    pub forwarded: usize,
    /// How often an operator has begun to add a partition.
    pub alters: usize,
    /// Each time that a handler began a message.
    pub begun: BTreeMap<Label, Vec<Instant>>,
    /// The jobs that a broker cancelled while they ran, with the time at which they began.
    pub cancelled: BTreeSet<(Label, Instant)>,
    /// When a handler first consumed it.
    pub consumed: BTreeMap<Label, Instant>,
    /// When each stored checkpoint was first seen.
    pub checkpoints: BTreeMap<(i16, MessageId), Instant>,
}

impl History {
    pub fn acknowledge(&mut self, label: Label, result: TPublishResult) {
        self.forwarded += usize::from(result.forwarded == Some(true));
        self.acknowledged.insert(label, (result.partition_i_d.unwrap(), read_id(&result.ids.unwrap()[0]).unwrap()));
    }

    /// Nothing is stored twice, and what was acknowledged is stored under its id and in the order in which it was sent.
    pub fn check_puts(&self, stored: &[TMessage]) {
        let (mut places, mut ids, mut latest) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        for (label, place) in stored.iter().map(|message| (Label::of(message), place(message))) {
            assert!(self.sent.contains_key(&label), "{label:?} was never sent");
            assert_eq!(places.insert(label, place), None, "{label:?} is stored twice, again at {place:?}");
            assert!(ids.insert(place), "two messages have the id {place:?}");
        }
        for (label, place @ (partition, id)) in &self.acknowledged {
            assert_eq!(places.get(label), Some(place), "{label:?} was acknowledged, but is lost");
            assert!(latest.insert((label.key, partition), id) < Some(id), "{label:?} has overtaken an earlier put");
        }
        let phantom = self.begun.keys().find(|label| !places.contains_key(label));
        assert_eq!(phantom, None, "a message was delivered, but is not stored");
    }

    /// Every stored message was consumed before a checkpoint passed it, and before the next one in `ordering` began.
    pub fn check_deliveries(&self, stored: &[TMessage], ordering: &str) {
        let mut previous = BTreeMap::new();
        for (label, (partition, id)) in stored.iter().map(|message| (Label::of(message), place(message))) {
            let consumed =
                self.consumed.get(&label).unwrap_or_else(|| panic!("{label:?} at {partition}/{id} was never consumed"));
            let passed = self.checkpoints.range((partition, id.successor())..(partition, MessageId::MAX)).next();
            assert!(
                passed.is_none_or(|(_, at)| at >= consumed),
                "a checkpoint passed the unfinished {label:?} at {partition}/{id}"
            );
            let ahead = previous.insert((partition, (ordering == "key").then_some(label.key)), consumed);
            assert!(
                ordering == "none" || ahead <= self.begun[&label].first(),
                "{label:?} at {partition}/{id} began out of order"
            );
        }
    }

    /// The longest time from a put to its handler's success.
    pub fn longest_delay(&self) -> Duration {
        self.sent.iter().map(|(label, sent)| self.consumed.get(label).map_or(Duration::MAX, |at| *at - *sent)).max().unwrap()
    }
}
