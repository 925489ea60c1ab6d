//! Reuses the files of removed segments. Overwriting a file is faster than growing one, and works on a full disk.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::DiskFile;
use crate::log::layout::folder;
use crate::log::layout::segment::Segment;
use crate::log::state::LogState;
use crate::log::state::health::Failure;

const MAX_SPARES: usize = 2;

#[derive(Debug)]
pub(crate) struct Recycler {
    log: Arc<LogState>,
    spares: Vec<Spare>,
    keeps_spares: bool,
    /// Removed segments that a reader still holds.
    retired: Vec<Arc<Segment>>,
}

/// A file under a name that recovery ignores.
#[derive(Debug)]
pub(super) struct Spare {
    pub(super) path: PathBuf,
    pub(super) len: u64,
}

impl Recycler {
    pub(super) fn new(log: Arc<LogState>, paths: &[PathBuf]) -> Self {
        let len = |path: &Path| log.shared.data.disk.open_read_only(path).and_then(|file| file.len()).unwrap_or(0);
        let spares = paths.iter().take(MAX_SPARES).map(|path| Spare { path: path.clone(), len: len(path) }).collect();
        let recycler = Self { log, spares, keeps_spares: true, retired: Vec::new() };
        paths.iter().skip(MAX_SPARES).for_each(|path| recycler.delete(path));
        recycler
    }

    pub(super) fn has_spares(&self) -> bool {
        !self.spares.is_empty()
    }

    pub(crate) fn has_retired(&self) -> bool {
        !self.retired.is_empty()
    }

    /// The size of the spare and retired files.
    pub(crate) fn bytes(&self) -> u64 {
        self.spares.iter().map(|spare| spare.len).chain(self.retired.iter().map(|segment| segment.file_len())).sum()
    }

    /// Opens a spare file, or creates one, for the segment `epoch`.
    pub(super) fn take(&mut self, epoch: u64) -> Result<(Arc<dyn DiskFile>, Spare), Failure> {
        while let Some(spare) = self.spares.pop() {
            match self.log.shared.data.disk.open(&spare.path).and_then(|file| Ok((file.len()?, file))) {
                Ok((len, file)) => return Ok((file, Spare { len, ..spare })),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => {
                    let failure = self.log.rejected("open", &spare.path, &error);
                    self.spares.push(spare);
                    return Err(failure);
                }
            }
        }
        let path = folder::spare_path(&self.log.dir, epoch);
        let file = self.log.shared.data.disk.create(&path).map_err(|error| self.log.rejected("create", &path, &error))?;
        Ok((file, Spare { path, len: 0 }))
    }

    /// Takes back a file that did not become a segment. One that cannot be deleted stays a spare, or its name would block every retry.
    pub(super) fn put_back(&mut self, spare: Spare) {
        if spare.len > 0 || self.log.shared.data.disk.remove_file(&spare.path).is_err() {
            self.spares.push(spare);
        }
    }

    pub(super) fn retire(&mut self, segments: Vec<Arc<Segment>>) {
        self.retired.extend(segments);
        self.reclaim();
    }

    /// Keeps or deletes the files of the retired segments that no reader holds.
    pub(crate) fn reclaim(&mut self) {
        if self.has_retired() {
            self.release_if_disk_is_low();
        }
        for mut segment in std::mem::take(&mut self.retired) {
            if Arc::get_mut(&mut segment).is_none() {
                self.retired.push(segment);
                continue;
            }
            let shared = &self.log.shared;
            shared.caches.files.forget(self.log.file_key(segment.epoch));
            let is_large = segment.end().saturating_mul(2) >= shared.options.segment_bytes;
            let path = folder::spare_path(&self.log.dir, segment.epoch);
            if is_large
                && self.keeps_spares
                && self.spares.len() < MAX_SPARES
                && shared.data.disk.rename(&segment.path, &path).is_ok()
            {
                self.spares.push(Spare { path, len: segment.file_len() });
            } else {
                self.delete(&segment.path);
            }
        }
    }

    /// Other queues and the metadata cannot use a spare, so a disk that is nearly full gets the space back.
    pub(crate) fn release_if_disk_is_low(&mut self) {
        let shared = &self.log.shared;
        if shared.data.disk.free_bytes(&self.log.dir).is_ok_and(|free| free < shared.options.segment_bytes) {
            self.keep_spares(false);
        }
    }

    /// Spares only waste space in an idle queue. Turning this off deletes them.
    pub(crate) fn keep_spares(&mut self, keep: bool) {
        self.keeps_spares = keep;
        if !keep {
            std::mem::take(&mut self.spares).iter().for_each(|spare| self.delete(&spare.path));
        }
    }

    fn delete(&self, path: &Path) {
        if let Err(error) = self.log.shared.data.disk.remove_file(path) {
            tracing::warn!(path = %path.display(), %error, "cannot delete an unused file; the next start retries");
        }
    }
}
