//! A Thrift connection that carries one call at a time, in any dialect: to a subscriber's server or an HBase gateway.
//!
//! It needs no task, so an idle one costs only its socket. Calls to a broker are pipelined, which does: see [`crate::client`].

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, mem};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use crate::dial::Lease;
use crate::pieces::Pieces;
use crate::tls::{self, Stream};
use crate::wire::{Delimiter, Dialect, Progress, Transport, WireError, frame};

/// The read buffer grows by at most this much, so an announced length takes no memory.
const MAX_ROOM: usize = 1 << 20;

/// The sizes of a peer's replies, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct ReplySize {
    /// The read buffer starts with this size, which is at most 1 MiB.
    pub usual: usize,
    pub max: usize,
}

#[derive(Debug)]
pub struct Connection {
    stream: Stream,
    pub lease: Lease,
    pub dialect: Dialect,
    replies: ReplySize,
    received: BytesMut,
    /// When the last call on it ended.
    used: Instant,
}

/// How a connection without a call ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdleEnd {
    /// The endpoint closed it, or it broke.
    Closed,
    /// The endpoint sent what nobody had asked for.
    Spoke,
}

/// How a call ended without an answer.
#[derive(Debug)]
pub enum Broken {
    /// The connection broke; `error` is `None` if the peer closed it in order.
    Ended {
        error: Option<io::Error>,
        sent: usize,
        size: usize,
        replied: bool,
    },
    BadReply(String),
    /// The peer's TLS layer rejected the connection, so its handler saw nothing.
    Rejected(String),
    /// The same for a plaintext connection.
    RequiresTls,
}

fn rejected(alert: &io::Error) -> Broken {
    Broken::Rejected(format!("TLS handshake failed: {alert}"))
}

impl Connection {
    #[must_use]
    pub fn new(stream: Stream, lease: Lease, dialect: Dialect, replies: ReplySize) -> Self {
        Self { stream, lease, dialect, replies, received: BytesMut::new(), used: Instant::now() }
    }

    /// Bytes that arrived after the last reply.
    #[must_use]
    pub fn unread(&self) -> usize {
        self.received.len()
    }

    pub(crate) fn idle_for(&self) -> Duration {
        self.used.elapsed()
    }

    /// May it be used again? Not if the peer has closed it or sent what nobody asked for: then it can only be closed, since a byte of that
    /// is gone. Needs no system call as long as nothing came.
    pub fn is_quiet(&mut self) -> bool {
        self.received.is_empty() && self.stream.is_quiet()
    }

    /// Waits until it is not quiet any more. Cancel-safe: what came stays where it is.
    pub(crate) async fn ends(&mut self) -> IdleEnd {
        if !self.received.is_empty() {
            return IdleEnd::Spoke;
        }
        match poll_fn(|cx| self.stream.poll_peek(cx)).await {
            Ok(false) | Err(_) => IdleEnd::Closed,
            Ok(true) => IdleEnd::Spoke,
        }
    }

    /// Sends an encoded call, sets `written`, and returns the next message without its frame length. Not cancel-safe: afterwards the
    /// connection can only be closed.
    pub async fn exchange(&mut self, call: Vec<Bytes>, written: Option<&AtomicBool>) -> Result<Bytes, Broken> {
        let mut call = Pieces::from(call);
        let size = call.len();
        while !call.is_empty() {
            let written = poll_fn(|cx| call.poll_write(Pin::new(&mut self.stream), cx)).await;
            let sent = size - call.len();
            written.map_err(|error| write_failed(error, sent, size))?;
        }
        drop(call);
        self.stream.flush().await.map_err(|error| write_failed(error, size, size))?;
        written.inspect(|written| written.store(true, Ordering::Release));
        let (mut delimiter, mut missing) = (Delimiter::new(self.dialect.protocol, self.replies.max), 1);
        loop {
            let (arrived, usual) = (self.received.len(), self.replies.usual);
            if self.received.capacity() - arrived < usual.min(missing) {
                self.received.reserve(missing.max(arrived).max(usual).min(MAX_ROOM));
            }
            let read = self.stream.read_buf(&mut self.received).await;
            let replied = !self.received.is_empty();
            let ended = |error| Broken::Ended { error, sent: size, size, replied };
            match read {
                Err(error) if tls::is_rejection(&error) => return Err(rejected(&error)),
                Err(error) => return Err(ended(Some(error))),
                Ok(0) => return Err(ended(None)),
                Ok(_) if tls::is_alert(&self.received) => return Err(Broken::RequiresTls),
                Ok(_) => {}
            }
            match self.progress(&mut delimiter).map_err(|error| Broken::BadReply(error.to_string()))? {
                Progress::Complete(end) => return Ok(self.take_message(end)),
                Progress::NeedMore { at_least } => missing = at_least.saturating_sub(self.received.len()).max(1),
            }
        }
    }

    fn progress(&self, delimiter: &mut Delimiter) -> Result<Progress, WireError> {
        if self.dialect.transport == Transport::Buffered {
            return delimiter.advance(&self.received);
        }
        let end = frame::LENGTH_BYTES + frame::read_length(&self.received, self.replies.max)?.unwrap_or(0);
        Ok(if self.received.len() < end { Progress::NeedMore { at_least: end } } else { Progress::Complete(end) })
    }

    /// The message takes the buffer with it. Bytes after it stay, so that the connection is no longer quiet.
    fn take_message(&mut self, end: usize) -> Bytes {
        self.used = Instant::now();
        let mut message = if end == self.received.len() { mem::take(&mut self.received) } else { self.received.split_to(end) };
        if self.dialect.transport == Transport::Framed {
            message.advance(frame::LENGTH_BYTES);
        }
        message.freeze()
    }
}

fn write_failed(error: io::Error, sent: usize, size: usize) -> Broken {
    if tls::is_rejection(&error) { rejected(&error) } else { Broken::Ended { error: Some(error), sent, size, replied: false } }
}
