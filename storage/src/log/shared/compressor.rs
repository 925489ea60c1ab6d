//! The threads that compress blocks for all queues. They start on first use.

use std::num::NonZero;
use std::sync::{Arc, OnceLock, mpsc};

use bytes::Bytes;

use crate::log::format::compressed::compress;
use crate::log::thread_pool::ThreadPool;

#[derive(Debug)]
pub(crate) struct Compressor {
    threads: usize,
    /// Without a pool, blocks are stored uncompressed.
    pool: OnceLock<Option<ThreadPool>>,
}

/// A body that is being compressed. Dropping it cancels the work and frees the input, so rejected puts cannot pile up.
#[derive(Debug)]
pub(crate) struct Compressing {
    _parts: Arc<[Bytes]>,
    frame: mpsc::Receiver<Vec<u8>>,
}

impl Compressing {
    /// Blocks until the frame is ready. Returns `None` if the body should be stored as it is.
    pub(crate) fn wait(self) -> Option<Vec<u8>> {
        self.frame.recv().ok()
    }
}

impl Compressor {
    pub(super) fn new(max_threads: usize) -> Self {
        Self { threads: std::thread::available_parallelism().map_or(1, NonZero::get).min(max_threads), pool: OnceLock::new() }
    }

    pub(crate) fn start(&self, parts: Arc<[Bytes]>) -> Compressing {
        let (input, (done, frame)) = (Arc::downgrade(&parts), mpsc::sync_channel(1));
        let start_pool = || {
            let started = ThreadPool::start("hqueue-zstd", self.threads);
            started.inspect_err(|error| tracing::warn!(%error, "cannot start threads, so messages are stored uncompressed")).ok()
        };
        if let Some(pool) = self.pool.get_or_init(start_pool) {
            pool.submit(move || {
                if let Some(frame) = input.upgrade().and_then(|parts| compress(&parts)) {
                    let _ = done.send(frame);
                }
            });
        }
        Compressing { _parts: parts, frame }
    }

    pub(super) fn stop(&self) {
        if let Some(pool) = self.pool.get_or_init(|| None) {
            pool.stop();
        }
    }
}
