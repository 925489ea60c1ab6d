//! A fetch on the wire.

use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::client::ClientError;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{TFetch, TMessageID};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{Fetch, FetchArgs, Method};
use hqueue_protocol::wire::binary::Binary;
use hqueue_protocol::wire::{Encoding, Kind, Protocol, WireError, read_id, skip};

use super::Fetched;
use crate::error::Error;
use crate::message::Message;

/// A broker gives at most so many messages at once.
pub(super) const MAX_MESSAGES: u32 = 100_000;
/// A broker waits at most so long.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(30);
/// For an answer beyond the wait.
pub(super) const ANSWER: Duration = Duration::from_secs(30);

/// What is asked of a partition.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) queue: String,
    pub(super) partition: i16,
    /// As a broker reads it; `None`: behind what the subscriber has committed.
    pub(super) position: Option<String>,
    pub(super) subscriber: Option<String>,
    pub(super) topics: Vec<Bytes>,
    pub(super) filter: Filter,
    pub(super) messages: u32,
    pub(super) wait: Duration,
    /// The committed position that this request continues from. `None` at first, and if the caller chose the position.
    pub(super) committed: Option<MessageId>,
}

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) fetched: Fetched,
    pub(super) committed: Option<MessageId>,
    pub(super) damaged: u64,
    /// The size of the buffer that the messages share.
    pub(super) bytes: usize,
}

impl Request {
    pub(super) fn method(&self) -> &'static str {
        if self.filter.is_empty() { Fetch::NAME } else { Fetch::name_for(&self.args()) }
    }

    pub(super) fn encode(&self) -> Bytes {
        Fetch::encode_args(Protocol::Binary, &self.args()).into()
    }

    fn args(&self) -> FetchArgs {
        let what = TFetch {
            position: self.position.clone(),
            subscriber: self.subscriber.clone().map(String::into_bytes),
            max_messages: Some(i32::try_from(self.messages.min(MAX_MESSAGES)).unwrap_or(i32::MAX)),
            wait_ms: Some(i64::try_from(self.wait.min(MAX_WAIT).as_millis()).unwrap_or(i64::MAX)),
            topics: (!self.topics.is_empty()).then(|| self.topics.iter().map(|topic| topic.to_vec()).collect()),
            filter: self.filter.to_wire(),
            committed_i_d: self.committed.map(|id| TMessageID::new(id.timestamp, id.sequence)),
            ..TFetch::default()
        };
        FetchArgs { queue_name: self.queue.clone().into_bytes(), partition: self.partition, what }
    }
}

/// Reads the result of `fetch` without copying values.
pub(super) fn read(body: &Bytes, partition: i16) -> Result<Reply, Error> {
    let bad = |reason: String| Error::bad_reply(Fetch::NAME, reason);
    let mut at = 0;
    match Binary::field(body, &mut at, 0) {
        Ok(Some(field)) if (field.id, field.kind) == (0, Kind::Struct) => {
            read_fetched(body, &mut at, partition).map_err(|error| bad(error.to_string()))
        }
        _ => match Fetch::decode_result(Protocol::Binary, body).map_err(|error| bad(error.to_string()))? {
            Err(refusal) => Err(ClientError::from(refusal).into()),
            Ok(_) => Err(bad("the result is not the first field".to_owned())),
        },
    }
}

fn read_fetched(body: &Bytes, at: &mut usize, partition: i16) -> Result<Reply, WireError> {
    /// The containers in which a field of the result stands.
    const DEPTH: usize = 2;
    let mut fetched = Fetched { partition, messages: Vec::new(), next: MessageId::MIN };
    let (mut committed, mut damaged) = (None, 0);
    while let Some(field) = Binary::field(body, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::List) => fetched.messages = Message::read_list(body, at)?,
            (2, Kind::Struct) => fetched.next = read_id(body, at)?,
            (3, Kind::Struct) => committed = Some(read_id(body, at)?),
            (4, Kind::I64) => damaged = Binary::number(body, at, Kind::I64)?.unsigned_abs(),
            (_, kind) => skip::<Binary>(body, at, kind, DEPTH)?,
        }
    }
    Ok(Reply { fetched, committed, damaged, bytes: body.len() })
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::generated::{HQueueError, TErrorCode, TFetched, TMessage};

    use super::*;
    use crate::error::ErrorCode;

    #[test]
    fn a_result_is_read_as_it_was_written() {
        let message = TMessage::new(TMessageID::new(7, 8), 3, b"t".to_vec(), b"value".to_vec(), None);
        let result = TFetched {
            messages: Some(vec![message.clone(), message.clone()]),
            next_i_d: Some(TMessageID::new(7, 9)),
            committed_i_d: Some(TMessageID::new(5, 6)),
            damaged: Some(4),
            ..TFetched::default()
        };
        let Reply { fetched: read, committed, damaged, .. } =
            read(&Fetch::encode_result(Protocol::Binary, &Ok(result)).into(), 3).unwrap();
        assert_eq!((committed, damaged), (Some(MessageId::new(5, 6)), 4));
        assert_eq!(read.messages, [Message::from(message.clone()), Message::from(message)]);
        assert_eq!((read.partition, read.next), (3, MessageId::new(7, 9)));
    }

    #[test]
    fn refusals_and_nonsense_are_errors() {
        let refusal = HQueueError::new(TErrorCode::OFFLINE.0, "away".to_owned(), None);
        let body = Fetch::encode_result(Protocol::Binary, &Err(refusal));
        assert_eq!(read(&body.into(), 0).unwrap_err().code(), Some(ErrorCode::Offline));
        let whole = Fetch::encode_result(
            Protocol::Binary,
            &Ok(TFetched { next_i_d: Some(TMessageID::new(1, 2)), ..TFetched::default() }),
        );
        for end in 0..whole.len() - 1 {
            assert!(matches!(read(&Bytes::copy_from_slice(&whole[..end]), 0), Err(Error::Protocol(_))), "{end}");
        }
    }

    #[test]
    fn what_a_broker_would_refuse_is_not_asked() {
        let request = Request {
            queue: "q".to_owned(),
            partition: 1,
            position: None,
            subscriber: Some("s".to_owned()),
            topics: Vec::new(),
            filter: Filter::default(),
            messages: u32::MAX,
            wait: Duration::MAX,
            committed: None,
        };
        let sent = Fetch::decode_args(Protocol::Binary, &request.encode()).unwrap();
        assert_eq!((sent.what.max_messages, sent.what.wait_ms, sent.what.topics), (Some(100_000), Some(30_000), None));
    }
}
