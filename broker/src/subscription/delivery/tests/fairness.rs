//! One key's backlog, failures or rate limit do not delay the others.

use super::model::Model;
use super::*;

const QUIET: RangeInclusive<u32> = 100_000..=200_000;
const BURST: u32 = 99_999;
const DEFERRED: Reply = Reply::Deferred(Duration::from_secs(5));

/// The key of the nth message of a flood.
type Shape = fn(u32) -> u32;

const SHAPES: [(&str, Shape); 6] = [
    ("1 key", |_| 0),
    ("10 keys", |_| fastrand::u32(..10)),
    ("200 keys", |_| fastrand::u32(..200)),
    ("200 keys in batches", |n| n / 50 % 200),
    ("one flood after another", |n| n / 1000),
    ("skewed keys", |_| fastrand::u32(..1 << fastrand::u32(..8))),
];

fn scale() -> u32 {
    std::env::var("HQUEUE_TEST_SCALE").map_or(1, |scale| scale.parse().unwrap())
}

#[test]
#[ignore = "slow"]
fn floods_do_not_delay_quiet_keys_and_are_read_only_a_few_times() {
    for ((name, shape), connections) in SHAPES.into_iter().flat_map(|shape| [(shape, 1), (shape, 16)]) {
        fastrand::seed(1);
        let (mut model, rounds) = (Model::new(connections), 20 * scale());
        for round in 0..rounds {
            model.put((round * 1000..).take(1000).map(shape));
            model.put((round > 5).then_some(QUIET.start() + round));
            model.put([BURST; 10].into_iter().filter(|_| round == 15));
            model.run(333 / connections);
        }
        model.drain();
        let (quiet, burst, messages) = (model.longest_wait(QUIET), model.longest_wait(BURST..=BURST), model.log.len());
        let (reads, runs, all) = (model.reads * 100 / messages, model.most_runs, model.longest_wait(0..=BURST));
        println!("{name}, {connections}: quiet {quiet} ms, burst {burst} ms, all {all} ms, reads {reads}%, {runs} runs");
        assert!(quiet < 200 && burst < 1000 && reads < 800 && runs < 5500, "{name}, {connections}");
        assert!(model.log.iter().all(|message| message.consumed.len() == 1));
    }
}

#[test]
fn a_restart_reaches_new_messages_without_reading_the_backlogs() {
    let mut model = Model::new(4);
    model.put((0..40_000).map(|n| if n % 100 == 0 { 1000 + n } else { n % 200 }));
    model.run(500);
    let finished = model.delivery.view().finished();
    model.crash(&model.payload());
    assert_eq!(model.delivery.view().finished(), finished);
    model.reads = 0;
    model.put([*QUIET.start()]);
    model.run(50);
    assert!(model.reads < 10_000 && model.longest_wait(QUIET) < 50, "{} reads", model.reads);
    model.drain();
    assert!(model.lost == 0 && model.log.iter().all(|message| message.consumed.len() == 1));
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
    model.declined.insert(0, DEFERRED);
    model.put([0; 20_000].into_iter().chain([*QUIET.start()]));
    model.run(100);
    model.reads = 0;
    model.run(4000);
    assert!(model.reads == 0 && model.longest_wait(QUIET) < 10);
}

#[test]
fn a_rate_spaces_each_key_evenly() {
    let (mut model, interval) = (Model::new(4), Duration::from_secs(2));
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
    let obstacles: Vec<_> = fixture.delivery.view().obstacles(fixture.now).map(|one| (one.id, one.attempts)).collect();
    assert_eq!((fixture.delivery.view().unfinished(), obstacles), (1, vec![(id(17), 0)]));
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
    assert!(model.lost > 10_000, "{}", model.lost);
    model.interval = None;
    model.drain();
    assert_eq!(model.lost, model.log.iter().filter(|message| message.consumed.is_empty()).count() as u64);
}

#[test]
fn keys_stay_whole_and_in_order_through_crashes_seeks_expiry_and_failures() {
    for seed in 0..2 * scale() {
        println!("seed {seed}");
        fastrand::seed(seed.into());
        let mut model = Model::new(fastrand::u32(1..8));
        let (mut stored, may_repeat) = (model.payload(), seed % 2 == 1);
        for _ in 0..40 {
            match fastrand::u8(..14) {
                0 => model.crash(&if may_repeat { stored.clone() } else { model.payload() }),
                1 => stored = model.payload(),
                2 => {
                    model.replay(fastrand::usize(..model.log.len()));
                    stored = model.payload();
                }
                3 => model.expire(fastrand::usize(..3000)),
                4 => model.handle(Event::Evict),
                5 => model.handle(Event::Rescan { repeats_finished: false }),
                6 => model.max_runs = [8, 100, 1000, u32::MAX][fastrand::usize(..4)],
                7 => model.interval = fastrand::bool().then(|| Duration::from_millis(fastrand::u64(1..300))),
                8 => model.declined = [(fastrand::u32(..3), FAILED), (fastrand::u32(..10), DEFERRED)].into(),
                9 => model.put((0..50).map(|_| fastrand::u32(QUIET))),
                _ => model.put((0..fastrand::u32(..3000)).map(fastrand::choice(SHAPES).unwrap().1)),
            }
            model.run(fastrand::u32(..80));
        }
        (model.interval, model.declined, model.max_runs) = (None, [].into(), model.max_runs.max(1000));
        model.drain();
        assert!(may_repeat || model.log.iter().all(|message| message.consumed.len() <= 1));
    }
}
