//! The requests for a partition's releaser, and its reports.

use std::collections::VecDeque;

use bytes::Bytes;
use hqueue_json::JobSelector;
use hqueue_storage::delayed::{
    Cancellation, DelayedPut, GROUP_BYTES, GROUP_PUTS, Handle, NewPut, PutKey, PutName, Scheduled, Totals,
};
use hqueue_storage::store::StoreError;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};

use super::search::Matched;
use crate::refusal::Refusal;

pub(super) type Reply<T> = oneshot::Sender<Result<T, Refusal>>;

pub(super) async fn answer<T>(result: oneshot::Receiver<Result<T, Refusal>>) -> Result<T, Refusal> {
    result.await.unwrap_or_else(|_| Err(StoreError::Closed.into()))
}

/// The pending put of a name, with its stored messages if they were asked for.
pub type Found = Option<(DelayedPut, Option<Bytes>)>;

/// What to do with the put that has a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NameAction {
    Find,
    Read,
    Cancel,
}

/// Which pending puts a listing has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listed {
    All,
    Schedules,
}

/// `among` is the partition count by which the partition of a name was chosen.
#[derive(Debug)]
pub(super) enum Request {
    Put {
        put: NewPut,
        among: Option<i16>,
        reply: Reply<Scheduled>,
    },
    Name {
        name: PutName,
        action: NameAction,
        among: i16,
        reply: Reply<Found>,
    },
    Cancel(Handle, Reply<Cancellation>),
    /// The reply says whether the put was pending.
    Release(Handle, Reply<bool>),
    Lookup(PutKey, Reply<Option<Scheduled>>),
    List(Listed, Option<Handle>, usize, Reply<Vec<DelayedPut>>),
    Read(Handle, Reply<Option<Bytes>>),
    NextSequence(Reply<u64>),
    Match(JobSelector, Vec<DelayedPut>, Reply<Vec<Matched>>),
}

impl Request {
    fn byte_len(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Put { put, .. } => put.byte_len(),
                Self::Name { name, .. } => name.name().len() + name.key().len(),
                _ => 0,
            }
    }

    pub(super) const fn among(&self) -> Option<i16> {
        match self {
            Self::Put { among, .. } => *among,
            Self::Name { among, .. } => Some(*among),
            _ => None,
        }
    }

    /// A put is stored even if its caller has gone, so that a later one does not leave a gap.
    fn is_wanted(&self) -> bool {
        match self {
            Self::Put { .. } => true,
            Self::Name { reply, .. } => !reply.is_closed(),
            Self::Cancel(_, reply) => !reply.is_closed(),
            Self::Release(_, reply) => !reply.is_closed(),
            Self::Lookup(_, reply) => !reply.is_closed(),
            Self::List(.., reply) => !reply.is_closed(),
            Self::Match(.., reply) => !reply.is_closed(),
            Self::Read(_, reply) => !reply.is_closed(),
            Self::NextSequence(reply) => !reply.is_closed(),
        }
    }

    /// Answers a request that has not been started.
    pub(super) fn fail(self, refusal: Refusal) {
        let refusal = refusal.not_stored();
        match self {
            Self::Put { put, reply, .. } => {
                if let Some(chain) = put.chain() {
                    chain.fail();
                }
                drop(reply.send(Err(refusal)));
            }
            Self::Name { reply, .. } => drop(reply.send(Err(refusal))),
            Self::Cancel(_, reply) => drop(reply.send(Err(refusal))),
            Self::Release(_, reply) => drop(reply.send(Err(refusal))),
            Self::Lookup(_, reply) => drop(reply.send(Err(refusal))),
            Self::List(.., reply) => drop(reply.send(Err(refusal))),
            Self::Match(.., reply) => drop(reply.send(Err(refusal))),
            Self::Read(_, reply) => drop(reply.send(Err(refusal))),
            Self::NextSequence(reply) => drop(reply.send(Err(refusal))),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    pub(super) totals: Totals,
    pub(super) next_due_ms: Option<i64>,
    pub(super) error: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Mailbox {
    state: Mutex<State>,
    wakeup: Notify,
}

#[derive(Debug, Default)]
struct State {
    requests: VecDeque<Request>,
    is_running: bool,
    /// Something changed since the releaser's step began.
    is_woken: bool,
    /// The stored state may have changed without the releaser.
    is_stale: bool,
    report: Report,
}

impl Mailbox {
    /// A put is bounded by its reservation, and any other request by the caller that waits for it.
    pub(super) fn push(&self, new: Vec<Request>) {
        let requests = &mut self.state.lock().requests;
        if requests.is_empty() {
            *requests = new.into();
            return;
        }
        if requests.len() + new.len() > requests.capacity() {
            requests.retain(Request::is_wanted);
        }
        requests.extend(new);
    }

    /// Returns true if the caller has to start the releaser's task.
    pub(super) fn wake(&self) -> bool {
        let mut state = self.state.lock();
        state.is_woken = true;
        self.wakeup.notify_one();
        !std::mem::replace(&mut state.is_running, true)
    }

    pub(super) async fn woken(&self) {
        if self.state.lock().requests.is_empty() {
            self.wakeup.notified().await;
        }
    }

    /// Returns true if the releaser's task may end.
    pub(super) fn try_finish(&self) -> bool {
        let mut state = self.state.lock();
        state.is_running = state.is_woken || !state.requests.is_empty();
        !state.is_running
    }

    pub(super) fn invalidate(&self) {
        let mut state = self.state.lock();
        state.is_stale = true;
        state.report = Report::default();
    }

    pub(super) fn is_stale(&self) -> bool {
        self.state.lock().is_stale
    }

    /// Returns the next group of requests, and whether the releaser has to forget what it knows.
    pub(super) fn begin_step(&self) -> (Vec<Request>, bool) {
        let mut state = self.state.lock();
        let mut group = Vec::with_capacity(state.requests.len().min(GROUP_PUTS));
        let mut bytes = 0;
        while let Some(next) = state.requests.front() {
            bytes += next.byte_len();
            if group.len() == GROUP_PUTS || (bytes > GROUP_BYTES && !group.is_empty()) {
                break;
            }
            group.extend(state.requests.pop_front());
        }
        if state.requests.is_empty() {
            state.requests.shrink_to_fit();
        }
        state.is_woken = false;
        (group, std::mem::take(&mut state.is_stale))
    }

    pub(super) fn report(&self) -> Report {
        self.state.lock().report.clone()
    }

    pub(super) fn set_report(&self, report: Report) {
        self.state.lock().report = report;
    }
}
