//! Recovers a queue's log from its directory at startup.
//!
//! Only the newest segment is read in full. For the others the headers suffice, because each records how the previous segment ended.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::replay::{Replay, replay};
use crate::data_format::{invalid, unsupported};
use crate::disk::{Disk, DiskFile, is_no_space, write_all_at};
use crate::log::cache::source::Source;
use crate::log::format::block::{BlockHeader, Kind, MAX_HEADER_LEN};
use crate::log::format::control::Control;
use crate::log::format::header::{FIXED_LEN, LogPosition, MAX_LEN, PAGE, SegmentHeader};
use crate::log::format::table::{PartitionMark, Trim};
use crate::log::layout::ending::Ending;
use crate::log::layout::folder::{self, segment_name};
use crate::log::layout::manifest::Expected;
use crate::log::layout::scan::{body_of, lone_block_at};
use crate::log::layout::segment::{Segment, SegmentIndex};
use crate::store::{Committed, MissingReason, QueueSpec};

/// A segment's file, with its header if that is readable.
#[derive(Debug)]
struct Known {
    file: Arc<dyn DiskFile>,
    file_len: u64,
    header: Option<SegmentHeader>,
}

/// The state of a log, as recovered from its files.
#[derive(Debug, Default)]
pub(crate) struct Recovered {
    pub(crate) marks: Vec<PartitionMark>,
    pub(crate) segments: BTreeMap<u64, Arc<Segment>>,
    pub(crate) floor_epoch: u64,
    pub(crate) newest_epoch: u64,
    pub(crate) last_arrival_ms: i64,
    pub(crate) last_step: LogPosition,
    pub(crate) spares: Vec<PathBuf>,
    /// Only a new segment makes the end that was found permanent.
    pub(crate) needs_seal: bool,
    pub(crate) damages: Vec<LogPosition>,
    /// The encoded receipts of the replayed segments, by epoch.
    pub(crate) receipts: BTreeMap<u64, Vec<u8>>,
}

/// The read-only first phase of recovery. Nothing is written until the whole log is known to be usable.
pub(crate) struct Scan<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    uid: Uuid,
    ending: Ending,
    expected: Expected,
    log: Recovered,
    headers: BTreeMap<u64, SegmentHeader>,
    /// The segments that were read block by block.
    replays: BTreeMap<u64, Replay>,
}

impl<'a> Scan<'a> {
    /// Reads the directory of a queue with at least `partitions` partitions. Damage is no error, an unsupported format is.
    pub(crate) fn read(
        disk: &'a dyn Disk,
        dir: &'a Path,
        uid: Uuid,
        partitions: i16,
        ending: Ending,
        expected: Expected,
    ) -> io::Result<Self> {
        let listing = folder::list(disk, dir)?;
        let mut known = BTreeMap::new();
        for epoch in &listing.epochs {
            let file = disk.open_read_only(&folder::segment_path(dir, *epoch))?;
            let file_len = file.len()?;
            let bytes = Source::plain(Arc::clone(&file), file_len).glance(0, FIXED_LEN)?;
            if let Some(version) = SegmentHeader::other_version(&bytes) {
                return Err(unsupported(format_args!("segment version {version} (supported: 2) in {}", segment_name(*epoch))));
            }
            let header = SegmentHeader::decode(&bytes).filter(|header| header.uid == uid && header.epoch == *epoch);
            known.insert(*epoch, Known { file, file_len, header });
        }
        let log = Recovered {
            marks: vec![PartitionMark::default(); usize::try_from(partitions).unwrap_or(0)],
            newest_epoch: listing.epochs.last().copied().unwrap_or(0),
            last_arrival_ms: i64::MIN,
            spares: listing.spares,
            ..Recovered::default()
        };
        let headers = known.iter().filter_map(|(epoch, segment)| Some((*epoch, segment.header?))).collect();
        let mut scan = Self { disk, dir, uid, ending, expected, log, headers, replays: BTreeMap::new() };
        scan.read_segments(&known, ending)?;
        scan.trim_to_oldest(&known)?;
        Ok(scan)
    }

    /// The number of messages that are not recorded as removed.
    pub(crate) fn messages(&self) -> u64 {
        self.log.marks.iter().map(|mark| mark.committed.next_number.saturating_sub(mark.trim.number)).sum()
    }

    pub(crate) fn live_partitions(&self) -> Vec<i16> {
        let marks = (0..i16::MAX).zip(&self.log.marks);
        marks.filter(|(_, mark)| mark.committed.next_number > mark.trim.number).map(|(partition, _)| partition).collect()
    }

    pub(crate) fn partitions(&self) -> i16 {
        i16::try_from(self.log.marks.len()).unwrap_or(i16::MAX)
    }

    /// The arrival of the first block that is not recorded as removed, or of an earlier one if there is damage.
    pub(crate) fn oldest_ms(&self) -> io::Result<i64> {
        let mut arrival_ms = self.headers.values().next().map_or(0, |header| header.created_ms);
        for (segment, _) in self.segments() {
            let mut source = Source::plain(self.disk.open_read_only(&segment.path)?, segment.end());
            let mut offset = segment.data_start;
            while offset < segment.end() {
                let Some(header) = lone_block_at(&mut source, &segment.place, offset)? else { return Ok(arrival_ms) };
                offset += header.total_len();
                let Some(mark) = usize::try_from(header.partition).ok().and_then(|p| self.log.marks.get(p)) else { continue };
                arrival_ms = header.arrival_ms;
                if header.end_number() > mark.trim.number {
                    return Ok(arrival_ms);
                }
            }
        }
        Ok(arrival_ms)
    }

    /// The live segments, each with the number of bytes after its last block that should not be there or are missing.
    pub(crate) fn segments(&self) -> impl Iterator<Item = (&Segment, u64)> {
        self.log.segments.range(self.log.floor_epoch..).map(|(epoch, segment)| {
            let sealed = self.headers.get(&epoch.saturating_add(1)).and_then(|next| next.previous);
            let torn = self.replays.get(epoch).map_or(0, |replay| replay.torn_bytes);
            (&**segment, sealed.map_or(torn, |sealed| sealed.end.saturating_sub(segment.end())))
        })
    }

    /// Fails if a segment is missing or too short, unless its removal is recorded or its messages arrived before `expired_before_ms`.
    /// An empty file stands for a segment that was given up.
    pub(crate) fn check_complete(&self, expired_before_ms: i64) -> io::Result<()> {
        let expected = self.expected;
        let floor = self.log.floor_epoch.max(expected.floor).max(1);
        let sealed = self.headers.values().filter_map(|header| header.previous);
        let sealed = sealed
            .filter(|previous| previous.last_arrival_ms >= expired_before_ms)
            .map(|previous| (previous.epoch, previous.end));
        let newest = (expected.newest >= self.log.newest_epoch).then_some((expected.newest, expected.end));
        for (epoch, end) in sealed.chain(newest).filter(|(epoch, _)| *epoch >= floor) {
            let name = segment_name(epoch);
            let (fault, give_up) = match self.log.segments.get(&epoch).map(|segment| segment.file_len()) {
                None => (format!("missing: {name}"), "create an empty file of that name".to_owned()),
                Some(len) if (1..end).contains(&len) => {
                    (format!("incomplete: {name} has {len} of {end} bytes"), format!("extend it with `truncate -s {end}`"))
                }
                Some(_) => continue,
            };
            return Err(invalid(format!(
                "a segment of the log is {fault}. Restore it (copy elsewhere, then rename into place), or {give_up} to give up the \
                 missing messages"
            )));
        }
        Ok(())
    }

    /// The second phase: reports damage, makes the end of the log durable and deletes segments whose removal is recorded.
    pub(crate) fn recover(mut self, spec: &QueueSpec) -> io::Result<Recovered> {
        if self.partitions() > spec.partitions {
            let (found, wanted) = (self.partitions(), spec.partitions);
            return Err(invalid(format!(
                "the log has at least {found} partitions, but the queue has {wanted}. Nothing was changed"
            )));
        }
        if self.ending != Ending::Clean {
            self.make_durable()?;
        }
        let kept = self.log.segments.split_off(&self.log.floor_epoch);
        for segment in std::mem::replace(&mut self.log.segments, kept).into_values() {
            if let Err(error) = self.disk.remove_file(&segment.path) {
                tracing::warn!(path = %segment.path.display(), %error, "cannot delete the file of a removed segment");
            }
        }
        self.log.receipts = self.log.receipts.split_off(&self.log.floor_epoch);
        self.log.needs_seal = self.replays.get(&self.log.newest_epoch).is_some_and(|replay| replay.has_cut_blocks);
        self.report(&spec.name);
        Ok(self.log)
    }

    fn mark_mut(&mut self, partition: i16) -> Option<&mut PartitionMark> {
        let index = usize::try_from(partition).ok()?;
        if index >= self.log.marks.len() {
            self.log.marks.resize(index + 1, PartitionMark::default());
        }
        self.log.marks.get_mut(index)
    }

    /// Takes each segment's end from the next segment's header. Replays the segments whose end no header records: the newest, and those
    /// before it whose successor's header is damaged.
    fn read_segments(&mut self, known: &BTreeMap<u64, Known>, ending: Ending) -> io::Result<()> {
        let mut from = None;
        for (epoch, segment) in known.iter().rev() {
            from = Some(*epoch);
            if self.take_header(*epoch, segment)? {
                break;
            }
        }
        let mut behind: Option<&SegmentHeader> = None;
        let mut ends = BTreeMap::new();
        for (epoch, segment) in known.iter().rev() {
            let told = behind.and_then(|header| header.previous).filter(|previous| previous.epoch == *epoch);
            ends.insert(*epoch, told);
            behind = segment.header.as_ref();
        }
        let newest = known.last_key_value().map(|(epoch, _)| *epoch);
        for (epoch, segment) in known {
            let must_read = from.is_some_and(|from| *epoch >= from);
            let told = ends.get(epoch).copied().flatten();
            let found = self.segment(*epoch, segment, must_read || told.is_none());
            match told {
                Some(previous) if !must_read => {
                    found.set_end(previous.end.min(segment.file_len));
                    found.set_last_arrival_ms(previous.last_arrival_ms);
                    // Fails on an unsupported block. One that lies further in fails the read that reaches it.
                    lone_block_at(&mut Source::plain(Arc::clone(&segment.file), found.end()), &found.place, found.data_start)?;
                }
                _ => {
                    let limit = told.map_or(segment.file_len, |previous| previous.end.min(segment.file_len));
                    let ending = if Some(*epoch) == newest { ending } else { Ending::Clean };
                    let recorded = (*epoch == self.expected.newest).then_some(self.expected.end);
                    // A file that is too short for its end is reported by `check_complete`.
                    let known_end = told.map(|previous| previous.end).or(recorded).filter(|end| *end <= limit).unwrap_or(0);
                    self.read_segment(&found, segment, known_end..limit, must_read, ending)?;
                }
            }
            self.log.segments.insert(*epoch, Arc::new(found));
        }
        Ok(())
    }

    /// Takes marks and floor from a header. False if it is damaged.
    fn take_header(&mut self, epoch: u64, segment: &Known) -> io::Result<bool> {
        let mut source = Source::plain(Arc::clone(&segment.file), segment.file_len.min(MAX_LEN));
        let marks = if segment.header.is_some() { Segment::marks(&mut source)? } else { None };
        let (Some(header), Some(marks)) = (&segment.header, marks) else {
            self.log.damages.push(LogPosition { epoch, offset: 0 });
            return Ok(false);
        };
        for (partition, mark) in marks {
            if let Some(place) = self.mark_mut(partition) {
                *place = mark;
            }
        }
        self.log.floor_epoch = header.floor_epoch;
        self.log.last_step = header.last_step;
        self.log.last_arrival_ms = header.previous.map_or(i64::MIN, |previous| previous.last_arrival_ms);
        Ok(true)
    }

    fn segment(&self, epoch: u64, known: &Known, indexed: bool) -> Segment {
        let data_start = known.header.as_ref().map_or(PAGE, |header| header.data_start);
        let index = indexed.then(|| SegmentIndex::new(self.partitions()));
        let path = folder::segment_path(self.dir, epoch);
        let segment = Segment::new(self.uid, epoch, path, data_start, index);
        segment.set_file_len(known.file_len);
        segment
    }

    /// The segment's blocks end somewhere in `ends`.
    fn read_segment(
        &mut self,
        segment: &Segment,
        known: &Known,
        ends: Range<u64>,
        changes_marks: bool,
        ending: Ending,
    ) -> io::Result<()> {
        let mut source = Source::plain(Arc::clone(&known.file), ends.end);
        let used_len = known.header.as_ref().map_or(0, |header| header.used_len);
        let mut last_arrival_ms = if changes_marks { self.log.last_arrival_ms } else { i64::MIN };
        let (mut controls, mut receipts) = (Vec::new(), Vec::new());
        let found = replay(&mut source, &segment.place, segment.data_start, used_len, ending, ends.start, |offset, header| {
            if header.kind == Kind::Control {
                controls.push((offset, header.clone()));
                return;
            }
            let at = LogPosition { epoch: segment.epoch, offset };
            if changes_marks && header.arrival_ms < last_arrival_ms {
                self.log.last_step = at;
            }
            last_arrival_ms = header.arrival_ms;
            segment.note_arrival(header.arrival_ms);
            if (!changes_marks || self.advance(header))
                && let Some(index) = &mut *segment.index_mut()
            {
                index.note(header, at);
                receipts.extend((!header.receipts.is_empty()).then(|| (offset, header.receipts.clone())));
            }
        })?;
        if changes_marks {
            self.log.last_arrival_ms = last_arrival_ms;
        }
        segment.set_last_arrival_ms(last_arrival_ms);
        segment.set_end(found.end);
        // A header in a hole has lost its messages.
        receipts.retain(|(offset, _)| !found.holes.iter().any(|(start, len)| (*start..start + len).contains(offset)));
        self.log.receipts.insert(segment.epoch, receipts.into_iter().flat_map(|(_, bytes)| bytes).collect());
        if changes_marks {
            self.take_controls(&mut source, &controls)?;
        }
        if segment.epoch == self.log.newest_epoch {
            check_end(segment, found.found_end, &mut source, ending)?;
        }
        self.replays.insert(segment.epoch, found);
        Ok(())
    }

    /// Advances a partition past a block. Returns false if the block was never committed: it is left from a failed group that a shorter
    /// one has partly overwritten.
    fn advance(&mut self, header: &BlockHeader) -> bool {
        let Some(mark) = self.mark_mut(header.partition) else { return false };
        if header.number < mark.committed.next_number {
            return false;
        }
        mark.committed.next_number = header.end_number();
        mark.committed.last = mark.committed.last.max(Some(header.last));
        mark.bytes = header.bytes_before.saturating_add(header.message_bytes());
        true
    }

    fn take_controls(&mut self, source: &mut Source<'_>, controls: &[(u64, BlockHeader)]) -> io::Result<()> {
        for (offset, header) in controls {
            let Some(body) = body_of(source, *offset, header)? else { continue };
            let control = Control::decode(&body).ok_or_else(|| unsupported(format_args!("control record at byte {offset}")))?;
            self.log.floor_epoch = self.log.floor_epoch.max(control.floor_epoch);
            for (partition, trim) in control.trims {
                self.raise_trim(partition, trim);
            }
        }
        Ok(())
    }

    fn raise_trim(&mut self, partition: i16, trim: Trim) {
        if let Some(mark) = self.mark_mut(partition)
            && trim.number > mark.trim.number
        {
            mark.trim = trim;
        }
    }

    fn report(&mut self, queue: &str) {
        for segment in self.log.segments.values() {
            let path = segment.path.display();
            if segment.file_len() == 0 {
                tracing::error!(queue, %path, event = "segment_missing", "a segment of the log is missing: the rest is served");
            } else if self.log.damages.contains(&LogPosition { epoch: segment.epoch, offset: 0 }) {
                tracing::error!(queue, %path, event = "segment_header_damaged", "the header of a segment is damaged");
            }
            let Some(found) = self.replays.get(&segment.epoch) else { continue };
            if found.torn_bytes > 0 {
                tracing::warn!(
                    queue, %path, offset = found.end, bytes = found.torn_bytes, event = "log_tail_discarded",
                    "a torn tail of the log is cut"
                );
            }
            for (offset, bytes) in &found.holes {
                tracing::error!(
                    queue, %path, offset, bytes, event = "log_damaged",
                    "a part of the log is damaged: the rest is served"
                );
                self.log.damages.push(LogPosition { epoch: segment.epoch, offset: *offset });
            }
        }
    }

    /// Syncs the newest segment. Its last group is rewritten first, because a failed sync may have marked those pages clean.
    fn make_durable(&self) -> io::Result<()> {
        let Some(found) = self.replays.get(&self.log.newest_epoch) else { return Ok(()) };
        let file = self.disk.open(&folder::segment_path(self.dir, self.log.newest_epoch))?;
        let mut source = Source::plain(Arc::clone(&file), found.end);
        for (offset, len) in &found.last_group {
            let bytes = source.glance(*offset, usize::try_from(*len).unwrap_or(0))?;
            match write_all_at(&*file, &mut [io::IoSlice::new(&bytes)], *offset) {
                Err(error) if !is_no_space(&error) => return Err(error),
                _ => {}
            }
        }
        file.sync_data()?;
        self.disk.sync_dir(self.dir)
    }

    /// Marks the messages that precede the oldest segment as expired.
    fn trim_to_oldest(&mut self, known: &BTreeMap<u64, Known>) -> io::Result<()> {
        let Some(oldest) = known.range(self.log.floor_epoch..).next().map(|(_, oldest)| oldest) else { return Ok(()) };
        let mut source = Source::plain(Arc::clone(&oldest.file), oldest.file_len.min(MAX_LEN));
        for (partition, mark) in Segment::marks(&mut source)?.unwrap_or_default() {
            let Committed { last, next_number } = mark.committed;
            self.raise_trim(partition, Trim { number: next_number, last, bytes: mark.bytes, why: MissingReason::Expired });
        }
        Ok(())
    }
}

/// Fails if the log may continue after the end that was found. The next write would make that end permanent.
fn check_end(newest: &Segment, end: u64, source: &mut Source<'_>, ending: Ending) -> io::Result<()> {
    let name = segment_name(newest.epoch);
    if source.unreadable_until() > end {
        return Err(io::Error::other(format!("the disk cannot read {name} after byte {end}, so the end of the log is unknown")));
    }
    // Only a power cut can lose the first bytes of a write and keep the rest.
    match newest.place.unknown_magic(&source.glance(end, MAX_HEADER_LEN)?, end) {
        Some(magic) if ending != Ending::PowerCut => {
            Err(unsupported(format_args!("block magic {magic} at byte {end} of {name}")))
        }
        _ => Ok(()),
    }
}
