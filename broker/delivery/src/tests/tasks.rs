//! Workers with different tasks, paused topics, and the policies of tasks.

use hqueue_metadata::Replayed;

use super::fairness::QUIET;
use super::log::{TOPIC, id_of};
use super::*;

const LITTLE_MEMORY: usize = 200 * LANE_BYTES;
const BACKLOG: u32 = 3000;

/// The ordering, the limit per key, and the key of each job.
type Shape = (Ordering, u32, fn(u32) -> u32);

const SHAPES: [Shape; 7] = [
    (Ordering::Key, 1, |_| TOPIC),
    (Ordering::Key, 1, |n| n),
    (Ordering::Key, 1, |n| n % 50),
    (Ordering::Key, 8, |_| 0),
    (Ordering::Key, 8, |n| n),
    (Ordering::Key, 2, |n| n % 50),
    (Ordering::None, 1, |n| n),
];

/// A backlog of task 0 that does not fit in memory. Each job takes 10 ms.
fn with_backlog((ordering, per_key, key): Shape) -> Model {
    fastrand::seed(1);
    let mut model = Model::with(ordering, 100);
    model.set_parallelism(Parallelism::new(per_key, true));
    model.memory = LITTLE_MEMORY;
    model.call_messages = 1;
    model.call_time = Box::new(|_| Duration::from_millis(10));
    model.put((0..BACKLOG).map(key));
    model
}

/// One worker for the tasks 0 and 1, of which the first has this policy.
fn with_policy(ordering: Ordering, policy: TaskPolicy) -> Model {
    fastrand::seed(1);
    let mut model = Model::with(ordering, 4);
    model.workers.policies.insert(0, policy);
    model.workers.set(&[(&[0, 1], 4)]);
    model.workers.clock.wall_ms = Some(100);
    model
}

#[test]
fn a_paused_or_unknown_backlog_costs_nothing_until_it_can_run() {
    for (index, shape) in SHAPES.into_iter().enumerate() {
        for is_paused in [false, true] {
            let mut model = with_backlog(shape);
            model.workers.paused.extend(is_paused.then_some(0));
            model.workers.set(&[(if is_paused { &[0, 1] } else { &[1] }, 4)]);
            model.put([TOPIC + 1; 400]);
            model.run(3000);
            assert_eq!(model.longest_wait(TOPIC + 1..=TOPIC + 1), 1000, "shape {index}");
            model.restart();
            model.run(3000);
            let work = (model.disk.scans, model.disk.writes, model.reads);
            model.run(60_000);
            assert_eq!((model.disk.scans, model.disk.writes, model.reads), work, "shape {index}");
            assert_eq!(model.delivery.next_deadline(), None);
            assert_eq!(model.delivery.details().unknown_tasks().len(), usize::from(!is_paused));

            model.workers.paused.clear();
            model.workers.set(&[(&[0], 4)]);
            model.run(BACKLOG * 10 / 4 + 300);
            assert_eq!(model.delivery.report().unfinished, 0, "shape {index}");
            assert!(model.most_memory < 3 * LITTLE_MEMORY, "shape {index}: {}", model.most_memory);
        }
    }
}

#[test]
fn an_idle_worker_gets_its_jobs_however_many_wait_for_a_busy_one() {
    for (index, shape) in SHAPES.into_iter().enumerate() {
        let mut model = with_backlog(shape);
        model.workers.set(&[(&[0], 4), (&[1], 4)]);
        for _ in 0..9 {
            model.put([TOPIC + 1; 4]);
            model.run(503);
            assert_eq!(model.workers.load(0), 4, "shape {index}");
        }
        assert_eq!(model.longest_wait(TOPIC + 1..=TOPIC + 1), 10, "shape {index}");
        model.drain();
    }
}

#[test]
fn customers_that_wait_for_the_same_worker_share_it_fairly() {
    for index in [0, 2, 3] {
        let mut model = with_backlog(SHAPES[index]);
        model.workers.set(&[(&[0], 4), (&[1], 4)]);
        model.run(1005);
        model.put([*QUIET.start()]);
        model.run(1000);
        assert_eq!(model.longest_wait(QUIET), 15, "shape {index}");
    }
}

#[test]
fn a_task_has_its_own_attempts_and_a_backoff_that_new_options_leave_alone() {
    let hour = Duration::from_secs(3600);
    let mut model = with_policy(Ordering::Key, TaskPolicy { attempts: Some(2), retry_min: Some(hour), ..Default::default() });
    model.declines = Box::new(|_| Some(FAILED));
    model.allow_commands();
    model.put([7]);
    model.run(3000);
    model.restart();
    model.set_ordering(Ordering::Key);
    model.run(1_700_000);
    assert_eq!(model.sent_calls, 1);
    model.run(4_000_000);
    assert_eq!((model.sent_calls, model.letters.len()), (2, 1));
}

#[test]
fn old_jobs_expire_unless_they_are_replayed_or_the_clock_is_doubted() {
    let policy = TaskPolicy { expires: Some(Duration::from_millis(90)), ..Default::default() };
    for ordering in ORDERINGS {
        for (wall_ms, replayed, below) in [(Some(100), None, 30), (Some(100), Some(Replayed::new(5, 99)), 15), (None, None, 0)] {
            let mut model = with_policy(ordering, policy);
            model.workers.clock = Recipient { tasks: None, wall_ms, replayed, grant: None };
            model.task_of = |number| u8::from(number % 4 == 0);
            model.put((0..60).map(|n| n % 5));
            model.drain();
            assert!(model.skipped.keys().copied().eq((1..below).filter(|number| number % 4 != 0)), "{:?}", model.skipped);
            model.offer(1, 1);
            model.run(10);
            assert_eq!(model.delivery.details().redriven(id_of(1)), Some(Ok(())));
        }
    }
}

#[test]
fn only_the_newest_occurrence_of_each_schedule_runs_even_if_it_is_unread() {
    for ordering in ORDERINGS {
        let mut model = with_policy(ordering, TaskPolicy { skips_missed: true, ..Default::default() });
        model.memory = LITTLE_MEMORY;
        model.named_every = 1;
        model.put((0..3000).map(|n| n % 300));
        model.named_every = usize::MAX;
        model.put(0..300);
        model.drain();
        assert!(model.skipped.keys().copied().eq(1..=2700), "{ordering:?}");
        assert!(model.reads < 4 * 3300, "{ordering:?}: {} reads", model.reads);
    }
}

#[test]
fn a_redrive_goes_to_a_worker_with_its_task_and_fails_if_there_is_none() {
    let mut model = Model::new(4);
    model.task_of = |number| number.try_into().unwrap();
    model.put(1..=3);
    model.drain();
    model.workers.set(&[(&[0, 2], 1), (&[1], 1)]);
    model.workers.paused = vec![2];
    model.offer(1, 3);
    model.run(10);
    let failed = |why: Unserved, topic| Err(Unaccepted::Failed(why.describe(&[topic])));
    let results = [1, 2, 3].map(|number| model.delivery.details().redriven(id_of(number)).unwrap());
    assert_eq!(results, [Ok(()), failed(Unserved::Paused, 2), failed(Unserved::NoWorker, 3)]);
}

#[test]
fn any_number_of_unknown_topics_fits_in_memory() {
    let mut model = Model::new(4);
    model.memory = 1 << 20;
    model.workers.set(&[(&[0], 4)]);
    model.put((TOPIC + 1..TOPIC + 4000).chain([TOPIC]));
    model.run(3000);
    assert_eq!((model.longest_wait(TOPIC..=TOPIC), model.delivery.details().unknown_tasks().len()), (1, 20));
    model.workers = Default::default();
    model.handle(endpoints_are(&["new"]));
    model.run(3000);
    assert_eq!(model.delivery.report().unfinished, 0);
    assert!(model.most_memory < 2 * model.memory, "{}", model.most_memory);
}

#[test]
fn a_job_of_an_unknown_task_is_listed_and_can_be_skipped() {
    let mut model = Model::new(4);
    model.workers.set(&[(&[0], 4)]);
    model.task_of = |number| u8::from(number == 1);
    model.put([7, 7]);
    model.run(10);
    let (listed, _) = model.delivery.details().due_next(10, model.now);
    assert!(matches!(&listed[..], [(job, 2)] if job.cause.as_ref().unwrap().starts_with("unknown task")), "{listed:?}");
    model.allow_commands();
    model.handle(Event::Skip(model.delivery.details().skippable(None).unwrap()));
    model.drain();
    assert_eq!((model.letters.len(), model.sent_calls), (1, 1));
}

#[test]
fn jobs_of_many_tasks_still_travel_in_batches() {
    let mut model = Model::new(4);
    model.workers.set(&[(&[], 4)]);
    model.task_of = |number| (number % 200).try_into().unwrap();
    model.put(0..2000);
    model.run(10);
    model.workers.set(&[(&Vec::from_iter(0..200), 4)]);
    model.drain();
    assert!(model.sent_calls < 500, "{} calls", model.sent_calls);
}

#[test]
fn failures_of_a_task_with_its_own_attempts_leave_no_slot_idle() {
    let retry_min = Some(Duration::from_secs(3600));
    let mut model = with_policy(Ordering::Key, TaskPolicy { attempts: Some(2), retry_min, ..Default::default() });
    model.call_messages = 1;
    model.declines = Box::new(|_| Some(FAILED));
    model.put(0..4000);
    model.run(1001);
    assert_eq!(model.sent_calls, 4000);
}

#[test]
fn jobs_that_pass_a_paused_backlog_are_not_written_to_the_record() {
    let mut model = with_backlog(SHAPES[1]);
    model.workers.paused = vec![0];
    model.connections = 4;
    model.run(3000);
    let writes = model.disk.writes;
    model.task_of = |_| 1;
    model.call_time = Box::new(|_| Duration::from_millis(1));
    model.put(BACKLOG..3 * BACKLOG);
    model.run(2000);
    assert_eq!(model.delivery.report().unfinished, u64::from(BACKLOG));
    assert!(model.disk.writes - writes < 8, "{} writes", model.disk.writes - writes);
}

#[test]
fn an_ordered_job_holds_up_others_only_with_another_task_or_its_schedule_behind_it() {
    for (last_task, are_occurrences, holds_up_others) in [(0, false, false), (1, false, true), (0, true, true)] {
        let mut model = with_policy(Ordering::Key, TaskPolicy::default());
        model.call_messages = 1;
        model.call_time = Box::new(|_| Duration::from_secs(60));
        model.put([7; 3]);
        model.log[3].task = last_task;
        model.log[1..].iter_mut().for_each(|job| job.is_named = are_occurrences);
        model.run(100);
        assert_eq!(model.delivery.details().holds_up_others(id_of(1)), holds_up_others, "{last_task} {are_occurrences}");
    }
}
