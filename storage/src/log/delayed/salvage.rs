//! Replaces a damaged table of delayed messages with one run of what is intact.
//!
//! Afterwards every body has an entry and every entry has a body. The rest needs the log, so each partition gets a row that asks its
//! schedule to rebuild it. Files that are missing or too short are not given up, because they may be about to be restored.

use std::cmp::Reverse;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;

use super::merge::{Source, merge};
use super::run::{Run, RunInfo};
use super::view::{Replay, View, key_in, missing_journal};
use super::{JOURNAL, damage_note};
use crate::data_format::invalid;
use crate::delayed::{BODY, Change, DUE, REBUILD_KEY, Value, entry_of_body};
use crate::disk::{Disk, list_if_exists, read_file};
use crate::journal::{self, MAX_BATCH_BYTES, Remains};
use crate::log::layout::table_kind::TableKind;
use crate::log::shared::Shared;

const KIND: TableKind = TableKind::Delayed;
/// A journal becomes a run long before this, even if its last write had the largest size.
const MAX_JOURNAL_BYTES: u64 = 4 * MAX_BATCH_BYTES as u64;
/// Where a row's position starts in its key: after the partition and the kind of the row.
const POSITION_AT: usize = 3;

/// A file, and the offset of damage in it.
type Place = (PathBuf, u64);

/// Changes nothing unless it finds damage. The table must not be open.
pub(super) fn salvage(shared: &Shared, dir: &Path, uid: Uuid) -> io::Result<()> {
    let disk = &*shared.data.disk;
    let mut places = Vec::new();
    let replay = read_journal(disk, dir, uid, &mut places)?;
    // An attempt that fills the disk would make puts fail.
    let needed = replay.live_bytes();
    if disk.free_bytes(dir).is_ok_and(|free| free < needed) {
        return Err(invalid(format!("a file is damaged, and saving the rest needs {needed} bytes of free space")));
    }
    let view = read_runs(disk, dir, replay, &mut places)?;
    if places.is_empty() {
        return Ok(());
    }
    // Before the evidence is replaced.
    damage_note::add(disk, dir, &places)?;
    let partitions: Vec<_> = view.partitions(disk)?.into_iter().map(|number| Partition::new(disk, &view, number)).collect();
    let run = Run::write(disk, dir, KIND, partitions.iter().flat_map(|partition| partition.rows(dir)))?;
    let saved = View::new(KIND).with_runs(vec![Arc::new(run)]);
    // The next open deletes the old runs.
    journal::replace(disk, dir, JOURNAL, &mut |snapshot| saved.snapshot(uid, snapshot))?;
    for run in view.runs() {
        shared.data.index.remove_run_index(uid, run.info().id);
    }
    shared.counters.add(|counters| &counters.damaged_blocks, places.len() as u64);
    for (path, offset) in places {
        tracing::error!(
            path = %path.display(), offset, event = "delayed_damaged",
            "a block of delayed messages is damaged: the others are kept"
        );
    }
    Ok(())
}

/// The intact rows, which need not agree with each other. Writes nothing.
pub(super) fn intact_rows(disk: &dyn Disk, dir: &Path, uid: Uuid) -> io::Result<View> {
    let mut places = Vec::new();
    let replay = read_journal(disk, dir, uid, &mut places)?;
    read_runs(disk, dir, replay, &mut places)
}

fn read_journal(disk: &dyn Disk, dir: &Path, uid: Uuid, places: &mut Vec<Place>) -> io::Result<Replay> {
    let path = dir.join(JOURNAL);
    if !disk.exists(&path)? {
        return Err(missing_journal(KIND));
    }
    journal::check_length(disk, &path)?;
    let file = read_file(disk, &path, MAX_JOURNAL_BYTES)?;
    let mut remains = Remains::of(&file)?;
    let mut replay = Replay::new(KIND);
    if !remains.has_first {
        replay.set_runs(runs_in(disk, dir)?);
        if remains.damaged.is_empty() {
            remains.damaged.push(0);
        }
    }
    for record in remains.records {
        replay.push(uid, record).map_err(|reason| invalid(format!("{}: {reason}", path.display())))?;
    }
    // Before any run is read, because this is repeated for as long as one is missing.
    for run in replay.runs() {
        run.open_file(disk, dir)?;
    }
    places.extend(remains.damaged.into_iter().map(|offset| (path.clone(), offset)));
    Ok(replay)
}

fn read_runs(disk: &dyn Disk, dir: &Path, replay: Replay, places: &mut Vec<Place>) -> io::Result<View> {
    replay.finish(|info| Run::intact_part(disk, dir, info, |offset| places.push((info.path(dir), offset))))
}

/// Stands in for a lost list of runs. Their order is a guess, on which no put depends: a handle is never used again once it is deleted.
fn runs_in(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<RunInfo>> {
    let mut runs = Vec::new();
    for name in list_if_exists(disk, dir)? {
        if let Some(id) = RunInfo::id_of(&name) {
            runs.push(RunInfo { id, bytes: disk.open_read_only(&dir.join(name))?.len()?, garbage: 0 });
        }
    }
    runs.sort_by_key(|run| Reverse(run.bytes));
    Ok(runs)
}

/// The keys of one partition, in five consecutive ranges.
struct Partition<'a> {
    disk: &'a dyn Disk,
    view: &'a View,
    number: i16,
    state: Range<Bytes>,
    bodies: Range<Bytes>,
    origins: Range<Bytes>,
    entries: Range<Bytes>,
    indexes: Range<Bytes>,
}

impl<'a> Partition<'a> {
    fn new(disk: &'a dyn Disk, view: &'a View, number: i16) -> Self {
        let key = |kind| key_in(number, &[kind]);
        Self {
            disk,
            view,
            number,
            state: key(0)..key_in(number, REBUILD_KEY),
            bodies: key(BODY)..key(BODY + 1),
            origins: key(BODY + 1)..key(DUE),
            entries: key(DUE)..key(DUE + 1),
            indexes: key(DUE + 1)..key(u8::MAX),
        }
    }

    fn rows(&'a self, dir: &Path) -> Source<'a> {
        let request = Change::put(key_in(self.number, REBUILD_KEY), dir.display().to_string());
        let rows = self.present(&self.state).chain([Ok(request)]).chain(self.pending_bodies());
        Box::new(rows.chain(self.present(&self.origins)).chain(self.entries_of_bodies()).chain(self.present(&self.indexes)))
    }

    fn present(&'a self, keys: &'a Range<Bytes>) -> Source<'a> {
        without_deleted(self.view.sources(self.disk, None, keys))
    }

    /// The deletion of an entry, in whichever run, also counts for its body.
    fn pending_bodies(&'a self) -> Source<'a> {
        let mut sources = self.view.sources(self.disk, None, &self.bodies);
        for entries in self.view.sources(self.disk, None, &self.entries) {
            sources.push(Box::new(entries.filter_map(|entry| match entry {
                Ok(Change { value: Value::Present(_), .. }) => None,
                deleted => Some(deleted.map(|entry| Change::delete(moved(&entry.key, &self.bodies), 0))),
            })));
        }
        without_deleted(sources)
    }

    fn entries_of_bodies(&'a self) -> Source<'a> {
        let mut entries = self.present(&self.entries).peekable();
        Box::new(self.pending_bodies().map(move |body| {
            let body = body?;
            let key = moved(&body.key, &self.entries);
            let mut stored = None;
            while let Some(entry) = entries.next_if(|entry| !entry.as_ref().is_ok_and(|entry| entry.key > key)) {
                stored = Some(entry?).filter(|entry| entry.key == key).and_then(value_of);
            }
            let entry = value_of(body).and_then(|body| entry_of_body(body, stored));
            Ok(Change::put(key, entry.ok_or_else(|| invalid("a delayed put has an unknown format".to_owned()))?))
        }))
    }
}

fn without_deleted(sources: Vec<Source<'_>>) -> Source<'_> {
    Box::new(merge(sources.into_iter(), KIND).filter(|change| !matches!(change, Ok(Change { value: Value::Deleted { .. }, .. }))))
}

/// The key with the same position in another range.
fn moved(key: &[u8], to: &Range<Bytes>) -> Bytes {
    [&to.start[..], key.get(POSITION_AT..).unwrap_or_default()].concat().into()
}

fn value_of(change: Change) -> Option<Bytes> {
    match change.value {
        Value::Present(value) => Some(value),
        Value::Deleted { .. } => None,
    }
}
