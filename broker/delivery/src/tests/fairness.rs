//! One key's backlog, failures or rate limit do not delay the others.

use super::*;

pub(super) const QUIET: RangeInclusive<u32> = 100_000..=200_000;
const BURST: u32 = 99_999;
pub(super) const DEFERRED: Reply = Reply::Deferred(Duration::from_secs(5));

/// The key of the nth message of a flood.
type Shape = fn(u32) -> u32;

pub(super) const SHAPES: [(&str, Shape); 7] = [
    ("1 key", |_| 0),
    ("10 keys", |_| fastrand::u32(..10)),
    ("200 keys", |_| fastrand::u32(..200)),
    ("1,500 keys", |_| fastrand::u32(..1500)),
    ("200 keys in batches", |n| n / 50 % 200),
    ("one flood after another", |n| n / 1000),
    ("skewed keys", |_| fastrand::u32(..1 << fastrand::u32(..8))),
];

pub(super) fn scale() -> u32 {
    std::env::var("HQUEUE_TEST_SCALE").map_or(1, |scale| scale.parse().unwrap())
}

#[test]
#[ignore = "slow"]
fn floods_do_not_delay_quiet_keys_and_are_read_only_a_few_times() {
    let mut missed = Vec::new();
    for ((name, shape), connections) in SHAPES.into_iter().flat_map(|shape| [(shape, 1), (shape, 16)]) {
        fastrand::seed(1);
        let mut model = Model::new(connections);
        let rounds = 20 * scale();
        for round in 0..rounds {
            model.put((round * 1000..).take(1000).map(shape));
            model.put((round > 5).then_some(QUIET.start() + round));
            model.put([BURST; 10].into_iter().filter(|_| round == 15));
            model.run(333 / connections);
        }
        model.drain();
        let quiet = model.longest_wait(QUIET);
        let burst = model.longest_wait(BURST..=BURST);
        let messages = model.log.len();
        let reads = model.reads * 100 / messages;
        let memory = model.most_memory;
        let all = model.longest_wait(0..=BURST);
        println!("{name}, {connections}: quiet {quiet} ms, burst {burst} ms, all {all} ms, reads {reads}%, {memory} bytes");
        let (max_quiet, max_burst, max_reads) = match name {
            // Hundreds of these keys also have a single message.
            "1,500 keys" => (1000, 1000, 800),
            // Keys that take turns drift apart in the log.
            "200 keys" if connections == 1 => (200, 1000, 1200),
            // The burst waits for the first turns of the keys that came before it, which take 40 ms each.
            "200 keys in batches" if connections == 1 => (200, 4000, 800),
            // Each of the large backlogs has a connection of its own, so they move through the log at different speeds.
            "skewed keys" if connections > 1 => (200, 1000, 1400),
            _ => (200, 1000, 800),
        };
        if quiet >= max_quiet || burst >= max_burst || reads >= max_reads || memory >= 1_500_000 {
            missed.push((name, connections));
        }
        assert!(model.log.iter().all(|message| message.consumed.len() == 1));
    }
    assert_eq!(missed, []);
}

#[test]
fn a_restart_reaches_new_messages_without_reading_the_backlogs() {
    let mut model = Model::new(4);
    model.put((0..40_000).map(|n| if n % 100 == 0 { 1000 + n } else { n % 200 }));
    model.run(500);
    model.end_calls();
    let finished = model.delivery.report().finished;
    model.restart();
    assert_eq!(model.delivery.report().finished, finished);
    model.reads = 0;
    model.put([*QUIET.start()]);
    model.run(50);
    assert!(model.reads < 10_000 && model.longest_wait(QUIET) < 50, "{} reads", model.reads);
    model.drain();
    assert!(model.delivery.lost == 0 && model.log.iter().all(|message| message.consumed.len() == 1));
}

#[test]
fn a_flood_is_passed_even_if_the_lookahead_holds_fewer_bodies_than_it_has_keys() {
    let mut model = Model::new(1);
    model.call_bytes = 300;
    model.put((0..1000).map(|n| n % 50).chain([*QUIET.start()]));
    model.drain();
    assert!(model.longest_wait(QUIET) < 20 && model.reads < 3000, "{} ms, {} reads", model.longest_wait(QUIET), model.reads);
}

#[test]
fn nothing_is_read_again_for_a_key_that_keeps_failing() {
    let mut model = Model::new(4);
    model.declines = Box::new(|key| (key == 0).then_some(DEFERRED));
    model.put([0; 20_000].into_iter().chain([*QUIET.start()]));
    model.run(100);
    model.reads = 0;
    model.run(4000);
    assert!(model.reads == 0 && model.longest_wait(QUIET) < 10);
}

#[test]
fn retries_that_could_fill_every_connection_leave_calls_for_backlogs_of_any_size() {
    const DEFERRING: RangeInclusive<u32> = 1000..=1199;
    for (backlog, has_quiet_keys) in [(2, false), (20, false), (200, false), (20, true)] {
        let mut model = Model::new(1);
        model.declines = Box::new(|key| DEFERRING.contains(&key).then_some(Reply::Deferred(Duration::from_millis(1))));
        model.put(DEFERRING);
        model.run(500);
        model.put((0..5 * backlog).map(|n| n % 5));
        for round in 0..3000 {
            model.put(has_quiet_keys.then_some(QUIET.start() + round));
            model.run(1);
        }
        let waiting = model.log.iter().filter(|message| message.key < 5 && message.consumed.is_empty()).count();
        assert_eq!(waiting, 0, "backlogs of {backlog}, quiet keys: {has_quiet_keys}");
    }
}

#[test]
fn a_rate_spaces_each_key_evenly() {
    let mut model = Model::new(4);
    let interval = Duration::from_secs(2);
    model.interval = Some(interval);
    model.put((0..12_000).map(|n| if n < 6000 { n / 1000 } else { 6 + n % 30 }).chain(QUIET.take(20)));
    model.run(19_000);
    assert!(model.longest_wait(QUIET) < 100);
    for key in 0..36 {
        let times: Vec<_> = model.log.iter().filter(|message| message.key == key).flat_map(|message| &message.consumed).collect();
        assert_eq!(times.len(), 10, "key {key}");
        assert!(times.windows(2).all(|pair| (*pair[1] - *pair[0]).abs_diff(interval) < interval / 40), "key {key}");
    }
    model.interval = None;
    model.drain();
}

#[test]
fn a_high_rate_is_reached_and_not_exceeded() {
    let mut model = Model::new(4);
    model.interval = Some(Duration::from_millis(4));
    model.put([0; 3000]);
    model.drain();
    assert!((11_900..12_100).contains(&model.longest_wait(0..=0)));
}

#[test]
fn a_deferred_batch_is_split_without_delaying_its_other_keys() {
    let mut fixture = Fixture::new(Ordering::Key, 200, 200);
    fixture.drain(|ids| match (ids.contains(&id(17)), ids.len()) {
        (false, _) => Reply::All,
        (true, 1) => DEFERRED,
        (true, _) => Reply::Deferred(Duration::ZERO),
    });
    let obstacles: Vec<_> = fixture
        .delivery
        .details()
        .obstacles(|_| Duration::MAX, fixture.now)
        .oldest
        .into_iter()
        .map(|one| (one.id, one.attempts))
        .collect();
    assert_eq!((fixture.delivery.report().unfinished, obstacles), (1, vec![(id(17), 0)]));
}

#[test]
fn expired_messages_of_a_key_that_never_catches_up_are_counted() {
    let mut model = Model::new(1);
    model.interval = Some(Duration::from_secs(1));
    for round in 0..10 {
        model.put((0..3000).map(|n| n % 2));
        model.run(1000);
        model.expire(if round < 3 { 0 } else { 3000 });
    }
    assert!(model.delivery.lost > 10_000, "{}", model.delivery.lost);
    model.interval = None;
    model.drain();
    assert_eq!(model.delivery.lost, model.log.iter().filter(|message| message.consumed.is_empty()).count() as u64);
}

#[test]
fn a_flood_with_more_keys_than_memory_holds_is_recognised_and_passed() {
    for shape in [(|n| n % 3000) as Shape, |_| fastrand::u32(..3000)] {
        fastrand::seed(1);
        let mut model = Model::new(4);
        model.memory = 400_000;
        model.put((0..30_000).map(shape));
        model.run(2000);
        model.put([*QUIET.start()]);
        model.drain();
        let quiet = model.longest_wait(QUIET);
        let reads = model.reads * 100 / model.log.len();
        assert!(quiet < 100 && reads < 1300 && model.most_memory < 600_000, "{quiet} ms, {reads}%, {} bytes", model.most_memory);
    }
}

#[test]
fn a_wide_flood_is_recognised_after_many_other_keys_were_deferred() {
    let mut model = Model::new(8);
    model.declines = Box::new(|key| (10_000..23_000).contains(&key).then_some(Reply::Deferred(Duration::from_secs(3600))));
    model.put(10_000..23_000);
    while model.delivery.report().unfinished < 13_000 || model.delivery.needs(Need::Call { can_read: false }) {
        model.run(1000);
    }
    model.put((0..12_000).map(|n| n % 3000));
    model.run(200);
    model.put([*QUIET.start()]);
    model.run(600);
    assert!(model.longest_wait(QUIET) < 200, "{} ms", model.longest_wait(QUIET));
}

#[test]
fn a_backlog_in_which_nothing_waits_is_read_once_and_needs_no_record() {
    for ordering in ORDERINGS {
        let mut model = Model::with(ordering, 8);
        model.put(0..20_000);
        model.drain();
        assert_eq!((model.reads, model.disk.writes), (20_000, 0), "{ordering:?}");
    }
}

#[test]
#[ignore = "slow"]
fn the_record_of_a_wide_flood_advances_in_large_steps() {
    let mut model = Model::new(16);
    for round in 0..10 {
        model.put((0..60_000).map(|n| (round + n) % 5000));
        model.run(1000);
    }
    model.end_calls();
    model.restart();
    assert!(model.disk.writes < 30, "{} writes", model.disk.writes);
}
