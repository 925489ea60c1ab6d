//! The threads that compress blocks for all queues. They start on first use.

use std::num::NonZero;
use std::sync::{Arc, OnceLock, mpsc};

use bytes::Bytes;
use hqueue_budget::{Budget, Reservation, Tenant};

use crate::log::format::compressed::compress;
use crate::log::thread_pool::ThreadPool;

#[derive(Debug)]
pub(crate) struct CompressorThreads {
    threads: usize,
    /// Without a pool, blocks are stored uncompressed.
    pool: OnceLock<Option<ThreadPool>>,
}

/// The threads, and the budget in which their buffers are counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compressor<'a> {
    pub(crate) threads: &'a CompressorThreads,
    pub(crate) budget: &'a Budget,
}

/// A compressed body, which is counted until it has been written.
struct Frame {
    bytes: Vec<u8>,
    _memory: Reservation,
}

impl AsRef<[u8]> for Frame {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A body that is being compressed. Dropping it cancels the work and frees the input, so rejected puts cannot pile up.
#[derive(Debug)]
pub(crate) struct Compressing {
    _parts: Arc<[Bytes]>,
    frame: mpsc::Receiver<Bytes>,
}

impl Compressing {
    /// Blocks until the frame is ready. Returns `None` if the body should be stored as it is.
    pub(crate) fn wait(self) -> Option<Bytes> {
        self.frame.recv().ok()
    }
}

impl CompressorThreads {
    pub(super) fn new(max_threads: usize) -> Self {
        Self { threads: std::thread::available_parallelism().map_or(1, NonZero::get).min(max_threads), pool: OnceLock::new() }
    }

    fn pool(&self) -> Option<&ThreadPool> {
        let start = || {
            let started = ThreadPool::start("hqueue-zstd", self.threads);
            started.inspect_err(|error| tracing::warn!(%error, "cannot start threads, so messages are stored uncompressed")).ok()
        };
        self.pool.get_or_init(start).as_ref()
    }

    pub(super) fn stop(&self) {
        if let Some(pool) = self.pool.get_or_init(|| None) {
            pool.stop();
        }
    }
}

impl Compressor<'_> {
    pub(crate) fn start(self, parts: Arc<[Bytes]>) -> Compressing {
        let input = Arc::downgrade(&parts);
        let (done, frame) = mpsc::sync_channel(1);
        let budget = self.budget.clone();
        if let Some(pool) = self.threads.pool() {
            pool.submit(move || {
                if let Some(frame) = input.upgrade().and_then(|parts| compress_within(&budget, &parts)) {
                    let _ = done.send(frame);
                }
            });
        }
        Compressing { _parts: parts, frame }
    }
}

/// Never waits for memory, because the frames that hold it may be waiting for this one.
fn compress_within(budget: &Budget, parts: &[Bytes]) -> Option<Bytes> {
    // Several parts are joined first, and the frame can be nearly as large as they are.
    let copies = if parts.len() > 1 { 2 } else { 1 };
    let mut memory = budget.count(Tenant::BROKER, copies * parts.iter().map(Bytes::len).sum::<usize>());
    let bytes = compress(parts)?;
    memory.set(bytes.len());
    Some(Bytes::from_owner(Frame { bytes, _memory: memory }))
}

#[cfg(test)]
mod tests {
    use hqueue_budget::Share;

    use super::*;

    #[test]
    fn a_frame_is_counted_until_it_is_dropped() {
        let budget = Budget::new(1, Share::All);
        let frame = compress_within(&budget, &[vec![7; 100_000].into()]).unwrap();
        assert_eq!(budget.used(), frame.len());
        drop(frame);
        assert_eq!(budget.used(), 0);
    }
}
