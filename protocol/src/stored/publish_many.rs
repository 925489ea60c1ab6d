//! Reads the arguments of `publishMany`, and writes their head.

use super::put::{Source, read_messages};
use super::{PublishOptions, PutBatch, PutError};
use crate::limits::{MAX_PUBLISH_REQUESTS, MAX_STORED_PUT_BYTES};
use crate::wire::binary::Binary;
use crate::wire::compact::Compact;
use crate::wire::{Encode, Kind, Protocol, WireError, skip};

/// A call's count of requests is not trusted for more memory than this many take.
const EXPECTED_PARTS: usize = 256;

/// One request of a `publishMany` call.
#[derive(Debug)]
pub struct PublishPart {
    pub partition: Option<i16>,
    pub options: PublishOptions,
    /// An invalid message fails only its own request.
    pub batch: Result<PutBatch, PutError>,
}

impl PublishPart {
    #[must_use]
    pub const fn new(partition: Option<i16>, options: PublishOptions, batch: Result<PutBatch, PutError>) -> Self {
        Self { partition, options, batch }
    }

    /// Writes the binary arguments of `publishMany` up to the first request. The requests and a zero byte complete them.
    pub fn write_call_head(out: &mut Vec<u8>, queue: &[u8], requests: usize) {
        Binary::write_field(out, Kind::String, 1, 0);
        Binary::write_string(out, queue);
        Binary::write_field(out, Kind::List, 2, 1);
        Binary::write_list(out, Kind::Struct, u32::try_from(requests).unwrap_or(u32::MAX));
    }
}

/// Returns the queue's name and the requests. Of more than [`MAX_PUBLISH_REQUESTS`], only the first surplus one is returned, for the
/// caller to reject. Each request's key is treated as in [`read_publish`](super::read_publish).
pub fn read_publish_many(
    protocol: Protocol,
    args: &[u8],
    max_message_bytes: usize,
) -> Result<(&[u8], Vec<PublishPart>), PutError> {
    match protocol {
        Protocol::Binary => read_call::<Binary>(args, max_message_bytes),
        Protocol::Compact => read_call::<Compact>(args, max_message_bytes),
    }
}

fn read_call<E: Source>(args: &[u8], max_message_bytes: usize) -> Result<(&[u8], Vec<PublishPart>), PutError> {
    let (mut queue, mut parts, mut last, at) = (None, None, 0, &mut 0);
    while let Some(field) = E::field(args, at, last)? {
        last = field.id;
        match (field.id, field.kind) {
            (1, Kind::String) if queue.is_some() => return Err(PutError::ArgumentTwice { name: "queueName" }),
            (1, Kind::String) => queue = Some(E::string(args, at)?),
            (2, _) if parts.is_some() => return Err(PutError::ArgumentTwice { name: "requests" }),
            (2, Kind::List) => parts = Some(read_parts::<E>(args, at, max_message_bytes)?),
            (1 | 2, _) => return Err(PutError::ArgumentKind { field: field.id }),
            _ if field.inline.is_some() => {}
            (_, kind) => skip::<E>(args, at, kind, 1)?,
        }
    }
    let missing = |name| PutError::ArgumentMissing { name };
    Ok((queue.ok_or(missing("queueName"))?, parts.ok_or(missing("requests"))?))
}

fn read_parts<E: Source>(args: &[u8], at: &mut usize, max_message_bytes: usize) -> Result<Vec<PublishPart>, PutError> {
    let (element, count) = E::list(args, at)?;
    if count > 0 && element != Kind::Struct {
        return Err(PutError::ArgumentKind { field: 2 });
    }
    let mut parts = Vec::with_capacity((count as usize).min(EXPECTED_PARTS));
    let mut size = 0;
    for _ in 0..count {
        if parts.len() > MAX_PUBLISH_REQUESTS {
            skip::<E>(args, at, Kind::Struct, 2)?;
            continue;
        }
        let part = read_part::<E>(args, at, max_message_bytes)?;
        size += part.batch.as_ref().map_or(0, PutBatch::byte_len);
        if size > MAX_STORED_PUT_BYTES {
            return Err(PutError::PutTooLarge { size, limit: MAX_STORED_PUT_BYTES });
        }
        parts.push(part);
    }
    Ok(parts)
}

fn read_part<E: Source>(args: &[u8], at: &mut usize, max_message_bytes: usize) -> Result<PublishPart, PutError> {
    let (mut partition, mut options, mut messages, mut last) = (None, PublishOptions::default(), None, 0);
    while let Some(field) = E::field(args, at, last)? {
        last = field.id;
        match (field.id, field.kind) {
            (1, _) if messages.is_some() => return Err(PutError::ArgumentTwice { name: "messages" }),
            (1, Kind::List) => {
                // Finding the end first sizes the batch, and lets reading go on after an invalid message.
                let start = *at;
                skip::<E>(args, at, Kind::List, 3)?;
                messages = Some(args.get(start..*at).ok_or(WireError::Truncated)?);
            }
            (2, Kind::I16) => partition = Some(E::i16(args, at)?).filter(|partition| *partition >= 0),
            _ => options.read_field::<E>(field, args, at)?,
        }
    }
    let messages = messages.ok_or(PutError::ArgumentMissing { name: "messages" });
    let batch = messages.and_then(|list| read_messages::<E>(list, options.key.as_deref(), max_message_bytes));
    Ok(PublishPart { partition, options, batch })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generated::{TMessage, TPublishRequest};
    use crate::rpc::{Method, PublishMany, PublishManyArgs};

    #[test]
    fn an_invalid_request_leaves_the_others_readable() {
        let request = |partition, value: &str| TPublishRequest {
            messages: Some(vec![TMessage::new(None, None, b"t".to_vec(), value.as_bytes().to_vec(), None)]),
            partition_i_d: Some(partition),
            key: Some(value.into()),
            ..TPublishRequest::default()
        };
        let args = PublishManyArgs { queue_name: b"q".into(), requests: vec![request(3, "too long"), request(-1, "ok")] };
        for protocol in [Protocol::Binary, Protocol::Compact] {
            let bytes = PublishMany::encode_args(protocol, &args);
            let (queue, parts) = read_publish_many(protocol, &bytes, 2).unwrap();
            assert_eq!((queue, parts.len(), parts[0].partition, parts[1].partition), (&b"q"[..], 2, Some(3), None));
            assert!(matches!(parts[0].batch, Err(PutError::ValueTooLarge { .. })));
            assert_eq!(parts[1].options.key.as_deref(), Some(&b"ok"[..]));
            assert_eq!(parts[1].batch.as_ref().unwrap().messages().next().unwrap().unwrap().value, b"ok");
            (0..bytes.len()).for_each(|len| assert!(read_publish_many(protocol, &bytes[..len], 2).is_err()));
        }
    }
}
