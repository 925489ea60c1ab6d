//! One task's outage harms neither its own backlog nor another task. These tests use random workloads, and `cases` has fixed ones.

mod backlog;
mod cases;
mod shop;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fastrand::Rng;
use tokio::time::sleep_until;

use self::shop::{Shop, State};
use super::random;
use super::scene::{WARM_UP, subscribe};
use super::workload::{Consumers, Job, Key, REACTION, Workload};
use crate::simulation::cluster::{Broker, Cluster};
use crate::simulation::seeds::{seeds, simulate};

/// The default of `--max-dead-in-a-row`.
const MAX_DEAD: usize = 10;
/// Lets a job use up its attempts several times over during a run.
const QUICK_RETRIES: [(&str, &str); 3] = [("max-attempts", "3"), ("retry-min", "500ms"), ("retry-max", "2s")];
/// Every workload is scaled to this length, which makes its longest job at most [`LONGEST_JOB`].
const RUN: Duration = Duration::from_secs(16);
const LONGEST_JOB: Duration = Duration::from_secs(1);
/// Limits the cost of a run.
const MAX_JOBS: usize = 400;
/// A backoff can be this much of its nominal length.
const JITTER: f64 = 0.8;
/// The task with the first flood of a random workload.
const BROKEN: usize = 0;
/// A task that no random workload has.
const STEADY: usize = 100;

#[test]
fn an_outage_of_one_task_spares_its_backlog_and_delays_no_other_task() {
    simulate(seeds(3), async || {
        let workload = draw();
        let (usual, _) = run(&workload, &BTreeSet::new()).await;
        let (outage, letters) = run(&workload, &[BROKEN].into()).await;

        assert!(letters.iter().all(|index| workload.jobs[*index].task == BROKEN));
        assert!(letters.len() <= MAX_DEAD, "{} dead letters", letters.len());

        let usual = starts_by_task(&usual);
        for (task, starts) in starts_by_task(&outage).into_iter().filter(|(task, _)| *task != BROKEN) {
            for (start, usual) in starts.into_iter().zip(&usual[&task]) {
                // Two runs without an outage differ by this much too, because a tie can be lost and no job is interrupted.
                let allowed = *usual + usual.div_f64(4.0) + 2 * LONGEST_JOB + REACTION;
                assert!(start <= allowed, "a job of task {task} starts after {start:?} instead of {usual:?}");
            }
        }
    });
}

#[test]
fn an_outage_of_all_tasks_makes_no_more_dead_letters_than_that_of_one_handler() {
    simulate(seeds(3), async || {
        let workload = draw();
        let (_, letters) = run(&workload, &tasks_of(&workload)).await;
        assert!(letters.len() <= MAX_DEAD, "{} dead letters", letters.len());
    });
}

/// A random workload, with a task added that has a job every second. The customers of [`BROKEN`] have no other jobs to wait for it.
fn draw() -> Workload {
    let drawn = random::for_workers(Rng::new());
    let scale = RUN.div_duration_f64(drawn.end);
    let mut jobs = Vec::new();
    for job in drawn.jobs.iter().step_by(drawn.jobs.len().div_ceil(MAX_JOBS)) {
        let key = match job.key {
            Key::Customer(customer) => Key::Customer(2 * customer + usize::from(job.task == BROKEN)),
            Key::Keyless(_) => job.key,
        };
        jobs.push(Job::new(job.task, key, job.length.mul_f64(scale), job.arrival.mul_f64(scale)));
    }
    jobs.extend(
        (0..RUN.as_secs()).map(|second| Job::new(STEADY, Key::Keyless(STEADY), Duration::ZERO, Duration::from_secs(second))),
    );
    jobs.sort_by_key(|job| job.arrival);
    Workload { jobs, end: RUN, ..drawn }
}

/// Runs a workload during an outage of these tasks, with a new worker after half the time. Checks that no retry comes early, and that
/// delivery resumes. Also returns the dead letters.
async fn run(workload: &Workload, broken: &BTreeSet<usize>) -> (State, Vec<usize>) {
    let Consumers::Workers(sizes) = &workload.consumers else { panic!("only workers have tasks") };
    let cluster = Cluster::default();
    let _broker = Broker::start_alone(&cluster).await;
    subscribe(&cluster.client_of(0), workload, &QUICK_RETRIES).await;
    let mut shop = Shop::new(&cluster, 1, workload.partitions);
    shop.began += WARM_UP;
    shop.retry_min = (fastrand::u8(..4) > 0).then_some(Duration::from_secs(1));
    shop.set_broken(broken.iter().copied());
    for slots in sizes {
        shop.add_worker(*slots, tasks_of(workload));
    }
    for burst in workload.jobs.chunk_by(|one, next| one.arrival == next.arrival) {
        sleep_until(shop.began + burst[0].arrival).await;
        shop.put(burst).await;
        if burst[0].arrival == RUN / 2 {
            shop.add_worker(4, tasks_of(workload));
        }
    }
    sleep_until(shop.began + RUN).await;
    let letters = shop.recover().await;
    let state = std::mem::take(&mut *shop.state.lock());
    // A new worker or a recovery may end the subscriber's own backoff.
    if let Some(retry_min) = shop.retry_min {
        check_waits(&state, retry_min);
    }
    (state, letters)
}

fn check_waits(state: &State, retry_min: Duration) {
    for (index, failures) in &state.failures {
        let runs: Vec<Duration> = failures.iter().copied().chain(state.jobs[*index].start).collect();
        assert!(
            runs.is_sorted_by(|one, next| *one + retry_min.mul_f64(JITTER) <= *next),
            "job {index} is retried early: {runs:?}"
        );
    }
}

fn tasks_of(workload: &Workload) -> BTreeSet<usize> {
    workload.jobs.iter().map(|job| job.task).collect()
}

/// Each task's starts in ascending order. Those after the outage count as being at its end.
fn starts_by_task(state: &State) -> BTreeMap<usize, Vec<Duration>> {
    let mut by_task = BTreeMap::<usize, Vec<Duration>>::new();
    for job in &state.jobs {
        by_task.entry(job.task).or_default().push(job.start.unwrap_or(RUN).min(RUN));
    }
    by_task.values_mut().for_each(|starts| starts.sort_unstable());
    by_task
}
