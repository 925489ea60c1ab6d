//! Which queues and segments a data directory should have. It lives outside `queues/`, so that an unmounted volume or a deleted file
//! is not taken for an empty queue.
//!
//! Each queue has an empty file `<data>/manifest/<uid>.<floor>.<newest>.<end>.<name>`. It is updated by a rename, which
//! also works on a full disk. An entry is recorded after the segment is durable, so it may lag but never claims too much.
//! The other files of the manifest are empty too. See [`Marker`].

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use uuid::Uuid;

use super::table_kind::TableKind;
use crate::disk::{Disk, list_if_exists};

pub(crate) const DIR: &str = "manifest";

/// The segments that a queue is known to have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Expected {
    /// The epoch of the newest segment, or 0.
    pub(crate) newest: u64,
    /// Where its blocks ended when the log was last closed, or 0.
    pub(crate) end: u64,
    /// Segments below this epoch were deleted while the disk was too full to record that in the log.
    pub(crate) floor: u64,
}

/// An empty file in the manifest that records one fact.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Marker {
    /// `<uid>.delayed` or `<uid>.waiting`: the queue has this table.
    Table(Uuid, TableKind),
    /// `journal`: the directory `queues/.journal/` exists, and may have the only durable copy of recent puts.
    Journal,
    /// `<uid>.unchecked`: the queue has not been opened since the format migration.
    Unchecked(Uuid),
}

impl Marker {
    fn file_name(self) -> String {
        match self {
            Self::Table(uid, kind) => format!("{uid}.{}", kind.name()),
            Self::Journal => "journal".to_owned(),
            Self::Unchecked(uid) => format!("{uid}.unchecked"),
        }
    }

    pub(crate) fn path(self, data: &Path) -> PathBuf {
        data.join(DIR).join(self.file_name())
    }
}

/// A queue's uid and name.
type Key = (Uuid, String);
type Entry = (Key, Expected);

#[derive(Debug)]
pub(crate) struct Manifest {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    entries: Mutex<BTreeMap<Key, Expected>>,
}

impl Manifest {
    /// Reads the manifest without writing anything.
    pub(crate) fn load(disk: Arc<dyn Disk>, data: &Path) -> io::Result<Self> {
        let dir = data.join(DIR);
        let mut entries: Vec<_> = list_if_exists(&*disk, &dir)?.iter().filter_map(|name| parse(name)).collect();
        // A backup copied over the directory leaves two entries for a queue. The later one wins.
        entries.sort_unstable();
        Ok(Self { disk, dir, entries: Mutex::new(entries.into_iter().collect()) })
    }

    /// Creates the manifest of a directory that has none yet, from the queues that earlier runs opened. Their names are unknown.
    pub(crate) fn seed(&self, queues: Vec<Uuid>) -> io::Result<()> {
        if !self.disk.exists(&self.dir)? {
            queues.into_iter().for_each(|uid| self.record("", uid, Expected::default()));
        }
        Ok(())
    }

    pub(crate) fn get(&self, name: &str, uid: Uuid) -> Option<Expected> {
        self.find(name, uid).map(|(_, expected)| expected)
    }

    pub(crate) fn entries(&self) -> Vec<Entry> {
        self.entries.lock().clone().into_iter().collect()
    }

    pub(crate) fn path(&self, entry: &Entry) -> PathBuf {
        self.dir.join(file_name(entry))
    }

    /// Raises the entry of a queue. Calls for one queue must not overlap.
    pub(crate) fn record(&self, name: &str, uid: Uuid, seen: Expected) {
        let old = self.find(name, uid);
        let known = old.as_ref().map(|(_, expected)| *expected).unwrap_or_default();
        let new = ((uid, name.to_owned()), Expected { floor: known.floor.max(seen.floor), ..known.max(seen) });
        if old.as_ref() == Some(&new) {
            return;
        }
        // A raised floor must be durable, because files are deleted next.
        if let Err(error) = self.replace(old, new).and_then(|()| if seen.floor > known.floor { self.sync() } else { Ok(()) }) {
            tracing::warn!(path = %self.dir.display(), %error, "cannot update the manifest");
        }
    }

    /// Durably removes the entry of a dropped queue.
    pub(crate) fn remove(&self, name: &str, uid: Uuid) -> io::Result<()> {
        self.remove_table(uid, TableKind::Delayed)?;
        self.remove_table(uid, TableKind::Waiting)?;
        self.unmark_if_present(Marker::Unchecked(uid))?;
        let Some(entry) = self.find(name, uid) else { return Ok(()) };
        match self.disk.remove_file(&self.path(&entry)).and_then(|()| self.disk.sync_dir(&self.dir)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => self.entries.lock().remove(&entry.0),
        };
        Ok(())
    }

    pub(crate) fn has(&self, marker: Marker) -> io::Result<bool> {
        self.disk.exists(&self.marker_path(marker))
    }

    /// Durably creates markers. Those that exist are synced too, because an earlier attempt may have ended before that.
    pub(crate) fn mark(&self, markers: &[Marker]) -> io::Result<()> {
        if markers.is_empty() {
            return Ok(());
        }
        self.disk.create_dir_all(&self.dir)?;
        for &marker in markers {
            if !self.has(marker)? {
                self.disk.create(&self.marker_path(marker))?;
            }
        }
        self.sync()
    }

    /// Makes it durable that a marker does not exist.
    pub(crate) fn unmark(&self, marker: Marker) -> io::Result<()> {
        let ignore_missing = |error: io::Error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) };
        self.disk.remove_file(&self.marker_path(marker)).or_else(ignore_missing)?;
        self.disk.sync_dir(&self.dir).or_else(ignore_missing)
    }

    fn unmark_if_present(&self, marker: Marker) -> io::Result<()> {
        if self.has(marker)? { self.unmark(marker) } else { Ok(()) }
    }

    pub(crate) fn marker_path(&self, marker: Marker) -> PathBuf {
        self.dir.join(marker.file_name())
    }

    pub(crate) fn has_table(&self, uid: Uuid, kind: TableKind) -> io::Result<bool> {
        self.has(Marker::Table(uid, kind))
    }

    pub(crate) fn record_table(&self, uid: Uuid, kind: TableKind) -> io::Result<()> {
        if self.has_table(uid, kind)? { Ok(()) } else { self.mark(&[Marker::Table(uid, kind)]) }
    }

    pub(crate) fn remove_table(&self, uid: Uuid, kind: TableKind) -> io::Result<()> {
        self.unmark_if_present(Marker::Table(uid, kind))
    }

    /// Removes the markers of waiting tables whose queue has no entry, and so was dropped.
    pub(crate) fn remove_orphans(&self) -> io::Result<()> {
        let known: BTreeSet<Uuid> = self.entries.lock().keys().map(|(uid, _)| *uid).collect();
        let names = list_if_exists(&*self.disk, &self.dir)?;
        let markers = names.iter().filter_map(|name| name.split_once('.')).filter(|(_, rest)| *rest == TableKind::Waiting.name());
        let mut orphans = markers.filter_map(|(uid, _)| Uuid::try_parse(uid).ok()).filter(|uid| !known.contains(uid));
        orphans.try_for_each(|uid| self.remove_table(uid, TableKind::Waiting))
    }

    fn find(&self, name: &str, uid: Uuid) -> Option<Entry> {
        let entries = self.entries.lock();
        [name, ""]
            .into_iter()
            .map(|name| (uid, name.to_owned()))
            .find_map(|key| entries.get(&key).map(|expected| (key, *expected)))
    }

    fn replace(&self, old: Option<Entry>, new: Entry) -> io::Result<()> {
        let path = self.path(&new);
        match old.as_ref().map_or(Err(ErrorKind::NotFound.into()), |old| self.disk.rename(&self.path(old), &path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.disk.create_dir_all(&self.dir)?;
                self.disk.create(&path)?;
            }
            renamed => renamed?,
        }
        let mut entries = self.entries.lock();
        if let Some((key, _)) = old {
            entries.remove(&key);
        }
        entries.extend([new]);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.dir.ancestors().take(2).try_for_each(|dir| self.disk.sync_dir(dir))
    }
}

pub(crate) fn file_name(((uid, name), expected): &Entry) -> String {
    format!("{uid}.{:x}.{:x}.{:x}.{name}", expected.floor, expected.newest, expected.end)
}

fn parse(file_name: &str) -> Option<Entry> {
    let mut fields = file_name.splitn(5, '.');
    let uid = Uuid::try_parse(fields.next()?).ok()?;
    let mut number = || u64::from_str_radix(fields.next()?, 16).ok();
    let expected = Expected { floor: number()?, newest: number()?, end: number()? };
    Some(((uid, fields.next()?.to_owned()), expected))
}
