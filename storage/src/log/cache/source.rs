//! Where the bytes of a segment come from when they are read: straight from its file, or through the windows that all readers share.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::buffers::Buffer;
use super::open_files::FileKey;
use super::read_cache::ReadCache;
use crate::disk::DiskFile;
use crate::log::format::compressed;

/// Files are read in pieces that begin at a multiple of it. Bytes.
pub(crate) const WINDOW: u64 = 1 << 20;

/// A longer stretch that lies in several windows is read by itself, not put together from them. Bytes.
const PUT_TOGETHER: usize = 64 << 10;

/// A longer stretch of a window that is not in memory is read by itself. Bytes.
const BY_ITSELF: usize = 256 << 10;

/// What a disk that cannot read a window is asked for one by one. Bytes.
const PAGE: usize = 4096;

/// The window number under which a segment header is cached.
const HEAD: u64 = u64::MAX;

/// Enough for the header of a block with a few short topics. Bytes.
const FIRST_HEADER_GUESS: usize = 256;

/// A stretch of one segment file, up to an end.
#[derive(Debug)]
pub(crate) struct Source<'a> {
    file: Arc<dyn DiskFile>,
    end: u64,
    cache: Option<(&'a ReadCache, FileKey)>,
    last: Option<(u64, Bytes)>,
    unreadable_until: u64,
    /// How many bytes to read for the next block header. Headers of one log tend to have the same length.
    pub(crate) header_guess: usize,
}

impl<'a> Source<'a> {
    /// Reads for itself.
    pub(crate) fn plain(file: Arc<dyn DiskFile>, end: u64) -> Self {
        Self { file, end, cache: None, last: None, unreadable_until: 0, header_guess: FIRST_HEADER_GUESS }
    }

    /// Reads through the shared windows. What lies below `end` must not change any more.
    pub(crate) fn cached(file: Arc<dyn DiskFile>, end: u64, windows: &'a ReadCache, key: FileKey) -> Self {
        Self { file, end, cache: Some((windows, key)), last: None, unreadable_until: 0, header_guess: FIRST_HEADER_GUESS }
    }

    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// The end of the last range that the disk failed to read, or 0.
    pub(crate) fn unreadable_until(&self) -> u64 {
        self.unreadable_until
    }

    /// `len` bytes from `offset` on; fewer if the source or the file ends before.
    pub(crate) fn fetch(&mut self, offset: u64, len: usize) -> io::Result<Bytes> {
        let len = len.min(usize::try_from(self.end.saturating_sub(offset)).unwrap_or(usize::MAX));
        let within = usize::try_from(offset % WINDOW).unwrap_or(0);
        let size = WINDOW as usize;
        if within + len <= size && !(len >= BY_ITSELF && self.peek(offset / WINDOW, within + len).is_none()) {
            let window = self.window(offset / WINDOW, within + len)?;
            return Ok(window.slice(within.min(window.len())..(within + len).min(window.len())));
        }
        if len > PUT_TOGETHER {
            return self.read_alone(offset, len);
        }
        let front = self.window(offset / WINDOW, size)?;
        let mut whole = BytesMut::with_capacity(len);
        whole.extend_from_slice(front.get(within..).unwrap_or_default());
        if whole.len() == size - within {
            let missing = len - whole.len();
            let back = self.window(offset / WINDOW + 1, missing)?;
            whole.extend_from_slice(back.get(..missing).unwrap_or(&back));
        }
        Ok(whole.freeze())
    }

    /// Like `fetch`, but reads only the requested bytes if they are not in memory.
    pub(crate) fn glance(&mut self, offset: u64, len: usize) -> io::Result<Bytes> {
        let len = len.min(usize::try_from(self.end.saturating_sub(offset)).unwrap_or(usize::MAX));
        if self.is_cached(offset, len) { self.fetch(offset, len) } else { self.read_alone(offset, len) }
    }

    /// The first `len` bytes of the file. They are cached by themselves, because the reader of every partition needs the header.
    pub(crate) fn head(&mut self, len: usize) -> io::Result<Bytes> {
        let Some((cache, key)) = self.cache else { return self.glance(0, len) };
        let head = cache.get(key, HEAD, len, || Source::plain(Arc::clone(&self.file), self.end).glance(0, len))?;
        Ok(head.slice(..len.min(head.len())))
    }

    /// Whether the windows that hold these bytes are in memory.
    pub(crate) fn is_cached(&self, offset: u64, len: usize) -> bool {
        let (number, size) = (offset / WINDOW, WINDOW as usize);
        let until = (offset % WINDOW) as usize + len;
        self.peek(number, until.min(size)).is_some() && (until <= size || self.peek(number + 1, until - size).is_some())
    }

    /// Asks the kernel to read ahead from `offset` to the end of the next window.
    pub(crate) fn prefetch(&self, offset: u64) {
        let window_end = (offset / WINDOW + 1) * WINDOW;
        self.file.prefetch(offset..self.end.min(window_end + WINDOW));
        self.was_read(offset, self.end.min(window_end).saturating_sub(offset) as usize);
    }

    /// Reads a stretch past the windows. What the disk cannot read is missing at its end.
    pub(crate) fn read_alone(&mut self, offset: u64, len: usize) -> io::Result<Bytes> {
        match read_into(&*self.file, offset, self.buffer(len)) {
            Err(error) if is_unreadable(&error) => {
                self.unreadable_until = self.unreadable_until.max(offset + len as u64);
                Ok(Bytes::new())
            }
            read => {
                let bytes = read?;
                self.cache.inspect(|(windows, _)| windows.count_read(bytes.len()));
                self.was_read(offset, bytes.len());
                Ok(bytes)
            }
        }
    }

    /// Decompresses a body into a pooled buffer. Returns `None` if it is damaged.
    pub(crate) fn decompress(&self, frame: &[u8], original_len: u32) -> Option<Bytes> {
        let mut buffer = self.buffer(original_len as usize);
        compressed::decompress(frame, buffer.as_mut()).then(|| Bytes::from_owner(buffer))
    }

    /// The window of that number, if it and its first `wanted` bytes are in memory.
    fn peek(&self, number: u64, wanted: usize) -> Option<Bytes> {
        let own = self.last.as_ref().filter(|(n, _)| *n == number).map(|(_, window)| window.clone());
        let found = own.or_else(|| self.cache.and_then(|(windows, key)| windows.peek(key, number)));
        found.filter(|window| window.len() >= wanted)
    }

    /// The window of that number, with at least its first `wanted` bytes if they are there.
    fn window(&mut self, number: u64, wanted: usize) -> io::Result<Bytes> {
        if let Some((n, window)) = &self.last
            && *n == number
            && window.len() >= wanted
        {
            return Ok(window.clone());
        }
        let window = match self.cache {
            Some((windows, key)) => windows.get(key, number, wanted, || self.read_window(number))?,
            None => self.read_window(number)?,
        };
        self.last = Some((number, window.clone()));
        Ok(window)
    }

    fn buffer(&self, len: usize) -> Buffer {
        self.cache.map_or_else(|| Buffer::new(len), |(windows, _)| windows.buffer(len))
    }

    fn read_window(&mut self, number: u64) -> io::Result<Bytes> {
        let begin = number.saturating_mul(WINDOW);
        let len = self.end.saturating_sub(begin).min(WINDOW);
        let len = usize::try_from(len).unwrap_or(0);
        match read_into(&*self.file, begin, self.buffer(len)) {
            Err(error) if is_unreadable(&error) => Ok(read_what_can_be_read(&*self.file, begin, len, &mut self.unreadable_until)),
            read => read.inspect(|window| self.was_read(begin, window.len())),
        }
    }

    fn was_read(&self, offset: u64, len: usize) {
        self.cache.inspect(|(windows, _)| windows.was_read(&self.file, offset..offset + len as u64));
    }
}

/// Fills the buffer; what is read is less if the file ends before.
fn read_into(file: &dyn DiskFile, offset: u64, mut buffer: Buffer) -> io::Result<Bytes> {
    let mut read = 0;
    while let Some(rest) = buffer.as_mut().get_mut(read..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + read as u64) {
            Ok(0) => break,
            Ok(n) => read += n,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    buffer.truncate(read);
    Ok(Bytes::from_owner(buffer))
}

/// Does the disk say that it cannot read these bytes, rather than that it cannot read at all at the moment?
fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

/// A window in which some pages cannot be read: zeros stand for them, so that what lies in the others is not lost with them.
fn read_what_can_be_read(file: &dyn DiskFile, begin: u64, len: usize, unreadable_until: &mut u64) -> Bytes {
    let mut window = BytesMut::zeroed(len);
    for (n, page) in window.chunks_mut(PAGE).enumerate() {
        if let Ok(read) = read_into(file, begin + (n * PAGE) as u64, Buffer::new(page.len()))
            && let Some(place) = page.get_mut(..read.len())
        {
            place.copy_from_slice(&read);
        } else {
            *unreadable_until = (*unreadable_until).max(begin + (n * PAGE + page.len()) as u64);
        }
    }
    window.freeze()
}
