//! What a worker's stream has that other streams lack: its lease, its slots, and the reports of jobs that are given up.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::sleep;

use super::consumer::Consumer;
use super::frames::{ConsumerFrames, JobName};
use super::health::Monitor;
use super::hung::HUNG_AFTER;
use super::orphans::Orphan;
use crate::lease::{Lease, Renewal};

/// The most slots that a worker can register.
pub(crate) const MAX_SLOTS: u16 = 10_000;
/// With this many slots in a frame, only the registration limits the broker.
pub(super) const ALL_SLOTS: usize = MAX_SLOTS as usize;

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) lease: Arc<Lease>,
    monitor: Arc<Monitor>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    renewal: Renewal,
    /// The slots that apply unless the lease is suspended.
    slots: usize,
}

impl Worker {
    pub(super) fn new(monitor: Arc<Monitor>, heartbeat: Duration, attached: Instant) -> Self {
        let renewal = Renewal::new(heartbeat, attached);
        Self { lease: Arc::clone(&renewal.lease), monitor, state: Mutex::new(State { renewal, slots: ALL_SLOTS }) }
    }

    /// Call this for frames that are about to be sent.
    pub(super) fn note_sent(&self, frames: &mut ConsumerFrames) {
        let mut state = self.state.lock();
        state.renewal.note_sent(Instant::now());
        state.slots = frames.slots.unwrap_or(state.slots);
        if state.renewal.is_suspended() {
            // Without slots, the broker does not push again at once what is given back.
            frames.slots = Some(0);
        }
    }

    /// Returns the slots to restore, if this frame ends a suspension.
    pub(super) fn note_received(&self) -> Option<usize> {
        let mut state = self.state.lock();
        (state.renewal.is_suspended() && state.renewal.note_received(Instant::now())).then_some(state.slots)
    }

    /// The broker has cancelled a running job, after a timeout or for an operator. Only a timeout is a failure.
    pub(super) fn note_cancelled(&self, job: &Orphan, consumer: &Arc<Consumer>) {
        let running = job.name.since.elapsed();
        let failed_task = job.last_attempt_of.as_deref().filter(|task| consumer.run_limits.is_reached(task, running));
        self.monitor.gave_up(&job.name, job.job_id.as_deref(), failed_task);
        self.watch(job, consumer);
    }

    /// A broker has pushed a running job again.
    pub(super) fn note_repeated(&self, job: &Orphan, consumer: &Arc<Consumer>) {
        self.monitor.gave_up(&job.name, job.job_id.as_deref(), None);
        self.watch(job, consumer);
    }

    /// Reports an abandoned job that does not return. This runs on the stream's thread, because the job may be blocking the application's.
    fn watch(&self, job: &Orphan, consumer: &Arc<Consumer>) {
        let monitor = Arc::clone(&self.monitor);
        let bytes = job.bytes.clone();
        let abandoned = job.abandoned.clone();
        let JobName { partition, attempt, .. } = job.name;
        let message = job.running_message(consumer.takes_batches());
        let consumer = Arc::downgrade(consumer);
        tokio::spawn(async move {
            sleep(HUNG_AFTER).await;
            if let Some(consumer) = consumer.upgrade().filter(|_| bytes.strong_count() > 0) {
                // This comes first, because the answer to a retry depends on whether the worker is now retiring.
                monitor.hung(&bytes);
                consumer.sequencer.note_hung(partition, &abandoned, message, attempt);
            }
        });
    }
}
