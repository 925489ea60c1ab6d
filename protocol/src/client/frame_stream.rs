//! A connection that carries frames in both directions, after `attach` or `openStream`.

use std::any::Any;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncWriteExt, WriteHalf};

use super::channels::{self, Channel, Channels, Incoming};
use super::check::{Exchange, Handshake};
use super::frame;
use super::frame_io::{self, Guard, SocketReader};
use super::{ClientError, Credentials};
use crate::dial::DialOptions;
use crate::pieces::Pieces;
use crate::rpc::{Authenticate, AuthenticateArgs, Method, OpenChannels, OpenChannelsArgs};
use crate::tls::{self, Stream};
use crate::wire::{self, MessageType};

const MAX_HANDSHAKE_REPLY: usize = 1 << 20;

/// A stream, as described in `sdk/protocol.md`.
#[derive(Debug)]
pub struct FrameStream {
    reader: FrameReader,
    writer: FrameWriter,
    peer: String,
}

impl FrameStream {
    /// `peer` names the other end in errors.
    #[must_use]
    pub fn new(socket: Stream, peer: String) -> Self {
        let (reader, writer) = tokio::io::split(socket);
        Self { reader: FrameReader(Source::Socket(SocketReader::new(reader))), writer: FrameWriter(Sink::Socket(writer)), peer }
    }

    /// Keeps `value` until the stream is dropped.
    pub(crate) fn holding(mut self, value: impl Any + Send) -> Self {
        let (Source::Socket(SocketReader { guard, .. }) | Source::Channel(_, guard)) = &mut self.reader.0;
        *guard = Some(Box::new(value));
        self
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
            self.writer.write(vec![request.freeze().slice(wire::frame::LENGTH_BYTES..)], |_| false).await?;
            self.reader.read(MAX_HANDSHAKE_REPLY, Duration::MAX).await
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
            let exception = wire::reply::read_exception(&reply.body).map_err(|error| bad(&error))?;
            return Err(ClientError::exception(address(), exception));
        }
        Ok(reply.body)
    }

    /// Divides the connection into channels, and returns the first.
    pub async fn open_channels(mut self) -> Result<(Self, Channels), ClientError> {
        let limit = self.call::<OpenChannels>(&OpenChannelsArgs {}).await?;
        let (Source::Socket(reader), Sink::Socket(writer)) = (self.reader.0, self.writer.0) else {
            return Err(ClientError::BadReply { address: self.peer, reason: "it accepted openChannels on a channel".to_owned() });
        };
        let first = channels::connect((reader, writer), self.peer, usize::try_from(limit).unwrap_or_default());
        let others = first.siblings();
        Ok((first.into(), others))
    }

    /// Returns `None` if this is a channel itself.
    pub(crate) fn accept_channels(self) -> Option<Incoming> {
        let (Source::Socket(reader), Sink::Socket(writer)) = (self.reader.0, self.writer.0) else { return None };
        Some(Incoming::start((reader, writer), self.peer))
    }

    /// The connection closes when both halves are dropped.
    #[must_use]
    pub fn split(self) -> (FrameReader, FrameWriter) {
        (self.reader, self.writer)
    }
}

impl From<Channel> for FrameStream {
    fn from(channel: Channel) -> Self {
        let (peer, channel) = (channel.peer().to_owned(), Arc::new(channel));
        Self {
            reader: FrameReader(Source::Channel(Arc::clone(&channel), None)),
            writer: FrameWriter(Sink::Channel(channel)),
            peer,
        }
    }
}

impl Exchange for FrameStream {
    fn exchange(&mut self, method: &'static str, args: Bytes) -> BoxFuture<'_, Result<Bytes, ClientError>> {
        Box::pin(self.call_encoded(method, args))
    }
}

/// The receiving half of a [`FrameStream`].
#[derive(Debug)]
pub struct FrameReader(Source);

#[derive(Debug)]
enum Source {
    Socket(SocketReader),
    Channel(Arc<Channel>, Guard),
}

impl FrameReader {
    /// The next frame, or `None` once the peer has closed the stream. Fails if no byte arrives for `silence`. Cancel-safe.
    pub async fn read(&mut self, max_bytes: usize, silence: Duration) -> io::Result<Option<Bytes>> {
        match &mut self.0 {
            Source::Socket(socket) => socket.read(max_bytes, silence).await,
            Source::Channel(channel, _) => channel.read(silence).await,
        }
    }
}

/// The sending half of a [`FrameStream`].
#[derive(Debug)]
pub struct FrameWriter(Sink);

#[derive(Debug)]
enum Sink {
    Socket(WriteHalf<Stream>),
    Channel(Arc<Channel>),
}

impl FrameWriter {
    /// Writes the pieces as one frame, without copying them. After each second without progress, asks `give_up`, with how long that has lasted.
    pub async fn write(&mut self, pieces: Vec<Bytes>, give_up: impl Fn(Duration) -> bool) -> io::Result<()> {
        let socket = match &mut self.0 {
            Sink::Socket(socket) => socket,
            Sink::Channel(channel) => return channel.write(pieces, give_up).await,
        };
        let mut frame = Pieces::default();
        frame.push_copy(&wire::frame::length_of(pieces.iter().map(Bytes::len).sum()));
        pieces.into_iter().for_each(|piece| frame.push(piece));
        frame_io::write(socket, &mut frame, move |_, stalled| !stalled.is_zero() && give_up(stalled)).await
    }

    /// Lets other tasks add to the next frame. A channel does not wait, because its connection gathers the frames of all channels.
    pub async fn gather(&self) {
        if matches!(self.0, Sink::Socket(_)) {
            tokio::task::yield_now().await;
        }
    }

    /// Tells the peer that no more frames follow. Keep reading until it closes too, or it may lose the last ones.
    pub async fn shutdown(&mut self) -> io::Result<()> {
        match &mut self.0 {
            Sink::Socket(socket) => socket.shutdown().await?,
            Sink::Channel(channel) => channel.shutdown(),
        }
        Ok(())
    }
}
