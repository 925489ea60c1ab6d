//! An immutable file of changes in key order. Numbers are big-endian.
//!
//! ```text
//! file    blocks: length of the changes (4), CRC32C of the run's id, the block's offset and the changes (4), changes
//! index   for each block: its length (4), then its first and last key, each after its length (1); finally a CRC32C (4)
//! ```

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::{Buf, BufMut, Bytes};
use uuid::Uuid;

use super::key_filter::KeyFilter;
use crate::data_format::invalid;
use crate::delayed::{Change, HASHED_ROWS, Value};
use crate::disk::{Disk, DiskFile, read_exact_at, write_all_at};
use crate::log::cache::open_files::FileKey;
use crate::log::cache::read_cache::ReadCache;
use crate::log::layout::table_kind::TableKind;

pub(super) const EXTENSION: &str = ".run";
const HEADER_BYTES: usize = 8;
const BLOCK_BYTES: usize = 32 << 10;
/// A lookup by a hash uses one row of the block that it reads, so such blocks have the size of a page.
const HASHED_BLOCK_BYTES: usize = 4 << 10;
/// From this size on, a block ends where the partition or the kind of row changes, so that a list does not read message bodies.
const MIN_BLOCK_BYTES: usize = 512;
/// The partition and the kind of a row.
const SECTION_BYTES: usize = 3;
/// Stands for the log in the cache key of a run.
pub(crate) const NO_LOG: u64 = u64::MAX;
/// A large run is synced in steps, so that other syncs never wait for all of it.
const SYNC_BYTES: u64 = 4 << 20;

/// What the journal records about a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RunInfo {
    /// Random, so that an index entry never matches another file.
    pub(super) id: u64,
    pub(super) bytes: u64,
    /// The size of its deletions and of the rows in older runs that they delete.
    pub(super) garbage: u64,
}

impl RunInfo {
    pub(super) fn path(&self, dir: &Path) -> PathBuf {
        dir.join(format!("{:016x}{EXTENSION}", self.id))
    }

    pub(super) fn id_of(file_name: &str) -> Option<u64> {
        u64::from_str_radix(file_name.strip_suffix(EXTENSION)?, 16).ok()
    }

    /// Fails if the file is missing or has another length.
    pub(super) fn open_file(&self, disk: &dyn Disk, dir: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.path(dir);
        if !disk.exists(&path)? {
            return Err(invalid(format!("{} is missing, and should have {} bytes", path.display(), self.bytes)));
        }
        let file = disk.open_read_only(&path)?;
        if file.len()? != self.bytes {
            return Err(invalid(format!("{} should have {} bytes", path.display(), self.bytes)));
        }
        Ok(file)
    }
}

#[derive(Debug)]
struct Block {
    offset: u64,
    first: Bytes,
    last: Bytes,
    /// Built by the first lookup that reads the block.
    filter: OnceLock<Box<KeyFilter>>,
}

#[derive(Debug)]
pub(super) struct Run {
    info: RunInfo,
    path: PathBuf,
    index: Bytes,
    blocks: Vec<Block>,
}

impl Run {
    /// Writes a durable run, or leaves no file.
    pub(super) fn write(
        disk: &dyn Disk,
        dir: &Path,
        kind: TableKind,
        changes: impl Iterator<Item = io::Result<Change>>,
    ) -> io::Result<Self> {
        let mut info = RunInfo { id: Uuid::new_v4().as_u64_pair().1, bytes: 0, garbage: 0 };
        let path = info.path(dir);
        let written =
            write_blocks(&*disk.create(&path)?, &mut info, kind, changes).and_then(|index| disk.sync_dir(dir).map(|()| index));
        Self::from_entries(info, &path, written.inspect_err(|_| drop(disk.remove_file(&path)))?)
    }

    /// Without a valid `index`, reads and checks the whole file.
    pub(super) fn open(disk: &dyn Disk, dir: &Path, info: RunInfo, index: Option<Bytes>) -> io::Result<Self> {
        let path = info.path(dir);
        let file = info.open_file(disk, dir)?;
        if let Some(run) = index.and_then(|index| Self::from_index(info, &path, index)) {
            return Ok(run);
        }
        let (mut entries, mut offset) = (Vec::new(), 0);
        while offset < info.bytes {
            let changes = Change::decode_all(read_block(&*file, &path, info, offset)?);
            offset += add_entry(&mut entries, &changes.ok_or_else(|| damaged(&path, offset))?);
        }
        Self::from_entries(info, &path, entries)
    }

    /// The intact blocks of a run, for reading only. `report` receives each offset at which damage begins.
    pub(super) fn intact_part(disk: &dyn Disk, dir: &Path, info: RunInfo, mut report: impl FnMut(u64)) -> io::Result<Self> {
        let file = info.open_file(disk, dir)?;
        let mut run = Self { info, path: info.path(dir), index: Bytes::new(), blocks: Vec::new() };
        let mut offset = 0;
        while offset < info.bytes {
            if let Some((block, end)) = run.intact_block(&*file, offset)? {
                run.blocks.push(block);
                offset = end;
            } else {
                report(offset);
                offset = run.find_block(&*file, offset + 1)?;
            }
        }
        Ok(run)
    }

    /// The block at `offset` and its end, unless it is damaged.
    fn intact_block(&self, file: &dyn DiskFile, offset: u64) -> io::Result<Option<(Block, u64)>> {
        let body = match read_block(file, &self.path, self.info, offset) {
            Err(error) if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => return Ok(None),
            body => body?,
        };
        let end = offset + (HEADER_BYTES + body.len()) as u64;
        let changes = Change::decode_all(body).unwrap_or_default();
        let Some((first, last)) = changes.first().zip(changes.last()) else { return Ok(None) };
        // Copied, because a key shares the memory of its whole block.
        let key = |change: &Change| Bytes::copy_from_slice(&change.key);
        Ok(Some((Block { offset, first: key(first), last: key(last), filter: OnceLock::new() }, end)))
    }

    /// The offset of the next intact block, or the end of the file.
    fn find_block(&self, file: &dyn DiskFile, from: u64) -> io::Result<u64> {
        for start in (from..self.info.bytes).step_by(BLOCK_BYTES) {
            // The windows overlap by more than a header and a key.
            let mut window = vec![0; (self.info.bytes - start).min((BLOCK_BYTES + MIN_BLOCK_BYTES) as u64) as usize];
            read_exact_at(file, &mut window, start)?;
            for at in (0..BLOCK_BYTES).filter(|at| window.get(*at..).is_some_and(may_be_block)) {
                if self.intact_block(file, start + at as u64)?.is_some() {
                    return Ok(start + at as u64);
                }
            }
        }
        Ok(self.info.bytes)
    }

    pub(super) const fn info(&self) -> RunInfo {
        self.info
    }

    pub(super) const fn index(&self) -> &Bytes {
        &self.index
    }

    pub(super) fn has_large_rows(&self) -> bool {
        let ends = self.blocks.iter().skip(1).map(|block| block.offset).chain([self.info.bytes]);
        self.blocks.iter().zip(ends).any(|(block, end)| end - block.offset > 2 * BLOCK_BYTES as u64)
    }

    /// Reads one block at a time, and keeps no file open.
    pub(super) fn scan<'a>(
        &'a self,
        disk: &'a dyn Disk,
        cache: Option<&'a ReadCache>,
        keys: &'a Range<Bytes>,
    ) -> impl Iterator<Item = io::Result<Change>> + 'a {
        let blocks = self.blocks.iter().skip(self.blocks.partition_point(|block| block.last < keys.start));
        blocks.take_while(|block| block.first < keys.end).flat_map(move |block| {
            let mut body = Some(self.load(disk, cache, block.offset).map(|body| Change::skip_below(&body, &keys.start)));
            std::iter::from_fn(move || match body.take()? {
                Ok(rest) if rest.is_empty() => None,
                Ok(mut rest) => {
                    let Some(change) = Change::decode(&mut rest) else { return Some(Err(damaged(&self.path, block.offset))) };
                    body = Some(Ok(rest));
                    (change.key < keys.end).then_some(Ok(change))
                }
                Err(error) => Some(Err(error)),
            })
        })
    }

    /// Fills in the changes that this run has for the keys that have none yet. Random blocks would only displace others from the cache.
    pub(super) fn look_up(&self, disk: &dyn Disk, rows: &mut [(Bytes, Option<Value>)]) -> io::Result<()> {
        let mut file = None;
        // Sorted keys often share a block.
        let mut previous: Option<(u64, Bytes)> = None;
        for (key, value) in rows.iter_mut().filter(|(_, value)| value.is_none()) {
            let block = self.blocks.get(self.blocks.partition_point(|block| block.last < *key));
            let Some(block) = block.filter(|block| block.first <= *key) else { continue };
            if block.filter.get().is_some_and(|filter| !filter.may_contain(key)) {
                continue;
            }
            let open = match file.take() {
                Some(open) => open,
                None => disk.open_read_only(&self.path)?,
            };
            let open = file.insert(open);
            let body = match previous.take() {
                Some((offset, body)) if offset == block.offset => body,
                _ => read_block(&**open, &self.path, self.info, block.offset)?,
            };
            if block.filter.get().is_none() {
                let filter = KeyFilter::of_block(&body).ok_or_else(|| damaged(&self.path, block.offset))?;
                block.filter.get_or_init(|| Box::new(filter));
            }
            let change = Change::decode(&mut Change::skip_below(&body, key)).ok_or_else(|| damaged(&self.path, block.offset))?;
            *value = (change.key == *key).then_some(change.value);
            previous = Some((block.offset, body));
        }
        Ok(())
    }

    fn load(&self, disk: &dyn Disk, cache: Option<&ReadCache>, offset: u64) -> io::Result<Bytes> {
        let key = FileKey { log: NO_LOG, epoch: self.info.id };
        if let Some(body) = cache.and_then(|cache| cache.block(key, offset)) {
            return Ok(body);
        }
        let body = read_block(&*disk.open_read_only(&self.path)?, &self.path, self.info, offset)?;
        if let Some(cache) = cache {
            cache.offer_block(key, offset, &body);
        }
        Ok(body)
    }

    fn from_entries(info: RunInfo, path: &Path, mut entries: Vec<u8>) -> io::Result<Self> {
        entries.put_u32(checksum(info, info.bytes, &entries));
        Self::from_index(info, path, entries.into()).ok_or_else(|| invalid(format!("{} cannot be indexed", path.display())))
    }

    fn from_index(info: RunInfo, path: &Path, index: Bytes) -> Option<Self> {
        let (entries, crc) = index.split_last_chunk()?;
        if u32::from_be_bytes(*crc) != checksum(info, info.bytes, entries) {
            return None;
        }
        let key = |entries: &mut Bytes| {
            let len = usize::from(entries.try_get_u8().ok()?);
            (len <= entries.len()).then(|| entries.split_to(len))
        };
        let (mut entries, mut blocks, mut offset) = (index.slice_ref(entries), Vec::new(), 0);
        while let Ok(len) = entries.try_get_u32() {
            blocks.push(Block { offset, first: key(&mut entries)?, last: key(&mut entries)?, filter: OnceLock::new() });
            offset += u64::from(len);
        }
        Some(Self { info, path: path.to_owned(), index, blocks })
    }
}

/// Returns the index entries.
fn write_blocks(
    file: &dyn DiskFile,
    info: &mut RunInfo,
    kind: TableKind,
    changes: impl Iterator<Item = io::Result<Change>>,
) -> io::Result<Vec<u8>> {
    let (mut entries, mut block, mut body, mut synced) = (Vec::new(), Vec::new(), Vec::new(), 0);
    let mut changes = changes.peekable();
    while let Some(change) = changes.next().transpose()? {
        if let Value::Deleted { freed } = change.value {
            info.garbage += u64::from(freed) + change.encoded_len() as u64;
        }
        change.encode(&mut body);
        let is_hashed =
            kind == TableKind::Delayed && change.key.get(SECTION_BYTES - 1).is_some_and(|row| HASHED_ROWS.contains(row));
        let limit = if is_hashed { HASHED_BLOCK_BYTES } else { BLOCK_BYTES };
        let joins = |next: &Change| {
            body.len() + next.encoded_len() <= limit
                && (body.len() < MIN_BLOCK_BYTES || next.key.get(..SECTION_BYTES) == change.key.get(..SECTION_BYTES))
        };
        let is_open = matches!(changes.peek(), Some(Ok(next)) if joins(next));
        block.push(change);
        if is_open {
            continue;
        }
        let header =
            [u32::try_from(body.len()).map_err(io::Error::other)?, checksum(*info, info.bytes, &body)].map(u32::to_be_bytes);
        write_all_at(file, &mut [IoSlice::new(header.as_flattened()), IoSlice::new(&body)], info.bytes)?;
        info.bytes += add_entry(&mut entries, &block);
        block.clear();
        body.clear();
        if info.bytes - synced >= SYNC_BYTES {
            file.sync_data()?;
            synced = info.bytes;
        }
    }
    file.sync_data().map(|()| entries)
}

fn read_block(file: &dyn DiskFile, path: &Path, info: RunInfo, offset: u64) -> io::Result<Bytes> {
    let mut header = [[0; 4]; 2];
    read_exact_at(file, header.as_flattened_mut(), offset)?;
    let ([len, crc], start) = (header.map(u32::from_be_bytes), offset + HEADER_BYTES as u64);
    if start + u64::from(len) > info.bytes || len as usize > crate::journal::MAX_BATCH_BYTES {
        return Err(damaged(path, offset));
    }
    let mut body = vec![0; len as usize];
    read_exact_at(file, &mut body, start)?;
    if crc != checksum(info, offset, &body) {
        return Err(damaged(path, offset));
    }
    Ok(body.into())
}

/// Spares a search the checksum at nearly every offset. Only a block with a single change exceeds [`BLOCK_BYTES`].
fn may_be_block(mut bytes: &[u8]) -> bool {
    let Some((key, first_len)) = bytes.get(HEADER_BYTES..).and_then(Change::peek) else { return false };
    key.len() >= SECTION_BYTES && (first_len..=first_len.max(BLOCK_BYTES)).contains(&(bytes.get_u32() as usize))
}

fn damaged(path: &Path, offset: u64) -> io::Error {
    invalid(format!("{} is damaged at byte {offset}", path.display()))
}

/// Adds a block to an index, and returns the block's length.
fn add_entry(entries: &mut Vec<u8>, block: &[Change]) -> u64 {
    let len = HEADER_BYTES + block.iter().map(Change::encoded_len).sum::<usize>();
    entries.put_u32(u32::try_from(len).unwrap_or(u32::MAX));
    for Change { key, .. } in block.first().into_iter().chain(block.last()) {
        entries.put_u8(u8::try_from(key.len()).unwrap_or(u8::MAX));
        entries.put_slice(key);
    }
    len as u64
}

fn checksum(info: RunInfo, offset: u64, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c([info.id, offset].map(u64::to_be_bytes).as_flattened()), bytes)
}
