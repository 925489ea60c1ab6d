//! An immutable file of rows in key order. Its index is a tree of blocks in the file, so an open run takes almost no memory.
//!
//! ```text
//! leaf       rows
//! branch     for each child, a change whose key is its last key, and whose value is its start (8), end (8) and first key
//! summary    the newest message of each partition; it lies between the root and the footer
//! footer     start (8), end (8) and height (1) of the root, then partition (2) and timestamp (8) of the newest message
//! ```
//!
//! If that message was still in the future, the footer has the time of writing instead.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use bytes::{Buf, BufMut, Bytes};

use super::file::{HEADER_BYTES, HistoryFile};
use super::row::{HaveGone, NewestMessages, value_of};
use crate::delayed::Change;
use crate::disk::DiskFile;
use crate::log::cache::open_files::FileKey;
use crate::log::cache::read_cache::ReadCache;
use crate::log::delayed::NO_LOG;

pub(super) const EXTENSION: &str = ".run";
const FOOTER_BYTES: u64 = HEADER_BYTES + 27;

#[derive(Debug)]
pub(super) struct Footer {
    pub(super) root: Range<u64>,
    /// A leaf has the height 0.
    pub(super) height: u8,
    pub(super) newest: (i16, i64),
}

impl Footer {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64(self.root.start);
        out.put_u64(self.root.end);
        out.put_u8(self.height);
        out.put_i16(self.newest.0);
        out.put_i64(self.newest.1);
        out
    }

    fn decode(mut bytes: Bytes) -> Option<Self> {
        let root = bytes.try_get_u64().ok()?..bytes.try_get_u64().ok()?;
        let height = bytes.try_get_u8().ok()?;
        Some(Self { root, height, newest: (bytes.try_get_i16().ok()?, bytes.try_get_i64().ok()?) })
    }
}

pub(super) fn encode_child(place: &Range<u64>, first: &[u8], last: Bytes) -> Change {
    Change::put(last, [&place.start.to_be_bytes(), &place.end.to_be_bytes(), first].concat())
}

/// The child's place and its first key.
fn decode_child(change: &Change) -> Option<(Range<u64>, &[u8])> {
    let mut value = value_of(change);
    let place = value.try_get_u64().ok()?..value.try_get_u64().ok()?;
    Some((place, value))
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) file: Arc<HistoryFile>,
    pub(super) bytes: u64,
    pub(super) footer: Footer,
    /// Only the rows that are later than the footer's time are still needed.
    is_spent: AtomicBool,
}

/// Which rows of a run have expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expired {
    Unknown,
    /// All but those whose messages were in the future when the run was written.
    Past,
    All,
}

impl Run {
    pub(super) const fn new(file: Arc<HistoryFile>, bytes: u64, footer: Footer) -> Self {
        Self { file, bytes, footer, is_spent: AtomicBool::new(false) }
    }

    /// Reads only the footer. Returns `None` if that is damaged.
    pub(super) fn open(file: &Arc<HistoryFile>) -> io::Result<Option<Self>> {
        let Some(open) = file.open()? else { return Ok(None) };
        let bytes = open.len()?;
        let place = bytes.saturating_sub(FOOTER_BYTES)..bytes;
        let Some(footer) = file.read_block(&*open, &place).and_then(Footer::decode) else {
            file.note_damage(place.start);
            return Ok(None);
        };
        Ok(Some(Self::new(Arc::clone(file), bytes, footer)))
    }

    pub(super) const fn newest_ms(&self) -> i64 {
        self.footer.newest.1
    }

    /// Reads the summary only after the newest message has gone. If the summary is damaged, that message decides alone.
    pub(super) fn expired(&self, have_gone: HaveGone<'_>) -> io::Result<Expired> {
        let (partition, message_ms) = self.footer.newest;
        if !have_gone(partition, message_ms) {
            return Ok(Expired::Unknown);
        }
        let place = self.footer.root.end..self.bytes - FOOTER_BYTES;
        let summary = self.file.open()?.and_then(|open| self.file.read_block(&*open, &place));
        let newest = NewestMessages::decode(&summary.unwrap_or_default());
        Ok(if newest.have_all_gone(have_gone) {
            Expired::All
        } else if newest.have_gone_until(message_ms, have_gone) {
            Expired::Past
        } else {
            Expired::Unknown
        })
    }

    pub(super) fn is_spent(&self) -> bool {
        self.is_spent.load(SeqCst)
    }

    pub(super) fn set_spent(&self) {
        self.is_spent.store(true, SeqCst);
    }

    /// Skips damaged blocks, and notes them in the file.
    pub(super) fn scan<'a>(&'a self, cache: Option<&'a ReadCache>, keys: &'a Range<Bytes>) -> RunScan<'a> {
        RunScan { run: self, cache, keys, open: None, unread: Some(self.footer.root.clone()), path: Vec::new() }
    }
}

pub(super) struct RunScan<'a> {
    run: &'a Run,
    cache: Option<&'a ReadCache>,
    keys: &'a Range<Bytes>,
    open: Option<Arc<dyn DiskFile>>,
    /// The block to descend into next.
    unread: Option<Range<u64>>,
    /// What is left of each block from the root to the current one.
    path: Vec<Bytes>,
}

impl RunScan<'_> {
    fn advance(&mut self) -> io::Result<Option<Change>> {
        loop {
            if let Some(place) = self.unread.take() {
                let body = self.load(&place)?;
                self.path.push(Change::skip_below(&body, &self.keys.start));
            }
            let Some(rest) = self.path.last_mut() else { return Ok(None) };
            let Some(change) = Change::decode(rest) else {
                self.path.pop();
                continue;
            };
            if self.path.len() > self.run.footer.height.into() {
                return Ok((change.key < self.keys.end).then_some(change));
            }
            match decode_child(&change) {
                Some((place, first)) if *first < self.keys.end => self.unread = Some(place),
                _ => return Ok(None),
            }
        }
    }

    /// A damaged block reads as an empty one. Leaves are not cached, because random lookups would only displace other blocks.
    fn load(&mut self, place: &Range<u64>) -> io::Result<Bytes> {
        let file = &self.run.file;
        let key = FileKey { log: NO_LOG, epoch: file.id };
        let cache = self.cache.filter(|_| self.path.len() < self.run.footer.height.into());
        if let Some(body) = cache.and_then(|cache| cache.block(key, place.start)) {
            return Ok(body);
        }
        if self.open.is_none() {
            self.open = file.open()?;
        }
        let Some(body) = self.open.as_ref().and_then(|open| file.read_block(&**open, place)) else {
            file.note_damage(place.start);
            return Ok(Bytes::new());
        };
        if let Some(cache) = cache {
            cache.offer_block(key, place.start, &body);
        }
        Ok(body)
    }
}

impl Iterator for RunScan<'_> {
    type Item = io::Result<Change>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.advance().transpose();
        // Only lookups use the cache. They visit every run, and so must not hold a file descriptor for each.
        if self.cache.is_some() {
            self.open = None;
        }
        if next.is_none() {
            self.path.clear();
        }
        next
    }
}
