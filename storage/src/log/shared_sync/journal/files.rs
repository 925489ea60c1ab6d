//! Which journal files exist, and which queues still need each of them. No I/O.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::sync::{Arc, Weak};

use uuid::Uuid;

use super::name::FileName;
use crate::disk::DiskFile;

/// A log that has records in the journal.
pub(crate) trait Journaled: Debug + Send + Sync {
    /// Syncs what has been written to its segment. Returns whether that succeeded.
    fn sync_segment(&self) -> bool;
}

/// The queues whose records are not known to be durable in their segments. Without a live log, only a recovery releases them.
pub(super) type Holders = HashMap<Uuid, Option<Weak<dyn Journaled>>>;

#[derive(Debug, Default)]
pub(super) struct Files {
    all: BTreeMap<FileName, File>,
    /// The file that is being written, and its used length.
    current: Option<(FileName, u64)>,
}

#[derive(Debug)]
struct File {
    /// `None` if it is not going to be written again.
    writer: Option<Arc<dyn DiskFile>>,
    holders: Holders,
    /// Its holders are being synced, so it must not get new ones.
    is_syncing: bool,
}

/// The place of one write.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) name: FileName,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) offset: u64,
}

impl Files {
    pub(super) fn add(&mut self, name: FileName, writer: Option<Arc<dyn DiskFile>>, holders: Holders) {
        self.all.insert(name, File { writer, holders, is_syncing: false });
    }

    pub(super) fn remove(&mut self, name: FileName) {
        self.all.remove(&name);
    }

    pub(super) fn contains(&self, name: FileName) -> bool {
        self.all.contains_key(&name)
    }

    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    pub(super) fn writable(&self) -> usize {
        self.all.values().filter(|file| file.writer.is_some()).count()
    }

    /// Where `len` more bytes would go, in files of `file_len` bytes.
    pub(super) fn find_room(&self, len: u64, file_len: u64) -> Option<(FileName, u64)> {
        let is_free = |file: &File| file.writer.is_some() && file.holders.is_empty() && !file.is_syncing;
        let free = || self.all.iter().find(|(_, file)| is_free(file)).map(|(name, _)| (*name, 0));
        self.current.filter(|(_, used)| used + len <= file_len).or_else(free)
    }

    /// Takes room for the records of `holders`.
    pub(super) fn take_room(
        &mut self,
        len: u64,
        file_len: u64,
        holders: impl Iterator<Item = (Uuid, Weak<dyn Journaled>)>,
    ) -> Option<Slot> {
        let (name, offset) = self.find_room(len, file_len)?;
        let file = self.all.get_mut(&name)?;
        file.holders.extend(holders.map(|(uid, log)| (uid, Some(log))));
        self.current = Some((name, offset + len));
        Some(Slot { name, file: Arc::clone(file.writer.as_ref()?), offset })
    }

    /// Ends the current file early. Returns whether there was one.
    pub(super) fn end_current(&mut self) -> bool {
        self.current.take().is_some()
    }

    /// The files that are held and no longer written, with their holders. Call [`end_sync`](Self::end_sync) for each.
    pub(super) fn begin_sync(&mut self) -> Vec<(FileName, Holders)> {
        let current = self.current.map(|(name, _)| name);
        let ended = self.all.iter_mut().filter(|(name, file)| !file.holders.is_empty() && Some(**name) != current);
        let begin = |(name, file): (&FileName, &mut File)| {
            file.is_syncing = true;
            (*name, file.holders.clone())
        };
        ended.map(begin).collect()
    }

    /// Releases a file from the holders that have synced. One that others still hold is abandoned, so that it gets a replacement.
    pub(super) fn end_sync(&mut self, name: FileName, synced: &Holders) {
        let Some(file) = self.all.get_mut(&name) else { return };
        file.is_syncing = false;
        file.holders.retain(|uid, _| !synced.contains_key(uid));
        if !file.holders.is_empty() {
            self.abandon(name);
        }
    }

    pub(super) fn held_by(&self, uid: Uuid) -> Vec<FileName> {
        self.all.iter().filter(|(_, file)| file.holders.contains_key(&uid)).map(|(name, _)| *name).collect()
    }

    pub(super) fn release_queue(&mut self, uid: Uuid) {
        self.all.values_mut().for_each(|file| drop(file.holders.remove(&uid)));
    }

    /// Stops writing to a file for good.
    pub(super) fn abandon(&mut self, name: FileName) {
        self.current.take_if(|(current, _)| *current == name);
        if let Some(file) = self.all.get_mut(&name) {
            file.writer = None;
        }
    }

    pub(super) fn abandon_all(&mut self) {
        self.current = None;
        self.all.values_mut().for_each(|file| file.writer = None);
    }

    /// The abandoned files that nobody holds.
    pub(super) fn unneeded(&self) -> Vec<FileName> {
        self.all.iter().filter(|(_, file)| file.writer.is_none() && file.holders.is_empty()).map(|(name, _)| *name).collect()
    }
}
