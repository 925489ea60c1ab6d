//! The arguments of a put, written message by message. `publish` has another head than `putMessagesForIds`, which is:
//!
//! ```text
//! 0b 00 01  4 bytes  queue          field 1, a string
//! 06 00 02  2 bytes                 field 2: the partition, -1: any
//! 0f 00 03  0c  4 bytes             field 3, a list of structs: the messages, counted
//!   0b 00 03  4 bytes  topic        each message: field 3
//!   0b 00 04  4 bytes  value        field 4
//!   0d 00 05  0b 0b  4 bytes  ...   field 5, a map of strings, if there are headers
//!   00                              the end of the message
//! 00                                the end of the arguments
//! ```

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use hqueue_protocol::limits::MAX_REQUEST_BYTES;
use hqueue_protocol::rpc::{Method, PutMessagesForIds};
use hqueue_protocol::stored::PublishOptions;
use hqueue_protocol::wire::binary::Binary;
use hqueue_protocol::wire::{Kind, skip};

use super::NewMessage;
use crate::error::Error;

/// A partition of this number lets the broker choose one.
pub(crate) const ANY_PARTITION: i16 = -1;
/// What a message has around topic and value.
const MESSAGE_OVERHEAD: usize = 15;
/// The size of the arguments of `putMessagesForIds` without the queue's name and the messages.
const PUT_OVERHEAD: usize = 21;
/// What `publish` adds to that at most, apart from its key and idempotency key.
pub(crate) const PUBLISH_OVERHEAD: usize = 80;
/// The broker counts the call's header too: two numbers, and the method's name with its length.
const MAX_BYTES: usize = MAX_REQUEST_BYTES - (12 + PutArgs::METHOD.len());

/// Encoded messages with free space in front, where the head of either method is written for each attempt.
#[derive(Debug)]
pub(crate) struct PutArgs {
    queue: Arc<str>,
    bytes: BytesMut,
    /// Takes the place of `bytes` from the first attempt on.
    sealed: Option<Bytes>,
    headroom: usize,
    count: u32,
}

impl PutArgs {
    pub(crate) const METHOD: &str = PutMessagesForIds::NAME;

    /// `extra` is the space for the options of `publish`, and `capacity` the expected size of the messages.
    pub(crate) fn new(queue: Arc<str>, extra: usize, capacity: usize) -> Self {
        let headroom = PUT_OVERHEAD + queue.len() + extra;
        let mut bytes = BytesMut::with_capacity(headroom + capacity.min(MAX_BYTES) + 2);
        bytes.resize(headroom, 0);
        Self { queue, bytes, sealed: None, headroom, count: 0 }
    }

    /// The space that `publish` or `publishNamed` needs for these options.
    pub(crate) fn extra_for(options: &PublishOptions) -> usize {
        let keys: usize = options.key.iter().chain(&options.idempotency_key).map(Vec::len).sum();
        PUBLISH_OVERHEAD + keys + options.naming.as_ref().map_or(0, |naming| naming.encoded_len())
    }

    /// Bytes that a message takes.
    pub(crate) fn message_len(message: &NewMessage) -> usize {
        let headers: usize = message.headers.iter().map(|(name, value)| 8 + name.len() + value.len()).sum();
        let head = if message.headers.is_empty() { 0 } else { 9 };
        MESSAGE_OVERHEAD + message.topic.len() + message.value.len() + head + headers
    }

    /// Bytes that one more message may take.
    pub(crate) fn room(&self) -> usize {
        MAX_BYTES.saturating_sub(self.bytes.len())
    }

    pub(crate) const fn count(&self) -> u32 {
        self.count
    }

    pub(crate) fn byte_len(&self) -> usize {
        self.bytes.len()
    }

    /// Appends a message; refuses one for which there is no room.
    pub(crate) fn push(&mut self, message: &NewMessage) -> Result<(), Error> {
        let length = Self::message_len(message);
        if length > self.room() {
            let size = self.bytes.len() + length;
            return Err(Error::Invalid(format!("a put of {size} bytes or more is too large, the limit is {MAX_BYTES} bytes")));
        }
        let out = &mut self.bytes;
        out.reserve(length + 2);
        out.put_slice(&[0x0b, 0, 3]);
        put_string(out, &message.topic);
        out.put_slice(&[0x0b, 0, 4]);
        put_string(out, &message.value);
        if !message.headers.is_empty() {
            out.put_slice(&[0x0d, 0, 5, 0x0b, 0x0b]);
            put_length(out, message.headers.len());
            for (name, value) in &message.headers {
                put_string(out, name.as_bytes());
                put_string(out, value);
            }
        }
        out.put_u8(0);
        self.count += 1;
        Ok(())
    }

    /// The arguments of `putMessagesForIds`. No message can be added afterwards.
    pub(crate) fn as_put(&mut self, partition: i16) -> Bytes {
        let mut head = BytesMut::with_capacity(self.headroom);
        head.put_slice(&[0x0b, 0, 1]);
        put_string(&mut head, self.queue.as_bytes());
        head.put_slice(&[0x06, 0, 2]);
        head.put_i16(partition);
        head.put_slice(&[0x0f, 0, 3, 0x0c]);
        head.put_u32(self.count);
        let mut args = self.with_head(&head);
        args.truncate(args.len() - 1);
        args
    }

    /// The arguments of `publish`. No message can be added afterwards.
    pub(crate) fn as_publish(&mut self, partition: Option<i16>, options: &PublishOptions) -> Bytes {
        let mut head = Vec::with_capacity(self.headroom);
        options.write_head(&mut head, self.queue.as_bytes(), partition, self.count);
        self.with_head(&head)
    }

    /// Appends a `TPublishRequest` to the arguments of `publishMany`.
    pub(crate) fn write_request(&self, out: &mut Vec<u8>, partition: Option<i16>, options: &PublishOptions) {
        options.write_request_head(out, partition, self.count);
        out.extend_from_slice(self.messages());
        out.push(0);
    }

    /// Copies the first `count` messages, and the others.
    pub(super) fn split(&self, count: u32) -> [Self; 2] {
        let (messages, mut middle) = (self.messages(), 0);
        // These bytes were written by `push`, so they are valid.
        (0..count).for_each(|_| _ = skip::<Binary>(messages, &mut middle, Kind::Struct, 1));
        let (first, second) = messages.split_at(middle);
        [(first, count), (second, self.count - count)].map(|(messages, count)| {
            let mut half = Self::new(Arc::clone(&self.queue), PUBLISH_OVERHEAD, messages.len());
            half.bytes.put_slice(messages);
            Self { count, ..half }
        })
    }

    fn messages(&self) -> &[u8] {
        let unsealed = self.sealed.as_ref().map_or(&self.bytes[..], |sealed| sealed.get(..sealed.len() - 2).unwrap_or_default());
        unsealed.get(self.headroom..).unwrap_or_default()
    }

    /// The head, the messages and two zero bytes. The messages are copied only if an earlier attempt is still being written.
    fn with_head(&mut self, head: &[u8]) -> Bytes {
        let mut bytes = self.sealed.take().map(BytesMut::from).unwrap_or_else(|| {
            self.bytes.put_u16(0);
            std::mem::take(&mut self.bytes)
        });
        debug_assert!(head.len() <= self.headroom);
        let start = self.headroom.saturating_sub(head.len());
        bytes.iter_mut().skip(start).zip(head).for_each(|(to, from)| *to = *from);
        self.sealed.insert(bytes.freeze()).slice(start..)
    }
}

/// Everything written here is below [`MAX_REQUEST_BYTES`].
fn put_length(out: &mut BytesMut, length: usize) {
    out.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
}

fn put_string(out: &mut BytesMut, string: &[u8]) {
    put_length(out, string.len());
    out.put_slice(string);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use hqueue_protocol::generated::TMessage;
    use hqueue_protocol::rpc::PutMessagesForIdsArgs;
    use hqueue_protocol::wire::Protocol;

    use super::*;

    #[test]
    fn the_bytes_are_those_of_the_generated_code() {
        let plain = NewMessage::new("topic", vec![0, 1, 2]);
        let with_headers = NewMessage::new("t", "").header("a", "1").header("b", "");
        let mut args = PutArgs::new("queue".into(), PUBLISH_OVERHEAD, 0);
        for message in [&plain, &with_headers] {
            let before = args.byte_len();
            args.push(message).unwrap();
            assert_eq!(args.byte_len() - before, PutArgs::message_len(message));
        }
        assert_eq!(args.count(), 2);
        let headers = BTreeMap::from([("a".to_owned(), b"1".to_vec()), ("b".to_owned(), vec![])]);
        let messages = vec![
            TMessage::new(None, None, b"topic".to_vec(), vec![0, 1, 2], None),
            TMessage::new(None, None, b"t".to_vec(), vec![], headers),
        ];
        let theirs = PutMessagesForIdsArgs { queue_name: b"queue".to_vec(), partition: -1, messages };
        let _earlier_attempt = args.as_publish(Some(3), &PublishOptions::default());
        assert_eq!(args.as_put(-1), PutMessagesForIds::encode_args(Protocol::Binary, &theirs));
    }

    #[test]
    fn what_a_broker_would_not_take_is_not_sent() {
        let mut args = PutArgs::new("q".into(), 0, 0);
        let room = args.room();
        let fits = NewMessage::new("t", vec![0; room - MESSAGE_OVERHEAD - 1]);
        let error = args.push(&NewMessage::new("tt", fits.value.clone())).unwrap_err().to_string();
        assert!(error.contains(&(MAX_REQUEST_BYTES - 29).to_string()), "{error}");
        args.push(&fits).unwrap();
        assert_eq!(args.room(), 0);
        assert_eq!(args.as_put(0).len(), MAX_REQUEST_BYTES - 29);
    }
}
