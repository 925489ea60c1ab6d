//! Lets small writes to many segments share one sync.
//!
//! Each write is repeated in a journal file, and only that file is synced. The segments are synced in the background when the file is
//! full, or by the next sweep, and the file is then reused. After a crash, the journal is written to the segments again before they
//! are recovered. The manifest has a marker while there are journal files, so that a missing directory is noticed.

mod files;
mod name;
mod record;
mod redo;
mod round;
mod upkeep;

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use uuid::Uuid;

use self::files::Files;
pub(crate) use self::files::Journaled;
use self::name::FileName;
pub(crate) use self::record::Destination;
use self::redo::Scope;
pub(crate) use self::redo::incomplete_segments;
pub(crate) use self::round::SyncRound;
use self::upkeep::Upkeep;
use crate::disk::{Disk, write_all_at};
use crate::log::layout::manifest::Manifest;
use crate::log::layout::migration::Migration;
use crate::log::options::StoreOptions;

#[derive(Debug)]
pub(crate) struct SyncJournal {
    disk: Arc<dyn Disk>,
    data: PathBuf,
    tag: u64,
    file_len: u64,
    /// Never held during I/O.
    files: Arc<Mutex<Files>>,
    upkeep: Mutex<Upkeep>,
    /// Keeps two recoveries from adopting the same file.
    adopting: Mutex<()>,
    /// Cloned by each log that relies on the journal, to count them.
    logs: Arc<()>,
    /// Each keeps a file open, and needs a sync before a stop. Further logs sync by themselves.
    max_logs: u64,
}

impl SyncJournal {
    /// Completes the segments from the files of earlier runs. A file stays for as long as a queue of it cannot be completed.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        options: &StoreOptions,
        manifest: Arc<Manifest>,
        migration: Arc<Migration>,
    ) -> io::Result<Self> {
        let (data, mut files) = (options.data.clone(), Files::default());
        for name in FileName::list(&*disk, &data)? {
            let mut redone = redo::redo(&*disk, &data, name, Scope::All)?;
            // A dropped queue has left the manifest.
            for (_, queue) in redone.missing.extract_if(|uid, name| manifest.get(name, *uid).is_none()) {
                tracing::info!(queue, "discarding the journal's records of a queue that does not exist here");
            }
            files.add(name, None, redone.missing.into_keys().chain(redone.failed.into_keys()).map(|uid| (uid, None)).collect());
        }
        let (high, low) = Uuid::new_v4().as_u64_pair();
        // The top bit keeps the search for the tag from stopping at every zero.
        let (tag, file_len) = ((high ^ low) | (1 << 63), (options.segment_bytes / 4).clamp(512 << 10, 32 << 20));
        let files = Arc::new(Mutex::new(files));
        let mut upkeep = Upkeep::new(Arc::clone(&disk), data.clone(), manifest, migration, Arc::clone(&files), tag, file_len);
        upkeep.close();
        let (upkeep, max_logs) = (Mutex::new(upkeep), (getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 4).min(1024));
        Ok(Self { disk, data, tag, file_len, files, upkeep, adopting: Mutex::default(), logs: Arc::default(), max_logs })
    }

    /// Whether one more log may rely on the journal.
    pub(crate) fn admits_log(&self) -> bool {
        Arc::strong_count(&self.logs) as u64 <= self.max_logs
    }

    /// Counts a log that relies on the journal, until the result is dropped.
    pub(crate) fn count_log(&self) -> Arc<()> {
        Arc::clone(&self.logs)
    }

    pub(crate) fn new_round(&self) -> SyncRound {
        SyncRound::new(self.tag, self.round_len())
    }

    /// Whether a round could be committed now.
    pub(crate) fn has_room(&self) -> bool {
        self.files.lock().find_room(self.round_len() as u64, self.file_len).is_some()
    }

    /// Makes a round durable. Returns `None` if it could not, and otherwise whether it began a file.
    pub(crate) fn commit(&self, round: &mut SyncRound) -> Option<bool> {
        let (bytes, holders) = round.finish();
        let slot = self.files.lock().take_room(bytes.len() as u64, self.file_len, holders)?;
        match write_all_at(&*slot.file, &mut [IoSlice::new(bytes)], slot.offset).and_then(|()| slot.file.sync_data()) {
            Ok(()) => Some(slot.offset == 0),
            Err(error) => {
                let path = slot.name.path(&self.data);
                tracing::warn!(path = %path.display(), %error, "cannot write the journal: each queue syncs its own log");
                self.files.lock().abandon(slot.name);
                None
            }
        }
    }

    /// Fails if the directory is gone although it is needed. Only meaningful before the first queue is open.
    pub(crate) fn check_present(&self) -> io::Result<()> {
        redo::check_present(&*self.disk, &self.data)
    }

    /// Writes the records of a queue to its segments and syncs them. The queue must not be writable meanwhile.
    pub(crate) fn redo(&self, uid: Uuid, queue: &str) -> io::Result<()> {
        let adopting = self.adopting.lock();
        // A volume that was mounted after the start brings its own files.
        for name in FileName::list(&*self.disk, &self.data)? {
            if name.tag != self.tag && !self.files.lock().contains(name) {
                match redo::queues(&*self.disk, &self.data, name) {
                    // It was deleted after it was listed.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    queues => {
                        let holders = queues?.into_iter().map(|uid| (uid, None)).collect();
                        self.files.lock().add(name, None, holders);
                    }
                }
            }
        }
        drop(adopting);
        let held = self.files.lock().held_by(uid);
        for name in held {
            match redo::redo(&*self.disk, &self.data, name, Scope::Queue(uid, queue)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                redone => redone?.failed.remove(&uid).map_or(Ok(()), Err)?,
            }
        }
        Ok(())
    }

    /// The segments of a queue are durable, or deleted, and it is not being written.
    pub(crate) fn release(&self, uid: Uuid) {
        self.files.lock().release_queue(uid);
    }

    /// Frees the files that are full, and creates those that are missing. Blocks.
    pub(crate) fn prepare(&self) {
        self.upkeep.lock().prepare();
    }

    /// Syncs all segments that have records, and deletes the files once they have been idle for long. Blocks.
    pub(crate) fn sweep(&self) {
        self.upkeep.lock().sweep();
    }

    /// Deletes the files that no queue needs. Blocks.
    pub(crate) fn close(&self) {
        self.upkeep.lock().close();
    }

    fn round_len(&self) -> usize {
        usize::try_from(self.file_len / 4).unwrap_or(usize::MAX).min(record::MAX_LEN)
    }
}
