//! Ends a task worker after jobs hang, without cutting off a healthy one.
//!
//! The process cannot be replaced while the jobs that were running at the hang go on, so it keeps taking others until those have ended.
//! It then leaves, and waits for the rest. Nothing here uses the runtime's timers, because hung jobs may block the threads that drive them.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::health::Monitor;
use super::running::Running;

/// Adds little to the restart of a process.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Even on a busy machine, a runtime with a free thread starts a task within this time.
const BLOCKED_AFTER: Duration = Duration::from_secs(5);

/// A running job, as the token that is cancelled if it is given up.
type Job = Weak<CancellationToken>;

/// The running jobs of a task worker.
#[derive(Debug)]
pub(super) struct Jobs {
    started: Mutex<Vec<Job>>,
    retiring: CancellationToken,
}

impl Jobs {
    pub(super) fn new(retiring: CancellationToken) -> Self {
        Self { started: Mutex::default(), retiring }
    }

    pub(super) fn is_retiring(&self) -> bool {
        self.retiring.is_cancelled()
    }

    /// The job counts as running until the result is dropped.
    pub(super) fn track(&self, abandoned: &CancellationToken) -> Arc<CancellationToken> {
        let job = Arc::new(abandoned.clone());
        let mut jobs = self.started.lock();
        // Sweeping only a full list, and leaving room for as many again, keeps the cost of a job independent of the slots.
        if jobs.len() == jobs.capacity() {
            jobs.retain(|other| other.strong_count() > 0);
            let running = jobs.len();
            jobs.reserve(running);
        }
        jobs.push(Arc::downgrade(&job));
        job
    }

    fn current(&self) -> Vec<Job> {
        self.started.lock().clone()
    }
}

/// Completes when the worker has left, and has no healthy job that can still finish.
pub(super) async fn retire(attachments: &[Arc<Running>]) {
    let Some(main) = attachments.first() else { return };
    let Monitor { queue, subscriber, .. } = &*main.monitor;
    let running_at_hang = jobs_of(attachments);
    tracing::warn!(queue, subscriber, "a job hangs, so the worker will end when its other jobs have finished");
    wait_for(&running_at_hang, attachments).await;
    for attachment in attachments {
        attachment.begin_stop();
    }
    wait_for(&jobs_of(attachments), attachments).await;
}

fn jobs_of(attachments: &[Arc<Running>]) -> Vec<Job> {
    attachments.iter().filter_map(|attachment| attachment.consumer.supervised.as_ref()).flat_map(Jobs::current).collect()
}

/// Waits until each job has ended or been given up, or until hung jobs leave them no thread to run on.
async fn wait_for(jobs: &[Job], attachments: &[Arc<Running>]) {
    let hung_jobs = || attachments.iter().map(|attachment| attachment.monitor.hung_jobs()).sum::<usize>();
    let threads = Handle::current().metrics().num_workers();
    // Counting hung jobs is not enough, because one in `block_in_place` has handed its thread's work to another. The probe also wakes an
    // idle thread, which takes over the timers and sockets if a hung job's thread was driving them.
    let mut probe = tokio::spawn(async {});
    let mut probed_at = Instant::now();
    while jobs.iter().filter_map(Weak::upgrade).any(|abandoned| !abandoned.is_cancelled()) {
        if probe.is_finished() {
            probe = tokio::spawn(async {});
            probed_at = Instant::now();
        } else if probed_at.elapsed() >= BLOCKED_AFTER && hung_jobs() >= threads {
            return;
        }
        pause().await;
    }
}

/// Waits briefly between two looks at the jobs.
pub(super) async fn pause() {
    let _ = tokio::task::spawn_blocking(|| std::thread::sleep(CHECK_INTERVAL)).await;
}
