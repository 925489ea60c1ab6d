//! What the channels of one connection share with the task that owns its socket.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::pieces::Pieces;
use crate::wire::frame::length_of;

pub(super) const NUMBER_BYTES: usize = 4;
/// The socket is not read while the channels hold more than this.
const MAX_HELD_BYTES: usize = 2 << 20;
/// What a frame counts for beyond its bytes.
const FRAME_OVERHEAD: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Shared {
    pub(super) state: Mutex<State>,
    pub(super) has_output: Notify,
    pub(super) has_room: Notify,
    /// A write has finished, or the connection has ended.
    pub(super) progress: Notify,
    pub(super) ended: Notify,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) inboxes: BTreeMap<u32, Inbox>,
    pub(super) last_number: u32,
    pub(super) output: Pieces,
    /// How many bytes have been queued, and how many of them written.
    pub(super) queued: u64,
    pub(super) written: u64,
    /// How long the write in progress has been blocked.
    pub(super) stalled: Duration,
    /// The empty frames in `output`.
    pub(super) closes: usize,
    held_bytes: usize,
    /// Nobody uses the connection any more, so it ends once its output is written.
    pub(super) is_unused: bool,
    pub(super) is_retired: bool,
    pub(super) end: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    frames: VecDeque<Bytes>,
    /// The frame that was taken last counts until the next read, because a call keeps its arguments while it runs.
    taken_bytes: usize,
    pub(super) reader: Option<Waker>,
    pub(super) silence: Option<Duration>,
    pub(super) peer_has_closed: bool,
    has_closed: bool,
}

impl Shared {
    /// Keeps the first reason.
    pub(super) fn end(&self, reason: String) {
        let mut state = self.state.lock();
        state.end.get_or_insert(reason);
        state.output = Pieces::default();
        state.inboxes.values_mut().filter_map(|inbox| inbox.reader.take()).for_each(Waker::wake);
        drop(state);
        self.progress.notify_waiters();
        self.ended.notify_one();
    }
}

impl State {
    pub(super) fn check(&self) -> io::Result<()> {
        self.end.clone().map_or(Ok(()), |reason| Err(io::Error::other(reason)))
    }

    pub(super) fn open(&mut self, number: u32) -> u32 {
        self.last_number = number;
        self.inboxes.insert(number, Inbox::default());
        number
    }

    pub(super) const fn is_full(&self) -> bool {
        self.held_bytes > MAX_HELD_BYTES
    }

    /// Returns the reader to wake.
    pub(super) fn deliver(&mut self, number: u32, frame: Bytes) -> Option<Waker> {
        let inbox = self.inboxes.get_mut(&number).filter(|inbox| !inbox.peer_has_closed)?;
        if frame.is_empty() {
            inbox.peer_has_closed = true;
        } else {
            self.held_bytes += frame.len() + FRAME_OVERHEAD;
            inbox.frames.push_back(frame);
        }
        inbox.reader.take()
    }

    pub(super) fn take(&mut self, number: u32) -> Option<Bytes> {
        let inbox = self.inboxes.get_mut(&number)?;
        let frame = inbox.frames.pop_front();
        let bytes = frame.as_ref().map_or(0, |frame| frame.len() + FRAME_OVERHEAD);
        self.held_bytes -= std::mem::replace(&mut inbox.taken_bytes, bytes);
        frame
    }

    pub(super) fn send(&mut self, number: u32, pieces: Vec<Bytes>) {
        let (before, bytes) = (self.output.len(), pieces.iter().map(Bytes::len).sum::<usize>());
        self.output.push_copy(&length_of(NUMBER_BYTES + bytes));
        self.output.push_copy(&number.to_be_bytes());
        pieces.into_iter().for_each(|piece| self.output.push(piece));
        self.queued += (self.output.len() - before) as u64;
    }

    pub(super) fn close(&mut self, number: u32) {
        if self.inboxes.get_mut(&number).is_some_and(|inbox| !std::mem::replace(&mut inbox.has_closed, true)) {
            self.closes += 1;
            self.send(number, Vec::new());
        }
    }

    pub(super) fn remove(&mut self, number: u32) {
        self.close(number);
        while self.take(number).is_some() {}
        self.inboxes.remove(&number);
    }
}
