//! A statement from elsewhere that messages are running or finished, from its arrival to its outcome.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::delayed::Row;

use super::finished::Finished;
use super::job::RunningJob;
use super::results::Results;
use super::search::{Found, Scope, Search};
use crate::choose::adoption::Unadopted;
use crate::epoch::Epoch;
use crate::phase::Phase;
use crate::record::Query;

#[derive(Clone, Copy, Debug)]
pub enum TakeoverClaim<'a> {
    /// A worker has named a run of these messages. `attempt` and `epoch` are those of their push, or 0 and `None` if it has not said.
    Running { ids: &'a [MessageId], attempt: u32, epoch: Option<Epoch>, has_ended: bool },
    /// These results have to be applied. `running` are the messages of jobs that have yet to be claimed.
    Finished { results: &'a [Arc<Finished>], running: &'a [MessageId] },
}

/// There is one claim at a time. Nothing is sent while it is open, and the caller must evict no lane except at an `Action::Again`.
#[derive(Clone, Debug)]
pub enum ClaimEvent<'a> {
    Opened(TakeoverClaim<'a>),
    /// The result of `Action::Fetch`, which is `None` if the log does not have the message.
    Fetched(MessageId, Option<StoredSlice>),
    /// The result of `Action::FindLetter`, which is `None` if the dead-letter queue does not answer.
    HasLetter(Option<bool>),
    /// A read, scan or fetch has failed.
    StoreFailed,
    Closed,
}

#[derive(Debug)]
enum Subject {
    Job(RunningJob),
    Results(Results),
    /// The dead-letter queue is offline, which is no reason to hold this partition.
    Undecided,
    Failed,
}

#[derive(Debug)]
pub struct OpenClaim {
    subject: Subject,
    /// `None` during a pause, after which the earlier scans no longer say what is in memory.
    search: Option<Search>,
}

impl OpenClaim {
    pub fn handle(slot: &mut Option<Box<Self>>, event: ClaimEvent<'_>) {
        let open = |subject| Some(Box::new(Self { subject, search: None }));
        match (event, slot.as_deref_mut()) {
            (ClaimEvent::Opened(TakeoverClaim::Running { ids, attempt, epoch, has_ended }), _) => {
                *slot = open(Subject::Job(RunningJob::new(ids, attempt, epoch, has_ended)));
            }
            (ClaimEvent::Opened(TakeoverClaim::Finished { results, running }), _) => {
                *slot = open(Subject::Results(Results::new(results, running)));
            }
            (ClaimEvent::Fetched(id, slice), Some(Self { search: Some(search), .. })) => search.fetched = Some((id, slice)),
            (ClaimEvent::HasLetter(answer), Some(Self { subject: Subject::Results(results), .. })) => results.on_letter(answer),
            (ClaimEvent::HasLetter(None), Some(claim)) => claim.subject = Subject::Undecided,
            (ClaimEvent::HasLetter(answer), Some(Self { subject: Subject::Job(job), .. })) => job.has_letter = answer,
            (ClaimEvent::StoreFailed, Some(claim)) => claim.subject = Subject::Failed,
            (ClaimEvent::Closed, _) => *slot = None,
            _ => {}
        }
    }

    /// Most results are for messages that are finished already. One scan shows that for all of them up to the next stored lane.
    pub fn observe(&mut self, query: &Query, rows: &[Row]) {
        if let Some((search, places)) = self.search.as_mut().zip(query.inspected(rows)) {
            search.inspected = places;
        }
    }

    pub fn next(&mut self, mut scope: Scope<'_>) -> Found {
        let now = scope.lanes.rules().now;
        let search = self.search.get_or_insert_default();
        let found = match (&mut self.subject, scope.phase) {
            (Subject::Failed, _) => Found::Refused(scope.hold.on_store_error(now)),
            (_, Phase::Opening { token, .. }) => Found::NeedsScan(vec![Query::head(token)]),
            (Subject::Job(job), phase) if phase.sends() => job.next(&mut scope, search),
            (Subject::Results(results), phase) if phase.sends() => results.next(&mut scope, search),
            _ => Found::Refused(Unadopted::NotYet),
        };
        match found {
            Found::NeedsPause => self.search = None,
            // The claim may come from a worker that is leaving, and that never becomes a consumer.
            Found::Refused(Unadopted::Later) => scope.hold.begin_grace(now),
            _ => {}
        }
        found
    }
}
