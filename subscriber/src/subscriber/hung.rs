//! A worker's jobs that were given up and have not stopped, and whether they leave room for any other.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::limit::Limit;
use super::overdue::Overdue;

/// A listener gets this long to return before it counts as hung, so that one that stops promptly fails no health check.
pub(super) const HUNG_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Hung {
    pub(super) own: Overdue,
    /// Cancelled when the first job of the subscriber's group hangs.
    occurred: CancellationToken,
    /// How many threads the listeners can block.
    threads: usize,
    limit: Option<Arc<Limit>>,
}

impl Hung {
    pub(super) fn new(threads: usize, limit: Option<Arc<Limit>>, occurred: CancellationToken) -> Self {
        Self { own: Overdue::default(), occurred, threads, limit }
    }

    /// The job counts until its task drops `bytes`.
    pub(super) fn add(&self, bytes: &Weak<usize>) {
        self.own.add(bytes.clone());
        self.occurred.cancel();
        self.limit.iter().for_each(|limit| limit.hung.add(bytes.clone()));
    }

    /// Whether hung jobs, perhaps of other subscribers, fill every slot that this one could use.
    pub(super) fn is_blocked(&self) -> bool {
        self.limit.as_ref().is_some_and(|limit| limit.hung.count() >= limit.listeners.into())
            || self.own.count() >= self.threads
            || self.own.is_full()
    }
}
