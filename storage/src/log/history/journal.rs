//! A file with one block of rows for each append. It is not continued after a restart or a failed write, so only its end can be torn.

use std::io::{self, IoSlice};
use std::sync::Arc;

use super::file::{HEADER_BYTES, HistoryDir, HistoryFile};
use crate::delayed::Change;
use crate::disk::{read_exact_at, write_all_at};

pub(super) const EXTENSION: &str = ".journal";

#[derive(Clone, Debug)]
pub(super) struct Journal {
    pub(super) file: Arc<HistoryFile>,
    pub(super) bytes: u64,
}

impl Journal {
    pub(super) fn create(dir: &Arc<HistoryDir>) -> io::Result<Self> {
        let file = dir.new_file(EXTENSION)?;
        dir.disk.create(&file.path)?;
        dir.disk.sync_dir(&dir.path).inspect_err(|_| file.retire())?;
        Ok(Self { file, bytes: 0 })
    }

    /// Returns the journal and its intact rows.
    pub(super) fn read(file: Arc<HistoryFile>) -> io::Result<(Self, Vec<Change>)> {
        let mut rows = Vec::new();
        let Some(open) = file.open()? else { return Ok((Self { file, bytes: 0 }, rows)) };
        let bytes = open.len()?;
        let mut offset = 0;
        let mut len = [0; size_of::<u32>()];
        // No block is empty, but a power cut can leave zeros.
        while read_exact_at(&*open, &mut len, offset).is_ok() && u32::from_be_bytes(len) > 0 {
            let end = offset + HEADER_BYTES + u64::from(u32::from_be_bytes(len));
            match file.read_block(&*open, &(offset..end.min(bytes))).and_then(Change::decode_all) {
                Some(changes) => rows.extend(changes),
                None if end < bytes => file.note_damage(offset),
                None => break,
            }
            offset = end;
        }
        Ok((Self { file, bytes }, rows))
    }

    /// Writes and syncs encoded rows.
    pub(super) fn append(&mut self, dir: &HistoryDir, rows: &[u8]) -> io::Result<()> {
        let mut block = Vec::new();
        self.file.encode_block(self.bytes, rows, &mut block);
        let open = dir.disk.open(&self.file.path)?;
        write_all_at(&*open, &mut [IoSlice::new(&block)], self.bytes)?;
        open.sync_data()?;
        self.bytes += block.len() as u64;
        Ok(())
    }
}
