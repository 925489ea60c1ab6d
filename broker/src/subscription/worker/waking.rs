//! Waking: when a worker goes into the line of its endpoint, and how long it waits before.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::SubscriptionWorker;
use crate::partition::Wake;

impl Wake for SubscriptionWorker {
    fn on_commit(self: Arc<Self>) {
        if self.turn.wake() {
            Self::gather(&self);
        }
    }
}

impl SubscriptionWorker {
    /// There may be something to send. Cheap, never blocks for long, callable from any thread.
    pub fn wake(worker: &Arc<Self>) {
        if worker.turn.wake() {
            worker.shared.enqueue(worker);
        }
    }

    /// Queues a worker that has something new, after the time in which more may come.
    fn gather(worker: &Arc<Self>) {
        let linger = worker.shared.options.linger;
        if linger.is_zero() {
            worker.shared.enqueue(worker);
        } else {
            worker.turn.gather();
            Self::queue_after(worker, linger);
        }
    }

    /// Ends a wait before its time, or wakes.
    pub(in crate::subscription) fn hurry(worker: &Arc<Self>) {
        if worker.turn.wait_over() {
            worker.shared.enqueue(worker);
        } else {
            Self::wake(worker);
        }
    }

    /// There is nowhere to go for it: idle until it is woken.
    pub(in crate::subscription) fn rest(&self) {
        self.turn.rest();
    }

    pub(in crate::subscription) fn begin_turn(&self) {
        self.turn.begin();
    }

    /// Ends a turn: back into the line if there is more to send, or something came meanwhile.
    pub(in crate::subscription) fn end_turn(worker: &Arc<Self>, more: bool) {
        if more {
            worker.turn.again();
            worker.shared.enqueue(worker);
        } else if worker.turn.end() {
            Self::gather(worker);
        }
    }

    /// Nothing of this worker until `wait` is over.
    pub(in crate::subscription) fn wait(worker: &Arc<Self>, wait: Duration) {
        {
            let mut progress = worker.lock();
            (progress.not_before, progress.unanswered) = (Some(Instant::now() + wait), false);
        }
        Self::rest_for(worker, wait);
    }

    /// The same, because its endpoint did not answer.
    pub(in crate::subscription) fn wait_unanswered(worker: &Arc<Self>, wait: Duration) {
        {
            let mut progress = worker.lock();
            (progress.not_before, progress.unanswered) = (Some(Instant::now() + wait), true);
        }
        Self::rest_for(worker, wait);
    }

    /// Endpoints have come or gone: a wait for one that did not answer is over.
    pub(in crate::subscription) fn endpoints_changed(worker: &Arc<Self>) {
        {
            let mut progress = worker.lock();
            if !std::mem::take(&mut progress.unanswered) {
                return;
            }
            progress.not_before = None;
        }
        Self::hurry(worker);
    }

    /// How long what failed still has to wait.
    pub(in crate::subscription) fn has_to_wait(&self) -> Option<Duration> {
        let mut progress = self.lock();
        if progress.redelivery.is_some() {
            return None;
        }
        let left = progress.not_before?.saturating_duration_since(Instant::now());
        if left.is_zero() {
            progress.not_before = None;
            return None;
        }
        Some(left)
    }

    /// Wakes the worker after `wait`, unless something else does.
    pub(in crate::subscription) fn rest_for(worker: &Arc<Self>, wait: Duration) {
        worker.turn.wait();
        Self::queue_after(worker, wait);
    }

    fn queue_after(worker: &Arc<Self>, wait: Duration) {
        let later = Arc::clone(worker);
        let stop = worker.shared.scope.stop.clone();
        worker.shared.scope.spawn(async move {
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = stop.cancelled() => return,
            }
            if later.turn.wait_over() {
                later.shared.enqueue(&later);
            }
        });
    }
}
