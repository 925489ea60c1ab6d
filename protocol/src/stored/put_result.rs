//! Encodes the result of a put. The generated code makes a dozen dynamic calls for every id.

use crate::generated::TPublishResult;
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

fn encode<E: Encode>(result: &TPublishResult) -> Vec<u8> {
    let TPublishResult { partition_i_d, ids, duplicate, handle, deliver_at_ms, partitions, forwarded } = result;
    let mut bytes = Vec::with_capacity(48 + 17 * ids.as_ref().map_or(0, Vec::len));
    let (out, mut last) = (&mut bytes, 0);
    let mut previous = |field: i16| std::mem::replace(&mut last, field);
    E::write_field(out, Kind::Struct, 0, 0);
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
    E::write_end(out);
    E::write_end(out);
    bytes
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
            for fields in 0..1 << 7 {
                let has = |field: u8| fields >> (field - 1) & 1 == 1;
                let result = TPublishResult {
                    partition_i_d: has(1).then_some(300),
                    ids: has(2).then(|| ids(count)),
                    duplicate: has(3).then_some(count % 2 == 0),
                    handle: has(4).then(|| "handle".to_owned()),
                    deliver_at_ms: has(5).then_some(1_800_000_000_000),
                    partitions: has(6).then_some(32_767),
                    forwarded: has(7).then_some(count % 2 == 1),
                };
                assert_eq!(put_result(protocol, &result), Publish::encode_result(protocol, &Ok(result.clone())), "{result:?}");
            }
            let plain = TPublishResult::new(3, ids(count), None, None, None, None, None);
            assert_eq!(
                put_result(protocol, &plain),
                PutMessagesForIds::encode_result(protocol, &Ok(TPutResult::new(3, ids(count))))
            );
        }
    }
}
