//! A group: what has gathered for one write, as blocks.

use std::io::IoSlice;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use hqueue_protocol::stored::{StoredSlice, TopicTable};

use crate::disk::zeros;
use crate::log::format::block::{
    BlockHeader, FIXED_LEN, Kind, MAX_RECEIPT_BYTES, NO_PARTITION, ORIGINAL_LEN_BYTES, Place, header_len,
};
use crate::log::format::compressed::ORIGINAL_BYTES;
use crate::log::format::header::LogPosition;
use crate::log::layout::segment::SegmentIndex;
use crate::log::shared::compressor::{Compressing, Compressor};
use crate::log::write::answer::Answer;
use crate::log::write::intake::WaitingPart;
use crate::store::Block;

/// No batch is added to a block that has so many bytes.
const BLOCK_BYTES: usize = 1 << 20;

/// Shorter batches are put together, so that a thousand small puts do not keep a thousand small pieces of memory.
const SMALL_BYTES: usize = 4096;

/// Some blocks in the order in which they stand on the disk, and their bytes around the messages.
#[derive(Debug)]
pub(super) struct Group {
    blocks: Vec<GroupBlock>,
    headers: Vec<u8>,
    len: u64,
}

#[derive(Debug)]
struct GroupBlock {
    /// Without the topics, which `block` has.
    header: BlockHeader,
    header_end: usize,
    at: LogPosition,
    /// `None` for a control record.
    block: Option<Arc<Block>>,
    /// A control record or a compressed body. Otherwise the body consists of the parts of `block`.
    body: Option<Bytes>,
}

/// What a partition contributes, before it has a place.
#[derive(Debug)]
pub(crate) struct Contribution {
    pub(super) partition: i16,
    count: u32,
    bytes: usize,
    topics: TopicTable,
    parts: Vec<StoredSlice>,
    receipts: Vec<u8>,
    /// Small batches that follow one another. The buffer is empty until there is a second one.
    joining: Option<(StoredSlice, BytesMut)>,
    compressing: Option<Compressing>,
    compressed: Option<Bytes>,
}

/// The messages and bytes of a partition before a block.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionOffset {
    pub(super) number: u64,
    pub(super) bytes_before: u64,
}

/// Puts batches together to blocks: those of one partition in their order, about 1 MiB a block, no batch divided.
pub(crate) fn contributions(mut waiting: Vec<WaitingPart>) -> (Vec<Contribution>, Vec<Answer>) {
    // Stable: the order within a partition stays.
    waiting.sort_by_key(|part| part.partition);
    let mut made: Vec<Contribution> = Vec::with_capacity(waiting.chunk_by(|a, b| a.partition == b.partition).count());
    let mut answers = Vec::with_capacity(waiting.len());
    for part in waiting {
        answers.push(part.answer);
        match made.last_mut() {
            Some(open) if open.partition == part.partition && open.has_room() && part.compressing.is_none() => {
                open.add(part.slice, part.topics)
            }
            _ => {
                let mut open = Contribution::new(part.partition, part.compressing);
                open.add(part.slice, part.topics);
                made.push(open);
            }
        }
        if let (Some(tagged), Some(block)) = (part.tagged, made.last_mut()) {
            tagged.receipt.encode(&mut block.receipts);
        }
    }
    made.iter_mut().for_each(Contribution::end_joining);
    (made, answers)
}

/// Compresses the blocks that are worth it, in parallel.
pub(crate) fn compress(blocks: &mut [Contribution], compressor: Compressor<'_>) {
    for block in blocks.iter_mut().filter(|block| block.compressing.is_none() && ORIGINAL_BYTES.contains(&block.bytes)) {
        block.compressing = Some(compressor.start(block.parts.iter().map(|part| part.bytes.clone()).collect()));
    }
    for block in blocks {
        block.compressed = block.compressing.take().and_then(Compressing::wait);
    }
}

impl Contribution {
    fn new(partition: i16, compressing: Option<Compressing>) -> Self {
        Self {
            partition,
            count: 0,
            bytes: 0,
            topics: TopicTable::default(),
            parts: Vec::with_capacity(1),
            receipts: Vec::new(),
            joining: None,
            compressing,
            compressed: None,
        }
    }

    fn has_room(&self) -> bool {
        self.bytes < BLOCK_BYTES && self.receipts.len() < MAX_RECEIPT_BYTES && self.compressing.is_none()
    }

    fn header_len(&self) -> usize {
        header_len(&self.topics) + self.receipts.len() + self.compressed.as_ref().map_or(0, |_| ORIGINAL_LEN_BYTES)
    }

    fn body_len(&self) -> usize {
        self.compressed.as_ref().map_or(self.bytes, Bytes::len)
    }

    fn add(&mut self, slice: StoredSlice, topics: TopicTable) {
        if self.count == 0 {
            self.topics = topics;
        } else {
            self.topics.merge(&topics);
        }
        self.count += slice.count;
        self.bytes += slice.bytes.len();
        if slice.bytes.len() >= SMALL_BYTES {
            self.end_joining();
            self.parts.push(slice);
            return;
        }
        match &mut self.joining {
            Some((run, bytes)) => {
                if bytes.is_empty() {
                    bytes.reserve(run.bytes.len() + slice.bytes.len());
                    bytes.extend_from_slice(&run.bytes);
                }
                bytes.extend_from_slice(&slice.bytes);
                run.count += slice.count;
                run.last = slice.last;
            }
            None => self.joining = Some((slice, BytesMut::new())),
        }
    }

    fn end_joining(&mut self) {
        if let Some((run, bytes)) = self.joining.take() {
            self.parts.push(if bytes.is_empty() { run } else { StoredSlice { bytes: bytes.freeze(), ..run } });
        }
    }

    /// Bytes on the disk.
    pub(super) fn disk_len(&self) -> u64 {
        (self.header_len() + self.body_len()) as u64
    }

    pub(super) fn count(&self) -> u32 {
        self.count
    }

    pub(super) fn byte_len(&self) -> usize {
        self.bytes
    }
}

impl GroupBlock {
    fn encode_header(&mut self, place: &Place, headers: &mut Vec<u8>) {
        let topics = self.block.as_ref().map_or(&self.header.topics, |block| &block.topics);
        place.encode_with(&self.header, topics, self.at.offset, headers);
        self.header_end = headers.len();
    }
}

impl Group {
    pub(super) fn with_capacity(blocks: usize) -> Self {
        Self { blocks: Vec::with_capacity(blocks), headers: Vec::with_capacity(blocks * 2 * FIXED_LEN), len: 0 }
    }

    /// Adds a block at the end of the group, which begins at `start`.
    pub(super) fn add(
        &mut self,
        place: &Place,
        start: LogPosition,
        made: Contribution,
        offset: PartitionOffset,
        arrival_ms: i64,
        group: u64,
    ) {
        let (Some(first), Some(last)) = (made.parts.first().map(|p| p.first), made.parts.last().map(|p| p.last)) else { return };
        let body_crc = match &made.compressed {
            Some(frame) => crc32c::crc32c(frame),
            None => made.parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, &part.bytes)),
        };
        let header = BlockHeader {
            kind: Kind::Messages,
            header_len: made.header_len(),
            body_len: u32::try_from(made.body_len()).unwrap_or(u32::MAX),
            original_len: made.compressed.as_ref().and_then(|_| u32::try_from(made.bytes).ok()),
            body_crc,
            in_group: 0,
            group,
            partition: made.partition,
            count: made.count,
            number: offset.number,
            bytes_before: offset.bytes_before,
            first,
            last,
            arrival_ms,
            topics: TopicTable::Many,
            receipts: made.receipts,
        };
        let block = Block {
            partition: made.partition,
            number: offset.number,
            arrival_ms,
            first,
            last,
            count: made.count,
            topics: made.topics,
            parts: made.parts,
        };
        self.push(place, start, header, Some(Arc::new(block)), made.compressed);
    }

    /// Adds a control record.
    pub(super) fn add_control(&mut self, place: &Place, start: LogPosition, body: Vec<u8>, arrival_ms: i64, group: u64) {
        let id = hqueue_protocol::id::MessageId::MIN;
        let header = BlockHeader {
            kind: Kind::Control,
            header_len: FIXED_LEN,
            body_len: u32::try_from(body.len()).unwrap_or(u32::MAX),
            original_len: None,
            body_crc: crc32c::crc32c(&body),
            in_group: 0,
            group,
            partition: NO_PARTITION,
            count: 0,
            number: 0,
            bytes_before: 0,
            first: id,
            last: id,
            arrival_ms,
            topics: TopicTable::Many,
            receipts: Vec::new(),
        };
        self.push(place, start, header, None, Some(body.into()));
    }

    fn push(&mut self, place: &Place, start: LogPosition, header: BlockHeader, block: Option<Arc<Block>>, body: Option<Bytes>) {
        let in_group = self.len;
        self.len += header.total_len();
        let header = BlockHeader { in_group: u32::try_from(in_group).unwrap_or(u32::MAX), ..header };
        let at = LogPosition { offset: start.offset + in_group, ..start };
        let mut entry = GroupBlock { header, header_end: 0, at, block, body };
        entry.encode_header(place, &mut self.headers);
        self.blocks.push(entry);
    }

    /// Gives all blocks another place.
    pub(super) fn move_to(&mut self, place: &Place, start: LogPosition) {
        self.headers.clear();
        for entry in &mut self.blocks {
            entry.at = LogPosition { offset: start.offset + u64::from(entry.header.in_group), ..start };
            entry.encode_header(place, &mut self.headers);
        }
    }

    /// Bytes on the disk.
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// All bytes in order, and behind them `padding` zeros.
    pub(super) fn slices(&self, padding: u64) -> Vec<IoSlice<'_>> {
        let parts: usize = self.blocks.iter().map(|b| 2 + b.block.as_ref().map_or(0, |block| block.parts.len())).sum();
        let mut slices = Vec::with_capacity(parts + 1);
        let mut header_start = 0;
        for entry in &self.blocks {
            slices.push(IoSlice::new(self.headers.get(header_start..entry.header_end).unwrap_or_default()));
            header_start = entry.header_end;
            if let Some(body) = &entry.body {
                slices.push(IoSlice::new(body));
            } else if let Some(block) = &entry.block {
                slices.extend(block.parts.iter().map(|part| IoSlice::new(&part.bytes)));
            }
        }
        slices.extend(zeros(padding));
        slices
    }

    /// The blocks of messages and where they stand.
    pub(super) fn blocks(&self) -> impl Iterator<Item = (&Arc<Block>, LogPosition)> {
        self.blocks.iter().filter_map(|entry| entry.block.as_ref().map(|block| (block, entry.at)))
    }

    /// Notes the blocks in an index.
    pub(super) fn note_in(&self, index: &mut SegmentIndex) {
        self.blocks.iter().filter(|entry| entry.block.is_some()).for_each(|entry| index.note(&entry.header, entry.at));
    }
}
