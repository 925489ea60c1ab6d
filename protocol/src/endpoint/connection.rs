//! One connection to an endpoint, and one call on it.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use super::reply::{Answer, ReplyReader};
use crate::dial::Lease;
use crate::pieces::Pieces;
use crate::tls::{self, Stream};
use crate::wire::Dialect;

/// Room for a reply of the usual size, in bytes.
const REPLY_BYTES: usize = 512;

#[derive(Debug)]
pub(super) struct Connection {
    stream: Stream,
    pub(super) lease: Lease,
    pub(super) dialect: Dialect,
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
pub(super) enum Broken {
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
    pub(super) fn new(stream: Stream, lease: Lease, dialect: Dialect) -> Self {
        Self { stream, lease, dialect, received: BytesMut::new(), used: Instant::now() }
    }

    pub(super) fn idle_for(&self) -> Duration {
        self.used.elapsed()
    }

    /// May it be used again? Not if the peer has closed it or sent what nobody asked for: then it can only be closed, since a byte of that
    /// is gone. Needs no system call as long as nothing came.
    pub(super) fn is_quiet(&mut self) -> bool {
        self.received.is_empty() && self.stream.is_quiet()
    }

    /// Waits until it is not quiet any more. Cancel-safe: what came stays where it is.
    pub(super) async fn ends(&mut self) -> IdleEnd {
        if !self.received.is_empty() {
            return IdleEnd::Spoke;
        }
        match poll_fn(|cx| self.stream.poll_peek(cx)).await {
            Ok(false) | Err(_) => IdleEnd::Closed,
            Ok(true) => IdleEnd::Spoke,
        }
    }

    /// Sends a call and waits for its reply. Not cancel-safe: afterwards the connection can only be closed.
    pub(super) async fn call(&mut self, mut call: Pieces, sequence: i32, written: Option<&AtomicBool>) -> Result<Answer, Broken> {
        let size = call.len();
        while !call.is_empty() {
            let written = poll_fn(|cx| call.poll_write(Pin::new(&mut self.stream), cx)).await;
            let sent = size - call.len();
            written.map_err(|error| write_failed(error, sent, size))?;
        }
        drop(call);
        self.stream.flush().await.map_err(|error| write_failed(error, size, size))?;
        written.inspect(|written| written.store(true, Ordering::Release));
        let mut reader = ReplyReader::new(self.dialect, sequence);
        loop {
            self.received.reserve(REPLY_BYTES);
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
            if let Some((answer, end)) = reader.advance(&self.received).map_err(Broken::BadReply)? {
                // What stands behind the answer stays, so that the connection is not quiet any more.
                let _ = self.received.split_to(end);
                self.used = Instant::now();
                return Ok(answer);
            }
        }
    }
}

fn write_failed(error: io::Error, sent: usize, size: usize) -> Broken {
    if tls::is_rejection(&error) { rejected(&error) } else { Broken::Ended { error: Some(error), sent, size, replied: false } }
}
