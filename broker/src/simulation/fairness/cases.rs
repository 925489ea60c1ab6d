//! Ordinary mixes in which a bystander once waited for a whole backlog. Their limits are tighter than the general bound.

use std::time::Duration;

use super::bound::{Violation, slots_held, violations};
use super::scene::run;
use super::workload::{Consumers, Job, Key, UNLIMITED, Workload};
use crate::simulation::seeds::{seeds, simulate};
use crate::subscription::IGNORES_WORKERS;

const SLOTS: u8 = 16;
const PARTITIONS: u16 = 4;
const BYSTANDER: Key = Key::Customer(1_000_000);
/// A job has had one of the next free slots if at most this many others started first. That allows for calls that were under way.
const NEXT_SLOTS: usize = 4;
const SECOND: Duration = Duration::from_secs(1);

fn workload(jobs: impl IntoIterator<Item = Job>, end: Duration) -> Workload {
    let consumers = Consumers::Workers(vec![SLOTS]);
    Workload { partitions: PARTITIONS, consumers, per_key: 1, jobs: jobs.into_iter().collect(), end }
}

fn on_worker_and_webhook(workload: Workload) -> [Workload; 2] {
    [workload.clone(), Workload { consumers: Consumers::Webhook { connections: SLOTS }, ..workload }]
}

/// Jobs that are there from the start. Their lengths vary by a quarter, so that the slots do not become free together.
fn backlog(count: usize, length: Duration, task_and_key: impl Fn(usize) -> (usize, Key)) -> impl Iterator<Item = Job> {
    let job = move |(task, key)| Job::new(task, key, length * fastrand::u32(75..=125) / 100, Duration::ZERO);
    (0..count).map(task_and_key).map(job)
}

/// For each job of this key, how many others started since its predecessor did, or else since its arrival.
fn overtakers(run: &Workload, key: Key) -> Vec<usize> {
    let mut counts = Vec::new();
    let mut previous = None;
    for job in run.jobs.iter().filter(|job| job.key == key) {
        let wait = previous.unwrap_or(job.arrival)..job.start.unwrap_or_else(|| panic!("{job:?} has not started"));
        let others = run.jobs.iter().filter(|other| other.key != key).filter_map(|other| other.start);
        counts.push(others.filter(|start| wait.contains(start)).count());
        previous = job.start;
    }
    counts
}

#[test]
fn a_password_reset_passes_a_newsletter_with_a_key_for_each_user() {
    simulate(seeds(1), async || {
        // The second newsletter has more keys than a partition reads without a reason.
        for (users, partitions) in [(1200, PARTITIONS), (3000, 1)] {
            let newsletter = backlog(users, SECOND * 2, |user| (0, Key::Customer(user)));
            let reset = Job::new(1, BYSTANDER, SECOND, SECOND * 5);
            let run = run(Workload { partitions, ..workload(newsletter.chain([reset]), SECOND * 8) }, &[]).await;
            let ahead = overtakers(&run, BYSTANDER)[0];
            assert!(ahead <= NEXT_SLOTS, "{ahead} of {users} went first");
        }
    });
}

#[test]
fn a_new_customer_gets_one_of_the_next_slots_and_then_one_in_each_round() {
    const CUSTOMERS: usize = 100;
    simulate(seeds(1), async || {
        let others = backlog(CUSTOMERS * 24, SECOND, |number| (0, Key::Customer(number % CUSTOMERS)));
        let own = [Job::new(0, BYSTANDER, SECOND, SECOND * 8); 8];
        for workload in on_worker_and_webhook(workload(others.chain(own), SECOND * 64)) {
            let run = run(workload, &[]).await;
            let ahead = overtakers(&run, BYSTANDER);
            assert!(ahead[0] <= NEXT_SLOTS, "{:?}: {ahead:?}", run.consumers);
            // Partitions take turns, so a round is longer in one that has more than its part of the customers.
            let round = CUSTOMERS * 5 / 4;
            // Its first turn may be early in one round, and its second late in the next.
            assert!(ahead[1] <= 2 * round, "{:?}: {ahead:?}", run.consumers);
            assert!(ahead[2..].iter().all(|count| *count <= round), "{:?}: {ahead:?}", run.consumers);
        }
    });
}

#[test]
fn videos_and_thumbnails_hold_half_of_the_slots_each() {
    simulate(seeds(1), async || {
        let videos = backlog(100, SECOND * 6, |_| (0, Key::Keyless(0)));
        let thumbnails = backlog(1000, SECOND / 4, |_| (1, Key::Keyless(1)));
        for workload in on_worker_and_webhook(workload(videos.chain(thumbnails), SECOND * 16)) {
            let run = run(workload, &[]).await;
            // The first videos may have taken every slot.
            let held = [0, 1].map(|task| slots_held(run.jobs.iter().filter(|job| job.task == task), SECOND * 8, run.end));
            assert!(held.iter().all(|slots| *slots >= 7.0), "{:?}: {held:?}", run.consumers);
        }
    });
}

#[test]
fn a_task_with_its_own_slot_does_not_wait_for_exports() {
    simulate(seeds(1), async || {
        let exports = backlog(40, SECOND * 20, |_| (0, Key::Keyless(0)));
        let urgent = Job::new(1, Key::Keyless(1), SECOND, SECOND * 3);
        let consumers = Consumers::Reserving { shared: SLOTS, task: 1, own: 1 };
        let run = run(Workload { consumers, ..workload(exports.chain([urgent]), SECOND * 5) }, &[]).await;
        let (urgent, exports) = run.jobs.split_last().unwrap();
        assert_eq!(exports.iter().filter(|job| job.start.is_some()).count(), usize::from(SLOTS));
        // That is the time of a put and a push.
        assert!(urgent.start.is_some_and(|start| start - urgent.arrival < SECOND / 10), "{urgent:?}");
    });
}

#[test]
fn tasks_get_the_whole_rate_of_their_subscriber() {
    simulate(seeds(1), async || {
        for (length, partitions) in [(SECOND / 500, 1), (SECOND / 500, PARTITIONS), (SECOND / 2, PARTITIONS)] {
            let jobs = backlog(400, length, |number| (number % 2, Key::Keyless(number % 2)));
            let run = run(Workload { partitions, ..workload(jobs, SECOND * 13) }, &[("rate-messages", "20")]).await;
            // This leaves out the first burst.
            let period = SECOND * 3..SECOND * 13;
            let started = run.jobs.iter().filter(|job| job.start.is_some_and(|start| period.contains(&start))).count();
            assert!((190..=210).contains(&started), "{started} of 200 jobs of {length:?} started in {partitions} partitions");
        }
    });
}

#[test]
fn a_customer_who_floods_ten_tasks_gets_one_share() {
    simulate(seeds(1), async || {
        // The other customer uses one of the ten tasks, or an eleventh.
        for task in [0, 10] {
            let flood = backlog(500, SECOND, |number| (number % 10, Key::Customer(0)));
            let own = [Job::new(task, BYSTANDER, SECOND, SECOND); 150];
            let run = run(Workload { per_key: UNLIMITED, ..workload(flood.chain(own), SECOND * 10) }, &[]).await;
            let held = slots_held(run.jobs.iter().filter(|job| job.key == BYSTANDER), SECOND * 3, run.end);
            assert!((7.0..=9.0).contains(&held), "the customer of task {task} holds {held} slots");
        }
    });
}

#[test]
fn a_quiet_key_does_not_wait_for_the_long_jobs_of_its_partition() {
    let keys_of = |partition: i16| -> Vec<Key> {
        (0..).map(Key::Customer).filter(|key| key.partition(PARTITIONS) == Some(partition)).take(20).collect()
    };
    simulate(seeds(1), async || {
        let slow_keys = keys_of(0);
        let quick_keys = keys_of(1);
        let quiet = slow_keys[12];
        // The quiet key's partition holds 12 slots throughout, and only the other one's become free.
        let long = backlog(24, SECOND * 40, |number| (0, slow_keys[number % 12]));
        let quick = backlog(200, SECOND / 2, |number| (0, quick_keys[number % 20]));
        let own = Job::new(0, quiet, SECOND, SECOND * 6);
        for workload in on_worker_and_webhook(workload(long.chain(quick).chain([own]), SECOND * 9)) {
            let run = run(workload, &[]).await;
            let ahead = overtakers(&run, quiet)[0];
            assert!(ahead <= NEXT_SLOTS, "{:?}: {ahead} went first", run.consumers);
        }
    });
}

#[test]
fn planted_faults_are_found() {
    simulate(seeds(1), async || {
        let jobs = backlog(300, SECOND, |number| (number / 200, Key::Keyless(number / 200)));
        let workload = Workload { consumers: Consumers::Workers(vec![4, 12]), ..workload(jobs, SECOND * 8) };
        assert_eq!(violations(&run(workload.clone(), &[]).await), []);

        let oldest_first = [("ordering", "none"), ("keyless", "ordered")];
        let found = violations(&run(workload.clone(), &oldest_first).await);
        assert!(matches!(found[..], [Violation::LateTask { .. }, Violation::SmallShare { .. }]), "{found:?}");

        let webhook = Workload { consumers: Consumers::Webhook { connections: SLOTS }, ..workload.clone() };
        let found = violations(&run(webhook, &oldest_first).await);
        assert!(found.iter().any(|violation| matches!(violation, Violation::LateKey { .. })), "{found:?}");

        // Each seed has a process of its own.
        IGNORES_WORKERS.set(()).unwrap();
        let found = violations(&run(workload, &[]).await);
        assert!(matches!(found[..], [.., Violation::IdleSlot(_)]), "{found:?}");
    });
}
