//! A block: what one partition contributed to one group.
//!
//! ```text
//! offset bytes
//!      0     4  magic "HQB1"
//!      4     4  CRC32C of the place (queue uid, segment epoch, offset of the block in its file) and of bytes 8 to the body
//!      8     8  epoch of the segment
//!     16     1  kind: 1 messages, 2 control record
//!     17     1  flags: bit 0, the topics are noted; bit 1, the body is compressed
//!     18     2  length of this header: here the body begins
//!     20     4  length of the body
//!     24     4  CRC32C of the body
//!     28     4  distance from the first block of the group, in bytes
//!     32     8  number of the group: rises with every group that was tried to be written
//!     40     2  partition; -1 in control records
//!     42     4  messages
//!     46     8  running number of the first message
//!     54     8  bytes of all earlier blocks' bodies of the partition, before compression
//!     62    10  first id: timestamp, sequence
//!     72    10  last id
//!     82     8  arrival, ms since 1970 UTC
//!     90     4  only if the body is compressed: its original length
//!      …     …  topics, if they are noted: how many (1), then for each its length (2), its bytes, its messages (4)
//!      …     …  to the end of the header: the receipts of tagged puts (`crate::dedup`)
//!      …     …  body: the messages in stored form, a zstd frame of them, or the control record
//! ```
//! The place is part of the first CRC, so that the bytes of a block pass for one nowhere else: not in another epoch of the file, and
//! not inside a message that happens to carry a copy of a log file.
//!
//! A later version must change the digit of the magic and keep the epoch at offset 8, or use a new kind or flag. Recovery then stops
//! at such a block instead of taking it for a torn write.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{MAX_TOPICS, TopicTable};
use uuid::Uuid;

use super::bytes::{Taker, put_id};
use super::compressed::ORIGINAL_BYTES;
use super::table::Trim;
use crate::dedup::Receipt;
use crate::store::MissingReason;

pub(crate) const MAGIC: [u8; 4] = *b"HQB1";

/// Bytes of a header without topics.
pub(crate) const FIXED_LEN: usize = 90;

/// No header is longer. Topics that would make it longer are not noted.
pub(crate) const MAX_HEADER_LEN: usize = 8192;

/// The part of a header that is reserved for receipts.
pub(crate) const MAX_RECEIPT_BYTES: usize = 64 * Receipt::LEN;

/// Control records belong to no partition.
pub(crate) const NO_PARTITION: i16 = -1;

/// What compression adds to a header.
pub(crate) const ORIGINAL_LEN_BYTES: usize = 4;

const TOPICS_NOTED: u8 = 1;
const COMPRESSED: u8 = 2;

/// No real log counts this far. A header above it is damaged, and continuing from it could overflow.
const MAX_COUNTER: u64 = u64::MAX / 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Messages,
    Control,
}

/// All of a header but what depends on the place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BlockHeader {
    pub(crate) kind: Kind,
    pub(crate) header_len: usize,
    pub(crate) body_len: u32,
    /// The length of the body before compression, if it is compressed.
    pub(crate) original_len: Option<u32>,
    pub(crate) body_crc: u32,
    pub(crate) in_group: u32,
    pub(crate) group: u64,
    pub(crate) partition: i16,
    pub(crate) count: u32,
    pub(crate) number: u64,
    pub(crate) bytes_before: u64,
    pub(crate) first: MessageId,
    pub(crate) last: MessageId,
    pub(crate) arrival_ms: i64,
    pub(crate) topics: TopicTable,
    /// Encoded, because only recovery reads them.
    pub(crate) receipts: Vec<u8>,
}

impl BlockHeader {
    /// Bytes of header and body.
    pub(crate) fn total_len(&self) -> u64 {
        self.header_len as u64 + u64::from(self.body_len)
    }

    /// The size of the messages as readers, statistics and size limits see them.
    pub(crate) fn message_bytes(&self) -> u64 {
        self.original_len.unwrap_or(self.body_len).into()
    }

    /// The running number behind the last message.
    pub(crate) fn end_number(&self) -> u64 {
        self.number.saturating_add(u64::from(self.count))
    }

    /// The number of messages at or above `from`, if the ids in the header tell: those of one millisecond are usually consecutive.
    pub(crate) fn count_from(&self, from: MessageId) -> Option<u64> {
        let up_to_last = |id: MessageId| u64::from(self.last.sequence.abs_diff(id.sequence)) + 1;
        if from <= self.first {
            return Some(self.count.into());
        }
        if from > self.last {
            return Some(0);
        }
        (self.first.timestamp == self.last.timestamp && up_to_last(self.first) == u64::from(self.count)).then(|| up_to_last(from))
    }

    /// The front of the partition, if it is gone up to the end of this block.
    pub(crate) fn trim_behind(&self, why: MissingReason) -> Trim {
        let bytes = self.bytes_before.saturating_add(self.message_bytes());
        Trim { number: self.end_number(), last: Some(self.last), bytes, why }
    }
}

/// Which file of which queue, in which of its uses: what every block's CRC begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    epoch: u64,
    seed: u32,
}

impl Place {
    pub(crate) fn new(uid: Uuid, epoch: u64) -> Self {
        Self { epoch, seed: crc32c::crc32c_append(crc32c::crc32c(uid.as_bytes()), &epoch.to_be_bytes()) }
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(crate) fn crc(&self, offset: u64, rest: &[u8]) -> u32 {
        crc32c::crc32c_append(crc32c::crc32c_append(self.seed, &offset.to_be_bytes()), rest)
    }

    #[cfg(test)]
    pub(crate) fn encode(&self, header: &BlockHeader, offset: u64, out: &mut Vec<u8>) {
        self.encode_with(header, &header.topics, offset, out);
    }

    /// Appends the header of a block that will stand at `offset`. It uses `topics` in place of the header's own, and derives the length.
    pub(crate) fn encode_with(&self, header: &BlockHeader, topics: &TopicTable, offset: u64, out: &mut Vec<u8>) {
        let start = out.len();
        let topics_len = topics_len(topics);
        let (compressed, extra_len) = header.original_len.map_or((0, 0), |_| (COMPRESSED, ORIGINAL_LEN_BYTES));
        let header_len = FIXED_LEN + extra_len + topics_len.unwrap_or(0) + header.receipts.len();
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&self.epoch.to_be_bytes());
        out.push(match header.kind {
            Kind::Messages => 1,
            Kind::Control => 2,
        });
        out.push(compressed | if topics_len.is_some() { TOPICS_NOTED } else { 0 });
        out.extend_from_slice(&u16::try_from(header_len).unwrap_or(u16::MAX).to_be_bytes());
        out.extend_from_slice(&header.body_len.to_be_bytes());
        out.extend_from_slice(&header.body_crc.to_be_bytes());
        out.extend_from_slice(&header.in_group.to_be_bytes());
        out.extend_from_slice(&header.group.to_be_bytes());
        out.extend_from_slice(&header.partition.to_be_bytes());
        out.extend_from_slice(&header.count.to_be_bytes());
        out.extend_from_slice(&header.number.to_be_bytes());
        out.extend_from_slice(&header.bytes_before.to_be_bytes());
        put_id(out, header.first);
        put_id(out, header.last);
        out.extend_from_slice(&header.arrival_ms.to_be_bytes());
        out.extend(header.original_len.into_iter().flat_map(u32::to_be_bytes));
        if let (TopicTable::Few(known), Some(_)) = (topics, topics_len) {
            encode_topics(known, out);
        }
        out.extend_from_slice(&header.receipts);
        let crc = self.crc(offset, out.get(start + 8..).unwrap_or_default());
        if let Some(place) = out.get_mut(start + 4..start + 8) {
            place.copy_from_slice(&crc.to_be_bytes());
        }
    }

    /// Reads the header of the block at `offset`; `bytes` begin there and may go on behind it.
    pub(crate) fn decode(&self, bytes: &[u8], offset: u64) -> Decoded {
        let Some(header_len) = self.claimed_len(bytes) else {
            return self.other_version(bytes).map_or(Decoded::NoBlock, Decoded::Unsupported);
        };
        let Some(all) = bytes.get(..header_len) else { return Decoded::Longer(header_len) };
        decode_all(all, |stored, rest| stored == self.crc(offset, rest)).unwrap_or(Decoded::NoBlock)
    }

    /// Names the version of a block whose magic has another digit. The epoch tells it from stale bytes of a recycled file.
    fn other_version(&self, bytes: &[u8]) -> Option<String> {
        let mut taker = Taker(bytes);
        let [b'H', b'Q', b'B', version @ b'2'..=b'9'] = taker.take()? else { return None };
        taker.u32()?;
        (taker.u64()? == self.epoch).then(|| format!("block version HQB{} (supported: HQB1)", char::from(version)))
    }

    /// The magic of a header that is intact apart from it. Zeros do not count: they are the padding of a later write.
    pub(crate) fn unknown_magic(&self, bytes: &[u8], offset: u64) -> Option<String> {
        let (magic, rest) = bytes.split_first_chunk().filter(|(magic, _)| **magic != MAGIC && !magic.contains(&0))?;
        matches!(self.decode(&[&MAGIC, rest].concat(), offset), Decoded::Block(_)).then(|| magic.escape_ascii().to_string())
    }

    /// Do these bytes begin like a block of this epoch, whatever their CRC says?
    pub(crate) fn looks_like_block(&self, bytes: &[u8]) -> bool {
        self.claimed_len(bytes).is_some()
    }

    fn claimed_len(&self, bytes: &[u8]) -> Option<usize> {
        let mut taker = Taker(bytes);
        let magic = taker.take::<4>()?;
        taker.u32()?;
        let epoch = taker.u64()?;
        taker.u16()?;
        let header_len = usize::from(taker.u16()?);
        let is_one = magic == MAGIC && epoch == self.epoch && (FIXED_LEN..=MAX_HEADER_LEN).contains(&header_len);
        is_one.then_some(header_len)
    }
}

/// What stands at an offset.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decoded {
    Block(BlockHeader),
    /// So many bytes are needed to tell.
    Longer(usize),
    /// No block of this place, or a damaged one.
    NoBlock,
    /// A block that a newer release wrote. The text names what is unknown.
    Unsupported(String),
}

fn decode_all(all: &[u8], crc_fits: impl FnOnce(u32, &[u8]) -> bool) -> Option<Decoded> {
    let mut taker = Taker(all);
    taker.take::<4>()?;
    let crc = taker.u32()?;
    if !crc_fits(crc, taker.0) {
        return None;
    }
    taker.u64()?;
    let kind = match taker.u8()? {
        1 => Kind::Messages,
        2 => Kind::Control,
        kind => return Some(Decoded::Unsupported(format!("block kind {kind}"))),
    };
    let flags = taker.u8()?;
    if flags & !(TOPICS_NOTED | COMPRESSED) != 0 {
        return Some(Decoded::Unsupported(format!("block flags {flags:#04x}")));
    }
    let header_len = usize::from(taker.u16()?);
    let header = BlockHeader {
        kind,
        header_len,
        body_len: taker.u32()?,
        body_crc: taker.u32()?,
        in_group: taker.u32()?,
        group: taker.u64()?,
        partition: taker.i16()?,
        count: taker.u32()?,
        number: taker.u64()?,
        bytes_before: taker.u64()?,
        first: taker.id()?,
        last: taker.id()?,
        arrival_ms: taker.i64()?,
        original_len: if flags & COMPRESSED == 0 { None } else { Some(taker.u32()?) },
        topics: if flags & TOPICS_NOTED == 0 { TopicTable::Many } else { decode_topics(&mut taker)? },
        receipts: taker.0.to_vec(),
    };
    let is_bounded = header.original_len.is_none_or(|len| len as usize <= *ORIGINAL_BYTES.end());
    (is_bounded && header.group.max(header.number).max(header.bytes_before) <= MAX_COUNTER).then_some(Decoded::Block(header))
}

/// Bytes of the header of a block with these topics and no receipts.
pub(crate) fn header_len(topics: &TopicTable) -> usize {
    FIXED_LEN + topics_len(topics).unwrap_or(0)
}

/// Bytes of the topics in a header; `None` if they are not noted: too many, or too long ones.
fn topics_len(topics: &TopicTable) -> Option<usize> {
    let TopicTable::Few(known) = topics else { return None };
    let len = 1 + known.iter().map(|(topic, _)| 2 + topic.len() + 4).sum::<usize>();
    (FIXED_LEN + ORIGINAL_LEN_BYTES + len + MAX_RECEIPT_BYTES <= MAX_HEADER_LEN && known.len() <= MAX_TOPICS).then_some(len)
}

/// The topics must have a [`topics_len`], which keeps their number and lengths within these fields.
fn encode_topics(known: &[(Box<[u8]>, u32)], out: &mut Vec<u8>) {
    out.push(u8::try_from(known.len()).unwrap_or(u8::MAX));
    for (topic, count) in known {
        out.extend_from_slice(&u16::try_from(topic.len()).unwrap_or(u16::MAX).to_be_bytes());
        out.extend_from_slice(topic);
        out.extend_from_slice(&count.to_be_bytes());
    }
}

fn decode_topics(taker: &mut Taker<'_>) -> Option<TopicTable> {
    let count = usize::from(taker.u8()?);
    if count > MAX_TOPICS {
        return None;
    }
    let mut known: Vec<(Box<[u8]>, u32)> = Vec::with_capacity(count);
    for _ in 0..count {
        let len = usize::from(taker.u16()?);
        known.push((taker.slice(len)?.into(), taker.u32()?));
    }
    Some(TopicTable::Few(known))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn place() -> Place {
        Place::new(Uuid::from_u128(7), 3)
    }

    fn topic_tables() -> impl Strategy<Value = TopicTable> {
        let topic = (proptest::collection::vec(any::<u8>(), 1..256), any::<u32>());
        let few = proptest::collection::vec(topic, 0..=MAX_TOPICS)
            .prop_map(|known| TopicTable::Few(known.into_iter().map(|(topic, n)| (topic.into(), n)).collect()));
        prop_oneof![4 => few, 1 => Just(TopicTable::Many)]
    }

    fn headers() -> impl Strategy<Value = BlockHeader> {
        let kind = prop_oneof![Just(Kind::Messages), Just(Kind::Control)];
        let lens = (any::<u32>(), any::<u32>(), any::<u32>(), 0..=MAX_COUNTER, proptest::option::of(0..=32u32 << 20));
        let run = (any::<i16>(), any::<u32>(), 0..=MAX_COUNTER, 0..=MAX_COUNTER);
        let ids = (any::<i64>(), any::<i16>(), any::<i64>(), any::<i16>(), any::<i64>());
        (kind, lens, run, ids, topic_tables(), any::<Vec<u8>>()).prop_map(|(kind, lens, run, ids, topics, receipts)| {
            BlockHeader {
                kind,
                header_len: header_len(&topics) + receipts.len() + lens.4.map_or(0, |_| ORIGINAL_LEN_BYTES),
                original_len: lens.4,
                receipts,
                body_len: lens.0,
                body_crc: lens.1,
                in_group: lens.2,
                group: lens.3,
                partition: run.0,
                count: run.1,
                number: run.2,
                bytes_before: run.3,
                first: MessageId::new(ids.0, ids.1),
                last: MessageId::new(ids.2, ids.3),
                arrival_ms: ids.4,
                topics,
            }
        })
    }

    proptest! {
        #[test]
        fn what_was_encoded_is_decoded_at_its_place_and_nowhere_else(header in headers(), offset: u64, other: u64, behind: Vec<u8>) {
            let mut bytes = Vec::new();
            place().encode(&header, offset, &mut bytes);
            prop_assert_eq!(bytes.len(), header.header_len);
            bytes.extend_from_slice(&behind);
            prop_assert_eq!(place().decode(&bytes, offset), Decoded::Block(header));
            prop_assume!(other != offset);
            prop_assert_eq!(place().decode(&bytes, other), Decoded::NoBlock);
            prop_assert_eq!(Place::new(Uuid::from_u128(7), 4).decode(&bytes, offset), Decoded::NoBlock);
            prop_assert_eq!(Place::new(Uuid::from_u128(8), 3).decode(&bytes, offset), Decoded::NoBlock);
        }

        #[test]
        fn an_original_length_above_the_limit_is_damage(header in headers(), len in (32u32 << 20) + 1..) {
            let mut bytes = Vec::new();
            place().encode(&BlockHeader { original_len: Some(len), ..header }, 0, &mut bytes);
            prop_assert_eq!(place().decode(&bytes, 0), Decoded::NoBlock);
        }

        #[test]
        fn a_changed_or_cut_header_is_no_block(header in headers(), at: prop::sample::Index, bit in 0..8) {
            let mut bytes = Vec::new();
            place().encode(&header, 0, &mut bytes);
            let at = at.index(bytes.len());
            prop_assert!(!matches!(place().decode(&bytes[..at], 0), Decoded::Block(_)));
            bytes[at] ^= 1u8 << bit;
            prop_assert!(!matches!(place().decode(&bytes, 0), Decoded::Block(_)));
        }

        #[test]
        fn any_bytes_are_read_without_a_panic(mut bytes: Vec<u8>, offset: u64) {
            let _ = place().decode(&bytes, offset);
            bytes.splice(0..0, MAGIC);
            let _ = place().decode(&bytes, offset);
            let _ = decode_all(&bytes, |_, _| true);
        }
    }

    #[test]
    fn topics_too_long_to_note_are_not_noted() {
        let long = TopicTable::Few(vec![(vec![1; 9000].into(), 1)]);
        assert_eq!(topics_len(&long), None);
    }
}
