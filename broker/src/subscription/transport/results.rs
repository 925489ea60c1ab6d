//! The results that a stream is waiting for, and the running and finished jobs that its worker has named.

use std::collections::BTreeMap;
use std::task::{Poll, Waker};

use hqueue_protocol::generated::TFinishedJobs;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::frames::{NamedJob, PushResult};
use super::named::NamedJobs;
use super::reported::{KEEP_RESULTS, Reported};
use super::worker::Worker;
use crate::memory::Reservation;

/// A running and a finished job for each slot. Further names are ignored, so those jobs may run again.
const MAX_NAMED_JOBS: usize = 2 * Worker::MAX_SLOTS as usize;
/// About as many as fit into a frame.
const MAX_NAMED_IDS: usize = 65_536;
/// The entries of a named job in all tables, apart from its ids.
const NAMED_JOB_BYTES: usize = 384;

#[derive(Debug, Default)]
struct Awaited {
    result: Option<PushResult>,
    waker: Option<Waker>,
    /// The number of messages in the push, if its reader does not want to be woken for mere progress.
    quiet: Option<u32>,
}

impl Awaited {
    fn has_news(&self) -> bool {
        self.result.as_ref().is_some_and(|result| !self.quiet.is_some_and(|messages| result.is_progress_of(messages)))
    }
}

#[derive(Debug, Default)]
pub(super) struct Results {
    awaited: BTreeMap<i64, Awaited>,
    named: NamedJobs,
    reported: Reported,
    /// What `named` and `reported` are charged to.
    memory: Option<Reservation>,
}

impl Results {
    pub(super) fn charged_to(memory: Reservation) -> Self {
        Self { memory: Some(memory), ..Self::default() }
    }

    pub(super) fn expect(&mut self, id: i64) {
        self.awaited.insert(id, Awaited::default());
    }

    /// A result that follows an unread partial one is merged with it. Results of unknown pushes are ignored.
    pub(super) fn deliver(&mut self, mut result: PushResult) {
        let Some(awaited) = self.awaited.get_mut(&result.id) else { return };
        match &awaited.result {
            Some(earlier) if earlier.is_last() || earlier.consumed < 0 => return,
            Some(earlier) if (0..=earlier.kept.unwrap_or(0)).contains(&result.consumed) => {
                // The messages after the kept ones were given back, so they have not failed.
                result.kept = result.kept.or((earlier.kept == Some(result.consumed)).then_some(0));
                result.consumed = result.consumed.saturating_add(earlier.consumed);
                result.succeeded_to = result.succeeded_to.or(earlier.succeeded_to);
            }
            Some(_) => result.consumed = -1,
            None => {}
        }
        if result.id < 0
            && result.is_last()
            && let Some(job) = self.named.get_mut(result.id)
        {
            job.ended_at = Some(Instant::now());
        }
        awaited.result = Some(result);
        if awaited.has_news()
            && let Some(waker) = awaited.waker.take()
        {
            waker.wake();
        }
    }

    pub(super) fn poll(&mut self, id: i64, quiet: Option<u32>, waker: &Waker) -> Poll<PushResult> {
        let Some(awaited) = self.awaited.get_mut(&id) else { return Poll::Pending };
        awaited.quiet = quiet;
        let has_news = awaited.has_news();
        let Some(result) = awaited.result.take_if(|_| has_news) else {
            awaited.waker = Some(waker.clone());
            return Poll::Pending;
        };
        Poll::Ready(result)
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.awaited.len() > self.named.count()
    }

    /// The results that someone is waiting for, apart from that of this push.
    pub(super) fn awaited_beside(&self, id: i64) -> usize {
        self.awaited.len().saturating_sub(self.named.count() + usize::from(self.awaited.contains_key(&id)))
    }

    pub(super) fn forget(&mut self, id: i64) {
        self.awaited.remove(&id);
    }

    pub(super) fn wake_all(&mut self) {
        for waker in self.awaited.values_mut().filter_map(|awaited| awaited.waker.take()) {
            waker.wake();
        }
    }

    pub(super) fn name(&mut self, job: NamedJob) {
        let jobs = self.named.count() + 1;
        let ids = self.named.messages() + job.ids.len();
        if jobs <= MAX_NAMED_JOBS && ids <= MAX_NAMED_IDS && !self.awaited.contains_key(&job.id) && self.charge(jobs, ids) {
            self.expect(job.id);
            self.named.insert(job);
        }
    }

    pub(super) const fn named(&self) -> &NamedJobs {
        &self.named
    }

    /// Forgets the results that no partition has asked for in time.
    pub(super) fn expire(&mut self) {
        self.reported.expire();
        let expired = self.named.all().filter(|job| job.ended_at.is_some_and(|at| at.elapsed() >= KEEP_RESULTS));
        for id in expired.map(|job| job.id).collect::<Vec<_>>() {
            self.named.remove(id);
            self.awaited.remove(&id);
        }
        self.charge(self.named.count(), self.named.messages());
    }

    pub(super) fn postpone(&mut self, id: i64) {
        if let Some(job) = self.named.get_mut(id) {
            job.was_postponed = true;
            job.blocked_since = None;
        }
    }

    pub(super) fn note_blocked(&mut self, id: i64) -> Option<Instant> {
        Some(*self.named.get_mut(id)?.blocked_since.get_or_insert_with(Instant::now))
    }

    pub(super) fn report(&mut self, jobs: &TFinishedJobs, worker: Option<&Worker>) {
        let named = named_bytes(self.named.count(), self.named.messages());
        self.reported.add(jobs, worker, |bytes| self.memory.as_mut().is_none_or(|memory| memory.try_set(named + bytes)));
    }

    pub(super) const fn reported(&self) -> &Reported {
        &self.reported
    }

    /// Returns false if the job was taken already.
    pub(super) fn take_named(&mut self, id: i64) -> bool {
        let is_taken = self.named.remove(id);
        self.charge(self.named.count(), self.named.messages());
        is_taken
    }

    /// Returns false if there is no memory for that many named jobs and ids.
    fn charge(&mut self, jobs: usize, ids: usize) -> bool {
        self.memory.as_mut().is_none_or(|memory| memory.try_set(named_bytes(jobs, ids) + self.reported.bytes()))
    }
}

const fn named_bytes(jobs: usize, ids: usize) -> usize {
    jobs * NAMED_JOB_BYTES + ids * size_of::<MessageId>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::{Budget, Share, Tenant};

    fn merged(results: &[(i32, Option<i32>)]) -> Poll<(i32, Option<i32>)> {
        let mut table = Results::default();
        table.expect(1);
        for &(consumed, kept) in results {
            table.deliver(PushResult { id: 1, consumed, kept, ..PushResult::default() });
        }
        table.poll(1, None, Waker::noop()).map(|result| (result.consumed, result.kept))
    }

    #[test]
    fn merged_results_never_acknowledge_what_was_given_back() {
        assert_eq!(merged(&[(3, Some(1)), (1, None)]), Poll::Ready((4, Some(0))));
        assert_eq!(merged(&[(3, Some(1)), (0, None)]), Poll::Ready((3, None)));
        assert_eq!(merged(&[(3, Some(1)), (2, None)]), Poll::Ready((-1, None)));
        assert_eq!(merged(&[(3, None), (2, None)]), Poll::Ready((3, None)));
    }

    #[test]
    fn a_merged_result_keeps_the_earlier_successes() {
        let succeeded_to = Some(MessageId::new(5, 0));
        let mut table = Results::default();
        table.expect(1);
        table.deliver(PushResult { id: 1, consumed: 1, kept: Some(1), succeeded_to, ..PushResult::default() });
        table.deliver(PushResult { id: 1, consumed: 1, ..PushResult::default() });
        assert_eq!(table.poll(1, None, Waker::noop()).map(|result| result.succeeded_to), Poll::Ready(succeeded_to));
    }

    #[test]
    fn a_quiet_reader_gets_progress_only_with_the_next_result() {
        let mut table = Results::default();
        table.expect(1);
        let mut deliver = |consumed, kept| {
            table.deliver(PushResult { id: 1, consumed, kept: Some(kept), ..PushResult::default() });
            table.poll(1, Some(10), Waker::noop()).map(|result| (result.consumed, result.kept))
        };
        assert_eq!([deliver(2, 8), deliver(3, 5), deliver(1, 1)], [Poll::Pending, Poll::Pending, Poll::Ready((6, Some(1)))]);
    }

    #[test]
    fn named_jobs_are_charged_until_they_are_taken() {
        let budget = Budget::new(3 * NAMED_JOB_BYTES, Share::All);
        let mut table = Results::charged_to(budget.count(Tenant::BROKER, 0));
        for id in -5..0 {
            table.name(NamedJob { id, ids: [MessageId::MIN].into(), ..NamedJob::empty() });
        }
        assert_eq!(table.named().count(), 2);
        assert!(table.take_named(-5) && table.take_named(-4));
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn named_jobs_are_bounded_and_finished_ones_expire() {
        let mut table = Results::default();
        for id in -30_000..0 {
            table.name(NamedJob { id, ids: [MessageId::MIN].into(), ..NamedJob::empty() });
        }
        table.deliver(PushResult { id: -30_000, consumed: 1, ..PushResult::default() });
        assert_eq!(table.named().count(), MAX_NAMED_JOBS);
        tokio::time::advance(KEEP_RESULTS).await;
        table.expire();
        assert_eq!((table.named().count(), table.awaited.len()), (MAX_NAMED_JOBS - 1, MAX_NAMED_JOBS - 1));
    }
}
