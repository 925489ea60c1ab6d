//! Reads and writes the frames of a stream on a socket.

use std::any::Any;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWrite, ReadHalf, WriteHalf};

use super::frame::{self, Arrived};
use crate::deadline::Deadline;
use crate::pieces::Pieces;
use crate::tls::{self, Stream};

/// The read buffer grows by at least the first and at most the second, so an announced length takes no memory.
const READ_ROOM: (usize, usize) = (16 << 10, 2 << 20);
const MIN_READ: usize = 2 << 10;
/// How often a blocked write asks whether to give up.
pub(super) const STALL_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const NOT_READING: &str = "the peer is not reading";

/// Something that is dropped with a stream.
pub(super) type Guard = Option<Box<dyn Any + Send>>;

#[derive(Debug)]
pub(super) struct SocketReader {
    socket: ReadHalf<Stream>,
    received: BytesMut,
    deadline: Deadline,
    pub(super) guard: Guard,
}

impl SocketReader {
    pub(super) fn new(socket: ReadHalf<Stream>) -> Self {
        Self { socket, received: BytesMut::new(), deadline: Deadline::default(), guard: None }
    }

    pub(super) fn buffered(&self) -> usize {
        self.received.len()
    }

    pub(super) async fn read(&mut self, max_bytes: usize, silence: Duration) -> io::Result<Option<Bytes>> {
        let Self { socket, received, deadline, .. } = self;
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
            if deadline.within(silence, socket.read_buf(received)).await.ok_or_else(|| silent(silence))?? == 0 {
                return Ok(None);
            }
        }
    }
}

pub(super) fn silent(silence: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("nothing was received for {silence:?}"))
}

/// After each step, `give_up` gets the bytes that it wrote and how long the socket has been blocked.
pub(super) async fn write(
    socket: &mut WriteHalf<Stream>,
    pieces: &mut Pieces,
    give_up: impl Fn(usize, Duration) -> bool,
) -> io::Result<()> {
    let mut stalled = Duration::ZERO;
    let mut deadline = Deadline::default();
    loop {
        let is_written = pieces.is_empty();
        let step = poll_fn(|cx| match Pin::new(&mut *socket) {
            socket if is_written => socket.poll_flush(cx).map_ok(|()| 0),
            socket => pieces.poll_write(socket, cx),
        });
        let written = match deadline.within(STALL_INTERVAL, step).await {
            Some(flushed) if is_written => return flushed.map(drop),
            Some(written) => {
                stalled = Duration::ZERO;
                written?
            }
            None => {
                stalled += STALL_INTERVAL;
                0
            }
        };
        if give_up(written, stalled) {
            return Err(io::Error::new(io::ErrorKind::TimedOut, NOT_READING));
        }
    }
}
