//! A worker's jobs that were given up and have not stopped, and whether they leave room for any other.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::limit::Limit;
use super::overdue::Overdue;

/// A listener gets this long to return before it counts as hung, so that one that stops promptly fails no health check.
pub(super) const HUNG_AFTER: Duration = Duration::from_secs(1);

/// When hung jobs end a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndAt {
    FirstHang,
    /// They fill the slots of one of its attachments.
    LastSlot,
}

/// The hung jobs of a group of subscribers, which share the threads of a runtime.
#[derive(Debug, Default)]
pub(crate) struct GroupHangs {
    jobs: Overdue,
    /// Absent unless the group is a task worker.
    pub(super) end_at: Option<EndAt>,
    /// Cancelled when they end the worker.
    pub(crate) fatal: CancellationToken,
}

impl GroupHangs {
    pub(super) fn of_worker(end_at: EndAt) -> Self {
        Self { end_at: Some(end_at), ..Self::default() }
    }

    pub(crate) fn count(&self) -> usize {
        self.jobs.count()
    }
}

#[derive(Debug)]
pub(super) struct Hung {
    pub(super) own: Overdue,
    group: Arc<GroupHangs>,
    /// How many threads the listeners can block.
    threads: usize,
    limit: Option<Arc<Limit>>,
}

impl Hung {
    pub(super) fn new(threads: usize, limit: Option<Arc<Limit>>, group: Arc<GroupHangs>) -> Self {
        Self { own: Overdue::default(), group, threads, limit }
    }

    /// The job counts until its task drops `bytes`.
    pub(super) fn add(&self, bytes: &Weak<usize>) {
        self.own.add(bytes.clone());
        self.limit.iter().for_each(|limit| limit.hung.add(bytes.clone()));
        let Some(end_at) = self.group.end_at else { return };
        self.group.jobs.add(bytes.clone());
        if end_at == EndAt::FirstHang || self.is_blocked() {
            self.group.fatal.cancel();
        }
    }

    /// Whether hung jobs, perhaps of other subscribers, fill every slot that this one could use.
    pub(super) fn is_blocked(&self) -> bool {
        self.limit.as_ref().is_some_and(|limit| limit.hung.count() >= limit.listeners.into())
            || self.own.count().max(self.group.count()) >= self.threads
            || self.own.is_full()
    }
}
