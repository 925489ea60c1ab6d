//! Seeded runs of the model, in which the invariants are checked after every event.

use super::fairness::{DEFERRED, QUIET, SHAPES, scale};
use super::log::TOPIC;
use super::record::SMALL;
use super::*;
use crate::lanes::MISCOUNTS_FAILURES;

pub(super) fn model(seed: u32) -> Model {
    fastrand::seed(seed.into());
    let mut model = Model::with(ORDERINGS[1 + seed as usize % 2], fastrand::u32(1..8));
    model.delivery.check_every = 1;
    model.optional_every = fastrand::usize(2..20);
    model.memory = [20 * LANE_BYTES, SMALL, usize::MAX][seed as usize % 3];
    model
}

pub(super) fn disturb(model: &mut Model, times: u32) {
    for _ in 0..times {
        match fastrand::u8(..25) {
            0 | 1 => model.crash(),
            2 => model.restart(),
            3 => model.replay(fastrand::usize(..model.log.len())),
            4 => model.expire(fastrand::usize(..500)),
            5 => model.handle(Event::Evict),
            6 => model.set_narrow(fastrand::bool()),
            7 => model.set_ordering(ORDERINGS[fastrand::usize(..3)]),
            8 => model.memory = [20 * LANE_BYTES, SMALL, usize::MAX][fastrand::usize(..3)],
            9 => model.interval = fastrand::bool().then(|| Duration::from_millis(fastrand::u64(1..300))),
            10 | 11 => {
                let failing = fastrand::u32(2..50);
                let deferred = fastrand::u32(1..10);
                let declines = move |key| (key % failing == 1).then_some(FAILED).or((key % deferred == 0).then_some(DEFERRED));
                model.declines = Box::new(declines);
            }
            12 => model.resume(),
            13 => model.run_unwritable(fastrand::u32(..3000)),
            14 => model.put((0..50).map(|_| fastrand::u32(QUIET))),
            15 => model.offer(fastrand::usize(..model.log.len()), fastrand::usize(1..100)),
            16 => model.regroup_steps = [0, 3, usize::MAX][fastrand::usize(..3)],
            17 | 18 => model.replay_keeping(model.log.len() - 1 - fastrand::usize(..model.log.len().min(500))),
            19 => model.give_up(fastrand::usize(..model.log.len())),
            _ => model.put((0..fastrand::u32(..600)).map(fastrand::choice(SHAPES).unwrap().1)),
        }
        model.run(fastrand::u32(..[100, 3000][fastrand::usize(..2)]));
        model.check_census();
        model.workload();
    }
}

fn heal(model: &mut Model) {
    model.interval = None;
    model.regroup_steps = usize::MAX;
    model.declines = Box::new(|_| None);
}

pub(super) fn recover(model: &mut Model) {
    heal(model);
    model.drain();
}

pub(super) fn seeds(count: u32) -> impl Iterator<Item = u32> {
    let one = std::env::var("HQUEUE_SEED").ok().map(|seed| seed.parse().unwrap());
    one.map_or(0..count * scale(), |seed| seed..seed + 1).inspect(|seed| println!("HQUEUE_SEED={seed}"))
}

/// The model fails if a message is skipped, overtakes its key, comes early, loses attempts, or is repeated long after it was finished.
#[test]
fn nothing_is_forgotten_through_crashes_seeks_expiry_and_new_options() {
    for seed in seeds(6) {
        let mut model = model(seed);
        disturb(&mut model, 55);
        recover(&mut model);
    }
}

#[test]
fn replaying_the_recorded_inputs_gives_the_same_actions() {
    for seed in 0..2 {
        let mut model = model(seed);
        model.delivery.tape = Some(Vec::new());
        disturb(&mut model, 25);
        model.put(0..300);
        recover(&mut model);
        assert!(model.delivery.tape.iter().flatten().any(|(_, output)| output.starts_with("Some(Send")));
        model.delivery.replay();
    }
}

#[test]
#[should_panic(expected = "a sum differs from the lanes after Completed { call: 1, reply: Failed")]
fn a_planted_wrong_sum_fails_at_the_event_that_causes_it() {
    MISCOUNTS_FAILURES.set(true);
    let mut model = model(0);
    model.declines = Box::new(|_| Some(FAILED));
    model.put([7]);
    model.run(100);
}

#[test]
fn nothing_is_forgotten_while_deferred_keys_keep_sending() {
    let mut overflows = 0;
    for seed in seeds(4) {
        let mut model = model(6 * seed);
        model.memory = fastrand::usize(20..100) * LANE_BYTES;
        let keys = fastrand::u32(100..300);
        for _ in 0..8 {
            model.set_ordering(Ordering::Key);
            model.regroup_steps = fastrand::usize(..100);
            model.declines = Box::new(move |key| (key < keys).then_some(DEFERRED));
            for _ in 0..3 {
                model.put((0..200).map(|_| fastrand::u32(..keys * 5 / 4)));
                model.run(fastrand::u32(..1500));
            }
            overflows += u32::from((0..keys).any(|key| model.delivery.details().sorted_backlog(&key.to_be_bytes()).is_none()));
            disturb(&mut model, 2);
        }
        recover(&mut model);
    }
    assert!(overflows > 0);
}

#[test]
fn nothing_is_forgotten_while_a_crowd_is_sorted() {
    let mut crowds = 0;
    for seed in seeds(3) {
        let mut model = model(6 * seed);
        model.memory = fastrand::usize(20..100) * LANE_BYTES;
        model.workers.set(&[(&[0, 1], 2)]);
        model.task_of = |_| u8::from(fastrand::u8(..20) == 0);
        model.call_messages = 2;
        for _ in 0..6 {
            model.set_ordering(Ordering::Key);
            model.regroup_steps = fastrand::usize(..20);
            model.put((0..800).map(|_| fastrand::u32(..3000)));
            model.run(fastrand::u32(200..300));
            crowds += u32::from((0..100_u32).any(|key| model.delivery.details().sorted_backlog(&key.to_be_bytes()).is_none()));
            if fastrand::u8(..4) == 0 {
                model.crash_beside_workers();
            }
            disturb(&mut model, 2);
        }
        model.workers = Default::default();
        recover(&mut model);
    }
    assert!(crowds > 0);
}

/// The model also fails if a key exceeds its limit, or occurrences of a schedule overlap.
#[test]
fn nothing_is_forgotten_in_parallel_lanes() {
    let options = || Parallelism::new(fastrand::choice([1, 2, 2, 3, u32::MAX]).unwrap(), fastrand::bool());
    for seed in seeds(6) {
        let mut model = model(2 * seed);
        model.named_every = fastrand::usize(2..30);
        model.set_parallelism(options());
        for _ in 0..25 {
            model.put((0..fastrand::u32(..100)).map(|_| [0, TOPIC][fastrand::usize(..2)] + fastrand::u32(..3)));
            model.run(fastrand::u32(..20));
            match fastrand::u8(..6) {
                0 => model.set_parallelism(options()),
                1 => model.set_ordering(Ordering::Key),
                2 => _ = model.crash_beside_workers(),
                3 => model.offer(model.log.len().saturating_sub(200), 50),
                _ => model.give_back(),
            }
            disturb(&mut model, 1);
        }
        recover(&mut model);
    }
}

/// The model also fails if a worker gets a job of another task, or of a paused one.
#[test]
fn nothing_is_forgotten_or_held_up_among_workers_with_different_tasks() {
    let some_tasks = || (0..4).filter(|_| fastrand::bool()).collect::<Vec<u8>>();
    // With the last seed, one page of lanes takes the memory from nearly empty to full.
    for seed in seeds(7) {
        let mut model = model(if seed % 4 == 3 { seed } else { 2 * seed });
        model.optional_every = usize::MAX;
        model.named_every = fastrand::usize(2..30);
        model.task_of = |_| fastrand::u8(..4);
        for round in 0..20 {
            match round % 4 {
                0 => model.workers.set(&[(&some_tasks(), 2), (&some_tasks(), 3)]),
                1 => model.workers.paused = some_tasks().into_iter().take(1).collect(),
                2 if fastrand::bool() => model.set_parallelism(Parallelism::new(fastrand::u32(1..4), true)),
                2 => _ = model.crash_beside_workers(),
                _ => model.give_back(),
            }
            model.put((0..fastrand::u32(..100)).map(|_| [0, TOPIC][fastrand::usize(..2)] + fastrand::u32(..4)));
            disturb(&mut model, 1);
            if round % 5 == 4 {
                heal(&mut model);
                model.drain_served();
            }
        }
        model.workers = Default::default();
        recover(&mut model);
    }
}

#[test]
fn interrupts_take_no_other_message() {
    interrupt_at_random(seeds(6).step_by(2));
}

/// Together, the seeds come close to a test's time limit on a busy machine.
#[test]
fn interrupts_take_no_other_message_with_odd_seeds() {
    interrupt_at_random(seeds(6).skip(1).step_by(2));
}

fn interrupt_at_random(seeds: impl Iterator<Item = u32>) {
    for seed in seeds {
        let mut model = model(seed);
        model.named_every = fastrand::usize(2..30);
        model.set_parallelism(Parallelism::new(fastrand::u32(1..3), true));
        for _ in 0..20 {
            model.put((0..100).map(|_| fastrand::u32(..4)));
            model.run(fastrand::u32(1..10));
            for reach in [100, 100, 100, model.log.len() - model.live] {
                model.interrupt(model.log.len() - fastrand::usize(1..=reach));
            }
            if fastrand::bool() {
                model.give_back();
            }
            disturb(&mut model, 1);
        }
        recover(&mut model);
        assert!(!model.letters.is_disjoint(&model.interrupted));
    }
}
