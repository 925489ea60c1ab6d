//! What a subscriber wants.

use std::collections::BTreeMap;

use bytes::Bytes;
use hqueue_protocol::duration;
use hqueue_protocol::generated::TRegistration;
use hqueue_protocol::position::{Position, text_of_id};

/// A subscriber's name, filters and start position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// The subscriber's name. Processes with the same name share the messages and checkpoints.
    pub name: String,
    /// Only messages of these topics. Empty: those that the operator has set, or all.
    pub topics: Vec<Bytes>,
    /// Only these partitions, each with an optional start position for a new subscriber. Empty: as for `topics`.
    pub partitions: BTreeMap<i16, Option<Position>>,
    /// A new subscriber's start position in partitions that have none in `partitions`. With `None`, a queue's first
    /// subscriber starts at the earliest message unless it filters by headers, and later ones at the latest.
    pub start: Option<Position>,
}

impl Subscription {
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), topics: Vec::new(), partitions: BTreeMap::new(), start: None }
    }

    /// Adds a topic to the filter.
    #[must_use]
    pub fn topic(mut self, topic: impl Into<Bytes>) -> Self {
        self.topics.push(topic.into());
        self
    }

    /// Adds a partition to the filter.
    #[must_use]
    pub fn partition(mut self, partition: i16) -> Self {
        self.partitions.insert(partition, None);
        self
    }

    /// Adds a partition to the filter, with the position at which a new subscriber starts.
    #[must_use]
    pub fn partition_from(mut self, partition: i16, start: Position) -> Self {
        self.partitions.insert(partition, Some(start));
        self
    }

    /// Sets the position at which a new subscriber starts.
    #[must_use]
    pub fn from(mut self, start: Position) -> Self {
        self.start = Some(start);
        self
    }

    /// An endpoint of this subscription at `address`, which speaks framed binary: the broker need not find out.
    pub(super) fn registration(&self, address: String) -> TRegistration {
        let own: BTreeMap<i16, String> =
            self.partitions.iter().filter_map(|(p, start)| Some((*p, position_text((*start)?)))).collect();
        TRegistration {
            subscriber: Some(self.name.clone().into_bytes()),
            address: Some(address),
            topics: Some(self.topics.iter().map(|t| t.to_vec()).collect()),
            partitions: Some(self.partitions.keys().copied().collect()),
            start_position: self.start.map(position_text),
            partition_start_positions: (!own.is_empty()).then_some(own),
            transport: Some("framed".to_owned()),
            protocol: Some("binary".to_owned()),
            connections: None,
            accepts_stream: Some(true),
            connections_is_default: None,
            queue_i_d: None,
            options: None,
            worker_i_d: None,
            running: None,
            filter: None,
            runs_tasks: None,
            tasks: None,
            finished: None,
            main_worker_i_d: None,
            slots: None,
            schedules: None,
            is_replacement: None,
        }
    }
}

/// A position as a broker reads it.
pub(crate) fn position_text(position: Position) -> String {
    match position {
        Position::Earliest => "earliest".to_owned(),
        Position::Latest => "latest".to_owned(),
        Position::Id(id) => text_of_id(id),
        // As an id: small numbers of milliseconds alone are taken for seconds and refused.
        Position::Time(ms) => format!("{}:0", ms.max(0)),
        Position::Ago(ago) => format!("-{}", duration::format(ago)),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hqueue_protocol::id::MessageId;

    use super::*;

    #[test]
    fn positions_are_read_back() {
        for position in [
            Position::Earliest,
            Position::Latest,
            Position::Id(MessageId::new(1_700_000_000_000, 12)),
            Position::Id(MessageId::new(14, 15)),
            Position::Ago(Duration::from_millis(90_500)),
            Position::Ago(Duration::from_secs(600)),
        ] {
            assert_eq!(position_text(position).parse(), Ok(position), "{position:?}");
        }
        assert_eq!(position_text(Position::Time(-5)).parse(), Ok(Position::Id(MessageId::MIN)));
    }

    #[test]
    fn a_registration_says_everything() {
        let wanted = Subscription::new("s").topic("a").partition(3).partition_from(1, Position::Earliest);
        let sent = wanted.registration("host:1".to_owned());
        assert_eq!(sent.partitions, Some(vec![1, 3]));
        assert_eq!(sent.partition_start_positions, Some(BTreeMap::from([(1, "earliest".to_owned())])));
        assert_eq!(sent.start_position, None);
        assert_eq!((sent.topics, sent.address), (Some(vec![b"a".to_vec()]), Some("host:1".to_owned())));
    }
}
