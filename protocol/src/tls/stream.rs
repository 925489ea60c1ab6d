//! A TCP connection with or without TLS.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, BufReader, DuplexStream, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::certificate::{Certificate, Chain};
use super::error::{Rejection, explain};
use super::offer::Offer;
use super::read_ahead::ReadAhead;
use super::write_progress::{WatchedWrites, WriteProgress};

/// Bytes that are encrypted for one write to the socket.
const WRITE_BYTES: usize = 256 << 10;

/// A connection with or without TLS. Plaintext goes straight to the socket; TLS buffers writes, so flush before waiting for a reply.
#[derive(Debug)]
pub struct Stream {
    inner: Inner,
    /// Learns of a rejection that arrives after the handshake.
    offer: Option<Arc<Offer>>,
}

#[derive(Debug)]
enum Inner {
    Plain(TcpStream, Option<WatchedWrites>),
    Tls(Box<TlsStream<ReadAhead>>),
    Memory(Box<BufReader<DuplexStream>>, SocketAddr),
}

impl Stream {
    pub(super) fn tls(mut stream: TlsStream<ReadAhead>) -> Self {
        match &mut stream {
            TlsStream::Client(stream) => stream.get_mut().1.set_buffer_limit(Some(WRITE_BYTES)),
            TlsStream::Server(stream) => stream.get_mut().1.set_buffer_limit(Some(WRITE_BYTES)),
        }
        Self { inner: Inner::Tls(Box::new(stream)), offer: None }
    }

    /// One end of a simulated connection.
    #[doc(hidden)]
    #[must_use]
    pub fn in_memory(pipe: DuplexStream, local: SocketAddr) -> Self {
        Self { inner: Inner::Memory(Box::new(BufReader::new(pipe)), local), offer: None }
    }

    pub(super) fn reporting_to(mut self, offer: Arc<Offer>) -> Self {
        self.offer = Some(offer);
        self
    }

    /// From now on, adds the bytes that the socket accepts to `progress`. A blocked write is retried ten times a second.
    pub fn report_writes(&mut self, progress: WriteProgress) {
        let watched = match &mut self.inner {
            Inner::Plain(_, watched) => watched,
            Inner::Memory(..) => return,
            Inner::Tls(stream) => &mut stream.get_mut().0.watched,
        };
        *watched = Some(WatchedWrites::new(progress));
    }

    /// Most Thrift libraries close without `close_notify`. Messages delimit themselves, so truncation is detected anyway.
    fn finish_read<T: Default>(&mut self, read: io::Result<T>) -> io::Result<T> {
        read.or_else(|error| {
            if error.kind() == io::ErrorKind::UnexpectedEof {
                return Ok(T::default());
            }
            let error = explain(error);
            Err(Rejection::of(&error).and_then(|rejection| self.offer.take()?.rejected(rejection)).map_or(error, Into::into))
        })
    }

    /// A peer that rejects our certificate resets a large write, but its alert may have arrived first.
    fn finish_write<T>(&mut self, written: io::Result<T>) -> io::Result<T> {
        written.map_err(|error| match self.poll_peek(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Err(alert)) if Rejection::of(&alert).is_some() => alert,
            _ => error,
        })
    }

    #[must_use]
    pub const fn is_tls(&self) -> bool {
        matches!(self.inner, Inner::Tls(_))
    }

    /// The certificate that the handshake verified.
    #[must_use]
    pub fn peer_certificate(&self) -> Option<Certificate> {
        Certificate::from_der(self.peer_certificates().first()?).ok()
    }

    #[must_use]
    pub fn peer_chain(&self) -> Chain {
        Chain(self.peer_certificates().to_vec())
    }

    fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        match &self.inner {
            Inner::Plain(..) | Inner::Memory(..) => &[],
            Inner::Tls(stream) => stream.get_ref().1.peer_certificates().unwrap_or_default(),
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.inner {
            Inner::Memory(_, local) => Ok(*local),
            Inner::Plain(socket, _) => socket.local_addr(),
            Inner::Tls(stream) => stream.get_ref().0.socket().local_addr(),
        }
    }

    /// Ready when a read is likely to return data or the end of the stream.
    pub(crate) fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &self.inner {
            Inner::Plain(socket, _) => socket.poll_read_ready(cx),
            Inner::Tls(_) | Inner::Memory(..) => self.poll_peek(cx).map_ok(|_| ()),
        }
    }

    /// Waits for data (true) or the end of the stream (false). TLS's own messages, such as session tickets, are not data.
    pub(crate) fn poll_peek(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        match &mut self.inner {
            Inner::Memory(pipe, _) => Pin::new(pipe).poll_fill_buf(cx).map_ok(|data| !data.is_empty()),
            Inner::Plain(socket, _) => socket.poll_peek(cx, &mut ReadBuf::new(&mut [0])).map_ok(|read| read > 0),
            Inner::Tls(stream) => {
                Pin::new(stream).poll_fill_buf(cx).map_ok(|data| !data.is_empty()).map(|read| self.finish_read(read))
            }
        }
    }

    /// Whether closing the socket now could reset the connection.
    ///
    /// Tokio's readiness can lag behind the kernel's, so this peeks at a duplicate of the descriptor.
    pub(crate) fn has_unread(&mut self, cx: &mut Context<'_>) -> bool {
        let socket = match &self.inner {
            Inner::Plain(socket, _) => socket,
            Inner::Tls(stream) => stream.get_ref().0.socket(),
            Inner::Memory(..) => return self.poll_peek(cx).is_ready(),
        };
        let peeked =
            socket.as_fd().try_clone_to_owned().and_then(|duplicate| std::net::TcpStream::from(duplicate).peek(&mut [0]));
        !peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Whether the peer has neither sent data nor closed. If false, a byte may have been consumed.
    pub(crate) fn is_quiet(&mut self) -> bool {
        match &self.inner {
            Inner::Plain(socket, _) => {
                matches!(socket.try_read(&mut [0]), Err(error) if error.kind() == io::ErrorKind::WouldBlock)
            }
            Inner::Tls(_) | Inner::Memory(..) => self.poll_peek(&mut Context::from_waker(Waker::noop())).is_pending(),
        }
    }
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Self {
        Self { inner: Inner::Plain(socket, None), offer: None }
    }
}

impl Drop for Stream {
    /// Sends `close_notify` if that needs no waiting. Some peers log an error without it.
    fn drop(&mut self) {
        if let Inner::Tls(stream) = &mut self.inner {
            let _ = Pin::new(stream).poll_shutdown(&mut Context::from_waker(Waker::noop()));
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut self.inner {
            Inner::Plain(socket, _) => Pin::new(socket).poll_read(cx, out),
            Inner::Memory(pipe, _) => Pin::new(pipe).poll_read(cx, out),
            Inner::Tls(stream) => Pin::new(stream).poll_read(cx, out).map(|read| self.finish_read(read)),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.inner {
            Inner::Plain(socket, None) => Pin::new(socket).poll_write(cx, bytes),
            Inner::Plain(socket, Some(watched)) => watched.poll_write(socket, cx, &[IoSlice::new(bytes)]),
            Inner::Memory(pipe, _) => Pin::new(pipe).poll_write(cx, bytes),
            Inner::Tls(stream) => Pin::new(stream).poll_write(cx, bytes).map(|written| self.finish_write(written)),
        }
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        match &mut self.inner {
            Inner::Plain(socket, None) => Pin::new(socket).poll_write_vectored(cx, slices),
            Inner::Plain(socket, Some(watched)) => watched.poll_write(socket, cx, slices),
            Inner::Memory(pipe, _) => Pin::new(pipe).poll_write_vectored(cx, slices),
            Inner::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, slices).map(|written| self.finish_write(written)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.inner {
            Inner::Plain(socket, _) => Pin::new(socket).poll_flush(cx),
            Inner::Memory(pipe, _) => Pin::new(pipe).poll_flush(cx),
            Inner::Tls(stream) => Pin::new(stream).poll_flush(cx).map(|written| self.finish_write(written)),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.inner {
            Inner::Plain(socket, _) => Pin::new(socket).poll_shutdown(cx),
            Inner::Memory(pipe, _) => Pin::new(pipe).poll_shutdown(cx),
            Inner::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
