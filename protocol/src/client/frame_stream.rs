//! A connection that carries frames in both directions, after `attach` or `openStream`.

use std::any::Any;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::timeout;

use super::check::{Exchange, Handshake};
use super::frame::{self, Arrived};
use super::{ClientError, Credentials};
use crate::dial::DialOptions;
use crate::pieces::Pieces;
use crate::rpc::{Authenticate, AuthenticateArgs, Method};
use crate::tls::{self, Stream};
use crate::wire::{self, MessageType};

/// The read buffer grows by at least the first and at most the second, so an announced length takes no memory.
const READ_ROOM: (usize, usize) = (16 << 10, 2 << 20);
const MIN_READ: usize = 2 << 10;
const MAX_HANDSHAKE_REPLY: usize = 1 << 20;
/// How often a blocked write asks whether to give up.
const STALL_INTERVAL: Duration = Duration::from_secs(1);

/// A stream, as described in `docs/protocol.md`.
#[derive(Debug)]
pub struct FrameStream {
    socket: Stream,
    received: BytesMut,
    peer: String,
    /// Dropped when the stream is.
    guard: Option<Box<dyn Any + Send>>,
}

impl FrameStream {
    /// `peer` names the other end in errors.
    #[must_use]
    pub fn new(socket: Stream, peer: String) -> Self {
        Self { socket, received: BytesMut::new(), peer, guard: None }
    }

    pub(crate) fn holding(self, guard: impl Any + Send) -> Self {
        Self { guard: Some(Box::new(guard)), ..self }
    }

    /// Connects to a broker within `connect_timeout`, and then authenticates.
    pub async fn connect(address: &str, credentials: &Credentials, connect_timeout: Duration) -> Result<Self, ClientError> {
        let dialer = credentials.dialer(address, &DialOptions::default());
        let token = credentials.login().await.token;
        if token.is_some() && !dialer.is_tls() {
            return Err(ClientError::unauthenticated("a token requires TLS and is never sent in plaintext".to_owned()));
        }
        let failed = |error: io::Error| {
            let failed = ClientError::Connect { address: address.to_owned(), reason: error.to_string() };
            // This kind comes only from a TLS handshake that one side does not accept.
            if error.kind() == io::ErrorKind::InvalidData { ClientError::unauthenticated(failed.to_string()) } else { failed }
        };
        let (socket, _) = dialer.connect_stream(connect_timeout).await.map_err(failed)?;
        let mut stream = Self::new(socket, address.to_owned());
        if let Some(token) = token {
            stream.call::<Authenticate>(&AuthenticateArgs { token: token.to_string() }).await?;
        }
        credentials.check(Handshake { address, connection: &mut stream }, connect_timeout).await?;
        Ok(stream)
    }

    /// Makes a call of the handshake. It has no timeout, and the stream is unusable if it is cancelled.
    pub async fn call<M: Method>(&mut self, args: &M::Args) -> Result<M::Success, ClientError> {
        Handshake { address: &self.peer.clone(), connection: self }.call::<M>(args).await
    }

    async fn call_encoded(&mut self, method: &'static str, args: Bytes) -> Result<Bytes, ClientError> {
        let mut request = BytesMut::new();
        frame::put_call_header(&mut request, method, 1, args.len());
        request.extend_from_slice(&args);
        let exchange = async {
            write(&mut self.socket, vec![request.freeze()].into(), |_| false).await?;
            read(&mut self.socket, &mut self.received, MAX_HANDSHAKE_REPLY, Duration::MAX).await
        };
        let (exchanged, address) = (exchange.await, || self.peer.clone());
        let lost = |reason| ClientError::Lost { address: address(), reason, sent: true };
        let frame = match exchanged {
            Ok(frame) => frame.ok_or_else(|| lost("the peer closed it".to_owned()))?,
            Err(error) if tls::is_rejection(&error) => {
                return Err(ClientError::unauthenticated(format!("TLS handshake with {} failed: {error}", self.peer)));
            }
            Err(error) => return Err(lost(error.to_string())),
        };
        let bad = |reason: &dyn std::fmt::Display| ClientError::BadReply { address: address(), reason: reason.to_string() };
        let reply = frame::read_reply(&frame).map_err(|error| bad(&error))?;
        if reply.header.message_type == MessageType::Exception {
            let reason = wire::reply::exception_text(&reply.body).map_err(|error| bad(&error))?;
            return Err(ClientError::Exception { address: address(), reason });
        }
        Ok(reply.body)
    }

    /// The connection closes when both halves are dropped.
    #[must_use]
    pub fn split(self) -> (FrameReader, FrameWriter) {
        let (reader, writer) = tokio::io::split(self.socket);
        (FrameReader { socket: reader, received: self.received, _guard: self.guard }, FrameWriter(writer))
    }
}

impl Exchange for FrameStream {
    fn exchange(&mut self, method: &'static str, args: Bytes) -> BoxFuture<'_, Result<Bytes, ClientError>> {
        Box::pin(self.call_encoded(method, args))
    }
}

/// The receiving half of a [`FrameStream`].
#[derive(Debug)]
pub struct FrameReader {
    socket: ReadHalf<Stream>,
    received: BytesMut,
    _guard: Option<Box<dyn Any + Send>>,
}

impl FrameReader {
    /// The next frame, or `None` once the peer has closed the stream. Fails if no byte arrives for `silence`. Cancel-safe.
    pub async fn read(&mut self, max_bytes: usize, silence: Duration) -> io::Result<Option<Bytes>> {
        read(&mut self.socket, &mut self.received, max_bytes, silence).await
    }
}

/// The sending half of a [`FrameStream`].
#[derive(Debug)]
pub struct FrameWriter(WriteHalf<Stream>);

impl FrameWriter {
    /// Writes the pieces as one frame, without copying them. After each second without progress, asks `give_up`, with how long that has lasted.
    pub async fn write(&mut self, pieces: Vec<Bytes>, give_up: impl Fn(Duration) -> bool) -> io::Result<()> {
        let mut frame = Pieces::default();
        frame.push(Bytes::copy_from_slice(&wire::frame::length_of(pieces.iter().map(Bytes::len).sum())));
        pieces.into_iter().for_each(|piece| frame.push(piece));
        write(&mut self.0, frame, give_up).await
    }

    /// Tells the peer that no more frames follow. Keep reading until it closes too, or it may lose the last ones.
    pub async fn shutdown(&mut self) -> io::Result<()> {
        self.0.shutdown().await
    }
}

async fn read(
    socket: &mut (impl AsyncRead + Unpin),
    received: &mut BytesMut,
    max_bytes: usize,
    silence: Duration,
) -> io::Result<Option<Bytes>> {
    loop {
        let missing = match frame::take_frame(received, max_bytes) {
            Arrived::Frame(frame) => return Ok(Some(frame)),
            Arrived::Needs(missing) => missing,
            Arrived::TooLong(_) if tls::is_alert(received) => {
                return Err(io::Error::other("the peer requires TLS, not plaintext"));
            }
            Arrived::TooLong(size) => {
                return Err(io::Error::other(format!("a frame of {size} bytes is above the limit of {max_bytes}")));
            }
        };
        if received.capacity() - received.len() < missing.clamp(MIN_READ, READ_ROOM.1) {
            received.reserve(missing.clamp(READ_ROOM.0, READ_ROOM.1));
        }
        let silent = |_| io::Error::new(io::ErrorKind::TimedOut, format!("nothing was received for {silence:?}"));
        if timeout(silence, socket.read_buf(received)).await.map_err(silent)?? == 0 {
            return Ok(None);
        }
    }
}

async fn write(socket: &mut (impl AsyncWrite + Unpin), mut pieces: Pieces, give_up: impl Fn(Duration) -> bool) -> io::Result<()> {
    let mut stalled = Duration::ZERO;
    loop {
        let is_written = pieces.is_empty();
        let step = poll_fn(|cx| match Pin::new(&mut *socket) {
            socket if is_written => socket.poll_flush(cx),
            socket => pieces.poll_write(socket, cx).map_ok(drop),
        });
        match timeout(STALL_INTERVAL, step).await {
            Ok(flushed) if is_written => return flushed,
            Ok(written) => stalled = written.map(|()| Duration::ZERO)?,
            Err(_) if give_up(stalled + STALL_INTERVAL) => {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer is not reading"));
            }
            Err(_) => stalled += STALL_INTERVAL,
        }
    }
}
