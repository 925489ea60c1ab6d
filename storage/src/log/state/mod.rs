//! The in-memory view of a log: which segments exist and what each partition has committed.

pub(super) mod health;
pub(super) mod partition;

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::{Mutex, MutexGuard};

use self::health::{Failure, Health};
use self::partition::{Expiry, HeldMessage, Overdue, Partition};
use super::cache::open_files::FileKey;
use super::cache::source::Source;
use super::format::block::BlockHeader;
use super::format::header::LogPosition;
use super::format::table::{PartitionMark, Trim};
use super::layout::segment::Segment;
use super::layout::segments::Segments;
use super::recover::recovery::Recovered;
use super::shared::compressor::Compressor;
use super::shared::{LogTail, Shared};
use crate::disk::DiskFile;
use crate::holds::Cutoff;
use crate::live_spec::LiveSpec;
use crate::per_partition::PerPartition;
use crate::store::MissingReason;
use crate::tails::Tail;

/// How many damaged positions are remembered, so that each is reported once.
const MAX_DAMAGES: usize = 10_000;

/// The writer publishes to it, retention trims it and readers query it. None of its locks is held during I/O.
#[derive(Debug)]
pub(super) struct LogState {
    pub(super) spec: Arc<LiveSpec>,
    pub(super) dir: PathBuf,
    pub(super) shared: Arc<Shared>,
    pub(super) segments: Segments,
    pub(super) health: Health,
    /// The message that has kept the oldest segment from expiring.
    pub(super) blocking: Mutex<Option<HeldMessage>>,
    /// Unique in this store, so that a reopened log does not see the cache entries of its predecessor.
    number: u64,
    partitions: PerPartition<Mutex<Partition>>,
    live_bytes: Arc<AtomicU64>,
    last_step: Mutex<LogPosition>,
    was_read_cold: AtomicBool,
    damages: Mutex<HashSet<LogPosition>>,
}

impl LogState {
    pub(super) fn new(spec: Arc<LiveSpec>, number: u64, dir: PathBuf, shared: Arc<Shared>, recovered: &Recovered) -> Self {
        shared.counters.add(|c| &c.damaged_blocks, recovered.damages.len() as u64);
        let live_bytes = Arc::default();
        Self {
            segments: Segments::new(recovered.segments.clone()),
            health: Health::new(spec.name.clone()),
            partitions: recovered.marks.iter().map(|mark| Mutex::new(Partition::found(*mark, Arc::clone(&live_bytes)))).collect(),
            last_step: Mutex::new(recovered.last_step),
            blocking: Mutex::default(),
            was_read_cold: AtomicBool::new(false),
            damages: Mutex::new(recovered.damages.iter().copied().collect()),
            spec,
            dir,
            shared,
            number,
            live_bytes,
        }
    }

    pub(super) fn partition(&self, partition: i16) -> Option<MutexGuard<'_, Partition>> {
        self.partitions.get(partition).map(Mutex::lock)
    }

    pub(super) fn grow(&self, partitions: i16) {
        self.partitions.grow(partitions, || Mutex::new(Partition::found(PartitionMark::default(), Arc::clone(&self.live_bytes))));
    }

    pub(super) fn mark(&self, partition: i16) -> PartitionMark {
        self.partition(partition).map(|partition| partition.mark).unwrap_or_default()
    }

    /// The marks of all partitions that ever had a message.
    pub(super) fn marks(&self) -> Vec<(i16, PartitionMark)> {
        (0..self.spec.partitions()).map(|p| (p, self.mark(p))).filter(|(_, mark)| *mark != PartitionMark::default()).collect()
    }

    /// The size of all messages that are not trimmed.
    pub(super) fn live_bytes(&self) -> u64 {
        self.live_bytes.load(Relaxed)
    }

    /// Trims that are not on the disk yet.
    pub(super) fn unsaved_trims(&self) -> Vec<(i16, Trim)> {
        let all = (0..self.spec.partitions()).filter_map(|p| Some((p, self.partition(p)?)));
        all.filter(|(_, p)| p.mark.trim.number > p.durable_trim).map(|(p, partition)| (p, partition.mark.trim)).collect()
    }

    /// Applies trims that are on the disk, and counts the removed messages by cause.
    pub(super) fn apply_trims(&self, trims: impl IntoIterator<Item = (i16, Trim)>) {
        for (number, trim) in trims {
            let Some(mut partition) = self.partition(number) else { continue };
            let messages = partition.trim(trim);
            partition.durable_trim = partition.durable_trim.max(trim.number);
            match trim.why {
                MissingReason::Expired => self.shared.counters.add(|c| &c.expired_messages, messages),
                MissingReason::Dropped => self.shared.counters.add(|c| &c.dropped_messages, messages),
                MissingReason::Truncated | MissingReason::Damaged => {}
            }
        }
    }

    /// Returns the compressor if new blocks are to be compressed.
    pub(super) fn compressor(&self) -> Option<Compressor<'_>> {
        let is_wanted = self.spec.is_compressed.load(Relaxed) && self.shared.data.migration.is_finished();
        is_wanted.then(|| Compressor { threads: &self.shared.threads.compressor, budget: &self.shared.budgets().compression })
    }

    pub(super) fn overdue(&self) -> Overdue {
        let now = self.shared.now();
        Overdue { before_ms: self.spec.cutoff_ms(&now), may_delete: self.spec.may_delete(now) }
    }

    pub(super) fn expiry(&self, partition: i16) -> Expiry {
        self.expiry_at(partition, self.overdue())
    }

    pub(super) fn expiry_at(&self, partition: i16, Overdue { before_ms, may_delete }: Overdue) -> Expiry {
        Expiry { cutoff: Cutoff { before_ms, held_from: self.spec.holds.get(partition) }, may_delete }
    }

    /// The mark of a partition as readers see it.
    pub(super) fn visible_mark(&self, partition: i16, expiry: Expiry) -> PartitionMark {
        let Some(mut partition) = self.partition(partition) else { return PartitionMark::default() };
        self.count_expired(partition.trim_hidden(expiry));
        partition.visible_mark(expiry)
    }

    /// The size of the messages that are hidden but not trimmed.
    pub(super) fn hidden_bytes(&self, overdue: Overdue) -> u64 {
        let partitions = (0..self.spec.partitions()).filter_map(|p| Some((self.expiry_at(p, overdue), self.partition(p)?)));
        partitions.map(|(expiry, p)| p.visible_mark(expiry).trim.bytes.saturating_sub(p.mark.trim.bytes)).sum()
    }

    /// Trims or hides an expired block in memory, if it is the first of its partition.
    pub(super) fn note_expired(&self, header: &BlockHeader, expiry: Expiry) {
        if let Some(mut partition) = self.partition(header.partition) {
            let end = header.trim_behind(MissingReason::Expired);
            self.count_expired(partition.expire(header.number, end, header.arrival_ms, expiry));
        }
    }

    /// Trims or hides the expired fronts of partitions in memory.
    pub(super) fn note_expired_fronts(&self, trims: impl IntoIterator<Item = (i16, Trim)>, overdue: Overdue) {
        for (number, trim) in trims {
            let expiry = self.expiry_at(number, overdue);
            if let Some(mut partition) = self.partition(number) {
                self.count_expired(partition.expire(0, trim, overdue.before_ms.saturating_sub(1), expiry));
            }
        }
    }

    pub(super) fn count_expired(&self, messages: u64) {
        if messages > 0 {
            self.shared.counters.add(|c| &c.expired_messages, messages);
        }
    }

    /// Where the clock last stepped back. Arrival times rise from there on.
    pub(super) fn last_step(&self) -> LogPosition {
        *self.last_step.lock()
    }

    pub(super) fn set_last_step(&self, at: LogPosition) {
        *self.last_step.lock() = at;
    }

    /// Sets the flag that a reader went to the disk, and returns its previous value.
    pub(super) fn swap_read_cold(&self, value: bool) -> bool {
        self.was_read_cold.swap(value, Relaxed)
    }

    pub(super) fn file_key(&self, epoch: u64) -> FileKey {
        FileKey { log: self.number, epoch }
    }

    pub(super) fn open_segment(&self, segment: &Segment) -> io::Result<Arc<dyn DiskFile>> {
        self.shared.caches.files.open(&*self.shared.data.disk, self.file_key(segment.epoch), &segment.path)
    }

    pub(super) fn close_files(&self) {
        self.shared.caches.files.forget_log(self.number);
    }

    /// The committed bytes of a segment, read through the cache.
    pub(super) fn source(&self, segment: &Segment) -> io::Result<Source<'_>> {
        Ok(Source::cached(self.open_segment(segment)?, segment.end(), &self.shared.caches.reads, self.file_key(segment.epoch)))
    }

    /// Counts and logs a damaged position once.
    pub(super) fn report_damage(&self, segment: &Segment, offset: u64, what: &str) {
        let mut damages = self.damages.lock();
        if damages.len() < MAX_DAMAGES && damages.insert(LogPosition { epoch: segment.epoch, offset }) {
            self.shared.counters.add(|c| &c.damaged_blocks, 1);
            let path = segment.path.display();
            tracing::error!(
                queue = self.spec.name, %path, offset, event = "block_skipped",
                "{what}: it is skipped, the rest is served"
            );
        }
    }

    /// Describes the damaged blocks that were found in segments that still exist. A damaged segment header costs no message.
    pub(super) fn damage(&self) -> Option<String> {
        let mut found: Vec<_> = self.damages.lock().iter().copied().filter(|at| at.offset > 0).collect();
        found.retain(|at| self.segments.get(at.epoch).is_some());
        let first = found.iter().min()?;
        let others = if found.len() > 1 { format!(" and in {} more places", found.len() - 1) } else { String::new() };
        Some(format!("at byte {} of {}{others}", first.offset, self.segments.get(first.epoch)?.path.display()))
    }

    /// An I/O error that left the log unchanged.
    pub(super) fn rejected(&self, what: &'static str, path: &Path, error: &io::Error) -> Failure {
        Failure::Rejected(self.shared.data.error(what, path, error))
    }
}

impl LogTail for LogState {}

impl Tail for LogState {
    fn evict(&self, partition: i16, number: u64) {
        if let Some(mut partition) = self.partition(partition) {
            partition.evict(number);
        }
    }
}
