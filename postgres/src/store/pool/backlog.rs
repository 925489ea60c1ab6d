//! Decides which jobs run next. It does no I/O. Each job has a waiting caller, whose own limits bound the backlog.
//!
//! A statement waits only briefly for a lock. Then it is set aside with all jobs that would meet the same lock. Such queues take
//! turns retrying on one connection, so any number of them leave the other connections free.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use super::job::{Job, LockKey, OnLock, Role};
use crate::error::Error;

pub(super) const GROUP_JOBS: usize = 256;
const GROUP_BYTES: usize = 2 << 20;
/// Each distinct statement may lock another table until the commit, and the server has room for only a few thousand locks.
const GROUP_STATEMENTS: usize = 64;
/// How long a job is retried before its caller is told about the lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// What a connection is being used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Group(Role),
    Retry(LockKey),
}

pub(super) struct Backlog {
    connections: usize,
    /// No list is empty. The one that was served last is at the back.
    lists: VecDeque<(Purpose, VecDeque<Job>)>,
    running: Vec<Purpose>,
}

impl Backlog {
    pub(super) const fn new(connections: usize) -> Self {
        Self { connections, lists: VecDeque::new(), running: Vec::new() }
    }

    pub(super) fn push(&mut self, job: Job) {
        let retry = Purpose::Retry(job.lock_key());
        let is_locked = match job.on_lock {
            OnLock::Retry => self.running.contains(&retry) || self.lists.iter().any(|(purpose, _)| *purpose == retry),
            OnLock::Expect => true,
            OnLock::Fail => false,
        };
        self.append(if is_locked { retry } else { Purpose::Group(job.role) }, job);
    }

    /// Whether another connection would be used.
    pub(super) fn has_work(&self) -> bool {
        self.lists.iter().any(|(purpose, _)| self.has_quota(*purpose))
    }

    /// Takes the jobs for one connection. The caller passes the purpose to [`finish`](Self::finish) afterwards.
    pub(super) fn take(&mut self) -> Option<(Purpose, Vec<Job>)> {
        loop {
            let index = self.lists.iter().position(|(purpose, _)| self.has_quota(*purpose))?;
            let (purpose, mut jobs) = self.lists.remove(index)?;
            let count = if matches!(purpose, Purpose::Retry(_)) { 1 } else { group_size(&jobs) };
            let group: Vec<Job> = jobs.drain(..count).filter(|job| !job.reply.is_closed()).collect();
            if !jobs.is_empty() {
                self.lists.push_back((purpose, jobs));
            }
            if !group.is_empty() {
                self.running.push(purpose);
                return Some((purpose, group));
            }
        }
    }

    /// Takes back the jobs that were `rolled_back` because another one failed, and those that met a lock.
    pub(super) fn finish(&mut self, purpose: Purpose, rolled_back: Vec<Job>, locked: Vec<(Job, Error)>) {
        if let Some(index) = self.running.iter().position(|running| *running == purpose) {
            self.running.swap_remove(index);
        }
        if matches!(purpose, Purpose::Group(_)) && rolled_back.is_empty() && locked.is_empty() {
            return;
        }
        let errors: HashMap<LockKey, Error> = locked.iter().map(|(job, error)| (job.lock_key(), error.clone())).collect();
        for job in rolled_back.into_iter().chain(self.remove(purpose)).chain(locked.into_iter().map(|(job, _)| job)) {
            match errors.get(&job.lock_key()) {
                Some(error) if job.on_lock == OnLock::Fail || job.submitted.elapsed() >= LOCK_TIMEOUT => job.fail(error),
                Some(_) => self.append(Purpose::Retry(job.lock_key()), job),
                None => self.push(job),
            }
        }
    }

    pub(super) fn fail_all(&mut self, error: &Error) {
        self.lists.drain(..).flat_map(|(_, jobs)| jobs).for_each(|job| job.fail(error));
    }

    fn append(&mut self, purpose: Purpose, job: Job) {
        match self.lists.iter_mut().find(|(listed, _)| *listed == purpose) {
            Some((_, jobs)) => jobs.push_back(job),
            None => self.lists.push_back((purpose, [job].into())),
        }
    }

    fn remove(&mut self, purpose: Purpose) -> VecDeque<Job> {
        let index = self.lists.iter().position(|(listed, _)| *listed == purpose);
        index.and_then(|index| self.lists.remove(index)).map(|(_, jobs)| jobs).unwrap_or_default()
    }

    fn has_quota(&self, purpose: Purpose) -> bool {
        let is_same = |other: &&Purpose| **other == purpose || matches!((other, purpose), (Purpose::Retry(_), Purpose::Retry(_)));
        let is_slow = |other: &&Purpose| !matches!(other, Purpose::Group(Role::Write | Role::Read));
        let used = self.running.iter().filter(is_same).count();
        match purpose {
            Purpose::Group(Role::Write | Role::Read) => used < self.connections.div_ceil(2),
            // Slow work never takes the last connection.
            _ => used == 0 && self.running.iter().filter(is_slow).count() + 1 < self.connections,
        }
    }
}

/// How many of the first jobs fit in a group. The first always does.
fn group_size(jobs: &VecDeque<Job>) -> usize {
    let (mut bytes, mut statements) = (0usize, HashSet::new());
    let fitting = jobs.iter().take(GROUP_JOBS).take_while(|&job| {
        bytes = bytes.saturating_add(job.bytes);
        statements.insert(job.sql.as_str());
        bytes <= GROUP_BYTES && statements.len() <= GROUP_STATEMENTS
    });
    fitting.count().max(1)
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::time::Instant;
    use uuid::Uuid;

    use super::super::job::{Answer, Work};
    use super::*;
    use crate::error::ErrorKind;

    fn push(backlog: &mut Backlog, queue: u128, role: Role, bytes: usize) -> oneshot::Receiver<Result<Answer, Error>> {
        let ((reply, answer), work) = (oneshot::channel(), Work::Statement(Vec::new()));
        let (sql, queue) = (queue.to_string(), Some(Uuid::from_u128(queue)));
        backlog.push(Job { queue, role, on_lock: OnLock::Retry, sql, work, bytes, submitted: Instant::now(), reply });
        answer
    }

    fn queues(jobs: &[Job]) -> String {
        jobs.iter().map(|job| job.sql.as_str()).collect()
    }

    #[test]
    fn a_group_leaves_out_large_and_cancelled_jobs() {
        let mut backlog = Backlog::new(8);
        drop(push(&mut backlog, 0, Role::Write, 0));
        let _callers =
            [(1, 9), (2, 9), (3, usize::MAX), (4, 0)].map(|(queue, bytes)| push(&mut backlog, queue, Role::Write, bytes));
        let groups: Vec<_> = std::iter::from_fn(|| backlog.take()).map(|(_, jobs)| queues(&jobs)).collect();
        assert_eq!(groups, ["12", "3", "4"]);
    }

    #[test]
    fn a_locked_queue_is_kept_apart_until_a_retry_succeeds() {
        let mut backlog = Backlog::new(3);
        let _callers = [1, 2, 1].map(|queue| push(&mut backlog, queue, Role::Write, 0));
        let (purpose, mut jobs) = backlog.take().unwrap();
        let locked = (jobs.remove(0), Error::new(ErrorKind::Unavailable, "locked"));
        backlog.finish(purpose, jobs, vec![locked]);
        let _later = [1, 3].map(|queue| push(&mut backlog, queue, Role::Write, 0));
        assert_eq!(queues(&backlog.take().unwrap().1), "23");
        let (retry, jobs) = backlog.take().unwrap();
        assert_eq!((queues(&jobs).as_str(), backlog.has_work()), ("1", false));

        let _slow = [Role::Upkeep, Role::Admin].map(|role| push(&mut backlog, 4, role, 0));
        assert!(backlog.take().is_some() && !backlog.has_work(), "one connection is left for puts and reads");
        backlog.finish(retry, Vec::new(), Vec::new());
        let groups: Vec<_> = std::iter::from_fn(|| backlog.take()).map(|(_, jobs)| queues(&jobs)).collect();
        assert_eq!(groups, ["4", "11"]);
    }
}
