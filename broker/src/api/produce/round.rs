//! The requests of a `publishMany` call that go to the store together.

use futures_util::StreamExt;
use hqueue_protocol::stored::PublishOutcome;
use hqueue_storage::store::{AppendRound, RoundPart};
use smallvec::SmallVec;

use super::append::PendingAppend;
use super::checks::CheckedPut;
use super::tags::Tags;
use crate::catalog::Queue;
use crate::cluster::Stay;
use crate::memory::{Awaited, PutBudget};

struct Member {
    /// Its place in the call.
    index: usize,
    requested: Option<i16>,
    pending: Option<PendingAppend>,
}

pub(super) struct Round {
    parts: Vec<RoundPart>,
    members: SmallVec<[Member; 1]>,
}

/// A round that the store has taken.
pub(super) struct StartedRound {
    results: AppendRound,
    awaited: Awaited,
    members: SmallVec<[Member; 1]>,
}

impl Round {
    pub(super) fn with_capacity(requests: usize) -> Self {
        Self { parts: Vec::with_capacity(requests), members: SmallVec::with_capacity(requests) }
    }

    pub(super) fn add(&mut self, index: usize, put: CheckedPut, partition: i16, guard: Stay, tags: &Tags) {
        let pending = PendingAppend::new(partition, guard, &put.batch, tags);
        self.members.push(Member { index, requested: put.selection.partition, pending: Some(pending) });
        self.parts.push(RoundPart::new(partition, put.batch, tags.tag));
    }

    /// Hands the batches to the store, if there are any.
    pub(super) fn start(self, memory: &PutBudget, queue: &Queue) -> Option<StartedRound> {
        let Self { mut parts, members } = self;
        if parts.is_empty() {
            return None;
        }
        let awaited = memory.reserve(queue.uid, parts.iter_mut().map(|part| &mut part.batch));
        Some(StartedRound { results: queue.store.append_round(parts), awaited, members })
    }
}

impl StartedRound {
    /// Waits for the store, and reports each request's outcome with its place in the call.
    pub(super) async fn finish(&mut self, queue: &Queue, mut report: impl FnMut(usize, PublishOutcome)) {
        while let Some((at, appended)) = self.results.next().await {
            if let Some(member) = self.members.get_mut(at)
                && let Some(pending) = member.pending.take()
            {
                let result = pending.finish(queue, appended);
                report(member.index, result.map(Into::into).map_err(|refusal| (refusal.into(), member.requested)));
            }
        }
        self.awaited.answered();
    }
}
