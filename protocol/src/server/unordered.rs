//! The calls of one connection whose replies leave as soon as they are ready.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use super::options::MAX_UNORDERED_CALLS;
use super::request::Head;
use super::service::{Reply, ReplyFuture};
use crate::future_set::FutureSet;

/// What a call takes beyond its arguments. So many are allowed that this has to count.
const CALL_OVERHEAD: usize = 2 << 10;

#[derive(Default)]
pub(super) struct Unordered {
    calls: FutureSet<Running>,
    bytes: usize,
}

impl std::fmt::Debug for Unordered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Unordered").field("calls", &self.calls.len()).field("bytes", &self.bytes).finish()
    }
}

struct Running {
    head: Head,
    bytes: usize,
    reply: ReplyFuture,
}

impl Unordered {
    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn may_begin(&self, bytes: usize, max_bytes: usize) -> bool {
        self.is_empty() || (self.calls.len() < MAX_UNORDERED_CALLS.into() && self.bytes + bytes <= max_bytes)
    }

    pub(super) fn begin(&mut self, head: Head, bytes: usize, reply: ReplyFuture) {
        self.bytes += bytes + CALL_OVERHEAD;
        self.calls.push(Running { head, bytes: bytes + CALL_OVERHEAD, reply });
    }

    pub(super) fn next_reply(&mut self, cx: &mut Context<'_>) -> Option<(Head, Reply)> {
        // Once the task's budget is spent, every call would be polled in vain.
        let next = std::pin::pin!(tokio::task::unconstrained(poll_fn(|cx| self.calls.poll_next(cx))));
        let Poll::Ready((head, bytes, reply)) = next.poll(cx) else { return None };
        self.bytes -= bytes;
        Some((head, reply))
    }
}

impl Future for Running {
    type Output = (Head, usize, Reply);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = ready!(self.reply.as_mut().poll(cx));
        Poll::Ready((Head { method: std::mem::take(&mut self.head.method), ..self.head }, self.bytes, reply))
    }
}
