//! Bytes on their way to a socket, in pieces that are written together. Only tiny ones, such as headers, are copied.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::AsyncWrite;

/// Pieces handed to one write.
const PIECES_A_WRITE: usize = 256;
/// A reply or a frame with one push has fewer pieces than this. Preparing the full list would cost more than the rest of its write.
const FEW_PIECES: usize = 8;
/// Copying a piece of up to this size costs less than handing it to the kernel separately.
const TINY_BYTES: usize = 128;
const TAIL_BYTES: usize = 512;

/// What is still to be written, in order.
#[derive(Debug, Default)]
pub(crate) struct Pieces {
    queue: VecDeque<Bytes>,
    /// The tiny pieces that follow `queue`.
    tail: BytesMut,
    len: usize,
}

impl Pieces {
    pub(crate) fn push(&mut self, piece: Bytes) {
        if piece.len() <= TINY_BYTES {
            return self.push_copy(&piece);
        }
        self.end_tail();
        self.len += piece.len();
        self.queue.push_back(piece);
    }

    pub(crate) fn push_copy(&mut self, bytes: &[u8]) {
        if self.tail.capacity() - self.tail.len() < bytes.len() {
            self.tail.reserve(TAIL_BYTES);
        }
        self.tail.extend_from_slice(bytes);
        self.len += bytes.len();
    }

    fn end_tail(&mut self) {
        if !self.tail.is_empty() {
            self.queue.push_back(self.tail.split().freeze());
        }
    }

    /// Bytes.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Writes once, as much as the socket takes; says how many bytes that were.
    pub(crate) fn poll_write(&mut self, socket: Pin<&mut impl AsyncWrite>, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let written = ready!(if self.queue.len() < FEW_PIECES {
            self.poll_write_first::<FEW_PIECES>(socket, cx)
        } else {
            self.poll_write_first::<PIECES_A_WRITE>(socket, cx)
        })?;
        if written == 0 && !self.is_empty() {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        self.advance(written);
        Poll::Ready(Ok(written))
    }

    fn poll_write_first<const N: usize>(
        &self,
        socket: Pin<&mut impl AsyncWrite>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let tail = Some(&*self.tail).filter(|tail| !tail.is_empty());
        let mut slices = [IoSlice::new(&[]); N];
        let mut used = 0;
        for (slice, piece) in slices.iter_mut().zip(self.queue.iter().map(|piece| &**piece).chain(tail)) {
            *slice = IoSlice::new(piece);
            used += 1;
        }
        socket.poll_write_vectored(cx, slices.get(..used).unwrap_or(&[]))
    }

    fn advance(&mut self, mut written: usize) {
        self.len = self.len.saturating_sub(written);
        while let Some(front) = self.queue.front_mut() {
            if written < front.len() {
                front.advance(written);
                return;
            }
            written -= front.len();
            self.queue.pop_front();
        }
        if written < self.tail.len() {
            self.tail.advance(written);
        } else {
            // An idle connection keeps no buffer.
            self.tail = BytesMut::new();
        }
    }
}

impl From<Vec<Bytes>> for Pieces {
    fn from(pieces: Vec<Bytes>) -> Self {
        let mut out = Self::default();
        pieces.into_iter().for_each(|piece| out.push(piece));
        out
    }
}

impl From<Pieces> for Vec<Bytes> {
    fn from(mut pieces: Pieces) -> Self {
        pieces.end_tail();
        pieces.queue.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn pieces_arrive_in_order_through_a_narrow_socket() {
        use tokio::io::AsyncReadExt;

        for count in [1, FEW_PIECES, 3 * PIECES_A_WRITE] {
            let parts: Vec<_> = (0..count).map(|n| Bytes::from(vec![n as u8; [200, 3][n % 2]])).collect();
            let (mut socket, mut peer) = tokio::io::duplex(150);
            let mut pieces = Pieces::from(parts.clone());
            let write = async move {
                while !pieces.is_empty() {
                    std::future::poll_fn(|cx| pieces.poll_write(Pin::new(&mut socket), cx)).await.unwrap();
                }
            };
            let mut received = Vec::new();
            tokio::join!(write, peer.read_to_end(&mut received)).1.unwrap();
            assert_eq!(received, parts.concat());
        }
    }

    #[test]
    fn a_write_may_end_inside_any_piece() {
        let parts = [3, 0, 1, 200, 129, 5].map(|length: u8| Bytes::from_iter(0..length));
        let all = parts.concat();
        for written in 0..=all.len() {
            let mut pieces = Pieces::from(parts.to_vec());
            pieces.advance(written);
            assert_eq!(pieces.len(), all.len() - written);
            assert_eq!(Vec::<Bytes>::from(pieces).concat(), all[written..]);
        }
    }
}
