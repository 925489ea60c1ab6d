//! The bounded buffer between a worker's `MessageScanner` and the `MessageSender`s.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use hqueue_delivery::{Chunk, Missing, Position};
use hqueue_storage::store::StoreError;

use crate::partition::{Fill, MessageScanner, MissingCounts};

/// Chunks that the scanner may be ahead of the sender. Each is at most one full batch.
const CAPACITY: usize = 1;
/// A scan returns what it has after this many store reads, so that a rare topic does not hold up a connection.
const MAX_READS: usize = 64;

/// The result of one scan.
#[derive(Debug)]
pub struct Scan {
    pub chunk: Chunk,
    /// It needed the disk or a remote store.
    was_cold: bool,
}

impl Scan {
    pub async fn run(scanner: &mut MessageScanner, messages: u32, bytes: usize) -> Result<Self, StoreError> {
        let mut fill = scanner.fill(messages, bytes)?;
        let was_cold = fill == Fill::Cold;
        if was_cold {
            // Filling a batch of rare messages would repeat the survey, for an endpoint that may not even take the first.
            let enough = if scanner.is_surveyed() { 1 } else { messages };
            fill = Box::pin(scanner.fill_within(enough, bytes, MAX_READS)).await?;
        }
        let slices = scanner.take(messages, bytes)?;
        let is_drained = scanner.is_hand_empty();
        let id = match slices.last() {
            Some(slice) if !is_drained => slice.last,
            _ => scanner.scanned_to().predecessor(),
        };
        let end = Position { id, number: scanner.number() };
        let MissingCounts { expired, damaged, truncated, expired_to } = scanner.take_missing();
        let missing = Missing { holes: scanner.take_holes(), expired, damaged, truncated, expired_to, may_be_hidden: false };
        let at_end = is_drained && fill == Fill::End;
        let chunk = Chunk { slices, end, is_filtered: scanner.is_filtered(), missing, at_end };
        Ok(Self { chunk, was_cold })
    }

    pub fn bytes(&self) -> usize {
        self.chunk.bytes()
    }
}

/// A scanner and the channel that it fills.
///
/// Every chunk of a backlog passes through the channel. The scanner has no permanent task: if the backlog is on disk, a short-lived task
/// runs it while a call is in flight, and otherwise the sender does. Only a scan that reaches the end of the partition while the sender
/// waits for it is handed over directly.
#[derive(Debug)]
pub struct ScanBuffer {
    scanner: tokio::sync::Mutex<MessageScanner>,
    input: async_channel::Sender<Result<Scan, StoreError>>,
    output: async_channel::Receiver<Result<Scan, StoreError>>,
    /// Bytes in the channel and in the scanner.
    bytes: AtomicUsize,
    /// A scan has missed the tail cache since the scanner last caught up.
    has_backlog: AtomicBool,
}

impl ScanBuffer {
    pub fn new(scanner: MessageScanner) -> Self {
        let (input, output) = async_channel::bounded(CAPACITY);
        Self { scanner: scanner.into(), input, output, bytes: 0.into(), has_backlog: false.into() }
    }

    /// Scans one chunk into the buffer. Returns false if the buffer was already full.
    pub async fn fill(&self, messages: u32, bytes: usize) -> bool {
        let mut scanner = self.scanner.lock().await;
        if self.input.is_full() {
            return false;
        }
        let scan = self.scan(&mut scanner, messages, bytes).await;
        self.push(scan)
    }

    /// Takes the chunk in the buffer, or else scans the next one. Only one reader may call this at a time.
    pub async fn next(&self, messages: u32, bytes: usize) -> Result<Scan, StoreError> {
        let mut scanner = self.scanner.lock().await;
        let mut scan = loop {
            if let Ok(buffered) = self.output.try_recv() {
                break buffered?;
            }
            let scan = self.scan(&mut scanner, messages, bytes).await?;
            if scan.chunk.at_end {
                return Ok(scan);
            }
            self.push(Ok(scan));
        };
        self.bytes.fetch_sub(scan.bytes(), Relaxed);
        // More may have been committed since it was scanned.
        scan.chunk.at_end = false;
        Ok(scan)
    }

    /// Requires the scanner's lock, and room in the channel.
    fn push(&self, scan: Result<Scan, StoreError>) -> bool {
        self.bytes.fetch_add(scan.as_ref().map_or(0, Scan::bytes), Relaxed);
        self.input.try_send(scan).is_ok()
    }

    async fn scan(&self, scanner: &mut MessageScanner, messages: u32, bytes: usize) -> Result<Scan, StoreError> {
        let held = scanner.buffered_bytes();
        let scan = Scan::run(scanner, messages, bytes).await;
        self.bytes.fetch_add(scanner.buffered_bytes().wrapping_sub(held), Relaxed);
        let has_backlog = scan.as_ref().is_ok_and(|scan| !scan.chunk.at_end && (scan.was_cold || self.has_backlog.load(Relaxed)));
        self.has_backlog.store(has_backlog, Relaxed);
        scan
    }

    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Whether the next chunk would probably have to wait for the store.
    pub fn should_prefetch(&self, messages: u32, bytes: usize) -> bool {
        self.has_backlog.load(Relaxed)
            && !self.input.is_full()
            && self.scanner.try_lock().is_ok_and(|scanner| !scanner.holds(messages, bytes))
    }
}
