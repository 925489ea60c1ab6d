//! Writes a [`Run`] in one pass, with one block of each height in memory.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::file::{HistoryDir, HistoryFile};
use super::row::NewestMessages;
use super::run::{EXTENSION, Footer, Run, encode_child};
use crate::delayed::Change;
use crate::disk::{DiskFile, write_all_at};

/// A run has this name until it is durable, so that a crash leaves nothing that looks like damage.
pub(super) const UNFINISHED: &str = ".unfinished";
/// A scan uses only a few rows of each block that it reads. At this size the index takes about 1% of a run.
const BLOCK_BYTES: usize = 8 << 10;
/// From this size on, a leaf ends where the partition or the kind of row changes. The index then shows that a run has nothing about a
/// message from another time.
const MIN_LEAF_BYTES: usize = 512;
/// The partition and the kind of a row.
const SECTION_BYTES: usize = 3;
/// Large enough that the cost of a system call does not matter.
const WRITE_BYTES: usize = 128 << 10;
/// A large run is synced in steps, so that other syncs never wait for all of it.
const SYNC_BYTES: u64 = 4 << 20;

/// Writes a durable run, or leaves no file. Returns `None` if there are no rows. `check` can end it before each write.
/// The rows after `present_ms` do not count for the run's age.
pub(super) fn write_run(
    dir: &Arc<HistoryDir>,
    rows: impl Iterator<Item = io::Result<Change>>,
    present_ms: i64,
    check: &dyn Fn() -> io::Result<()>,
) -> io::Result<Option<Run>> {
    let file = dir.new_file(EXTENSION)?;
    let unfinished = dir.new_file(UNFINISHED)?;
    unfinished.retire();
    let open = dir.disk.create(&unfinished.path)?;
    let mut writer = RunWriter { file: &file, open, check, blocks: Vec::new(), unwritten: Vec::new(), written: 0, synced: 0 };
    let mut summary = NewestMessages::default();
    for row in rows {
        let row = row?;
        summary.add(&row);
        writer.add(0, &row, &row.key)?;
    }
    let Some((partition, newest_ms)) = summary.newest() else { return Ok(None) };
    let (root, height) = writer.finish_tree()?;
    let footer = Footer { root, height, newest: (partition, newest_ms.min(present_ms)) };
    writer.push_block(&summary.encode())?;
    let bytes = writer.push_block(&footer.encode())?.end;
    writer.write()?;
    writer.open.sync_data()?;
    dir.disk.rename(&unfinished.path, &file.path)?;
    dir.disk.sync_dir(&dir.path).inspect_err(|_| file.retire())?;
    Ok(Some(Run::new(file, bytes, footer)))
}

#[derive(Default)]
struct OpenBlock {
    body: Vec<u8>,
    first: Vec<u8>,
    last: Vec<u8>,
}

impl OpenBlock {
    fn ends_before(&self, next: &Change, is_leaf: bool) -> bool {
        let is_full = !self.body.is_empty() && self.body.len() + next.encoded_len() > BLOCK_BYTES;
        let is_new_section = self.last.get(..SECTION_BYTES) != next.key.get(..SECTION_BYTES);
        is_full || (is_leaf && is_new_section && self.body.len() >= MIN_LEAF_BYTES)
    }

    fn add(&mut self, change: &Change, first: &[u8]) {
        if self.body.is_empty() {
            self.body.reserve(BLOCK_BYTES);
            self.first = first.to_vec();
        }
        self.last.clear();
        self.last.extend_from_slice(&change.key);
        change.encode(&mut self.body);
    }
}

struct RunWriter<'a> {
    file: &'a HistoryFile,
    open: Arc<dyn DiskFile>,
    check: &'a dyn Fn() -> io::Result<()>,
    /// By height.
    blocks: Vec<OpenBlock>,
    unwritten: Vec<u8>,
    written: u64,
    synced: u64,
}

impl RunWriter<'_> {
    /// `first` is the lowest key that the change stands for.
    fn add(&mut self, height: usize, change: &Change, first: &[u8]) -> io::Result<()> {
        match self.blocks.get(height) {
            Some(block) if block.ends_before(change, height == 0) => self.end_block(height)?,
            Some(_) => {}
            None => self.blocks.push(OpenBlock::default()),
        }
        if let Some(block) = self.blocks.get_mut(height) {
            block.add(change, first);
        }
        Ok(())
    }

    fn end_block(&mut self, height: usize) -> io::Result<()> {
        let block = self.blocks.get_mut(height).map(std::mem::take).unwrap_or_default();
        let place = self.push_block(&block.body)?;
        self.add(height + 1, &encode_child(&place, &block.first, Bytes::from(block.last)), &block.first)
    }

    /// Returns the place and the height of the root.
    fn finish_tree(&mut self) -> io::Result<(Range<u64>, u8)> {
        let mut height: u8 = 0;
        while usize::from(height) + 1 < self.blocks.len() {
            self.end_block(height.into())?;
            height += 1;
        }
        let root = self.blocks.pop().unwrap_or_default();
        Ok((self.push_block(&root.body)?, height))
    }

    fn push_block(&mut self, body: &[u8]) -> io::Result<Range<u64>> {
        if self.unwritten.len() + body.len() > WRITE_BYTES {
            self.write()?;
        }
        let start = self.written + self.unwritten.len() as u64;
        self.file.encode_block(start, body, &mut self.unwritten);
        Ok(start..self.written + self.unwritten.len() as u64)
    }

    fn write(&mut self) -> io::Result<()> {
        (self.check)()?;
        write_all_at(&*self.open, &mut [IoSlice::new(&self.unwritten)], self.written)?;
        self.written += self.unwritten.len() as u64;
        self.unwritten.clear();
        if self.written - self.synced >= SYNC_BYTES {
            self.open.sync_data()?;
            self.synced = self.written;
        }
        Ok(())
    }
}
