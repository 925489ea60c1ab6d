//! A connection's socket, shared by hyper and the task that watches for a client that has left or stalled.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use hqueue_protocol::tls::Stream;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

/// Since when the peer has not accepted any of a response.
pub(super) type Blocked = Arc<Mutex<Option<Instant>>>;

#[derive(Clone, Debug)]
pub(super) struct Socket {
    inner: Arc<Mutex<Inner>>,
    blocked: Blocked,
    /// The most bytes per read. hyper sizes its buffer by the reads that it gets.
    read_bytes: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Inner {
    stream: Stream,
    /// Read by [`Socket::poll_closed`], and not yet by hyper.
    peeked: Option<u8>,
}

impl Socket {
    pub(super) fn new(stream: Stream, blocked: Blocked, read_bytes: Arc<AtomicUsize>) -> Self {
        Self { inner: Arc::new(Mutex::new(Inner { stream, peeked: None })), blocked, read_bytes }
    }

    /// Ready once the peer has closed its side without sending anything more. Only the task that runs hyper may call this.
    pub(super) fn poll_closed(&self, cx: &mut Context<'_>) -> Poll<()> {
        let (mut inner, mut byte) = (self.inner.lock(), [0]);
        if inner.peeked.is_none() {
            let mut buffer = ReadBuf::new(&mut byte);
            let result = ready!(Pin::new(&mut inner.stream).poll_read(cx, &mut buffer));
            inner.peeked = buffer.filled().first().copied();
            if result.is_err() || inner.peeked.is_none() {
                return Poll::Ready(());
            }
            // hyper may be waiting for that byte.
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    fn note_write<T>(&self, result: Poll<T>) -> Poll<T> {
        let mut blocked = self.blocked.lock();
        *blocked = result.is_pending().then(|| blocked.unwrap_or_else(Instant::now));
        result
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (mut inner, limit) = (self.inner.lock(), self.read_bytes.load(Relaxed));
        if let Some(byte) = inner.peeked.take_if(|_| out.remaining() > 0) {
            out.put_slice(&[byte]);
            return Poll::Ready(Ok(()));
        }
        if out.remaining() <= limit {
            return Pin::new(&mut inner.stream).poll_read(cx, out);
        }
        let mut part = ReadBuf::new(out.initialize_unfilled_to(limit));
        ready!(Pin::new(&mut inner.stream).poll_read(cx, &mut part))?;
        let read = part.filled().len();
        out.advance(read);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.note_write(Pin::new(&mut self.inner.lock().stream).poll_write(cx, bytes))
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.note_write(Pin::new(&mut self.inner.lock().stream).poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner.lock().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner.lock().stream).poll_shutdown(cx)
    }
}
