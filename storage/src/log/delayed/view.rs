//! The contents of a table, and their form in the journal.
//!
//! ```text
//! first record    version (1), uid of the queue (16), and for each run from the oldest: id (8), bytes (8), garbage (8)
//! other records   changes, whose keys start with the partition (2)
//! ```
//!
//! A rewritten journal has its rows in key order, so a part of them is no state that the table ever had. In a table of waiting messages,
//! an empty record follows them, which shows that the file was not cut off there.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use uuid::Uuid;

use super::merge::{Source, merge, superseding};
use super::run::{Run, RunInfo};
use super::sort_key::SortKey;
use crate::data_format::invalid;
use crate::delayed::{Change, Row, Value};
use crate::disk::Disk;
use crate::journal::Snapshot;
use crate::log::cache::read_cache::ReadCache;
use crate::log::layout::table_kind::TableKind;

const VERSION: u8 = 1;

/// Partitions are not negative, so this covers every key.
pub(crate) static ALL_KEYS: Range<Bytes> = Bytes::new()..Bytes::from_static(&[0xff]);

pub(crate) fn key_in(partition: i16, key: &[u8]) -> Bytes {
    [&partition.to_be_bytes(), key].concat().into()
}

/// Encodes changes for the journal, with `prefix` before each key.
pub(super) fn encode_all(prefix: &[u8], changes: Vec<Change>) -> Bytes {
    let mut out = Vec::with_capacity(changes.iter().map(|change| prefix.len() + change.encoded_len()).sum());
    for change in changes {
        change.encode_under(prefix, &mut out);
    }
    out.into()
}

/// Like [`key_in`] for each key, in one allocation.
pub(super) fn keys_in(partition: i16, keys: &[Bytes]) -> Vec<Bytes> {
    let len = |key: &Bytes| size_of::<i16>() + key.len();
    let mut joined = Vec::with_capacity(keys.iter().map(len).sum());
    for key in keys {
        joined.put_i16(partition);
        joined.put_slice(key);
    }
    let mut joined = Bytes::from(joined);
    keys.iter().map(|key| joined.split_to(len(key))).collect()
}

#[derive(Clone, Debug)]
pub(super) struct View {
    kind: TableKind,
    /// Oldest first.
    runs: Vec<Arc<Run>>,
    /// The changes that are only in the journal.
    recent: BTreeMap<SortKey, Value>,
    /// The size of the rows in runs that `recent` deletes.
    freed: u64,
    /// The size of the rows that `recent` sets.
    recent_bytes: u64,
}

impl View {
    pub(super) const fn new(kind: TableKind) -> Self {
        Self { kind, runs: Vec::new(), recent: BTreeMap::new(), freed: 0, recent_bytes: 0 }
    }

    pub(super) fn with_runs(self, runs: Vec<Arc<Run>>) -> Self {
        Self { runs, ..self }
    }

    pub(super) fn runs(&self) -> &[Arc<Run>] {
        &self.runs
    }

    pub(super) const fn freed(&self) -> u64 {
        self.freed
    }

    pub(super) fn recent_rows(&self) -> usize {
        self.recent.len()
    }

    pub(super) fn apply(&mut self, Change { key, value, .. }: Change) {
        let key_len = key.len();
        let entry = self.recent.entry(SortKey::new(key));
        let value = if matches!(entry, Entry::Occupied(_)) { superseding(value, self.kind) } else { value };
        if let Value::Deleted { freed } = value {
            self.freed += u64::from(freed);
        }
        let size = |value: &Value| match value {
            Value::Present(value) => (Change::OVERHEAD + key_len + value.len()) as u64,
            Value::Deleted { .. } => 0,
        };
        self.recent_bytes += size(&value);
        match entry {
            Entry::Occupied(mut row) => self.recent_bytes -= size(&row.insert(value)),
            Entry::Vacant(row) => {
                row.insert(value);
            }
        }
    }

    /// Applies the output of [`encode_all`]. The rows of delayed messages share its memory.
    pub(super) fn apply_encoded(&mut self, mut encoded: Bytes) {
        while let Some(mut change) = Change::decode(&mut encoded) {
            // A subscription may keep a row that it has read, which must not keep the rest of the write in memory.
            if self.kind == TableKind::Waiting {
                change.key = Bytes::copy_from_slice(&change.key);
                if let Value::Present(value) = &mut change.value {
                    *value = Bytes::copy_from_slice(value);
                }
            }
            self.apply(change);
        }
    }

    /// Estimates what a merge of everything would leave.
    pub(super) fn live_bytes(&self) -> u64 {
        self.live_bytes_with(self.runs.iter().map(|run| run.info()))
    }

    fn live_bytes_with(&self, runs: impl Iterator<Item = RunInfo>) -> u64 {
        let mut bytes = 0;
        let mut garbage = self.freed;
        for run in runs {
            bytes += run.bytes;
            garbage += run.garbage;
        }
        self.recent_bytes + u64::saturating_sub(bytes, garbage)
    }

    /// The changes of each run and of the journal, from the oldest.
    pub(super) fn sources<'a>(
        &'a self,
        disk: &'a dyn Disk,
        cache: Option<&'a ReadCache>,
        keys: &'a Range<Bytes>,
    ) -> Vec<Source<'a>> {
        let runs = self.runs.iter().map(|run| Box::new(run.scan(disk, cache, keys)) as Source<'_>);
        let recent: Source<'_> = Box::new(self.recent(keys.clone()).map(Ok));
        runs.chain([recent]).collect()
    }

    pub(super) fn recent(&self, keys: Range<Bytes>) -> impl Iterator<Item = Change> {
        let rows = self.recent.range(SortKey::new(keys.start)..SortKey::new(keys.end));
        rows.map(|(key, value)| Change::of(key.bytes().clone(), value.clone()))
    }

    pub(super) fn scan(
        &self,
        disk: &dyn Disk,
        cache: Option<&ReadCache>,
        keys: &Range<Bytes>,
        limit: usize,
    ) -> io::Result<Vec<Row>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let row = |change: io::Result<Change>| match change {
            Ok(Change { key, value: Value::Present(value), .. }) => Some(Ok((key, value))),
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        };
        merge(self.sources(disk, cache, keys).into_iter(), self.kind).filter_map(row).take(limit).collect()
    }

    /// Searches from the newest run to the oldest, and stops at the first change of each key.
    pub(super) fn get_many(&self, disk: &dyn Disk, keys: &[Bytes]) -> io::Result<Vec<Option<Bytes>>> {
        let mut rows: Vec<_> =
            keys.iter().map(|key| (key.clone(), self.recent.get(&SortKey::new(key.clone())).cloned())).collect();
        for run in self.runs.iter().rev() {
            run.look_up(disk, &mut rows)?;
        }
        let present = |(_, value)| match value {
            Some(Value::Present(value)) => Some(value),
            _ => None,
        };
        Ok(rows.into_iter().map(present).collect())
    }

    pub(super) fn partitions(&self, disk: &dyn Disk) -> io::Result<Vec<i16>> {
        let mut partitions: Vec<i16> = Vec::new();
        while let Some(from) = partitions.last().map_or(Some(0), |last| last.checked_add(1))
            && let Some((mut key, _)) = self.scan(disk, None, &(key_in(from, &[])..ALL_KEYS.end.clone()), 1)?.pop()
        {
            partitions.push(key.try_get_i16()?);
        }
        Ok(partitions)
    }

    pub(super) fn snapshot(&self, uid: Uuid, snapshot: &mut Snapshot<'_>) {
        let mut record = [&[VERSION][..], uid.as_bytes()].concat();
        for RunInfo { id, bytes, garbage } in self.runs.iter().map(|run| run.info()) {
            [id, bytes, garbage].into_iter().for_each(|number| record.put_u64(number));
        }
        snapshot.push(&[&record]);
        for change in self.recent(ALL_KEYS.clone()) {
            record.clear();
            change.encode(&mut record);
            snapshot.push(&[&record]);
        }
        if self.kind == TableKind::Waiting {
            snapshot.push(&[]);
        }
    }
}

/// Builds a view from the records of a journal.
#[derive(Debug)]
pub(super) struct Replay {
    runs: Option<Vec<RunInfo>>,
    view: View,
    is_whole: bool,
}

impl Replay {
    pub(super) fn new(kind: TableKind) -> Self {
        Self { runs: None, view: View::new(kind), is_whole: kind == TableKind::Delayed }
    }

    pub(super) fn push(&mut self, uid: Uuid, record: &[u8]) -> Result<(), String> {
        if self.runs.is_some() {
            self.is_whole |= record.is_empty();
            let changes = Change::decode_all(Bytes::copy_from_slice(record)).ok_or("invalid record")?;
            changes.into_iter().for_each(|change| self.view.apply(change));
            return Ok(());
        }
        let record = record.strip_prefix(&[VERSION]).ok_or("unsupported version, which needs a newer release")?;
        let runs = record.strip_prefix(uid.as_bytes()).ok_or("it belongs to another queue")?;
        let info = |mut run: &[u8]| RunInfo { id: run.get_u64(), bytes: run.get_u64(), garbage: run.get_u64() };
        self.runs = Some(runs.as_chunks::<24>().0.iter().map(|run| info(run)).collect());
        Ok(())
    }

    /// Takes the place of the first record.
    pub(super) fn set_runs(&mut self, runs: Vec<RunInfo>) {
        self.runs = Some(runs);
    }

    pub(super) fn runs(&self) -> &[RunInfo] {
        self.runs.as_deref().unwrap_or_default()
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.view.live_bytes_with(self.runs().iter().copied())
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.runs.is_none()
    }

    pub(super) fn has_rows(&self) -> bool {
        self.view.recent_rows() > 0 || !self.runs().is_empty()
    }

    pub(super) fn finish(self, mut open: impl FnMut(RunInfo) -> io::Result<Run>) -> io::Result<View> {
        let runs = self.runs.ok_or_else(|| missing_journal(self.view.kind))?;
        if !self.is_whole {
            return Err(invalid(format!("the journal of the {} is cut off", self.view.kind)));
        }
        Ok(self.view.with_runs(runs.into_iter().map(|info| open(info).map(Arc::new)).collect::<io::Result<_>>()?))
    }
}

pub(super) fn missing_journal(kind: TableKind) -> io::Error {
    invalid(format!("the journal of the {kind} is missing or empty"))
}
