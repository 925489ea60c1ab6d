//! Keeps a partition from sending messages that a worker may still be running.
//!
//! The checkpoint says whether there were workers, and lists their jobs. Once a consumer can reach the next owner, that sends nothing
//! for [`JOB_GRACE`], which covers the jobs that were too new for the list. After that, only the listed jobs of absent workers wait.
//! It also sends nothing while a former owner has [calls in flight](super::former_calls).

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_delivery::CallId;
use hqueue_protocol::id::MessageId;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::call_results::CallResults;
use crate::subscription::outcome::JOB_GRACE;

/// With a worker for each, this many jobs take 42 KB of the checkpoint's 60. Beyond that, only their workers are listed.
const MAX_LISTED_JOBS: usize = 1000;
/// A worker alone takes 22 bytes.
const MAX_LISTED_WORKERS: usize = 2000;

/// The messages that each worker runs. An empty list stands for any message.
pub(super) type Jobs = BTreeMap<u64, Vec<MessageId>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Job {
    worker: u64,
    /// `None` for a batch.
    message: Option<MessageId>,
}

/// The calls that were in flight at a handover.
#[derive(Debug)]
pub(super) struct FormerCalls {
    /// 0 once a seek has made their results void.
    pub(super) token: u64,
    /// Set while they are in flight on this broker.
    pub(super) own: Option<Outlasting>,
}

#[derive(Debug)]
pub(super) struct Outlasting {
    pub(super) results: CallResults,
    pub(super) call_ended: Arc<Notify>,
    /// The node for which the next owner waits has been created.
    pub(super) is_announced: bool,
}

#[derive(Debug, Default)]
pub(super) struct Hold {
    pub(super) former: Option<Box<FormerCalls>>,
    /// A consumer of the subscription is a worker.
    pub(super) has_workers: bool,
    /// Jobs that are being looked up in the store.
    pub(super) adoptions: u32,
    /// Jobs may be running, and the wait for their names has not begun.
    is_due: bool,
    until: Option<Instant>,
    /// What the checkpoint says: the next owner has to wait for running jobs.
    is_stored: bool,
    running: BTreeMap<CallId, Job>,
    /// Jobs without a call, whose workers have yet to report.
    awaited: Vec<Job>,
    /// How many of those a task is waiting for.
    searched: usize,
    has_new_jobs: bool,
    /// A seek or a new order has released a job, so one that cannot be adopted is no sign of lost results.
    pub(super) is_repositioned: bool,
    /// The calls that hold [overtaken](super::overtaken) messages, each with the messages of its job.
    pub(super) overtaking: BTreeMap<CallId, Vec<MessageId>>,
}

impl Hold {
    pub(super) fn new(is_stored: bool, jobs: &Jobs, has_unfinished: bool) -> Self {
        let is_due = is_stored && has_unfinished;
        let mut awaited = Vec::new();
        if is_due {
            for (&worker, ids) in jobs {
                awaited.extend(ids.iter().map(|id| Job { worker, message: Some(*id) }));
                awaited.extend(ids.is_empty().then_some(Job { worker, message: None }));
            }
        }
        Self { is_stored, has_workers: is_stored, is_due, awaited, ..Self::default() }
    }

    pub(super) fn outlasting(&mut self) -> Option<&mut Outlasting> {
        self.former.as_mut()?.own.as_mut()
    }

    /// Whether calls may be in flight of which this worker knows nothing.
    pub(super) fn awaits_former_owner(&self) -> bool {
        self.former.as_ref().is_some_and(|former| former.own.is_none())
    }

    pub(super) fn expects_results(&self, token: u64) -> bool {
        token != 0 && self.former.as_ref().is_some_and(|former| former.token == token)
    }

    pub(super) fn note_job(&mut self, call: CallId, worker: u64, message: Option<MessageId>) {
        let job = Job { worker, message };
        self.has_new_jobs |= self.running.insert(call, job) != Some(job);
    }

    /// `continues`: the worker keeps running the job, and names it to whoever owns the partition next.
    pub(super) fn end_call(&mut self, call: CallId, continues: bool) {
        let job = self.running.remove(&call);
        self.is_due |= continues;
        self.has_new_jobs |= job.is_some();
        if continues {
            self.awaited.extend(job);
        }
    }

    /// The wait begins only once workers can name their jobs.
    pub(super) fn begin_if(&mut self, is_reachable: impl FnOnce() -> bool) {
        if self.is_due && is_reachable() {
            self.is_due = false;
            self.until = Some(Instant::now() + JOB_GRACE);
        }
    }

    /// The jobs whose workers the caller has to wait for. It then calls [`end_search`](Self::end_search).
    pub(super) fn begin_search(&mut self) -> Option<Jobs> {
        if self.is_due || self.searched > 0 || self.awaited.is_empty() {
            return None;
        }
        self.searched = self.awaited.len();
        Some(by_worker(&self.awaited, true))
    }

    /// If the partition `is_leaving`, its next owner has to wait for the jobs.
    pub(super) fn end_search(&mut self, is_leaving: bool) {
        let searched = std::mem::take(&mut self.searched);
        if is_leaving {
            self.is_due = true;
        } else {
            self.awaited.drain(..searched);
            self.has_new_jobs = true;
        }
    }

    pub(super) const fn until(&self) -> Option<Instant> {
        self.until
    }

    pub(super) fn is_active(&self, now: Instant) -> bool {
        self.former.is_some() || self.adoptions > 0 || self.searched > 0 || self.until.is_some_and(|until| now < until)
    }

    /// Whether no consumer is a worker, and no job is running or awaited.
    pub(super) fn is_empty(&self) -> bool {
        !(self.has_workers || self.is_stored || self.is_due || self.has_new_jobs)
            && self.former.is_none()
            && self.adoptions == 0
            && self.until.is_none()
            && self.running.is_empty()
            && self.awaited.is_empty()
    }

    pub(super) const fn awaits_jobs(&self) -> bool {
        !self.awaited.is_empty()
    }

    pub(super) fn has_running_jobs(&self) -> bool {
        !self.running.is_empty()
    }

    pub(super) const fn is_stored(&self) -> bool {
        self.is_stored
    }

    /// The list for the checkpoint.
    pub(super) fn jobs(&self) -> Jobs {
        let jobs: Vec<Job> = self.running.values().chain(&self.awaited).copied().collect();
        by_worker(&jobs, jobs.len() <= MAX_LISTED_JOBS).into_iter().take(MAX_LISTED_WORKERS).collect()
    }

    /// Returns true if the checkpoint has to be written.
    pub(super) fn record(&mut self, has_calls: bool) -> bool {
        self.until.take_if(|until| *until <= Instant::now());
        let is_waiting = self.is_due || self.until.is_some() || !self.awaited.is_empty();
        let may_have_jobs = self.has_workers || is_waiting || (self.is_stored && has_calls);
        let is_changed = std::mem::replace(&mut self.is_stored, may_have_jobs) != may_have_jobs;
        std::mem::take(&mut self.has_new_jobs) || is_changed
    }
}

fn by_worker(jobs: &[Job], with_messages: bool) -> Jobs {
    let mut listed = Jobs::new();
    for job in jobs {
        listed.entry(job.worker).or_default().extend(job.message);
    }
    for job in jobs.iter().filter(|job| job.message.is_none() || !with_messages) {
        listed.insert(job.worker, Vec::new());
    }
    listed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_or_too_many_jobs_leave_only_the_worker_in_the_list() {
        let id = |n| MessageId::new(n, 0);
        let mut hold = Hold::default();
        hold.note_job(1, 7, Some(id(1)));
        hold.note_job(2, 8, Some(id(2)));
        hold.note_job(3, 8, None);
        hold.end_call(1, true);
        assert_eq!(hold.jobs(), [(7, vec![id(1)]), (8, Vec::new())].into());
        assert_eq!(Hold::new(true, &hold.jobs(), true).jobs(), hold.jobs());
        for call in 4..2000 {
            hold.note_job(call, 9, Some(id(call.cast_signed())));
        }
        assert_eq!(hold.jobs(), [7, 8, 9].map(|worker| (worker, Vec::new())).into());
    }
}
