//! An open history: writes the journal, turns it into runs, and merges and deletes those. All methods block.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use bytes::Bytes;
use hqueue_budget::{Reservation, Tenant};
use parking_lot::Mutex;

use super::compaction::{is_backlogged, next_merge};
use super::file::{HistoryDir, HistoryFile};
use super::journal::{self, Journal};
use super::recent::Recent;
use super::row::{self, HaveGone};
use super::run::{self, Expired, Run};
use super::run_writer::{UNFINISHED, write_run};
use crate::HistoryRow;
use crate::backup::PinnedFile;
use crate::delayed::Change;
use crate::log::delayed::{ALL_KEYS, Source, merge_with};
use crate::log::shared::Shared;
use crate::log::shared::expendable::Expendable;
use crate::log::shared::table_memory::MemoryUser;

/// The recent rows become a run at this size, which bounds both memory and the time to open the table.
const JOURNAL_BYTES: u64 = 1 << 20;
/// History leaves the space of this many journals free. That is enough for the largest put.
const SPARE_JOURNALS: u64 = 8;
/// A size limit can expire a run within seconds. Its rows about the future are copied at most once in this time, or once per TTL.
const RENEWAL_MS: i64 = 86_400_000;

#[derive(Debug)]
pub(super) struct Tree {
    shared: Arc<Shared>,
    dir: Arc<HistoryDir>,
    /// The journal that may be continued. Recent rows change only under this lock, for which puts and scans never wait.
    writer: Mutex<Option<Journal>>,
    /// Never held during I/O.
    contents: Mutex<Contents>,
    /// Held while a merge runs.
    merging: Mutex<()>,
    has_merge: AtomicBool,
    is_closed: AtomicBool,
    last_loss: Mutex<Option<(i64, String)>>,
}

#[derive(Debug)]
struct Contents {
    /// Ordered by their newest message.
    runs: Vec<Arc<Run>>,
    recent: Recent,
    /// The files of the recent rows. There are several only after a crash.
    journals: Vec<Journal>,
    memory: Reservation,
}

impl Contents {
    fn add_run(&mut self, run: Option<Run>) {
        self.runs.extend(run.map(Arc::new));
        self.runs.sort_by_key(|run| run.newest_ms());
    }

    fn add_rows(&mut self, rows: Vec<Change>) {
        self.recent.add(rows);
        self.memory.set(self.recent.memory());
    }

    /// The files are deleted when the caller drops `retired`.
    fn retire(&mut self, retired: &[Arc<Run>]) {
        retired.iter().for_each(|run| run.file.retire());
        self.runs.retain(|run| !run.file.is_retired());
    }

    fn sizes(&self) -> Vec<u64> {
        self.runs.iter().map(|run| run.bytes).collect()
    }

    fn next_merge(&self) -> Option<Vec<Arc<Run>>> {
        self.runs.get(next_merge(&self.sizes())?).map(<[_]>::to_vec)
    }

    fn spent_run(&self) -> Option<Arc<Run>> {
        self.runs.iter().find(|run| run.is_spent()).cloned()
    }

    fn needs_merge(&self) -> bool {
        self.spent_run().is_some() || self.next_merge().is_some()
    }

    /// Each file with its length.
    fn files(&self) -> impl Iterator<Item = (&Arc<HistoryFile>, u64)> {
        let journals = self.journals.iter().map(|journal| (&journal.file, journal.bytes));
        self.runs.iter().map(|run| (&run.file, run.bytes)).chain(journals)
    }
}

impl Tree {
    /// Needs no free space.
    pub(super) fn open(shared: &Arc<Shared>, dir: &Arc<HistoryDir>) -> io::Result<Arc<Self>> {
        let memory = shared.budgets().journals.count(Tenant::BROKER, 0);
        let mut contents = Contents { runs: Vec::new(), recent: Recent::default(), journals: Vec::new(), memory };
        dir.list(UNFINISHED)?.iter().for_each(|file| file.retire());
        let run_files = dir.list(run::EXTENSION)?;
        for file in &run_files {
            match Run::open(file)? {
                None => file.retire(),
                run => contents.add_run(run),
            }
        }
        let journal_files = dir.list(journal::EXTENSION)?;
        for file in &journal_files {
            let (journal, rows) = Journal::read(Arc::clone(file))?;
            contents.journals.push(journal);
            contents.add_rows(rows);
        }
        let tree = Arc::new(Self {
            shared: Arc::clone(shared),
            dir: Arc::clone(dir),
            writer: Mutex::default(),
            contents: Mutex::new(contents),
            merging: Mutex::default(),
            has_merge: false.into(),
            is_closed: false.into(),
            last_loss: Mutex::default(),
        });
        tree.report_damage(run_files.iter().chain(&journal_files));
        shared.caches.delayed.register(&tree);
        shared.data.expendable.register(&tree);
        Ok(tree)
    }

    pub(super) fn append(self: &Arc<Self>, rows: Vec<HistoryRow>) -> io::Result<()> {
        let encoded = row::encode(rows);
        let mut writer = self.writer.lock();
        self.check_room(encoded.len() as u64)?;
        if is_backlogged(&self.contents.lock().sizes()) {
            return Err(io::Error::other("the history grows faster than its files can be merged"));
        }
        if writer.is_none() {
            self.flush(&mut writer)?;
        }
        let changes = Change::decode_all(encoded.clone()).ok_or(ErrorKind::InvalidInput)?;
        let mut contents = self.contents.lock();
        contents.add_rows(changes);
        let is_full = contents.recent.bytes >= self.journal_bytes();
        drop(contents);
        if is_full {
            return self.flush(&mut writer);
        }
        let mut journal = writer.take().map_or_else(|| Journal::create(&self.dir), Ok)?;
        let appended = journal.append(&self.dir, &encoded);
        self.contents.lock().journals = vec![journal.clone()];
        *writer = appended.is_ok().then_some(journal);
        appended
    }

    /// `keys` start with the partition, and are not empty.
    pub(super) fn scan(&self, keys: &Range<Bytes>, limit: usize) -> io::Result<Vec<HistoryRow>> {
        let contents = self.contents.lock();
        let runs = contents.runs.clone();
        let recent: Source<'_> = Box::new(contents.recent.scan(keys, limit).into_iter().map(Ok));
        drop(contents);
        let sources = runs.iter().map(|run| Box::new(run.scan(Some(&self.shared.caches.reads), keys)) as Source<'_>);
        let mut rows = Vec::new();
        for change in merge_with(sources.chain([recent]), |row| row).take(limit) {
            rows.extend(row::decode(&change?));
        }
        self.report_damage(runs.iter().map(|run| &run.file));
        Ok(rows)
    }

    /// Deletes the files whose messages have all gone, and retries a failed merge. `cutoff_ms` is one TTL ago.
    pub(super) fn sweep(self: &Arc<Self>, have_gone: HaveGone<'_>, cutoff_ms: i64) -> io::Result<()> {
        let runs = self.contents.lock().runs.clone();
        self.report_damage(runs.iter().map(|run| &run.file));
        let renewed_before_ms = cutoff_ms.max(self.shared.clock.now_ms().saturating_sub(RENEWAL_MS));
        for run in runs {
            match run.expired(have_gone)? {
                Expired::All => self.contents.lock().retire(std::slice::from_ref(&run)),
                Expired::Past if run.newest_ms() < renewed_before_ms => run.set_spent(),
                Expired::Past | Expired::Unknown => {}
            }
        }
        // Checkpoints and the index cannot ask for space as puts do. History itself stops at twice this margin.
        while self.bytes() > 0 && self.free_bytes() < self.spare_bytes() / 2 && self.release_oldest() {}
        self.start_merging();
        self.sweep_recent(have_gone)
    }

    /// A journal that is continued never expires as a whole, so it ends when its oldest row has expired.
    fn sweep_recent(self: &Arc<Self>, have_gone: HaveGone<'_>) -> io::Result<()> {
        let Some(mut writer) = self.writer.try_lock() else { return Ok(()) };
        let oldest = self.contents.lock().recent.oldest;
        if oldest.is_some_and(|(partition, message_ms)| !have_gone(partition, message_ms)) {
            return Ok(());
        }
        let newest = self.contents.lock().recent.newest.clone();
        if !newest.have_all_gone(have_gone) {
            return self.flush(&mut writer);
        }
        self.replace_recent(&mut writer, None);
        Ok(())
    }

    pub(super) fn pin(&self) -> Vec<PinnedFile> {
        self.contents.lock().files().map(|(file, bytes)| file.pin(bytes)).collect()
    }

    pub(super) fn last_loss(&self) -> Option<(i64, String)> {
        self.last_loss.lock().clone()
    }

    /// Waits until nothing is being written.
    pub(super) fn close(&self) {
        self.is_closed.store(true, SeqCst);
        drop(self.merging.lock());
        drop(self.writer.lock());
        self.contents.lock().memory.set(0);
    }

    /// Moves the recent rows to a new run. After a failure, no row is accepted until this has succeeded.
    fn flush(self: &Arc<Self>, writer: &mut Option<Journal>) -> io::Result<()> {
        *writer = None;
        self.check_room(0)?;
        let rows = self.contents.lock().recent.scan(&ALL_KEYS, usize::MAX);
        let now_ms = self.shared.clock.now_ms();
        let run = if rows.is_empty() { None } else { write_run(&self.dir, rows.into_iter().map(Ok), now_ms, &|| Ok(()))? };
        self.replace_recent(writer, run);
        self.start_merging();
        Ok(())
    }

    /// Returns the journals, which are deleted when they are dropped.
    fn replace_recent(&self, writer: &mut Option<Journal>, run: Option<Run>) -> Vec<Journal> {
        *writer = None;
        let mut contents = self.contents.lock();
        contents.add_run(run);
        contents.recent = Recent::default();
        contents.memory.set(0);
        contents.journals.iter().for_each(|journal| journal.file.retire());
        std::mem::take(&mut contents.journals)
    }

    /// A further merge waits for its turn again, behind those of other queues.
    fn start_merging(self: &Arc<Self>) {
        if !self.contents.lock().needs_merge() || self.has_merge.swap(true, SeqCst) {
            return;
        }
        let tree = Arc::clone(self);
        self.shared.threads.merges.submit(move || {
            let merged = tree.merge();
            tree.has_merge.store(false, SeqCst);
            match merged {
                Ok(()) => tree.start_merging(),
                Err(error) => tracing::debug!(path = %tree.dir.path.display(), %error, "a merge of history will be retried"),
            }
        });
    }

    fn merge(&self) -> io::Result<()> {
        let _merging = self.merging.lock();
        let spent = self.contents.lock().spent_run();
        if let Some(run) = spent {
            let is_future = |change: &Change| row::message_of(change).is_some_and(|(_, message_ms)| message_ms > run.newest_ms());
            let rows = run.scan(None, &ALL_KEYS).filter(|change| change.as_ref().map_or(true, is_future));
            return self.replace(std::slice::from_ref(&run), rows, self.shared.clock.now_ms());
        }
        let Some(inputs) = self.contents.lock().next_merge() else { return Ok(()) };
        self.check_room(inputs.iter().map(|run| run.bytes).sum())?;
        let sources = inputs.iter().map(|run| Box::new(run.scan(None, &ALL_KEYS)) as Source<'_>);
        let newest_ms = inputs.iter().map(|run| run.newest_ms()).fold(i64::MIN, i64::max);
        self.replace(&inputs, merge_with(sources, |row| row), newest_ms)
    }

    /// Replaces `inputs` with one run of these rows.
    fn replace(&self, inputs: &[Arc<Run>], rows: impl Iterator<Item = io::Result<Change>>, present_ms: i64) -> io::Result<()> {
        let check = || {
            let is_obsolete = inputs.iter().any(|run| run.file.is_retired());
            if is_obsolete { Err(ErrorKind::Interrupted.into()) } else { self.check_room(0) }
        };
        let merged = write_run(&self.dir, rows, present_ms, &check)?;
        self.report_damage(inputs.iter().map(|run| &run.file));
        let mut contents = self.contents.lock();
        contents.retire(inputs);
        contents.add_run(merged);
        Ok(())
    }

    /// Fails unless this many bytes may be written now.
    fn check_room(&self, bytes: u64) -> io::Result<()> {
        if self.is_closed.load(SeqCst) || self.shared.threads.stopping.load(SeqCst) {
            return Err(ErrorKind::Interrupted.into());
        }
        if self.free_bytes() < self.spare_bytes() + bytes { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn free_bytes(&self) -> u64 {
        self.dir.disk.free_bytes(self.dir.queue_dir()).unwrap_or(u64::MAX)
    }

    fn spare_bytes(&self) -> u64 {
        SPARE_JOURNALS * self.journal_bytes()
    }

    fn journal_bytes(&self) -> u64 {
        JOURNAL_BYTES.min(self.shared.options.segment_bytes)
    }

    fn report_damage<'a>(&self, files: impl Iterator<Item = &'a Arc<HistoryFile>>) {
        files.filter_map(|file| file.take_damage()).for_each(|damage| self.report_loss(damage));
    }

    fn report_loss(&self, reason: String) {
        tracing::warn!(path = %self.dir.path.display(), reason, "a part of a queue's history is lost");
        *self.last_loss.lock() = Some((self.shared.clock.now_ms(), reason));
    }
}

impl MemoryUser for Tree {
    fn memory(&self) -> usize {
        self.contents.lock().memory.size()
    }

    fn free_memory(self: Arc<Self>) {
        if let Some(mut writer) = self.writer.try_lock()
            && let Err(error) = self.flush(&mut writer)
        {
            tracing::debug!(path = %self.dir.path.display(), %error, "recent history stays in memory");
        }
    }
}

impl Expendable for Tree {
    fn dir(&self) -> &Path {
        self.dir.queue_dir()
    }

    fn bytes(&self) -> u64 {
        if self.is_closed.load(SeqCst) { 0 } else { self.contents.lock().files().map(|(_, bytes)| bytes).sum() }
    }

    fn release_oldest(&self) -> bool {
        let oldest = self.contents.lock().runs.first().cloned();
        if let Some(run) = oldest {
            self.contents.lock().retire(std::slice::from_ref(&run));
            run.file.delete();
        } else {
            let Some(mut writer) = self.writer.try_lock() else { return false };
            self.replace_recent(&mut writer, None).iter().for_each(|journal| journal.file.delete());
        }
        self.report_loss("the disk is full, so the oldest history was deleted to make room for messages".to_owned());
        true
    }
}
