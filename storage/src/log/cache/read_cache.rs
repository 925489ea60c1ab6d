//! What the readers of all queues share, within one memory bound: block directories, windows (aligned pieces of segment files, for
//! blocks too small to read one by one), blocks that are read repeatedly, and free buffers.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::buffers::{Buffer, Buffers};
use super::directory::Directory;
use super::open_files::FileKey;
use super::read_behind::ReadBehind;
use super::read_history::ReadHistory;
use crate::disk::DiskFile;
use crate::log::counters::Counters;
use crate::tails::percent_of;

const MAX_FREE_BUFFER_BYTES: usize = 8 << 20;
/// A cache that is scaled down keeps two windows, or each small block would be a read of a whole window.
const MIN_WINDOW_BYTES: usize = 2 << 20;
const BUILD_LOCKS: usize = 16;
/// Blocks are cached among the windows, under their offset with this bit set.
const BLOCK_KEY: u64 = 1 << 63;
/// The memory of a cache entry apart from its data.
const ENTRY_BYTES: usize = 192;

#[derive(Debug)]
pub(crate) struct ReadCache {
    /// For directories and windows. Directories save more I/O per byte, so they may take half and windows get what is left.
    limit_bytes: usize,
    /// The part of what is left that windows may take.
    window_percent: AtomicU8,
    counters: Arc<Counters>,
    buffers: Arc<Buffers>,
    behind: ReadBehind,
    history: Mutex<ReadHistory>,
    windows: Mutex<Lru<Bytes>>,
    directories: Mutex<Lru<Arc<Directory>>>,
    building: [Mutex<()>; BUILD_LOCKS],
}

impl ReadCache {
    pub(crate) fn new(limit_bytes: usize, counters: Arc<Counters>) -> Self {
        let buffer_bytes = (limit_bytes / 4).min(MAX_FREE_BUFFER_BYTES);
        Self {
            limit_bytes: limit_bytes - buffer_bytes,
            window_percent: AtomicU8::new(100),
            counters,
            buffers: Arc::new(Buffers::new(buffer_bytes)),
            behind: ReadBehind::default(),
            history: Mutex::new(ReadHistory::new()),
            windows: Mutex::new(Lru::new()),
            directories: Mutex::new(Lru::new()),
            building: Default::default(),
        }
    }

    /// Returns a window from memory if it has at least `wanted` bytes (the last one of a log grows), else from `read`.
    pub(crate) fn get(
        &self,
        file: FileKey,
        number: u64,
        wanted: usize,
        read: impl FnOnce() -> io::Result<Bytes>,
    ) -> io::Result<Bytes> {
        if let Some(window) = self.peek(file, number).filter(|window| window.len() >= wanted) {
            return Ok(window);
        }
        let window = read()?;
        self.counters.read(window.len());
        // Pooled buffers come in powers of two.
        self.windows.lock().insert((file, number), window.clone(), window.len().next_power_of_two());
        self.evict();
        Ok(window)
    }

    /// The verified contents of a block, if they are cached.
    pub(crate) fn block(&self, file: FileKey, offset: u64) -> Option<Bytes> {
        self.peek(file, BLOCK_KEY | offset)
    }

    /// Caches a block that was just read and verified, unless this was its first read. `bytes` must not be part of a window.
    pub(crate) fn offer_block(&self, file: FileKey, offset: u64, bytes: &Bytes) {
        let memory = Buffers::capacity_for(bytes.len()) + ENTRY_BYTES;
        if memory <= self.limit_bytes / 4 * 3 && self.history.lock().is_repeat((file, offset)) {
            self.windows.lock().insert((file, BLOCK_KEY | offset), bytes.clone(), memory);
            self.evict();
        }
    }

    /// Memory to read into.
    pub(super) fn buffer(&self, len: usize) -> Buffer {
        Buffers::take(&self.buffers, len)
    }

    /// These bytes of a file were read from the disk, or from what the system keeps of it.
    pub(crate) fn was_read(&self, file: &Arc<dyn DiskFile>, bytes: Range<u64>) {
        self.behind.note(file, bytes);
    }

    /// Counts a read past the windows.
    pub(crate) fn count_read(&self, bytes: usize) {
        self.counters.read(bytes);
    }

    /// The window as far as it is in memory.
    pub(crate) fn peek(&self, file: FileKey, number: u64) -> Option<Bytes> {
        self.windows.lock().get((file, number))
    }

    pub(crate) fn directory(&self, file: FileKey, number: u64) -> Option<Arc<Directory>> {
        self.directories.lock().get((file, number))
    }

    /// Held while a directory is built, so that readers that reach a window together scan it once.
    pub(crate) fn lock_build(&self, file: FileKey, number: u64) -> Option<MutexGuard<'_, ()>> {
        self.building.get((file.log ^ file.epoch ^ number) as usize % BUILD_LOCKS).map(Mutex::lock)
    }

    pub(crate) fn keep_directory(&self, file: FileKey, number: u64, directory: &Arc<Directory>) {
        self.directories.lock().insert((file, number), Arc::clone(directory), directory.memory());
        self.evict();
    }

    pub(crate) fn directory_limit(&self) -> usize {
        self.limit_bytes / 2
    }

    pub(crate) fn scale(&self, percent: u8) {
        self.window_percent.store(percent, Relaxed);
        self.evict();
    }

    fn evict(&self) {
        let directory_bytes = self.directories.lock().shrink_to(self.directory_limit());
        let left = self.limit_bytes - directory_bytes;
        self.windows.lock().shrink_to(percent_of(left, self.window_percent.load(Relaxed)).max(left.min(MIN_WINDOW_BYTES)));
    }
}

/// A file and the number of a window in it.
type Key = (FileKey, u64);

#[derive(Debug)]
struct Lru<V> {
    entries: HashMap<Key, Entry<V>>,
    by_use: BTreeMap<u64, Key>,
    bytes: usize,
    uses: u64,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    bytes: usize,
    used: u64,
}

impl<V: Clone> Lru<V> {
    fn new() -> Self {
        Self { entries: HashMap::new(), by_use: BTreeMap::new(), bytes: 0, uses: 0 }
    }

    fn get(&mut self, key: Key) -> Option<V> {
        let entry = self.entries.get_mut(&key)?;
        self.uses += 1;
        self.by_use.remove(&std::mem::replace(&mut entry.used, self.uses));
        self.by_use.insert(self.uses, key);
        Some(entry.value.clone())
    }

    fn insert(&mut self, key: Key, value: V, bytes: usize) {
        self.uses += 1;
        self.bytes += bytes;
        self.by_use.insert(self.uses, key);
        if let Some(old) = self.entries.insert(key, Entry { value, bytes, used: self.uses }) {
            self.by_use.remove(&old.used);
            self.bytes -= old.bytes;
        }
    }

    /// Returns the remaining size.
    fn shrink_to(&mut self, limit: usize) -> usize {
        while self.bytes > limit
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.bytes -= self.entries.remove(&oldest).map_or(0, |entry| entry.bytes);
        }
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: FileKey = FileKey { log: 1, epoch: 1 };

    fn windows() -> ReadCache {
        ReadCache::new(1200, Arc::new(Counters::default()))
    }

    fn len_of(windows: &ReadCache, number: u64, wanted: usize, read: usize) -> usize {
        windows.get(FILE, number, wanted, || Ok(Bytes::from(vec![0; read]))).unwrap().len()
    }

    #[test]
    fn a_window_is_read_once_and_again_when_more_of_it_is_wanted() {
        let windows = windows();
        assert_eq!(len_of(&windows, 0, 100, 100), 100);
        assert_eq!(len_of(&windows, 0, 100, 999), 100);
        assert_eq!(len_of(&windows, 0, 101, 200), 200);
        assert_eq!(windows.windows.lock().bytes, 256);
    }

    #[test]
    fn the_windows_used_last_stay_within_the_limit() {
        let windows = windows();
        for number in 0..4 {
            len_of(&windows, number, 256, 256);
            len_of(&windows, 0, 256, 256);
        }
        assert_eq!(windows.windows.lock().bytes, 768);
        assert_eq!(len_of(&windows, 0, 1, 1), 256);
        assert_eq!(len_of(&windows, 1, 1, 1), 1);
    }

    #[test]
    fn directories_and_windows_share_the_limit() {
        let cache = ReadCache::new(40_000, Arc::default());
        for number in 0..200 {
            len_of(&cache, number, 1024, 1024);
            cache.keep_directory(FILE, number, &Arc::new(Directory::build(None, 0, Vec::new())));
            assert!(cache.windows.lock().bytes + cache.directories.lock().bytes <= 30_000);
        }
        assert!(cache.directory(FILE, 150).is_some() && cache.peek(FILE, 150).is_none(), "a directory outlives its window");
    }

    #[test]
    fn scaling_evicts_at_once_and_keeps_two_windows() {
        let cache = ReadCache::new(16 << 20, Arc::default());
        for (percent, windows) in [(100, 12), (40, 4), (0, 2), (100, 12)] {
            (0..20).for_each(|number| _ = len_of(&cache, number, 1, 1 << 20));
            cache.scale(percent);
            assert!(cache.windows.lock().bytes <= windows << 20);
            (0..20).for_each(|number| _ = len_of(&cache, number, 1, 1 << 20));
            assert_eq!(cache.windows.lock().bytes, windows << 20);
        }
    }

    #[test]
    fn a_failed_read_leaves_nothing_behind() {
        let windows = windows();
        assert!(windows.get(FILE, 0, 1, || Err(io::ErrorKind::Other.into())).is_err());
        assert_eq!(len_of(&windows, 0, 1, 10), 10);
    }
}
