//! Draws workloads.

use std::ops::Range;
use std::time::Duration;

use fastrand::Rng;

use super::workload::{Consumers, Job, Key, UNLIMITED, Workload};

const MAX_TASKS: usize = 50;
const MAX_PARTITIONS: usize = 32;
const MAX_LENGTH_MS: usize = 60_000;
/// The bursts of a run have at most about this many jobs in all, which limits its cost. A crowd comes on top.
const MAX_JOBS: usize = 3000;
/// A crowd has this many unique keys for each partition, which is more than the 2,000 that a partition reads without a reason.
const CROWD: usize = 2600;
/// A run lasts for this many of its longest jobs, and at least for that many seconds. That is several times the bound's allowance.
const ROUNDS: u32 = 16;
/// The customers below this number return in several bursts, and the others are unique.
const REGULARS: usize = 200;

#[derive(Clone, Debug)]
enum Keys {
    None,
    Few(Range<usize>),
    Unique,
}

#[derive(Debug)]
struct Burst {
    arrival: Duration,
    jobs: usize,
    tasks: Range<usize>,
    keys: Keys,
}

pub(super) fn for_workers(mut random: Rng) -> Workload {
    let sizes = (0..random.usize(1..=4)).map(|_| any_scale(&mut random, 1, 16).try_into().unwrap()).collect();
    draw(&mut random, Consumers::Workers(sizes))
}

pub(super) fn for_webhook(mut random: Rng) -> Workload {
    let connections = random.u8(1..=32);
    draw(&mut random, Consumers::Webhook { connections })
}

/// A number from `min` to `max`, with the same chance for each order of magnitude.
fn any_scale(random: &mut Rng, min: usize, max: usize) -> usize {
    let ratio = (max + 1) as f64 / min as f64;
    (min as f64 * ratio.powf(random.f64())) as usize
}

fn draw(random: &mut Rng, consumers: Consumers) -> Workload {
    let has_crowd = random.u8(..6) == 0;
    let partitions = any_scale(random, 1, if has_crowd { 2 } else { MAX_PARTITIONS });
    let per_key = random.choice([1, 1, 4, UNLIMITED]).unwrap();
    let lengths_ms = draw_lengths_ms(random);
    let end = Duration::from_millis(lengths_ms[0].max(1000)) * ROUNDS;
    let mut bursts = draw_bursts(random, lengths_ms.len(), end / 2);
    if has_crowd {
        bursts.insert(0, Burst { arrival: Duration::ZERO, jobs: CROWD * partitions, tasks: 0..1, keys: Keys::Unique });
    }
    tracing::info!(partitions, ?consumers, per_key, ?lengths_ms, ?bursts, "the workload is drawn");

    let mut jobs = Vec::new();
    for burst in bursts {
        for _ in 0..burst.jobs {
            let task = random.usize(burst.tasks.clone());
            let key = match &burst.keys {
                Keys::None => Key::Keyless(task),
                Keys::Few(customers) => Key::Customer(random.usize(customers.clone())),
                Keys::Unique => Key::Customer(REGULARS + jobs.len()),
            };
            let length = Duration::from_millis(random.u64(lengths_ms[task].div_ceil(2)..=lengths_ms[task]));
            jobs.push(Job::new(task, key, length, burst.arrival));
        }
    }
    Workload { partitions: partitions.try_into().unwrap(), consumers, per_key, jobs, end }
}

/// The longest time of each task's jobs. The first task is the slowest.
fn draw_lengths_ms(random: &mut Rng) -> Vec<u64> {
    // If all jobs were quicker than this, no backlog would last long enough to be judged.
    let longest = any_scale(random, 100, MAX_LENGTH_MS);
    let shortest = random.choice([1, longest / 30, longest / 3]).unwrap();
    let others = (1..any_scale(random, 1, MAX_TASKS)).map(|_| any_scale(random, shortest, longest));
    [longest].into_iter().chain(others).map(|length| length as u64).collect()
}

/// At least one burst for each task, in the order of their arrival.
fn draw_bursts(random: &mut Rng, tasks: usize, period: Duration) -> Vec<Burst> {
    let count = tasks + random.usize(2..8);
    let usual_keys: Vec<Keys> = (0..tasks).map(|_| draw_keys(random)).collect();
    let mut left = MAX_JOBS;
    let mut bursts = Vec::new();
    for number in 0..count {
        let task = number % tasks;
        // The first two are early floods, so that the others meet a backlog.
        let is_flood = number < 2;
        let arrival = if is_flood { period / 8 } else { period }.mul_f64(random.f64());
        let jobs = any_scale(random, if is_flood { 200 } else { 1 }, left / 2);
        left -= jobs;
        left = left.max(2);
        let keys = if random.u8(..3) == 0 { draw_keys(random) } else { usual_keys[task].clone() };
        let last_task = if random.u8(..5) == 0 { random.usize(task..tasks) } else { task };
        bursts.push(Burst { arrival, jobs, tasks: task..last_task + 1, keys });
    }
    bursts.sort_by_key(|burst| burst.arrival);
    bursts
}

fn draw_keys(random: &mut Rng) -> Keys {
    match random.u8(..4) {
        0 => Keys::None,
        1 => Keys::Unique,
        _ => {
            // Low numbers are likelier, so that customers often have several tasks.
            let first = any_scale(random, 1, REGULARS / 2);
            Keys::Few(first..first + any_scale(random, 1, REGULARS / 2))
        }
    }
}
