//! Divides a claim into requests. Another release may have to repeat them, so these rules are part of the outbox's format.

use std::collections::BTreeMap;

use hqueue_postgres::outbox::Claim;
use hqueue_protocol::stored::{PublishOptions, PutBatch};

use super::message::Message;

/// One delayed row, or all undelayed rows of a partition. It is stored as a whole or not at all.
#[derive(Debug)]
pub struct Request {
    pub partition: i16,
    pub ids: Vec<i64>,
    /// The stamp of the last message, which is the last to expire.
    pub stamp: Vec<u8>,
    pub batch: PutBatch,
    pub options: PublishOptions,
}

impl Request {
    pub fn all_of(claim: &Claim, messages: Vec<Message>) -> Vec<Self> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for message in messages {
            if let Some(partition) = claim.rows.get(&message.row.id) {
                let delayed = message.row.deliver_at_ms.map(|due_ms| (due_ms, message.row.id));
                groups.entry((delayed, *partition)).or_default().push(message);
            }
        }
        groups.into_iter().map(|((delayed, partition), group)| Self::new(claim, partition, delayed.unzip().0, &group)).collect()
    }

    fn new(claim: &Claim, partition: i16, due_ms: Option<i64>, messages: &[Message]) -> Self {
        let mut batch = PutBatch::with_capacity(messages.len(), messages.iter().map(Message::bytes).sum());
        let (mut stamp, mut options) = (Vec::new(), PublishOptions::default());
        for message in messages {
            stamp = message.write(&mut batch).into_bytes();
        }
        // Sequence numbers do not count against the queue's idempotency keys, but delayed puts cannot have them.
        if due_ms.is_some() {
            (options.deliver_at_ms, options.idempotency_key) = (due_ms, Some([b"hq-outbox:", &stamp[..]].concat()));
        } else {
            (options.producer_id, options.sequence) = (Some(claim.producer.clone().into_bytes()), claim.sequence);
        }
        Self { partition, ids: messages.iter().map(|message| message.row.id).collect(), stamp, batch, options }
    }
}
