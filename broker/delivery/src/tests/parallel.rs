//! Keys and topics whose messages run in parallel.

use super::fairness::QUIET;
use super::interrupts::leaked;
use super::log::{TOPIC, id_of};
use super::*;

const HOUR: Duration = Duration::from_secs(3600);
const LITTLE_MEMORY: usize = 200 * LANE_BYTES;

/// 16 slots that each take one job at a time.
fn model(per_key: u32) -> Model {
    fastrand::seed(1);
    let mut model = Model::new(16);
    model.set_parallelism(Parallelism::new(per_key, true));
    model.call_messages = 1;
    model.call_time = Box::new(|_| Duration::from_millis(20));
    model
}

/// 3,000 jobs of key 0 that are deferred for an hour, and are mostly not in memory.
fn with_waiting_jobs(per_key: u32) -> Model {
    let mut model = model(per_key);
    model.memory = LITTLE_MEMORY;
    model.declines = Box::new(|_| Some(Reply::Deferred(HOUR)));
    model.put([0; 3000]);
    model.run(40_000);
    model
}

#[test]
fn a_flood_fills_every_slot_and_a_quiet_job_takes_the_next() {
    for keys in [0..1, TOPIC..TOPIC + 1, 0..3, 0..100] {
        let mut model = model(u32::MAX);
        model.put(keys.clone().cycle().take(8000));
        model.run(1010);
        model.put([*QUIET.start()]);
        model.drain();
        assert_eq!(model.longest_wait(QUIET), 30, "{keys:?}");
        assert!(model.longest_wait(keys.start..=keys.end) <= 10_020, "{keys:?}");
        assert!(model.reads < 4 * 8000, "{keys:?}: {} reads", model.reads);
    }
}

#[test]
fn backlogs_get_equal_slots_however_long_their_jobs_take() {
    let mut model = model(u32::MAX);
    model.call_time = Box::new(|key| Duration::from_millis(if key == 0 { 1000 } else { 7 }));
    model.put([0; 1000]);
    model.run(500);
    model.put([1; 10_000]);
    model.run(2700);
    assert_eq!([model.calls_of(0), model.calls_of(1)], [8, 8]);
}

#[test]
fn unique_keys_leave_the_oldest_backlog_an_eighth_of_the_slots() {
    let mut model = model(u32::MAX);
    model.put([0; 1000].into_iter().chain(1..5000));
    model.run(1010);
    assert!((2..=3).contains(&model.calls_of(0)), "{}", model.calls_of(0));
}

#[test]
fn a_new_limit_applies_to_the_next_call() {
    let mut model = model(2);
    model.put([0; 1000]);
    for limit in [5, 3, 1, 16] {
        model.set_parallelism(Parallelism::new(limit, true));
        model.run(103);
        assert_eq!(model.calls_of(0), limit);
    }
}

#[test]
fn quick_jobs_travel_in_batches_on_every_connection() {
    let mut model = Model::new(16);
    model.put([TOPIC; 16_000]);
    model.drain();
    assert!(model.longest_wait(TOPIC..=TOPIC) < 1050 && model.sent_calls < 600, "{} calls", model.sent_calls);
}

#[test]
fn messages_that_are_given_back_keep_their_place_and_overtake_no_other_key() {
    let mut fixture = Fixture::new(Ordering::Key, 300, 1);
    fixture.disk.parallelism = Parallelism::new(2, false);
    fixture.restart();
    let (call, _) = fixture.next_call().unwrap();
    fixture.delivery.handle(Event::Kept { call, count: 1 }, fixture.now);
    fixture.complete(call, Reply::All);
    fixture.keys = 1000;
    fixture.stored = 1..=301;
    assert_eq!(fixture.next_call().unwrap().1, [id(301)]);
    fixture.keys = 1;
    assert_eq!(fixture.next_call().unwrap().1[0], id(2));
}

#[test]
fn due_retries_of_a_full_key_leave_memory_and_delay_no_other_retry() {
    for restarts in [false, true] {
        let mut model = with_waiting_jobs(2);
        model.put([1; 300]);
        model.run(5000);
        model.declines = Box::new(|_| None);
        model.call_time = Box::new(|key| if key == 0 { HOUR } else { Duration::from_millis(1) });
        model.run(3_601_000);
        assert_eq!((model.delivery.report().unfinished, model.calls_of(0)), (3000, 2));
        let work = (model.disk.scans, model.disk.writes);
        model.run(60_000);
        assert_eq!((model.disk.scans, model.disk.writes), work);
        model.call_time = Box::new(|_| Duration::from_millis(1));
        model.end_calls();
        if restarts {
            model.restart();
        }
        model.run(1510);
        assert_eq!(model.delivery.report().unfinished, 0);
        assert!(model.most_memory < 2 * LITTLE_MEMORY, "{}", model.most_memory);
    }
}

#[test]
fn the_rate_counts_new_jobs_retries_and_redrives_of_a_key_together() {
    let mut model = with_waiting_jobs(u32::MAX);
    model.interval = Some(Duration::from_millis(100));
    model.declines = Box::new(|_| None);
    model.call_time = Box::new(|_| Duration::from_millis(750));
    model.resume();
    model.put([0; 100]);
    model.offer(1, 20);
    model.sent_calls = 0;
    model.run(29_950);
    assert_eq!(model.sent_calls, 300);
    model.put([TOPIC; 8]);
    model.run(1);
    assert_eq!(model.calls_of(TOPIC), 8);
}

#[test]
fn commands_reach_the_waiting_jobs_of_a_key_that_are_not_in_memory() {
    let mut model = with_waiting_jobs(4);
    model.put([1; 700]);
    model.run(10_000);
    model.restart();
    model.put([0; 50]);
    model.run(1);
    model.declines = Box::new(|_| None);
    model.allow_commands();
    let of_key = |key: u32| Selection::new(None, Some(&key.to_be_bytes()), MessageId::MAX.predecessor());
    let (listed, counted) = model.list(&[of_key(0)], Listing::Uncounted);
    assert_eq!((listed.len() as u64 + counted, model.list(&[of_key(0)], Listing::SetBack).0.len()), (3050, 3000));
    model.handle(Event::SkipSelected(of_key(0)));
    model.sweep();
    model.run(100);
    assert_eq!((model.letters.len(), model.delivery.report().unfinished), (3046, 700));
    let (waiting, _) = model.list(&[of_key(1)], Listing::SetBack);
    assert_eq!(waiting.len(), 700);
    for number in waiting {
        let message = leaked(model.message(number));
        model.load(Rows::Holding(std::slice::from_ref(message)));
        model.handle(Event::ResumeMessage(message.id));
        model.keep();
    }
    model.run(4000);
    assert_eq!(model.delivery.report().unfinished, 0);
}

#[test]
fn a_key_is_listed_once_with_all_its_messages_and_a_topic_never() {
    let mut model = model(4);
    model.declines = Box::new(|_| Some(Reply::Deferred(HOUR)));
    model.put([0; 100].into_iter().chain([TOPIC; 100]));
    for (millis, held) in [(110, None), (1000, Some(Held::Deferred))] {
        model.run(millis);
        let keys = model.delivery.details().keys(10, false, model.now);
        assert_eq!(keys.iter().map(|key| (key.backlog, key.held)).collect::<Vec<_>>(), [(100, held)]);
        let last = model.message(100);
        let report = model.delivery.details().message(id_of(100), last.messages().flatten().next().as_ref(), true, model.now);
        assert_eq!(report.awaited_job, held.is_none().then(|| id_of(21)));
    }
}

#[test]
fn running_jobs_are_adopted_in_any_order_and_count_toward_the_limit() {
    let mut model = model(3);
    model.memory = LITTLE_MEMORY;
    model.put((0..20_000).map(|n| n % 4));
    for _ in 0..5 {
        model.run(2903);
        assert_eq!(model.crash_beside_workers(), 12);
    }
    model.drain();
}

#[test]
fn failing_jobs_do_not_fill_the_memory_while_the_record_is_unwritable() {
    let mut model = model(u32::MAX);
    model.memory = 3 * LITTLE_MEMORY;
    model.declines = Box::new(|_| Some(Reply::Deferred(HOUR)));
    model.put([TOPIC; 3000]);
    model.run_unwritable(5000);
    model.run(20_000);
    assert!(model.most_memory < 2 * model.memory && model.sent_calls == 3000, "{}", model.most_memory);
}

#[test]
fn a_key_whose_calls_hang_leaves_the_extra_connections_to_the_others() {
    let mut model = model(u32::MAX);
    model.call_time = Box::new(|key| Duration::from_millis(if key == 0 { 30_000 } else { 1 }));
    model.put([0; 500]);
    for call in 1..200 {
        model.run(10);
        model.handle(Event::Late(call));
        model.connections += 1;
    }
    model.put([*QUIET.start()]);
    model.run(10);
    assert_eq!((model.calls_of(0), model.longest_wait(QUIET)), (16 + 31, 1));
    model.run(30_000);
    assert_eq!(model.calls_of(0), model.connections);
}

#[test]
fn a_job_deep_in_its_backlog_is_adopted_within_the_memory() {
    let mut fixture =
        Fixture::with(SubscriptionConfig { ordering: Ordering::Key, max_span: 1_000_000, ..Default::default() }, 1500, 1);
    fixture.disk.parallelism = Parallelism::new(2, false);
    fixture.delivery.memory = LITTLE_MEMORY;
    fixture.restart();
    let is_adopted = (0..10).any(|_| {
        let result = fixture.adopt(&[1400]);
        assert!(fixture.delivery.report().memory < 4 * LITTLE_MEMORY);
        fixture.disk.keep(&mut fixture.delivery, fixture.now);
        result.is_ok()
    });
    fixture.drain(|_| Reply::All);
    assert_eq!((is_adopted, fixture.delivery.report().unfinished), (true, 1));
}
