//! Reports how fast a peer takes a large write.
//!
//! The kernel wakes a blocked writer only when a third of the socket's buffer is free, which can be over 1 MB. Until then, a slow reader
//! looks like one that has stopped. So a watched write is also retried on a timer, and succeeds as soon as there is any room.

use std::io::{self, ErrorKind, IoSlice, Write};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Counts the bytes that the sockets of some [`Stream`](super::Stream)s have accepted. Clones share the count.
#[derive(Clone, Debug, Default)]
pub struct WriteProgress(Arc<AtomicU64>);

impl WriteProgress {
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
pub(super) struct WatchedWrites {
    progress: WriteProgress,
    /// Set while a write is blocked.
    retry: Option<Pin<Box<Sleep>>>,
}

impl WatchedWrites {
    pub(super) const fn new(progress: WriteProgress) -> Self {
        Self { progress, retry: None }
    }

    pub(super) fn poll_write(
        &mut self,
        socket: &mut TcpStream,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut result = Pin::new(&mut *socket).poll_write_vectored(cx, slices);
        while result.is_pending() {
            ready!(self.retry.get_or_insert_with(|| Box::pin(sleep(RETRY_INTERVAL))).as_mut().poll(cx));
            self.retry = None;
            result = write_now(socket, slices);
        }
        self.retry = None;
        result.map_ok(|written| {
            self.progress.0.fetch_add(written as u64, Ordering::Relaxed);
            written
        })
    }
}

/// Tokio does not try a socket that it knows to be blocked, so this writes to a duplicate of its descriptor.
fn write_now(socket: &TcpStream, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
    let Ok(duplicate) = socket.as_fd().try_clone_to_owned() else { return Poll::Pending };
    match std::net::TcpStream::from(duplicate).write_vectored(slices) {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Poll::Pending,
        result => Poll::Ready(result),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::tls::Stream;

    #[tokio::test]
    async fn a_blocked_write_is_counted_and_arrives_whole() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut stream = Stream::from(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let (mut peer, progress) = (listener.accept().await.unwrap().0, WriteProgress::default());
        stream.report_writes(progress.clone());
        let sent: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(32 << 10);
        let read = async {
            let mut received = vec![0; sent.len()];
            let (slowly, at_once) = received.split_at_mut(512 << 10);
            for part in slowly.chunks_mut(128 << 10) {
                sleep(RETRY_INTERVAL).await;
                peer.read_exact(part).await.unwrap();
            }
            peer.read_exact(at_once).await.unwrap();
            received
        };
        let (written, received) = tokio::join!(stream.write_all(&sent), read);
        written.unwrap();
        assert!(received == sent);
        assert_eq!(progress.bytes(), sent.len() as u64);
    }
}
