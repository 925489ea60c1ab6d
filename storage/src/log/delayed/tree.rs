//! An open table: writes the journal, turns it into runs and merges them. All methods block.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hqueue_budget::{Reservation, Tenant};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use uuid::Uuid;

use super::JOURNAL;
use super::compaction::{first_to_merge, is_mostly_garbage};
use super::merge::{Source, merge};
use super::run::{EXTENSION, Run, RunInfo};
use super::view::{ALL_KEYS, Replay, View, missing_journal};
use crate::backup::PinnedFile;
use crate::data_format::invalid;
use crate::delayed::{Change, Row, Value};
use crate::disk::list_if_exists;
use crate::journal::{self, Journal, JournalError, RecordBatch};
use crate::log::layout::manifest::Marker;
use crate::log::layout::table_kind::TableKind;
use crate::log::shared::Shared;
use crate::log::shared::drain_room::DrainShare;
use crate::log::shared::table_memory::MemoryUser;

/// The journal becomes a run at this size, which bounds both memory and the time to open the table.
const JOURNAL_BYTES: u64 = 2 << 20;
/// The pause after a failed flush or merge.
const RETRY_MS: i64 = 10_000;
/// The memory of a row in the journal, apart from its key and value.
const ROW_BYTES: usize = 192;
/// Enough to share the opening of each run, and few enough that the writes of other partitions do not wait long.
const LOOKUPS_PER_LOCK: usize = 64;
/// How often a merge that waits for another tries again. It holds no thread meanwhile.
const TURN_CHECK: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct Tree {
    shared: Arc<Shared>,
    dir: PathBuf,
    uid: Uuid,
    kind: TableKind,
    /// Locked before `view`, which changes only under this lock.
    writer: Mutex<Writer>,
    view: RwLock<View>,
    /// The partitions that have rows. `None` until the runs have been searched. Locked after `writer` and before `view`.
    partitions: Mutex<Option<BTreeSet<i16>>>,
    /// This tree's share of `Caches::delayed`.
    memory: Mutex<Reservation>,
    drain_share: Mutex<DrainShare>,
    /// The first damaged block that a read or a merge has met.
    damage: OnceLock<String>,
    is_closed: AtomicBool,
    /// Held while a merge runs. Locked before `writer`.
    merging: Mutex<()>,
}

#[derive(Debug)]
struct Writer {
    journal: Journal,
    /// A merge is running, or waiting for a thread.
    has_merge: bool,
    /// By the monotonic clock.
    merge_after_ms: i64,
}

impl Tree {
    /// Returns `None` if the queue never had a table, unless `create` is set.
    pub(super) fn open(
        shared: &Arc<Shared>,
        dir: PathBuf,
        uid: Uuid,
        kind: TableKind,
        create: bool,
    ) -> io::Result<Option<Arc<Self>>> {
        let disk = &*shared.data.disk;
        let names = list_if_exists(disk, &dir)?;
        let mut run_files: Vec<_> = names.iter().filter(|name| name.ends_with(EXTENSION)).map(|name| dir.join(name)).collect();
        let is_expected = !run_files.is_empty() || shared.data.manifest.has_table(uid, kind)?;
        if !names.iter().any(|name| name == JOURNAL) && (is_expected || !create) {
            return if is_expected { Err(missing_journal(kind)) } else { Ok(None) };
        }
        journal::check_length(disk, &dir.join(JOURNAL))?;
        let mut replay = Replay::new(kind);
        let mut journal =
            Journal::open(Arc::clone(&shared.data.disk), &dir, JOURNAL, &mut |record| replay.push(uid, record)).map_err(to_io)?;
        // Its creation was interrupted, and completing that takes space.
        if !create && !is_expected && !replay.has_rows() {
            return Ok(None);
        }
        let view = if replay.is_empty() && !is_expected {
            journal.rewrite(&mut |snapshot| View::new(kind).snapshot(uid, snapshot)).map_err(to_io)?;
            View::new(kind)
        } else {
            replay.finish(|info| {
                let index = shared.data.index.run_index(uid, info.id);
                let run = Run::open(disk, &dir, info, index.clone())?;
                if index.as_ref() != Some(run.index()) {
                    save_index(shared, uid, &run);
                }
                Ok(run)
            })?
        };
        shared.data.manifest.record_table(uid, kind)?;
        // Left by an interrupted flush or merge.
        run_files.retain(|path| view.runs().iter().all(|run| run.info().path(&dir) != *path));
        run_files.iter().try_for_each(|path| disk.remove_file(path))?;
        let partitions = if view.runs().is_empty() { Some(view.partitions(disk)?.into_iter().collect()) } else { None };
        let writer = Mutex::new(Writer { journal, has_merge: false, merge_after_ms: i64::MIN });
        let tree = Arc::new(Self {
            shared: Arc::clone(shared),
            dir,
            uid,
            kind,
            writer,
            view: RwLock::new(view),
            partitions: Mutex::new(partitions),
            memory: Mutex::new(shared.budgets().journals.count(Tenant::BROKER, 0)),
            drain_share: Mutex::new(shared.data.drain_room.share()),
            damage: OnceLock::new(),
            is_closed: false.into(),
            merging: Mutex::default(),
        });
        shared.caches.delayed.register(&tree);
        tree.count_usage(&tree.writer.lock().journal);
        tree.resume_merging();
        Ok(Some(tree))
    }

    /// Its runs exist for as long as the guard does.
    pub(super) fn view(&self) -> RwLockReadGuard<'_, View> {
        self.view.read()
    }

    pub(super) fn damage(&self) -> Option<io::Error> {
        self.damage.get().cloned().map(invalid)
    }

    fn note_damage<T>(&self, read: io::Result<T>) -> io::Result<T> {
        if let Err(error) = &read
            && error.kind() == io::ErrorKind::InvalidData
        {
            self.damage.get_or_init(|| error.to_string());
        }
        read
    }

    /// Starts a merge that would otherwise wait for the next write.
    pub(super) fn resume_merging(self: &Arc<Self>) {
        self.start_merging(&mut self.writer.lock());
    }

    pub(super) fn scan(&self, keys: &Range<Bytes>, limit: usize) -> io::Result<Vec<Row>> {
        self.note_damage(self.view().scan(&*self.shared.data.disk, Some(&self.shared.caches.reads), keys, limit))
    }

    pub(super) fn get_many(&self, keys: &[Bytes]) -> io::Result<Vec<Option<Bytes>>> {
        let mut values = Vec::with_capacity(keys.len());
        for keys in keys.chunks(LOOKUPS_PER_LOCK) {
            values.extend(self.note_damage(self.view().get_many(&*self.shared.data.disk, keys))?);
        }
        Ok(values)
    }

    pub(super) fn partitions(&self) -> io::Result<Vec<i16>> {
        let mut known = self.partitions.lock();
        if known.is_none() {
            *known = Some(self.note_damage(self.view().partitions(&*self.shared.data.disk))?.into_iter().collect());
        }
        Ok(known.iter().flatten().copied().collect())
    }

    /// Undoes a failed write, which could otherwise take effect at the next start.
    pub(super) fn repair(&self) -> io::Result<()> {
        self.writer.lock().journal.repair(&mut |snapshot| self.view().snapshot(self.uid, snapshot)).map_err(to_io)
    }

    /// Applies the writes atomically. Each has the encoded changes of one partition.
    pub(super) fn write(self: &Arc<Self>, writes: Vec<Bytes>) -> io::Result<()> {
        let mut batch = RecordBatch::default();
        batch.push(&writes.iter().map(|write| &**write).collect::<Vec<_>>());
        self.repair()?;
        let mut writer = self.writer.lock();
        if writer.journal.byte_len() >= journal_bytes(&self.shared) {
            self.flush(&mut writer.journal)?;
        }
        writer.journal.append(&batch).map_err(to_io)?;
        let mut partitions = self.partitions.lock();
        if let Some(known) = &mut *partitions {
            known.extend(writes.iter().filter_map(|write| Change::peek(write)?.0.first_chunk().copied().map(i16::from_be_bytes)));
        }
        let mut view = self.view.write();
        for write in writes {
            view.apply_encoded(write);
        }
        drop((view, partitions));
        self.count_usage(&writer.journal);
        self.start_merging(&mut writer);
        Ok(())
    }

    /// Pins the table's files, and calls `pin_log` before the table can change.
    pub(super) fn pin_with(&self, pin_log: impl Fn() -> io::Result<Vec<PinnedFile>>) -> io::Result<Vec<PinnedFile>> {
        self.repair()?;
        let (_writer, data) = (self.writer.lock(), &self.shared.data);
        let mut files = vec![PinnedFile::with_text(data.manifest.marker_path(Marker::Table(self.uid, self.kind)), String::new())];
        for path in self.view().runs().iter().map(|run| run.info().path(&self.dir)).chain([self.dir.join(JOURNAL)]) {
            files.push(PinnedFile::open(&*data.disk, &path)?);
        }
        files.extend(pin_log()?);
        Ok(files)
    }

    /// Stops merging and marks the journal as complete.
    pub(super) fn close(&self) {
        self.is_closed.store(true, SeqCst);
        drop(self.merging.lock());
        if let Err(error) = self.writer.lock().journal.mark_end() {
            tracing::debug!(%error, "cannot close the journal of {} cleanly; the next start recovers it", self.kind);
        }
    }

    fn count_usage(&self, journal: &Journal) {
        let rows = self.view().recent_rows();
        let bytes = if rows == 0 { 0 } else { journal.byte_len() as usize + rows * ROW_BYTES };
        self.memory.lock().set(bytes);
        if self.kind == TableKind::Delayed {
            let live_bytes = self.view().live_bytes();
            self.drain_share.lock().set(live_bytes);
        }
    }

    fn back_off(&self, writer: &mut Writer, error: &io::Error) {
        tracing::warn!(path = %self.dir.display(), %error, "cannot compact {}", self.kind);
        writer.merge_after_ms = self.shared.clock.monotonic_ms() + RETRY_MS;
    }

    /// Moves the changes in the journal to a new run.
    fn flush(&self, journal: &mut Journal) -> io::Result<()> {
        let view = self.view();
        let run = self.write_run(view.recent(ALL_KEYS.clone()).map(Ok), view.runs().is_empty())?;
        let flushed = View::new(self.kind).with_runs([view.runs(), &[Arc::clone(&run)]].concat());
        drop(view);
        self.install(journal, flushed, &run)
    }

    /// Deletions are dropped from the oldest run.
    fn write_run(&self, changes: impl Iterator<Item = io::Result<Change>>, is_oldest: bool) -> io::Result<Arc<Run>> {
        let kept = changes.filter(|change| !(is_oldest && matches!(change, Ok(Change { value: Value::Deleted { .. }, .. }))));
        Run::write(&*self.shared.data.disk, &self.dir, self.kind, kept).map(Arc::new)
    }

    /// Durably switches to a view with the same rows and one new run.
    fn install(&self, journal: &mut Journal, view: View, run: &Run) -> io::Result<()> {
        if let Err(error) = journal.rewrite(&mut |snapshot| view.snapshot(self.uid, snapshot)) {
            // After other errors the journal may name the run, so the next start decides.
            if matches!(error, JournalError::NoSpace { .. } | JournalError::Poisoned { .. }) {
                self.delete(run.info());
            }
            return Err(to_io(error));
        }
        *self.view.write() = view;
        self.count_usage(journal);
        save_index(&self.shared, self.uid, run);
        Ok(())
    }

    fn delete(&self, run: RunInfo) {
        let (shared, uid, path) = (Arc::clone(&self.shared), self.uid, run.path(&self.dir));
        self.shared.threads.upkeep.submit(move || shared.data.index.remove_run_index(uid, run.id));
        if let Err(error) = self.shared.data.disk.remove_file(&path) {
            tracing::warn!(path = %path.display(), %error, "an unused file is left until the next start");
        }
    }

    /// The first run to merge, and whether the deletions in the journal should be flushed before.
    fn next_merge(&self) -> Option<(usize, bool)> {
        let (view, min_garbage) = (self.view(), journal_bytes(&self.shared) / 2);
        let runs: Vec<_> = view.runs().iter().map(|run| run.info()).collect();
        if view.freed() > 0 && is_mostly_garbage(&runs, view.freed(), min_garbage) {
            return Some((0, true));
        }
        first_to_merge(&runs, min_garbage).map(|first| (first, false))
    }

    fn start_merging(self: &Arc<Self>, writer: &mut Writer) {
        if !writer.has_merge && self.shared.clock.monotonic_ms() >= writer.merge_after_ms && self.next_merge().is_some() {
            self.submit_merge(writer, Duration::ZERO);
        }
    }

    fn submit_merge(self: &Arc<Self>, writer: &mut Writer, delay: Duration) {
        let tree = Arc::downgrade(self);
        let merge = move || tree.upgrade().iter().for_each(Self::merge_once);
        writer.has_merge = self.shared.threads.merges.submit_at(Instant::now() + delay, merge);
    }

    /// A further merge waits for its turn again, behind those of other queues.
    fn merge_once(self: &Arc<Self>) {
        let _merging = self.merging.lock();
        let mut writer = self.writer.lock();
        if let Some((first, needs_flush)) = self.next_merge().filter(|_| !self.is_stopping()) {
            let flushed = if needs_flush { self.flush(&mut writer.journal) } else { Ok(()) };
            drop(writer);
            let merged = flushed.and_then(|()| self.note_damage(self.merge_from(first)));
            writer = self.writer.lock();
            match merged.err().filter(|_| !self.is_stopping()) {
                Some(error) if error.kind() == io::ErrorKind::WouldBlock => return self.submit_merge(&mut writer, TURN_CHECK),
                Some(error) => self.back_off(&mut writer, &error),
                None => {}
            }
        }
        writer.has_merge = false;
        if !self.is_stopping() {
            self.start_merging(&mut writer);
        }
    }

    /// Fails with `WouldBlock` if the runs have large rows, and those of another queue are being merged.
    fn merge_from(&self, first: usize) -> io::Result<()> {
        let inputs: Vec<_> = self.view().runs().iter().skip(first).cloned().collect();
        let turn = || self.shared.caches.delayed.large_merge.try_lock().ok_or(io::ErrorKind::WouldBlock);
        let _turn = inputs.iter().any(|run| run.has_large_rows()).then(turn).transpose()?;
        let garbage: u64 = inputs.iter().filter(|_| first == 0).map(|run| run.info().garbage).sum();
        let needed = inputs.iter().map(|run| run.info().bytes).sum::<u64>().saturating_sub(garbage);
        // An attempt that fills the disk would make puts fail.
        if self.shared.data.disk.free_bytes(&self.dir).is_ok_and(|free| free < needed) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, format!("it needs {needed} bytes of free space")));
        }
        let sources = inputs.iter().map(|run| Box::new(run.scan(&*self.shared.data.disk, None, &ALL_KEYS)) as Source<'_>);
        let changes = merge(sources, self.kind)
            .map(|change| if self.is_stopping() { Err(io::ErrorKind::Interrupted.into()) } else { change });
        let run = self.write_run(changes, first == 0)?;
        let mut writer = self.writer.lock();
        let view = self.view().clone();
        let mut runs = view.runs().to_vec();
        runs.splice(first..first + inputs.len(), [Arc::clone(&run)]);
        self.install(&mut writer.journal, view.with_runs(runs), &run)?;
        drop(writer);
        inputs.iter().for_each(|input| self.delete(input.info()));
        Ok(())
    }

    fn is_stopping(&self) -> bool {
        self.is_closed.load(SeqCst) || self.shared.threads.stopping.load(SeqCst)
    }
}

impl MemoryUser for Tree {
    fn memory(&self) -> usize {
        self.memory.lock().size()
    }

    fn free_memory(self: Arc<Self>) {
        let mut writer = self.writer.lock();
        if self.memory() == 0 || self.is_stopping() || self.shared.clock.monotonic_ms() < writer.merge_after_ms {
            return;
        }
        match self.flush(&mut writer.journal) {
            Ok(()) => self.start_merging(&mut writer),
            Err(error) => self.back_off(&mut writer, &error),
        }
    }
}

pub(super) fn journal_bytes(shared: &Shared) -> u64 {
    JOURNAL_BYTES.min(shared.options.segment_bytes)
}

fn save_index(shared: &Arc<Shared>, uid: Uuid, run: &Run) {
    let (owned, id, index) = (Arc::clone(shared), run.info().id, run.index().clone());
    shared.threads.upkeep.submit(move || owned.data.index.save_run_index(uid, id, &index));
}

pub(super) fn to_io(error: JournalError) -> io::Error {
    match error {
        JournalError::NoSpace { .. } => io::Error::new(io::ErrorKind::StorageFull, error),
        JournalError::Damaged { path, offset, reason } => {
            invalid(format!("{} is damaged at byte {offset}: {reason}", path.display()))
        }
        _ => io::Error::other(error),
    }
}
