//! The state of a partition that outlives its rows: one row of the table `hqueue:partitions`.
//!
//! ```text
//! row         incarnation of the queue's table (16 bytes)  partition (2 bytes BE)
//! s:s         1  version
//!             1  flags: 1 clean, 2 there is a last id, 4 something was truncated, 8 arrivals are out of order,
//!                16 there is a floor, 32 the key window is only padding before the floor
//!             8 + 2  last id              8  number of the next message     8  bytes of all messages so far
//!             4  largest message          8  latest arrival
//!             8 + 2  out of order up to   8 + 2 + 8  truncated up to, number behind it
//!             1  steps of expiry, each 8 + 2 + 8: up to which id, what arrived before when
//!             8  key window; only if the partition has intents
//!             8 + 2  floor; only in an owner's last record
//! ```
//! All numbers are big-endian. The cell's timestamp is the record's version. It is derived from ids, and rises with every write, also
//! across owners. Each owner writes a much higher version before its first row, so a former owner's late record changes nothing.
//!
//! A record is **clean** if no row follows its last id. An owner clears the flag before its first row, and sets it when it stops with
//! every write answered. Without a clean record, the next owner looks for further rows and counts them.

use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Expired, Gone, Summary, Truncated};
use uuid::Uuid;

const VERSION: u8 = 1;
const CLEAN: u8 = 1;
const HAS_LAST: u8 = 2;
const HAS_TRUNCATED: u8 = 4;
const HAS_DISORDER: u8 = 8;
const HAS_FLOOR: u8 = 16;
const PADDED: u8 = 32;

/// Family and qualifier of the record.
pub(super) const FAMILY: &[u8] = b"s";
pub(super) const QUALIFIER: &[u8] = b"s";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) clean: bool,
    pub(super) summary: Summary,
    /// How far back a new owner looks for idempotency keys. `None` if there never was an intent.
    pub(super) key_window_ms: Option<i64>,
    /// No former owner can write an id above this one, so the next owner need not start above all reservations.
    pub(super) floor: Option<MessageId>,
}

/// The row of a partition.
pub(super) fn key(incarnation: Uuid, partition: i16) -> Vec<u8> {
    [&incarnation.as_bytes()[..], &partition.to_be_bytes()].concat()
}

/// The partition of a row.
pub(super) fn partition_of(key: &[u8]) -> Option<i16> {
    let (_, partition) = key.split_at_checked(16)?;
    Some(i16::from_be_bytes(partition.try_into().ok()?))
}

fn put_id(out: &mut Vec<u8>, id: MessageId) {
    out.extend_from_slice(&id.timestamp.to_be_bytes());
    out.extend_from_slice(&id.sequence.to_be_bytes());
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*first)
    }

    fn u8(&mut self) -> Option<u8> {
        self.take::<1>().map(|[byte]| byte)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_be_bytes)
    }

    fn i64(&mut self) -> Option<i64> {
        self.take().map(i64::from_be_bytes)
    }

    fn id(&mut self) -> Option<MessageId> {
        let timestamp = self.i64()?;
        Some(MessageId::new(timestamp, self.take().map(i16::from_be_bytes)?))
    }
}

impl Record {
    pub(super) fn encode(&self) -> Vec<u8> {
        let summary = &self.summary;
        let is_padded = self.floor.is_some() && self.key_window_ms.is_none();
        let mut flags = if self.clean { CLEAN } else { 0 };
        for (is_there, flag) in [
            (summary.last.is_some(), HAS_LAST),
            (summary.gone.truncated.is_some(), HAS_TRUNCATED),
            (summary.disordered_to.is_some(), HAS_DISORDER),
            (self.floor.is_some(), HAS_FLOOR),
            (is_padded, PADDED),
        ] {
            flags |= if is_there { flag } else { 0 };
        }
        let mut out = vec![VERSION, flags];
        put_id(&mut out, summary.last.unwrap_or(MessageId::MIN));
        out.extend_from_slice(&summary.next_number.to_be_bytes());
        out.extend_from_slice(&summary.bytes.to_be_bytes());
        out.extend_from_slice(&summary.largest.to_be_bytes());
        out.extend_from_slice(&summary.latest_arrival_ms.to_be_bytes());
        put_id(&mut out, summary.disordered_to.unwrap_or(MessageId::MIN));
        let truncated = summary.gone.truncated.unwrap_or(Truncated { to: MessageId::MIN, number: 0 });
        put_id(&mut out, truncated.to);
        out.extend_from_slice(&truncated.number.to_be_bytes());
        out.push(u8::try_from(summary.gone.expired.len()).unwrap_or(u8::MAX));
        for step in &summary.gone.expired {
            put_id(&mut out, step.to);
            out.extend_from_slice(&step.before_ms.to_be_bytes());
        }
        out.extend(self.key_window_ms.or(is_padded.then_some(0)).into_iter().flat_map(i64::to_be_bytes));
        self.floor.into_iter().for_each(|floor| put_id(&mut out, floor));
        out
    }

    /// `None`: this is no record, or one of a later version.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut from = Reader(bytes);
        if from.u8()? != VERSION {
            return None;
        }
        let flags = from.u8()?;
        let has = |flag: u8| flags & flag != 0;
        let last = from.id()?;
        let (next_number, bytes) = (from.u64()?, from.u64()?);
        let largest = from.take().map(u32::from_be_bytes)?;
        let latest_arrival_ms = from.i64()?;
        let disordered_to = from.id()?;
        let truncated = Truncated { to: from.id()?, number: from.u64()? };
        let steps = from.u8()?;
        let step = |from: &mut Reader<'_>| Some(Expired { to: from.id()?, before_ms: from.i64()? });
        let expired = (0..steps).map(|_| step(&mut from)).collect::<Option<_>>()?;
        Some(Self {
            clean: has(CLEAN),
            summary: Summary {
                last: has(HAS_LAST).then_some(last),
                next_number,
                bytes,
                largest,
                latest_arrival_ms,
                disordered_to: has(HAS_DISORDER).then_some(disordered_to),
                gone: Gone { truncated: has(HAS_TRUNCATED).then_some(truncated), evicted: None, expired },
            },
            key_window_ms: from.i64().filter(|_| !has(PADDED)),
            floor: if has(HAS_FLOOR) { Some(from.id()?) } else { None },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_go_both_ways() {
        let id = |ms| MessageId::new(ms, 9);
        let expired = vec![Expired { to: id(10), before_ms: 500 }, Expired { to: id(20), before_ms: 50 }];
        let gone = Gone { truncated: Some(Truncated { to: id(3), number: 4 }), evicted: None, expired };
        let full = Record {
            clean: true,
            summary: Summary {
                last: Some(id(77)),
                next_number: 1 << 50,
                bytes: 1 << 60,
                largest: 4 << 20,
                latest_arrival_ms: 1_700_000_000_000,
                disordered_to: Some(id(5)),
                gone,
            },
            key_window_ms: None,
            floor: None,
        };
        let with_keys = Record { key_window_ms: Some(5), ..full.clone() };
        assert_eq!(Record::decode(&with_keys.encode()), Some(with_keys.clone()));
        let with_floor = |record: &Record| Record { floor: Some(id(80)), ..record.clone() };
        for record in [with_floor(&full), with_floor(&with_keys), full, Record::default()] {
            let bytes = record.encode();
            assert_eq!(Record::decode(&bytes), Some(record));
            (0..bytes.len()).for_each(|cut| assert_eq!(Record::decode(&bytes[..cut]), None));
        }
    }

    #[test]
    fn rows_name_their_partition() {
        let key = key(Uuid::new_v4(), 258);
        assert_eq!((key.len(), partition_of(&key)), (18, Some(258)));
        assert_eq!(partition_of(b"short"), None);
    }
}
