//! Sets the key header of a put's messages.

use super::message::FIELD_DEPTH;
use super::{PREFIX_LEN, PutBatch, PutError, StoredMessage, with_key_header};
use crate::key::KEY_HEADER;
use crate::limits::{MAX_STORED_MESSAGE_BYTES, MAX_STORED_PUT_BYTES};
use crate::wire::binary::Binary;
use crate::wire::{Encode, Encoding, Kind, WireError, skip};

/// The most that a message grows by: the head of a field and a map, two lengths, the name and the key.
pub(super) const fn key_header_bytes(key: &[u8]) -> usize {
    17 + KEY_HEADER.len() + key.len()
}

impl PutBatch {
    /// Sets the key header of every message. Only a batch of several messages that lack it is copied.
    pub fn set_key(&mut self, key: &[u8]) -> Result<(), PutError> {
        let has_key = |message: StoredMessage<'_>| message.header(KEY_HEADER) == Some(key);
        if self.messages().all(|message| message.is_ok_and(has_key)) {
            return Ok(());
        }
        if self.count() == 1 {
            return self.set_key_of_last(key);
        }
        *self = with_key_header(self, key)?;
        Ok(())
    }

    /// Rewrites the headers of the last message in place. They usually follow the value, which then does not move.
    pub(super) fn set_key_of_last(&mut self, key: &[u8]) -> Result<(), PutError> {
        let begin = self.reopen_last();
        let bytes = self.fields_mut();
        let (others, count) = take_other_headers(bytes, begin)?;
        // The headers become the last field, before the message's end mark.
        bytes.pop();
        bytes.reserve_exact(others.len() + key_header_bytes(key) + 1);
        Binary::write_field(bytes, Kind::Map, 5, 4);
        Binary::write_map(bytes, Kind::String, Kind::String, count + 1);
        bytes.extend_from_slice(&others);
        Binary::write_string(bytes, KEY_HEADER.as_bytes());
        Binary::write_string(bytes, key);
        Binary::write_end(bytes);
        self.end_message(begin);
        self.may_have_keys = true;
        self.most_headers = self.most_headers.max(count as usize + 1);

        let size = self.byte_len();
        if size - begin > MAX_STORED_MESSAGE_BYTES {
            return Err(PutError::MessageTooLarge { message: self.count(), size: size - begin, limit: MAX_STORED_MESSAGE_BYTES });
        }
        if size > MAX_STORED_PUT_BYTES {
            return Err(PutError::PutTooLarge { size, limit: MAX_STORED_PUT_BYTES });
        }
        Ok(())
    }
}

/// Removes the headers from the message that extends from `begin` to the end. Returns those other than the key, encoded, and their number.
fn take_other_headers(bytes: &mut Vec<u8>, begin: usize) -> Result<(Vec<u8>, u32), WireError> {
    let mut others = Vec::new();
    let mut count = 0;
    let mut at = begin + PREFIX_LEN;
    // The fields that stay are moved back over the removed ones, so a message that repeats the field still takes one pass.
    let mut kept = at;
    loop {
        let start = at;
        let field = Binary::field(bytes, &mut at, 0)?;
        match field {
            Some(field) if (field.id, field.kind) == (5, Kind::Map) => {
                for _ in 0..Binary::map(bytes, &mut at)?.2 {
                    let header = at;
                    let is_key = Binary::string(bytes, &mut at)? == KEY_HEADER.as_bytes();
                    Binary::string(bytes, &mut at)?;
                    if !is_key {
                        others.extend_from_slice(bytes.get(header..at).ok_or(WireError::Truncated)?);
                        count += 1;
                    }
                }
                continue;
            }
            Some(field) => skip::<Binary>(bytes, &mut at, field.kind, FIELD_DEPTH)?,
            None => {}
        }
        if kept != start {
            bytes.copy_within(start..at, kept);
        }
        kept += at - start;
        if field.is_none() {
            bytes.truncate(kept);
            return Ok((others, count));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::generated::{TMessage, TPublishRequest};
    use crate::rpc::{Method, Publish, PublishArgs, PublishMany, PublishManyArgs};
    use crate::stored::{read_publish, read_publish_many};
    use crate::wire::Protocol;

    fn request(messages: usize, value_bytes: usize, key: &[u8]) -> TPublishRequest {
        let message = |number: usize| {
            let headers = [(KEY_HEADER.to_owned(), b"old".to_vec()), ("other".to_owned(), b"1".to_vec())];
            let headers: BTreeMap<_, _> = headers.into_iter().take(number % 3).collect();
            let headers = Some(headers).filter(|headers| !headers.is_empty());
            TMessage { topic: Some(b"t".to_vec()), value: Some(vec![7; value_bytes]), headers, ..TMessage::default() }
        };
        let messages = Some((0..messages).map(message).collect());
        TPublishRequest { messages, partition_i_d: Some(1), key: Some(key.to_vec()), ..TPublishRequest::default() }
    }

    #[test]
    fn a_keyed_request_is_copied_once_in_both_calls_and_protocols() {
        for (protocol, messages) in [Protocol::Binary, Protocol::Compact].into_iter().flat_map(|p| [(p, 1), (p, 6)]) {
            let request = request(messages, 100, b"new");
            let keyless = TPublishRequest { key: None, ..request.clone() };
            let keyless = Publish::encode_args(protocol, &PublishArgs { queue_name: "q".into(), request: keyless });
            let one = Publish::encode_args(protocol, &PublishArgs { queue_name: "q".into(), request: request.clone() });
            let many = PublishMany::encode_args(protocol, &PublishManyArgs { queue_name: "q".into(), requests: vec![request] });
            let expected = with_key_header(&read_publish(protocol, &keyless, 100).unwrap().0.batch, b"new").unwrap();
            let of_one = read_publish(protocol, &one, 100).unwrap().0.batch;
            let of_many = read_publish_many(protocol, &many, 100).unwrap().1.remove(0).batch.unwrap();
            for mut batch in [of_one, of_many] {
                let address = batch.fields_mut().as_ptr();
                batch.set_key(b"new").unwrap();
                assert_eq!(batch.fields_mut().as_ptr(), address);
                assert!(batch.messages().eq(expected.messages()));
                assert_eq!(batch.keys().count(), messages);
            }
            (0..one.len()).for_each(|len| assert!(read_publish(protocol, &one[..len], 100).is_err()));
        }
    }

    #[test]
    fn a_long_key_does_not_multiply_a_request_while_it_is_read() {
        let args = PublishArgs { queue_name: "q".into(), request: request(1000, 0, &[b'k'; 1000]) };
        let args = Publish::encode_args(Protocol::Binary, &args);
        let mut batch = read_publish(Protocol::Binary, &args, 100).unwrap().0.batch;
        assert!(batch.byte_len() < 100_000);
        batch.set_key(&[b'k'; 1000]).unwrap();
        assert_eq!(batch.keys().filter(|key| key.len() == 1000).count(), 1000);
    }

    #[test]
    fn headers_in_any_place_are_kept() {
        let headers = |name: &str| {
            let mut field = Vec::new();
            Binary::write_field(&mut field, Kind::Map, 5, 0);
            Binary::write_map(&mut field, Kind::String, Kind::String, 1);
            Binary::write_string(&mut field, name.as_bytes());
            Binary::write_string(&mut field, b"1");
            field
        };
        let topic_and_value = [11, 0, 3, 0, 0, 0, 1, b't', 11, 0, 4, 0, 0, 0, 1, b'v'];
        let unknown = [3, 0, 9, 42];
        let mut batch = PutBatch::default();
        batch.push_fields(b"t", &[&headers("a")[..], &topic_and_value, &headers(KEY_HEADER), &unknown, &[0]].concat());
        batch.set_key(b"new").unwrap();

        let message = batch.messages().next().unwrap().unwrap();
        assert_eq!(message.headers(), [("a", &b"1"[..]), (KEY_HEADER, b"new")]);
        assert!(message.raw[PREFIX_LEN..].starts_with(&[&topic_and_value[..], &unknown].concat()));
        assert!(matches!(batch.set_key(&vec![0; MAX_STORED_MESSAGE_BYTES]), Err(PutError::MessageTooLarge { .. })));
    }
}
