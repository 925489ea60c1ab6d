//! One channel's end of a shared connection.

use std::future::poll_fn;
use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use super::state::Shared;
use crate::client::frame_io::{NOT_READING, STALL_INTERVAL};

/// Up to this much unwritten output counts as sent, like that in a socket's buffer.
const SEND_BUFFER: u64 = 256 << 10;

/// Keeps the connection open.
#[derive(Debug)]
pub(super) struct InUse {
    pub(super) shared: Arc<Shared>,
    pub(super) peer: String,
    pub(super) max_channels: usize,
}

impl Drop for InUse {
    fn drop(&mut self) {
        self.shared.state.lock().is_unused = true;
        self.shared.has_output.notify_one();
    }
}

/// Opens further channels on a connection, without keeping it open.
#[derive(Clone, Debug, Default)]
pub struct Channels(Weak<InUse>);

impl Channels {
    /// Returns `None` if the connection has ended, is full or was retired.
    #[must_use]
    pub fn open(&self) -> Option<Channel> {
        let connection = self.0.upgrade().filter(|connection| {
            let state = connection.shared.state.lock();
            state.end.is_none() && !state.is_retired && self.0.strong_count() <= connection.max_channels
        })?;
        Some(Channel { connection, number: OnceLock::new() })
    }

    /// Allows no further channels. The open ones continue.
    pub fn retire(&self) {
        if let Some(connection) = self.0.upgrade() {
            connection.shared.state.lock().is_retired = true;
        }
    }
}

/// Dropping it closes the channel.
#[derive(Debug)]
pub struct Channel {
    pub(super) connection: Arc<InUse>,
    /// A client assigns it with the first frame, because numbers must first appear in rising order.
    pub(super) number: OnceLock<u32>,
}

impl Channel {
    #[must_use]
    pub fn siblings(&self) -> Channels {
        Channels(Arc::downgrade(&self.connection))
    }

    pub(crate) fn peer(&self) -> &str {
        &self.connection.peer
    }

    /// The whole connection ends if it receives nothing for `silence`. Cancel-safe.
    pub(crate) async fn read(&self, silence: Duration) -> io::Result<Option<Bytes>> {
        let (shared, number) = (&self.connection.shared, self.number.get().copied().unwrap_or_default());
        poll_fn(|cx| {
            let mut state = shared.state.lock();
            if state.is_full() {
                shared.has_room.notify_one();
            }
            if let Some(frame) = state.take(number) {
                return Poll::Ready(Ok(Some(frame)));
            }
            match state.inboxes.get_mut(&number).filter(|inbox| !inbox.peer_has_closed) {
                Some(inbox) => (inbox.reader, inbox.silence) = (Some(cx.waker().clone()), Some(silence)),
                None => return Poll::Ready(Ok(None)),
            }
            state.check()?;
            Poll::Pending
        })
        .await
    }

    /// Waits until the peer has closed the channel. This cannot run beside a read.
    pub(crate) async fn closed(&self) {
        poll_fn(|cx| {
            let mut state = self.connection.shared.state.lock();
            let inbox = self.number.get().and_then(|number| state.inboxes.get_mut(number));
            let Some(inbox) = inbox.filter(|inbox| !inbox.peer_has_closed) else { return Poll::Ready(()) };
            inbox.reader = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Giving up ends the whole connection, which has stalled for all of its channels.
    pub(crate) async fn write(&self, pieces: Vec<Bytes>, give_up: impl Fn(Duration) -> bool) -> io::Result<()> {
        let shared = &self.connection.shared;
        let end = {
            let mut state = shared.state.lock();
            state.check()?;
            let next = state.last_number.saturating_add(1);
            let number = *self.number.get_or_init(|| state.open(next));
            if state.output.is_empty() {
                shared.has_output.notify_one();
            }
            state.send(number, pieces);
            if state.queued - state.written <= SEND_BUFFER && state.stalled.is_zero() {
                return Ok(());
            }
            state.queued
        };
        loop {
            let progress = shared.progress.notified();
            let stalled = match &*shared.state.lock() {
                state if state.written >= end => return Ok(()),
                state => state.check().map(|()| state.stalled)?,
            };
            if !stalled.is_zero() && give_up(stalled) {
                shared.end(NOT_READING.to_owned());
            }
            let _ = timeout(STALL_INTERVAL, progress).await;
        }
    }

    pub(crate) fn shutdown(&self) {
        if let Some(number) = self.number.get() {
            self.connection.shared.state.lock().close(*number);
            self.connection.shared.has_output.notify_one();
        }
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        if let Some(number) = self.number.get() {
            let shared = &self.connection.shared;
            shared.state.lock().remove(*number);
            shared.has_output.notify_one();
            shared.has_room.notify_one();
        }
    }
}
