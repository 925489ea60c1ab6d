//! Tasks share the slots, and their keys take turns, also when most of them are only in the record.

use super::fairness::QUIET;
use super::log::TOPIC;
use super::*;

const LITTLE_MEMORY: usize = 400 * LANE_BYTES;
const JOB: Duration = Duration::from_millis(20);

/// A worker with 16 slots for the tasks 0 and 1, which runs one job in each call.
fn model(per_key: u32) -> Model {
    fastrand::seed(1);
    let mut model = Model::new(16);
    model.set_parallelism(Parallelism::new(per_key, true));
    model.workers.set(&[(&[0, 1], 16)]);
    model.call_messages = 1;
    model.call_time = Box::new(|_| JOB);
    model
}

#[test]
fn another_task_passes_more_unique_keys_than_memory_holds() {
    for (per_key, restarts) in [(1, false), (1, true), (8, true)] {
        let mut model = model(per_key);
        model.memory = LITTLE_MEMORY;
        model.put(0..6000);
        model.run(1010);
        if restarts {
            model.restart();
            model.run(510);
        }
        model.put([TOPIC + 1]);
        model.drain();
        assert_eq!(model.longest_wait(TOPIC + 1..=TOPIC + 1), 30, "{per_key} per key");
        assert!(
            model.most_memory < 2 * LITTLE_MEMORY && model.reads < 4 * 6000,
            "{} bytes, {} reads",
            model.most_memory,
            model.reads
        );
    }
}

#[test]
fn quick_jobs_with_unique_keys_need_no_record() {
    let mut model = model(1);
    model.call_messages = 1000;
    model.call_time = Box::new(|_| Duration::from_millis(1));
    model.put(0..20_000);
    model.drain();
    assert_eq!((model.reads, model.disk.writes), (20_000, 0));
}

#[test]
fn a_new_customer_goes_first_and_then_once_in_each_round() {
    for (per_key, customers, memory) in [(1, 160, usize::MAX), (u32::MAX, 160, usize::MAX), (1, 480, LITTLE_MEMORY)] {
        let mut model = model(per_key);
        model.memory = memory;
        model.put((0..customers * 16).map(|n| n % customers));
        model.run(1010);
        model.put([*QUIET.start(); 8]);
        model.drain();
        let ends: Vec<_> = model.log.iter().filter(|job| QUIET.contains(&job.key)).map(|job| job.consumed[0] - job.put).collect();
        let round = JOB * customers / 16;
        assert!(ends[0] < 2 * JOB && (5 * round..8 * round).contains(&ends[7]), "{customers} customers: {ends:?}");
    }
}

#[test]
fn turns_among_customers_that_lie_far_apart_read_each_job_only_a_few_times() {
    let mut model = model(1);
    model.call_bytes = 1 << 16;
    model.put((0..100_000).map(|n| n / 1000));
    model.run(1000);
    model.reads = 0;
    model.sent_calls = 0;
    model.run(20_000);
    assert!(model.reads < 3 * model.sent_calls, "{} reads for {} jobs", model.reads, model.sent_calls);
}

#[test]
fn pausing_a_task_frees_the_jobs_behind_it_in_stored_parallel_keys() {
    let mut model = model(8);
    model.memory = LITTLE_MEMORY;
    model.task_of = |number| u8::from(number % 2 == 0);
    model.put((0..4000).map(|n| n / 2));
    model.run(500);
    model.workers.paused = vec![0];
    model.run(5000);
    assert!(model.log.iter().all(|job| job.task == 0 || job.consumed.len() == 1));
}

#[test]
fn a_stored_backlog_drains_while_the_record_cannot_be_written() {
    for (per_key, crashes) in [(1, false), (1, true), (8, false)] {
        let mut model = model(per_key);
        model.memory = LITTLE_MEMORY;
        // This job holds the checkpoint, so that every row counts after a restart.
        model.declines = Box::new(|key| (key == 0).then_some(Reply::Deferred(Duration::from_secs(100))));
        model.put(0..6000);
        model.run(1000);
        model.put((1..6000).step_by(7));
        model.run_unwritable(5000);
        let left = model.delivery.report().unfinished;
        assert!(left < 2500, "{per_key} per key: {left} are left");
        model.put((1..6000).step_by(11));
        if crashes {
            model.crash();
        } else {
            model.run(1500);
            model.restart();
        }
        model.declines = Box::new(|_| None);
        model.drain();
        assert!(crashes || model.log.iter().all(|job| job.consumed.len() == 1));
        assert!(model.most_memory < 2 * LITTLE_MEMORY, "{}", model.most_memory);
    }
}

/// A newsletter to 2,000 users has been read, and most of it is not sorted yet.
fn crowded(per_key: u32) -> Model {
    let mut model = model(per_key);
    model.memory = LITTLE_MEMORY;
    model.regroup_steps = 0;
    model.put(0..2000);
    model.run(310);
    model
}

#[test]
fn another_task_does_not_wait_until_a_crowd_is_stored() {
    for (per_key, restarts) in [(1, false), (1, true), (8, false)] {
        let mut model = crowded(per_key);
        if restarts {
            model.restart();
            while !model.delivery.report().phase.reads() {
                model.regroup_steps = 1;
                model.run(20);
            }
            model.run(10);
        }
        model.put([TOPIC + 1, 1500]);
        model.run(100);
        assert_eq!(model.longest_wait(TOPIC + 1..=TOPIC + 1), 30, "{per_key} per key, restart: {restarts}");
        assert!(model.disk.rows.len() < 3000, "{} rows", model.disk.rows.len());
        model.regroup_steps = usize::MAX;
        model.drain();
        assert!(model.log.iter().all(|job| job.consumed.len() == 1) && model.most_memory < 2 * LITTLE_MEMORY);
    }
}

#[test]
fn the_unsorted_jobs_of_a_crowd_are_known_to_be_ready() {
    let model = crowded(1);
    let details = model.delivery.details();
    let report = details.message(log::id_of(1500), model.message(1500).messages().flatten().next().as_ref(), true, model.now);
    assert!(!report.is_finished && !report.is_in_doubt);
    assert!(details.workload(model.now, 0).ready > 1400);
}

#[test]
fn an_unsorted_crowd_drains_while_the_record_cannot_be_written() {
    for steps in [0, 3, 20] {
        let mut model = crowded(1);
        model.regroup_steps = steps;
        model.run(20);
        model.regroup_steps = usize::MAX;
        model.run_unwritable(8000);
        assert_eq!(model.delivery.report().unfinished, 0, "after {steps} steps");
        model.drain();
    }
}

#[test]
fn a_job_behind_its_users_newsletter_passes_a_flood_of_other_such_jobs() {
    for memory in [usize::MAX, LITTLE_MEMORY] {
        let mut model = model(1);
        model.workers.set(&[(&[0, 1, 2], 16)]);
        model.memory = memory;
        model.put(0..4000);
        model.run(500);
        model.task_of = |_| 1;
        model.put(1000..2000);
        model.run(10);
        model.task_of = |_| 2;
        model.put([3900]);
        model.task_of = |_| 1;
        model.put(2000..2020);
        model.run(500);
        let reset = &model.log[5001];
        let wait = reset.consumed[0] - reset.put;
        assert!(wait < 4 * JOB, "{wait:?} with {memory} bytes");
    }
}

#[test]
fn a_new_customer_does_not_wait_for_the_first_turns_of_a_crowd() {
    for (per_key, memory) in [(1, usize::MAX), (u32::MAX, LITTLE_MEMORY)] {
        let mut model = model(per_key);
        model.memory = memory;
        model.put((0..9000).map(|n| n % 3000));
        model.run(510);
        model.put([*QUIET.start(); 8]);
        model.run(31);
        assert_eq!(model.log[9001].consumed.len(), 1, "{per_key} per key");
    }
}

#[test]
fn quick_jobs_of_ordered_keys_with_two_tasks_are_read_only_a_few_times() {
    let mut model = model(1);
    model.call_messages = 1000;
    model.call_time = Box::new(|_| Duration::from_micros(200));
    model.task_of = |_| fastrand::u8(..2);
    model.put((0..30_000).map(|_| fastrand::u32(..250)));
    model.drain();
    assert!(model.reads < 3 * 30_000, "{} reads, {} calls", model.reads, model.sent_calls);
}

#[test]
fn older_waiting_jobs_do_not_stop_a_stored_backlog_while_the_record_cannot_be_written() {
    let mut model = model(1);
    model.memory = LITTLE_MEMORY;
    model.declines = Box::new(|key| (key < 1000).then_some(Reply::Deferred(Duration::from_secs(100))));
    model.put(0..5000);
    model.run(2100);
    model.run_unwritable(6000);
    assert_eq!(model.delivery.report().unfinished, 1000);
    model.check_census();
    model.declines = Box::new(|_| None);
    model.drain();
    assert!(model.log.iter().all(|job| job.consumed.len() == 1) && model.most_memory < 2 * LITTLE_MEMORY);
}

#[test]
fn a_stored_backlog_drains_after_a_restart_while_the_record_cannot_be_written() {
    let mut model = model(1);
    model.memory = LITTLE_MEMORY;
    model.put(0..2500);
    model.run(500);
    model.run_unwritable(1600);
    model.disk.is_failing = true;
    model.crash();
    model.run_unwritable(3000);
    assert_eq!(model.delivery.report().unfinished, 0);
    assert!(model.most_memory < 2 * LITTLE_MEMORY, "{}", model.most_memory);
    model.drain();
}

#[test]
fn the_jobs_of_a_throttled_task_are_waiting_and_resume_within_its_own_retry_max() {
    let mut model = model(1);
    model.workers.policies.insert(0, TaskPolicy { retry_max: Some(Duration::from_secs(1)), ..TaskPolicy::default() });
    model.workers.set(&[(&[0, 1], 16)]);
    let spared =
        Failure { is_attempt: false, has_evidence: true, is_outage: true, is_spared: true, is_crash: false, retry_after: None };
    model.declines = Box::new(move |_| Some(Reply::Failed(spared)));
    model.put(0..100);
    model.run(5000);
    assert_eq!(model.delivery.details().workload(model.now, 0).ready, 0);
    model.declines = Box::new(|_| None);
    model.run(2000);
    assert_eq!(model.delivery.report().unfinished, 0);
}

/// A backlog of 5,000 jobs of 50 tasks, whose bodies fit in the cache.
fn many_tasks(key: fn() -> u32) -> Model {
    let mut model = model(1);
    model.workers.set(&[(&Vec::from_iter(0..50), 16)]);
    model.call_bytes = 1 << 20;
    model.task_of = |_| fastrand::u8(..50);
    model.put((0..5000).map(|_| key()));
    model
}

fn no_key() -> u32 {
    TOPIC + fastrand::u32(..50)
}

fn one_of_1000_keys() -> u32 {
    fastrand::u32(..1000)
}

/// Each reload is a query on PostgreSQL.
#[test]
fn a_backlog_of_many_tasks_takes_few_reloads() {
    for key in [no_key, one_of_1000_keys] {
        let mut model = many_tasks(key);
        model.drain();
        assert!(model.reloads < 5000 / 100, "{} reloads of {} messages", model.reloads, model.reads);
    }
}

#[test]
fn jobs_that_are_given_back_do_not_reload_the_cached_ones_behind_them() {
    // The jobs of a call with several keys lie far apart, and a reload includes the messages between them.
    for (key, reads_per_call) in [(no_key as fn() -> u32, 10), (one_of_1000_keys, 40)] {
        let mut model = many_tasks(key);
        model.run(100);
        model.reads = 0;
        for round in 0..100 {
            model.call_messages = if round % 10 == 0 { 3 } else { 1 };
            model.run(10);
            model.give_back();
            model.run(10);
        }
        let Model { reads, reloads, sent_calls, .. } = model;
        assert!(reads < reads_per_call * sent_calls, "{reads} messages for {sent_calls} calls");
        assert!(reloads < sent_calls / 16, "{reloads} reloads for {sent_calls} calls");
    }
}

/// `Shares::post` and `Delivery::check` compare what follows from the changed pools with what follows from all of them.
#[test]
fn offers_and_scans_follow_the_changes_of_many_stored_tasks() {
    let mut model = model(1);
    model.workers.set(&[(&Vec::from_iter(0..20), 16)]);
    model.memory = LITTLE_MEMORY;
    model.delivery.check_every = 7;
    // There are more tasks without a worker than `status` lists.
    model.task_of = |_| fastrand::u8(..50);
    model.put(0..2000);
    for round in 0..30 {
        model.workers.paused = vec![round % 20];
        model.declines = Box::new(move |key| (round % 5 == 0 && key % 2 == 0).then_some(FAILED));
        model.run(50);
        // The changes that a bid has taken still count if it is never posted.
        model.delivery.bid();
    }
    model.workers.paused.clear();
    model.declines = Box::new(|_| None);
    model.workers.set(&[(&Vec::from_iter(0..50), 16)]);
    model.drain();
    assert!(model.log.iter().all(|job| job.consumed.len() == 1));
}
