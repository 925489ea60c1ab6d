//! Creates, frees and deletes journal files. No put waits for this.

use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::files::{Files, Holders};
use super::name::FileName;
use crate::disk::{AlignedBuffer, Disk, DiskFile, create_dir_durably, write_all_at};
use crate::log::layout::folder::{journal_dir, queues_dir};
use crate::log::layout::manifest::{Manifest, Marker};
use crate::log::layout::migration::Migration;

/// One file is written while the segments of the other are synced.
const WORKING_FILES: usize = 2;
/// Including those that failed queues hold.
const MAX_FILES: usize = 8;
/// The files are deleted after this many sweeps without a record.
const IDLE_SWEEPS: u32 = 30;
/// Free space, in files, below which the journal gives its space back. It takes twice as much to create a file.
const LOW_SPACE: u64 = 4;

#[derive(Debug)]
pub(super) struct Upkeep {
    disk: Arc<dyn Disk>,
    data: PathBuf,
    manifest: Arc<Manifest>,
    migration: Arc<Migration>,
    files: Arc<Mutex<Files>>,
    next: FileName,
    file_len: u64,
    idle_sweeps: u32,
    /// Cleared by a failure until the next sweep.
    may_create: bool,
}

impl Upkeep {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        data: PathBuf,
        manifest: Arc<Manifest>,
        migration: Arc<Migration>,
        files: Arc<Mutex<Files>>,
        tag: u64,
        file_len: u64,
    ) -> Self {
        Self {
            disk,
            data,
            manifest,
            migration,
            files,
            next: FileName { tag, number: 0 },
            file_len,
            idle_sweeps: 0,
            may_create: true,
        }
    }

    pub(super) fn prepare(&mut self) {
        self.idle_sweeps = 0;
        self.free_files();
        if !self.migration.is_finished() {
            return;
        }
        let is_short = |files: &Files| files.writable() < WORKING_FILES && files.count() < MAX_FILES;
        while self.may_create && is_short(&self.files.lock()) && self.has_space(2 * LOW_SPACE) {
            if let Err(error) = self.create() {
                let path = journal_dir(&self.data);
                tracing::warn!(path = %path.display(), %error, "cannot write the journal: each queue syncs its own log");
                self.may_create = false;
            }
        }
    }

    pub(super) fn sweep(&mut self) {
        self.may_create = true;
        if self.files.lock().count() == 0 {
            return;
        }
        self.idle_sweeps = if self.files.lock().end_current() { 0 } else { self.idle_sweeps.saturating_add(1) };
        self.free_files();
    }

    pub(super) fn close(&mut self) {
        self.files.lock().abandon_all();
        self.delete_unneeded();
    }

    fn free_files(&self) {
        if self.idle_sweeps >= IDLE_SWEEPS || !self.has_space(LOW_SPACE) {
            self.files.lock().abandon_all();
        }
        let ended = self.files.lock().begin_sync();
        for (name, mut holders) in ended {
            holders.retain(|_, log| log.as_ref().and_then(Weak::upgrade).is_some_and(|log| log.sync_segment()));
            self.files.lock().end_sync(name, &holders);
        }
        self.delete_unneeded();
    }

    fn has_space(&self, files: u64) -> bool {
        self.disk.free_bytes(&queues_dir(&self.data)).is_ok_and(|free| free >= files * self.file_len)
    }

    fn create(&mut self) -> io::Result<()> {
        let (disk, dir, name) = (&*self.disk, journal_dir(&self.data), self.next);
        self.next.number += 1;
        // Known from here on, so that the remains of a failure are deleted.
        self.files.lock().add(name, None, Holders::new());
        create_dir_durably(disk, &dir)?;
        self.manifest.mark(&[Marker::Journal])?;
        let path = name.path(&self.data);
        let buffered = disk.create(&path)?;
        let file = match disk.open_direct(&path).and_then(|file| self.fill(file)) {
            Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::InvalidInput) => self.fill(buffered),
            file => file,
        }?;
        disk.sync_dir(&dir)?;
        self.files.lock().add(name, Some(file), Holders::new());
        Ok(())
    }

    /// Overwriting allocated blocks needs no commit of the file system's own journal.
    fn fill(&self, file: Arc<dyn DiskFile>) -> io::Result<Arc<dyn DiskFile>> {
        const STEP: usize = 256 << 10;
        let mut zeros = AlignedBuffer::new(STEP);
        zeros.push(&vec![0; STEP]);
        for offset in (0..self.file_len).step_by(STEP) {
            write_all_at(&*file, &mut [IoSlice::new(zeros.padded())], offset)?;
        }
        file.sync_data().map(|()| file)
    }

    fn delete_unneeded(&self) {
        let (disk, dir) = (&*self.disk, journal_dir(&self.data));
        let unneeded = self.files.lock().unneeded();
        let deleted = unneeded.into_iter().try_for_each(|name| {
            match disk.remove_file(&name.path(&self.data)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => self.files.lock().remove(name),
            }
            Ok(())
        });
        if let Err(error) = deleted.and_then(|()| self.remove_if_empty(&dir)) {
            tracing::warn!(path = %dir.display(), %error, "cannot delete an unused file; the next start retries");
        }
    }

    /// Only an empty directory proves that no file is left. A missing one may be on a volume that is not mounted.
    /// Until the migration is finished, the format version may require the directory.
    fn remove_if_empty(&self, dir: &Path) -> io::Result<()> {
        let disk = &*self.disk;
        if !self.migration.is_finished() || !disk.exists(dir)? || !FileName::list(disk, &self.data)?.is_empty() {
            return Ok(());
        }
        disk.sync_dir(dir)?;
        self.manifest.unmark(Marker::Journal)?;
        disk.remove_dir_all(dir)
    }
}
