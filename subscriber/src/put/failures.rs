//! Decides which flushes fail: the next one after a failure, and the next one of each caller whose message has failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::task;

use crate::error::Error;

/// Tasks come and go without flushing, so only this many are remembered individually.
const MAX_CALLERS: usize = 65_536;

/// The task that sends or flushes, or the thread if it is in `block_on`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Task(task::Id),
    Thread(u64),
}

impl Caller {
    pub(super) fn current() -> Self {
        static THREADS: AtomicU64 = AtomicU64::new(0);
        thread_local!(static THREAD: u64 = THREADS.fetch_add(1, Ordering::Relaxed));
        task::try_id().map_or_else(|| Self::Thread(THREAD.with(|number| *number)), Self::Task)
    }
}

#[derive(Debug, Default)]
pub(super) struct Failures {
    unreported: Option<Arc<Error>>,
    tasks: Failed<task::Id>,
    threads: Failed<u64>,
}

impl Failures {
    pub(super) fn add(&mut self, callers: impl Iterator<Item = Caller>, error: &Error) {
        let error = Arc::new(error.clone());
        for caller in callers {
            match caller {
                Caller::Task(id) => self.tasks.add(id, &error),
                Caller::Thread(id) => self.threads.add(id, &error),
            }
        }
        self.unreported.get_or_insert(error);
    }

    /// Returns the error for a flush by `caller`, which then counts as reported.
    pub(super) fn take(&mut self, caller: Caller) -> Option<Error> {
        let own = match caller {
            Caller::Task(id) => self.tasks.take(id),
            Caller::Thread(id) => self.threads.take(id),
        };
        own.or(self.unreported.take()).map(Arc::unwrap_or_clone)
    }
}

#[derive(Debug)]
struct Failed<Id> {
    /// `None` marks a caller that has flushed since it was forgotten.
    callers: BTreeMap<Id, Option<Arc<Error>>>,
    /// Any caller up to this id may have had a failure, so its next flush fails. Later callers have higher ids and are not affected.
    forgotten: Option<(Id, Arc<Error>)>,
}

impl<Id> Default for Failed<Id> {
    fn default() -> Self {
        Self { callers: BTreeMap::new(), forgotten: None }
    }
}

impl<Id: Copy + Ord> Failed<Id> {
    fn add(&mut self, id: Id, error: &Arc<Error>) {
        self.callers.entry(id).or_default().get_or_insert_with(|| Arc::clone(error));
        if self.callers.len() > MAX_CALLERS {
            let last = std::mem::take(&mut self.callers).into_keys().chain(self.forgotten.take().map(|(id, _)| id)).max();
            self.forgotten = last.map(|last| (last, Arc::clone(error)));
        }
    }

    fn take(&mut self, id: Id) -> Option<Arc<Error>> {
        match &self.forgotten {
            Some((last, error)) if id <= *last => self.callers.insert(id, None).unwrap_or_else(|| Some(Arc::clone(error))),
            _ => self.callers.remove(&id).flatten(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forgotten_caller_still_fails_once_and_a_new_one_does_not() {
        let (mut failures, count) = (Failures::default(), 2 * MAX_CALLERS as u64);
        failures.add((0..count).map(Caller::Thread), &Error::Closed);
        assert!(failures.threads.callers.len() <= MAX_CALLERS);
        let failed = [count, count, 0, 0, count - 1, count - 1].map(|id| failures.take(Caller::Thread(id)).is_some());
        assert_eq!(failed, [true, false, true, false, true, false]);
    }
}
