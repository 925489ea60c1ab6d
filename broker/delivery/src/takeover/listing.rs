//! The lists of workers' messages in the checkpoint. If a worker is absent after a takeover, only its messages wait for it.
//!
//! `jobs` has the jobs that are known to be running. A worker with a push of several messages has an empty list there, and so do all
//! workers if there are too many jobs. Its messages are then in the more compact `held`. Without that, the whole partition waits for it.
//!
//! The messages were pushed in the checkpoint's epoch, unless `job_epochs` has them under another. A job that has run ahead
//! of its key is listed without its own epoch, so that its result cannot count.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_metadata::Progress;
use hqueue_protocol::id::MessageId;

use crate::epoch::Epoch;
use crate::lanes::Job;

/// With a worker for each, this many jobs take 42 KB of the checkpoint's 60.
const MAX_LISTED_JOBS: usize = 1000;
/// A worker alone takes 22 bytes.
const MAX_LISTED_WORKERS: usize = 2000;
/// These take about 30 KB.
const MAX_HELD_MESSAGES: usize = 5000;

/// The messages that each worker has. An empty list stands for any message.
pub type Jobs = BTreeMap<u64, Vec<MessageId>>;

pub(super) fn read(progress: &Progress) -> BTreeSet<Job> {
    let stored = progress.epoch.map(|epoch| Epoch::from_bits(epoch.token));
    let mut earlier = BTreeMap::new();
    for (&token, ids) in &progress.job_epochs {
        earlier.extend(ids.iter().map(|id| (*id, Epoch::from_bits(token))));
    }
    let epoch_of = |id: &MessageId| earlier.get(id).copied().or(stored);
    let mut jobs = BTreeSet::new();
    for (&worker, running) in &progress.jobs {
        let is_running = !running.is_empty();
        let ids = progress.held.get(&worker).filter(|_| !is_running).unwrap_or(running);
        jobs.extend(ids.iter().map(|id| Job { message: Some(*id), is_running, worker, epoch: epoch_of(id) }));
        jobs.extend(ids.is_empty().then_some(Job { message: None, is_running, worker, epoch: stored }));
    }
    jobs
}

pub(super) fn write(jobs: &BTreeSet<Job>, present: Option<Epoch>, progress: &mut Progress) {
    for (epoch, id) in jobs.iter().filter(|job| job.epoch != present).filter_map(|job| job.epoch.zip(job.message)) {
        progress.job_epochs.entry(epoch.to_bits()).or_default().push(id);
    }
    let with_batches: BTreeSet<u64> = jobs.iter().filter(|job| !job.is_running).map(|job| job.worker).collect();
    let is_too_long = jobs.iter().filter(|job| job.is_running).count() > MAX_LISTED_JOBS;
    progress.jobs = by_worker(jobs).into_iter().take(MAX_LISTED_WORKERS).collect();
    let mut room = MAX_HELD_MESSAGES;
    for (worker, ids) in progress.jobs.iter_mut().filter(|(worker, _)| is_too_long || with_batches.contains(worker)) {
        let ids = std::mem::take(ids);
        if (1..=room).contains(&ids.len()) {
            room -= ids.len();
            progress.held.insert(*worker, ids);
        }
    }
}

pub(super) fn by_worker(jobs: &BTreeSet<Job>) -> Jobs {
    let mut listed = Jobs::new();
    for job in jobs {
        let ids = listed.entry(job.worker).or_default();
        // A message can be there twice, under different epochs.
        ids.extend(job.message.filter(|id| ids.last() != Some(id)));
    }
    for job in jobs.iter().filter(|job| job.message.is_none()) {
        listed.insert(job.worker, Vec::new());
    }
    listed
}
