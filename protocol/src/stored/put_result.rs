//! Encodes the result of a put. The generated code makes a dozen dynamic calls for every id.

use crate::generated::{HQueueError, TPublishResult};
use crate::id::MessageId;
use crate::wire::binary::Binary;
use crate::wire::compact::Compact;
use crate::wire::{Encode, Kind, Protocol, write_id};

/// The result of a successful `publish`. With only the partition and the ids set, it is also that of `putMessagesForIds`.
#[must_use]
pub fn put_result(protocol: Protocol, result: &TPublishResult) -> Vec<u8> {
    match protocol {
        Protocol::Binary => encode::<Binary>(result),
        Protocol::Compact => encode::<Compact>(result),
    }
}

/// The result of one request of `publishMany`, or its error and partition.
pub type PublishOutcome = Result<TPublishResult, (HQueueError, Option<i16>)>;

/// The result of a `publishMany` call that threw no exception.
#[must_use]
pub fn publish_many_result(protocol: Protocol, outcomes: &[PublishOutcome]) -> Vec<u8> {
    match protocol {
        Protocol::Binary => encode_many::<Binary>(outcomes),
        Protocol::Compact => encode_many::<Compact>(outcomes),
    }
}

fn encode<E: Encode>(result: &TPublishResult) -> Vec<u8> {
    let mut out = Vec::with_capacity(48 + 17 * result.ids.as_ref().map_or(0, Vec::len));
    E::write_field(&mut out, Kind::Struct, 0, 0);
    write_result::<E>(&mut out, result);
    E::write_end(&mut out);
    out
}

fn encode_many<E: Encode>(outcomes: &[PublishOutcome]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(16 + 56 * outcomes.len());
    let out = &mut bytes;
    E::write_field(out, Kind::List, 0, 0);
    E::write_list(out, Kind::Struct, u32::try_from(outcomes.len()).unwrap_or(u32::MAX));
    for outcome in outcomes {
        match outcome {
            Ok(result) => {
                E::write_field(out, Kind::Struct, 1, 0);
                write_result::<E>(out, result);
            }
            Err((error, partition)) => {
                E::write_field(out, Kind::Struct, 2, 0);
                write_error::<E>(out, error);
                if let Some(partition) = *partition {
                    E::write_field(out, Kind::I16, 3, 2);
                    E::write_number(out, Kind::I16, partition.into());
                }
            }
        }
        E::write_end(out);
    }
    E::write_end(out);
    bytes
}

fn write_error<E: Encode>(out: &mut Vec<u8>, error: &HQueueError) {
    E::write_field(out, Kind::I32, 1, 0);
    E::write_number(out, Kind::I32, error.code.unwrap_or_default().into());
    E::write_field(out, Kind::String, 2, 1);
    E::write_string(out, error.message.as_deref().unwrap_or_default().as_bytes());
    if let Some(reason) = error.reason {
        E::write_field(out, Kind::I32, 3, 2);
        E::write_number(out, Kind::I32, reason.into());
    }
    E::write_end(out);
}

fn write_result<E: Encode>(out: &mut Vec<u8>, result: &TPublishResult) {
    let TPublishResult { partition_i_d, ids, duplicate, handle, deliver_at_ms, partitions, forwarded, replaced } = result;
    let mut last = 0;
    let mut previous = |field: i16| std::mem::replace(&mut last, field);
    if let Some(partition) = *partition_i_d {
        E::write_field(out, Kind::I16, 1, previous(1));
        E::write_number(out, Kind::I16, partition.into());
    }
    if let Some(ids) = ids {
        E::write_field(out, Kind::List, 2, previous(2));
        E::write_list(out, Kind::Struct, u32::try_from(ids.len()).unwrap_or(u32::MAX));
        for id in ids {
            write_id::<E>(out, MessageId::new(id.timestamp.unwrap_or_default(), id.sequence_i_d.unwrap_or_default()));
        }
    }
    if let Some(duplicate) = *duplicate {
        E::write_bool_field(out, duplicate, 3, previous(3));
    }
    if let Some(handle) = handle {
        E::write_field(out, Kind::String, 4, previous(4));
        E::write_string(out, handle.as_bytes());
    }
    if let Some(time) = *deliver_at_ms {
        E::write_field(out, Kind::I64, 5, previous(5));
        E::write_number(out, Kind::I64, time);
    }
    if let Some(partitions) = *partitions {
        E::write_field(out, Kind::I32, 6, previous(6));
        E::write_number(out, Kind::I32, partitions.into());
    }
    if let Some(forwarded) = *forwarded {
        E::write_bool_field(out, forwarded, 7, previous(7));
    }
    if let Some(replaced) = *replaced {
        E::write_bool_field(out, replaced, 8, previous(8));
    }
    E::write_end(out);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generated::{TMessageID, TPutResult};
    use crate::rpc::{Method, Publish, PutMessagesForIds};

    fn ids(count: i16) -> Vec<TMessageID> {
        (0..count).map(|n| TMessageID::new(1_700_000_000_000 + i64::from(n), i16::MAX - n)).collect()
    }

    #[test]
    fn the_bytes_are_those_of_the_generated_code() {
        // From 15 elements on, a compact list has a longer header.
        for (protocol, count) in
            [Protocol::Binary, Protocol::Compact].into_iter().flat_map(|p| [0, 1, 14, 15, 300].map(|n| (p, n)))
        {
            for fields in 0..1 << 8 {
                let has = |field: u8| fields >> (field - 1) & 1 == 1;
                let result = TPublishResult {
                    partition_i_d: has(1).then_some(300),
                    ids: has(2).then(|| ids(count)),
                    duplicate: has(3).then_some(count % 2 == 0),
                    handle: has(4).then(|| "handle".to_owned()),
                    deliver_at_ms: has(5).then_some(1_800_000_000_000),
                    partitions: has(6).then_some(32_767),
                    forwarded: has(7).then_some(count % 2 == 1),
                    replaced: has(8).then_some(count % 2 == 0),
                };
                assert_eq!(put_result(protocol, &result), Publish::encode_result(protocol, &Ok(result.clone())), "{result:?}");
            }
            let plain = TPublishResult::new(3, ids(count), None, None, None, None, None, None);
            assert_eq!(
                put_result(protocol, &plain),
                PutMessagesForIds::encode_result(protocol, &Ok(TPutResult::new(3, ids(count))))
            );
        }
    }
}
