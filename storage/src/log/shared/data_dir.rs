//! The files of a data directory that belong to no single queue.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::drain_room::DrainRoom;
use super::expendable::ExpendableSpace;
use crate::disk::{Disk, Reserve, is_no_space};
use crate::log::format::header::{MAX_LEN, PAGE};
use crate::log::index::Index;
use crate::log::layout::folder;
use crate::log::layout::manifest::Manifest;
use crate::log::layout::migration::Migration;
use crate::log::options::StoreOptions;
use crate::log::shared_sync::journal::SyncJournal;
use crate::store::StoreError;

#[derive(Debug)]
pub(crate) struct DataDir {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) journal: Arc<SyncJournal>,
    pub(crate) index: Index,
    pub(crate) manifest: Arc<Manifest>,
    pub(crate) migration: Arc<Migration>,
    /// Space for the header of a new segment, so that a queue can be emptied on a full disk.
    pub(crate) reserve: Reserve,
    pub(crate) drain_room: DrainRoom,
    pub(crate) expendable: ExpendableSpace,
}

impl DataDir {
    pub(super) fn open(disk: Arc<dyn Disk>, options: &StoreOptions) -> io::Result<Self> {
        let index = Index::open(Arc::clone(&disk), &options.data, options.index_cache_bytes)?;
        let manifest = Arc::new(Manifest::load(Arc::clone(&disk), &options.data)?);
        manifest.seed(index.queues())?;
        if let Err(error) = manifest.remove_orphans() {
            tracing::debug!(%error, "unused files stay in the manifest until the next start");
        }
        let migration = Arc::new(Migration::start(Arc::clone(&disk), &options.data, Arc::clone(&manifest))?);
        let journal = Arc::new(SyncJournal::open(Arc::clone(&disk), options, Arc::clone(&manifest), Arc::clone(&migration))?);
        let reserve_bytes = (options.segment_bytes / 64).clamp(4 * PAGE, MAX_LEN);
        let reserve = Reserve::new(Arc::clone(&disk), folder::reserve_path(&options.data), reserve_bytes);
        Ok(Self {
            disk,
            journal,
            index,
            manifest,
            migration,
            reserve,
            drain_room: DrainRoom::default(),
            expendable: ExpendableSpace::default(),
        })
    }

    /// Deletes some history on the volume of `dir`. Returns false if there is none.
    pub(crate) fn make_room(&self, dir: &Path) -> bool {
        self.expendable.release(&*self.disk, dir)
    }

    /// Classifies an error of the file system.
    pub(crate) fn error(&self, what: &'static str, path: &Path, error: &io::Error) -> StoreError {
        if is_no_space(error) {
            let free_bytes = self.disk.free_bytes(path.parent().unwrap_or(path)).unwrap_or(0);
            return StoreError::NoSpace { path: path.to_owned(), free_bytes };
        }
        if error.kind() == io::ErrorKind::InvalidData {
            return StoreError::Damaged { path: path.to_owned(), reason: error.to_string() };
        }
        StoreError::Io { what, path: path.to_owned(), reason: error.to_string() }
    }
}
