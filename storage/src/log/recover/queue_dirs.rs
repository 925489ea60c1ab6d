//! Assigns directories to queues. Only the files of a dropped queue are deleted. Data that is in the way of another queue moves to
//! `<data>/queues/.quarantine/<name>@<number>/`, and moves back when a queue with its uid is opened.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::recovery::Scan;
use crate::data_format::invalid;
use crate::disk::{Disk, create_dir_durably, is_no_space, list_if_exists};
use crate::log::delayed::pending_messages;
use crate::log::layout::ending::Ending;
use crate::log::layout::folder::{self, Contents};
use crate::log::layout::manifest::Expected;
use crate::log::layout::table_kind::TableKind;
use crate::store::{Leftover, StoredQueue};

/// The directories under `<data>/queues`. The caller serializes changes for names that differ only in case.
#[derive(Debug)]
pub(crate) struct QueueDirs<'a> {
    disk: &'a dyn Disk,
    root: PathBuf,
    quarantine: PathBuf,
}

/// A directory that may hold queue data.
#[derive(Debug)]
pub(crate) struct QueueDir {
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    /// Rises with each directory of this name that is quarantined.
    pub(crate) quarantine_number: Option<u64>,
}

impl<'a> QueueDirs<'a> {
    pub(crate) fn new(disk: &'a dyn Disk, data: &Path) -> Self {
        let root = folder::queues_dir(data);
        Self { disk, quarantine: root.join(".quarantine"), root }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Makes `path(name)` a directory with the data of this queue and of no other. `expected` is `None` for a new queue.
    pub(crate) fn claim(&self, name: &str, uid: Uuid, expected: Option<Expected>) -> io::Result<()> {
        let dir = self.path(name);
        let contents = folder::contents(self.disk, &dir)?;
        let existed = contents.is_some();
        if let Some(contents) = contents {
            let is_ours = contents.has_files_of(uid);
            if !is_ours {
                self.check_case(name)?;
            }
            if is_ours || self.can_take_over(&contents, uid, expected)? {
                self.quarantine_foreign_segments(name, uid, &contents)?;
                if contents.label.is_some_and(|label| label != uid) {
                    folder::remove_table(self.disk, &dir, TableKind::Waiting)?;
                }
                // It may be the mount point of a missing volume, so nothing is written to it.
                let lacks_data = contents.segments.is_empty() && expected.is_some_and(|expected| expected.newest > 0);
                return if contents.label == Some(uid) || lacks_data { Ok(()) } else { folder::make(self.disk, &dir, uid) };
            }
            self.rename(&dir, &self.next_quarantine(name)?)?;
        }
        match (self.find_quarantined(uid)?, expected) {
            (Some(path), _) => {
                self.rename(&path, &dir)?;
                tracing::info!(queue = name, from = %path.display(), "restored the queue's data from quarantine");
                self.claim(name, uid, expected)
            }
            // The volume is mounted, and the queue never had a message.
            (None, Some(Expected { newest: 0, .. })) if existed => folder::make(self.disk, &dir, uid),
            (None, Some(Expected { newest, .. })) => {
                let file =
                    if newest > 0 { format!(" with an empty file {}", folder::segment_name(newest)) } else { String::new() };
                Err(invalid(format!(
                    "the queue's directory is missing. Mount its volume or restore it (copy elsewhere, then rename into place). \
                     To give up its messages, drop the queue or create the directory{file}"
                )))
            }
            (None, None) => folder::make(self.disk, &dir, uid).inspect_err(|error| {
                if is_no_space(error) {
                    // Without its label, no later removal would take it for this queue's.
                    let _ = folder::remove(self.disk, &dir);
                }
            }),
        }
    }

    /// Whether a queue may use a directory in which no file names it: one without segments, or its own with unreadable headers.
    fn can_take_over(&self, contents: &Contents, uid: Uuid, expected: Option<Expected>) -> io::Result<bool> {
        let is_free = contents.is_empty() || (contents.owner().is_none() && expected.is_some());
        Ok(is_free && self.find_quarantined(uid)?.is_none())
    }

    /// Deletes the data of a dropped queue.
    pub(crate) fn delete(&self, name: &str, uid: Uuid) -> io::Result<()> {
        let dir = self.path(name);
        let Some(contents) = folder::contents(self.disk, &dir)?.filter(|contents| contents.has_files_of(uid)) else {
            return Ok(());
        };
        self.quarantine_foreign_segments(name, uid, &contents)?;
        folder::remove(self.disk, &dir)
    }

    /// Deletes a queue's record of waiting messages, also in the quarantine.
    pub(crate) fn delete_waiting(&self, name: &str, uid: Uuid) -> io::Result<()> {
        for QueueDir { path, .. } in self.list_named(name)? {
            if matches!(folder::contents(self.disk, &path), Ok(Some(contents)) if contents.has_files_of(uid)) {
                folder::remove_table(self.disk, &path, TableKind::Waiting)?;
            }
        }
        Ok(())
    }

    /// All directories by name, followed by the quarantined ones.
    pub(crate) fn list(&self) -> io::Result<Vec<QueueDir>> {
        let mut names = list_if_exists(self.disk, &self.root)?;
        names.retain(|name| folder::is_queue_name(name) && name != "lost+found");
        names.sort_unstable();
        Ok(names.into_iter().map(|name| self.dir(name)).chain(self.quarantined()?).collect())
    }

    /// Like [`list`](Self::list) for one name, at a cost that does not depend on the number of queues.
    pub(crate) fn list_named(&self, name: &str) -> io::Result<Vec<QueueDir>> {
        let exists = folder::is_queue_name(name) && self.disk.exists(&self.path(name))?;
        let quarantined = self.quarantined()?.into_iter().filter(|dir| dir.name == name);
        Ok(exists.then(|| self.dir(name.to_owned())).into_iter().chain(quarantined).collect())
    }

    /// `None` if the directory has neither segments nor delayed messages.
    pub(crate) fn describe(&self, dir: &QueueDir) -> io::Result<Option<StoredQueue>> {
        let contents = match folder::contents(self.disk, &dir.path) {
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => None,
            contents => contents?,
        };
        Ok(contents.filter(|contents| !contents.is_empty()).map(|contents| StoredQueue {
            name: dir.name.clone(),
            uid: contents.owner().unwrap_or_default(),
            path: dir.path.clone(),
            bytes: contents.bytes,
            quarantined: dir.quarantine_number.is_some(),
        }))
    }

    /// The messages in the directory of this name, or else the ones that were quarantined last.
    pub(crate) fn leftover(&self, name: &str) -> io::Result<Option<Leftover>> {
        if self.disk.exists(&self.path(name))? {
            self.check_case(name)?;
        }
        if let Some(leftover) = self.inspect(&self.dir(name.to_owned()))? {
            return Ok(Some(leftover));
        }
        // Quarantined data is in nobody's way, so it is no error if it is unreadable.
        Ok(self.quarantined()?.iter().filter(|dir| dir.name == name).find_map(|dir| self.inspect(dir).ok().flatten()))
    }

    fn inspect(&self, dir: &QueueDir) -> io::Result<Option<Leftover>> {
        let Some(stored) = self.describe(dir)? else { return Ok(None) };
        let scan = Scan::read(self.disk, &dir.path, stored.uid, 0, Ending::Killed, Expected::default())?;
        let delayed = pending_messages(self.disk, &dir.path, stored.uid)?;
        let partitions: BTreeSet<i16> = scan.live_partitions().into_iter().chain(delayed.keys().copied()).collect();
        let leftover = Leftover {
            stored,
            messages: scan.messages() + delayed.values().sum::<u64>(),
            min_partitions: scan.partitions().max(partitions.last().map_or(0, |last| last.saturating_add(1))),
            partitions: partitions.into_iter().collect(),
            // The TTL of a delayed message has not started.
            oldest_ms: if scan.messages() > 0 { scan.oldest_ms()? } else { i64::MAX },
        };
        Ok((leftover.messages > 0).then_some(leftover))
    }

    fn dir(&self, name: String) -> QueueDir {
        QueueDir { path: self.path(&name), name, quarantine_number: None }
    }

    /// Fails if `path(name)`, which exists, is the directory of a name in another letter case.
    fn check_case(&self, name: &str) -> io::Result<()> {
        let names = list_if_exists(self.disk, &self.root)?;
        match names.iter().find(|other| other.eq_ignore_ascii_case(name)) {
            Some(other) if !names.iter().any(|other| other == name) => Err(invalid(format!(
                "this disk ignores letter case, so queue {name} would share the directory of queue {other}: choose another name"
            ))),
            _ => Ok(()),
        }
    }

    /// Newest first.
    fn quarantined(&self) -> io::Result<Vec<QueueDir>> {
        let parse = |entry: String| {
            let (name, number) = entry.rsplit_once('@').unwrap_or((&entry, ""));
            QueueDir {
                name: name.to_owned(),
                path: self.quarantine.join(&entry),
                quarantine_number: Some(number.parse().unwrap_or(0)),
            }
        };
        let mut dirs: Vec<_> = list_if_exists(self.disk, &self.quarantine)?.into_iter().map(parse).collect();
        dirs.sort_by(|a, b| (b.quarantine_number, &a.name).cmp(&(a.quarantine_number, &b.name)));
        Ok(dirs)
    }

    fn find_quarantined(&self, uid: Uuid) -> io::Result<Option<PathBuf>> {
        let has_it =
            |path: &PathBuf| matches!(folder::contents(self.disk, path), Ok(Some(contents)) if contents.has_files_of(uid));
        Ok(self.quarantined()?.into_iter().map(|dir| dir.path).find(has_it))
    }

    /// Picks and logs an unused path in the quarantine.
    fn next_quarantine(&self, name: &str) -> io::Result<PathBuf> {
        create_dir_durably(self.disk, &self.quarantine)?;
        let last = self.quarantined()?.into_iter().find(|dir| dir.name.eq_ignore_ascii_case(name));
        let number = last.and_then(|dir| dir.quarantine_number).unwrap_or(0).saturating_add(1);
        let path = self.quarantine.join(format!("{name}@{number}"));
        tracing::warn!(
            queue = name, path = %path.display(), event = "data_quarantined",
            "data of another queue of this name is quarantined"
        );
        Ok(path)
    }

    /// Moves out segments that were copied in from other queues, which retention would otherwise delete.
    fn quarantine_foreign_segments(&self, name: &str, uid: Uuid, contents: &Contents) -> io::Result<()> {
        let mut by_owner: BTreeMap<Uuid, Vec<u64>> = BTreeMap::new();
        for (epoch, owner) in &contents.segments {
            if let Some(owner) = owner.filter(|owner| *owner != uid) {
                by_owner.entry(owner).or_default().push(*epoch);
            }
        }
        for (owner, epochs) in by_owner {
            let target = self.next_quarantine(name)?;
            folder::make(self.disk, &target, owner)?;
            for epoch in epochs {
                self.rename(&folder::segment_path(&self.path(name), epoch), &folder::segment_path(&target, epoch))?;
            }
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)?;
        [to, from].into_iter().filter_map(Path::parent).try_for_each(|parent| self.disk.sync_dir(parent))
    }
}
