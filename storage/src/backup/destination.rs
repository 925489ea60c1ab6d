//! Writes a backup to an empty directory.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::list::is_inside;
use super::snapshot::Part;
use crate::data_format::{FORMAT_FILE, invalid};
use crate::disk::{Disk, DiskFile, create_dir_durably, write_all_at, write_file_atomically};

/// The parts come from the network, so their paths and their order are checked.
#[derive(Debug)]
pub struct Destination {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    files_left: usize,
    unfinished: Option<Unfinished>,
    unsynced_dirs: BTreeSet<PathBuf>,
}

#[derive(Debug)]
struct Unfinished {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    len: u64,
}

impl Destination {
    /// `files` is the number of files in the snapshot.
    pub fn create(disk: Arc<dyn Disk>, root: &Path, files: usize) -> io::Result<Self> {
        create_dir_durably(&*disk, root)?;
        Ok(Self { disk, root: root.to_owned(), files_left: files, unfinished: None, unsynced_dirs: BTreeSet::new() })
    }

    /// Whether the whole backup is durable.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.files_left == 0
    }

    /// Blocks. After an error, the backup cannot be continued.
    pub fn write(&mut self, part: &Part) -> io::Result<()> {
        let (relative, path) = (Path::new(&part.path), self.root.join(&part.path));
        let is_next = self.unfinished.as_ref().map_or(part.offset == 0, |open| open.path == path && open.len == part.offset);
        if !is_inside(relative) || !is_next || self.is_complete() {
            return Err(invalid(format!("unexpected part of {:?} at byte {}", part.path, part.offset)));
        }
        if self.files_left == 1 {
            self.sync_dirs()?;
            return write_file_atomically(&*self.disk, &path, &part.data).map(|()| self.files_left = 0);
        }
        let file = match self.unfinished.take() {
            Some(open) => open.file,
            None => {
                self.unsynced_dirs.extend(relative.ancestors().skip(1).map(|dir| self.root.join(dir)));
                self.disk.create_dir_all(path.parent().unwrap_or(&self.root))?;
                // If a whole file was skipped, this fails for the second `format`.
                self.disk.create(&path)?
            }
        };
        write_all_at(&*file, &mut [IoSlice::new(&part.data)], part.offset)?;
        if part.end() < part.file_len {
            file.start_writeback(part.offset..part.end());
            self.unfinished = Some(Unfinished { path, file, len: part.end() });
            return Ok(());
        }
        file.sync_data()?;
        file.let_go(0..part.end());
        self.files_left -= 1;
        // No other file may survive a power cut without the one that marks the backup as incomplete.
        if part.path == FORMAT_FILE { self.sync_dirs() } else { Ok(()) }
    }

    fn sync_dirs(&mut self) -> io::Result<()> {
        std::mem::take(&mut self.unsynced_dirs).iter().try_for_each(|dir| self.disk.sync_dir(dir))
    }
}
