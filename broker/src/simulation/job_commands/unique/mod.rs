//! Bursts of unique and ordinary jobs, among failures, cancels, retries, seeks, moves and crashes.

mod rules;

use std::ops::Range;
use std::sync::Arc;

use hqueue_protocol::JobId;
use hqueue_protocol::generated::{TJobSelector, TMessage, TPublishRequest, TPushFailure};
use hqueue_protocol::rpc;
use hqueue_protocol::unique::{UNIQUE_HEADER, UniqueHash};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use self::rules::{DUPLICATE, Job, Run, Violation};
use super::job::{REPORT, state_and_reason, tasks};
use super::scene::Scene;
use super::{BUSY_TIME, troubles};
use crate::simulation::clients::consumer::ConsumerWith;
use crate::simulation::clients::worker::{JobHandler, Worker};
use crate::simulation::history::Label;
use crate::simulation::seeds::{find_symptom, seeds, simulate};
use crate::simulation::world::host::{Host, millis};
use crate::subscription::TASK_SUBSCRIBER;
use crate::time::Moment;
use crate::wire::read_id;

/// Few enough that most unique jobs have equal ones nearby. Ordinary jobs have higher numbers.
const UNIQUE_NUMBERS: u32 = 3;
/// The jobs of the last few seconds, many of which are unfinished.
const RECENT_JOBS: usize = 20;

struct Trial {
    scene: Scene,
    jobs: Mutex<Vec<Job>>,
    runs: Arc<Mutex<Vec<Run>>>,
    seeks: Mutex<Vec<Range<Instant>>>,
}

impl Trial {
    fn start_worker(&mut self, number: u8) {
        let runs = Arc::clone(&self.runs);
        let handler: JobHandler = Box::new(move |label, push| {
            let message = push.messages.iter().flatten().find(|message| Label::of(message) == label).unwrap();
            let place = (push.partition_i_d.unwrap(), read_id(message.id.as_ref().unwrap()).unwrap());
            // Short jobs share their pushes.
            let time = if fastrand::u8(..3) == 0 { millis(0..600) } else { millis(0..3) };
            let failure =
                [TPushFailure::FAILED, TPushFailure::FAILED, TPushFailure::REJECTED].get(fastrand::usize(..20)).copied();
            let now = Instant::now();
            runs.lock().push(Run { label, place, time: now..now + time, succeeds: failure.is_none(), is_cancelled: false });
            (time, failure)
        });
        let consumer = ConsumerWith { queue: "q", history: Arc::clone(&self.scene.history), handler };
        let worker = Worker::new(consumer, 2, Some(tasks()));
        worker.set_subscriber(TASK_SUBSCRIBER);
        let host = Host::new(number);
        self.scene.workers.push((Arc::clone(&host), worker.spawn(&self.scene.cluster, &host)));
    }

    /// Stores several jobs of one key at once. Without a key, they are all equal.
    async fn put_burst(&self) {
        let key = fastrand::u8(..3);
        let first = u32::try_from(self.jobs.lock().len()).unwrap();
        let delay = (fastrand::u8(..8) == 0).then(|| millis(1..2000));
        let count = if delay.is_some() { 1 } else { fastrand::u32(1..7) };
        let usual = fastrand::u32(..UNIQUE_NUMBERS);
        let number = |index| match fastrand::u8(..6) {
            0 if key != 0 => UNIQUE_NUMBERS + first + index,
            1 if key != 0 => fastrand::u32(..UNIQUE_NUMBERS),
            _ => usual,
        };
        let labels: Vec<_> = (0..count).map(|index| Label { key, number: number(index) }).collect();
        let request = TPublishRequest {
            messages: Some(labels.iter().copied().map(message_of).collect()),
            key: Some(if key == 0 { hash_of(labels[0]).key(&[]) } else { vec![key] }),
            idempotency_key: Some(first.to_string().into()),
            delay_ms: delay.map(|delay| delay.as_millis().try_into().unwrap()),
            ..TPublishRequest::default()
        };
        let earliest = Instant::now() + delay.unwrap_or_default();
        let result = self.scene.insist::<rpc::Publish>(rpc::PublishArgs { queue_name: "q".into(), request }).await;
        let mut ids = result.ids.iter().flatten();
        for label in labels {
            let place = ids.next().map(|id| (result.partition_i_d.unwrap(), read_id(id).unwrap()));
            let id = place.map(|(partition, id)| JobId::Stored { partition, id }.to_string()).or(result.handle.clone()).unwrap();
            let status = String::new();
            self.jobs.lock().push(Job { label, id, place, earliest, may_be_cancelled: false, may_be_passed: false, status });
        }
    }

    /// The calls may fail, or find the job in any state.
    async fn change_a_job(&self) {
        let count = self.jobs.lock().len();
        let Some(number) = fastrand::choice(count.saturating_sub(RECENT_JOBS)..count) else { return };
        let (queue_name, subscriber, job_id) = ("q".into(), Vec::new(), self.jobs.lock()[number].id.clone());
        let client = self.scene.cluster.client();
        if fastrand::bool() {
            self.jobs.lock()[number].may_be_cancelled = true;
            let _ = client.call::<rpc::CancelJob>(&rpc::CancelJobArgs { queue_name, job_id, subscriber }).await;
        } else if fastrand::u8(..4) > 0 {
            // A retry starts a delayed job early.
            let earliest = self.jobs.lock()[number].earliest;
            self.jobs.lock()[number].earliest = earliest.min(Instant::now());
            let _ = client.call::<rpc::RetryJob>(&rpc::RetryJobArgs { queue_name, job_id, subscriber }).await;
        } else {
            let selector = TJobSelector::new(None, None, true);
            let args = rpc::RetryJobsArgs { queue_name, subscriber, selector, cursor: String::new(), dry_run: false };
            let _ = client.call::<rpc::RetryJobs>(&args).await;
        }
        self.scene.applied.notify_waiters();
    }

    async fn seek(&self) {
        let began = Instant::now();
        let keep_waiting = fastrand::bool();
        troubles::seek(&self.scene, Moment::now().0 - fastrand::i64(0..5000), keep_waiting).await;
        self.seeks.lock().push(began..Instant::now());
        self.jobs.lock().iter_mut().for_each(|job| job.may_be_passed |= !keep_waiting);
    }

    async fn judge(self, are_keys_ordered: bool) {
        let mut jobs = self.jobs.into_inner();
        for job in &mut jobs {
            let args =
                rpc::GetJobStatusArgs { queue_name: "q".into(), job_id: job.id.clone(), subscriber: TASK_SUBSCRIBER.into() };
            job.status = state_and_reason(&self.scene.insist::<rpc::GetJobStatus>(args).await);
        }
        let mut runs = self.runs.lock();
        for run in runs.iter_mut() {
            run.is_cancelled = self.scene.history.lock().cancelled.contains(&(run.label, run.time.start));
        }
        let wrong = jobs.iter().filter_map(|job| Some(format!("{:?}: {job:?}", rules::judge(job, &runs, are_keys_ordered)?)));
        let overlaps = rules::overlaps(&runs, &self.seeks.lock());
        let violations: Vec<_> = wrong.chain(overlaps.iter().map(|pair| format!("{:?}: {pair:?}", Violation::Overlap))).collect();
        assert!(violations.is_empty(), "{}", violations.join("\n"));
        assert!(jobs.iter().any(|job| job.status == DUPLICATE), "no job was skipped");
    }
}

fn hash_of(label: Label) -> UniqueHash {
    UniqueHash::new(REPORT.as_bytes(), &[], &label.message(0).value.unwrap(), [])
}

fn message_of(label: Label) -> TMessage {
    let headers = (label.number < UNIQUE_NUMBERS).then(|| [(UNIQUE_HEADER.to_owned(), hash_of(label).to_string().into())].into());
    TMessage { topic: Some(REPORT.into()), headers, ..label.message(0) }
}

/// Repeats a step until this time, after pauses of that many milliseconds.
async fn repeat(until: Instant, pause_ms: Range<u64>, step: impl AsyncFn()) {
    loop {
        sleep(millis(pause_ms.clone())).await;
        if Instant::now() >= until {
            return;
        }
        step().await;
    }
}

async fn run(concurrency_per_key: u8) {
    let (scene, brokers) = Scene::start(2, concurrency_per_key).await;
    let mut trial = Trial { scene, jobs: Mutex::default(), runs: Arc::default(), seeks: Mutex::default() };
    trial.start_worker(10);
    trial.start_worker(11);
    let until = Instant::now() + BUSY_TIME;
    let (_brokers, ..) = tokio::join!(
        troubles::break_brokers(&trial.scene, brokers, false, until),
        repeat(until, 0..400, async || trial.put_burst().await),
        repeat(until, 0..1000, async || trial.change_a_job().await),
        repeat(until, 10_000..60_000, async || trial.seek().await),
    );
    trial.scene.pause().await;
    trial.scene.drain().await;
    trial.judge(concurrency_per_key == 1).await;
}

#[test]
fn every_unique_job_is_covered_with_ordered_keys() {
    simulate(seeds(2), async || run(1).await);
}

#[test]
fn every_unique_job_is_covered_with_parallel_keys() {
    simulate(seeds(1), async || run(3).await);
}

fn assert_found(violation: Violation, plant: fn()) {
    find_symptom(0..20, &format!("{violation:?}: "), async || {
        plant();
        run(1).await;
    });
}

#[test]
fn a_planted_cover_of_later_jobs_is_found() {
    assert_found(Violation::Uncovered, || hqueue_delivery::COVERS_LATER_JOBS.set(true));
}

#[test]
fn a_planted_cover_that_outlasts_another_job_is_found() {
    assert_found(Violation::OutOfOrder, || hqueue_delivery::KEEPS_COVERS.set(true));
}
