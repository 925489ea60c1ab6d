use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hqueue_metadata::{Assignment, Record};
use tokio::time::Instant;

use super::report::summarize;
use super::{Relief, Reports, Traffic};
use crate::cluster::ownership::weight;
use crate::cluster::spreading::{Policy, Spread, spread};

const BROKERS: [&str; 3] = ["a", "b", "c"];

/// A queue of 24 partitions, of which broker `a` starts with 0 to 7.
struct World {
    queues: [Spread; 1],
    reporting: Vec<&'static str>,
    relief: Relief,
    now: Instant,
}

impl World {
    fn new() -> Self {
        let mut queues = [Spread { name: "q".to_owned(), partitions: 24, assignment: None }];
        queues[0].assignment = spread(&queues, &brokers(), Policy::Rebalance).pop().map(|(_, assignment)| assignment);
        Self { queues, reporting: BROKERS.to_vec(), relief: Relief::default(), now: Instant::now() }
    }

    fn assignment(&self) -> &Assignment {
        self.queues[0].assignment.as_ref().unwrap()
    }

    /// Runs with these messages per second in each partition, and returns the number of moves.
    fn run(&mut self, seconds: u64, mut rate: impl FnMut(i16) -> u64) -> usize {
        let mut moves = 0;
        for _ in 0..seconds / 10 {
            self.now += Duration::from_secs(10);
            let mut reports = Reports::new();
            for broker in &self.reporting {
                let traffic = |partition| Traffic { queue: "q".to_owned(), partition, weight: weight(rate(partition), 0) };
                let traffic = self.assignment().partitions_of(broker).map(traffic).collect();
                reports.insert(broker, summarize(traffic, Duration::from_secs(1)));
            }
            for (_, next) in self.relief.plan(&self.queues, &reports, self.now).0 {
                moves += (0..24).filter(|p| next.broker_of(*p) != self.assignment().broker_of(*p)).count();
                self.queues[0].assignment = Some(next);
            }
            assert_eq!(spread(&self.queues, &brokers(), Policy::Rebalance), [], "counting undoes nothing");
        }
        moves
    }

    fn loads(&self, rate: impl Fn(i16) -> u64) -> [u64; 3] {
        BROKERS.map(|broker| self.assignment().partitions_of(broker).map(&rate).sum())
    }
}

fn brokers() -> BTreeSet<String> {
    BROKERS.map(str::to_owned).into()
}

fn four_hot(partition: i16) -> u64 {
    if partition < 4 { 200 } else { 0 }
}

#[test]
fn hot_partitions_are_spread_once_despite_noise() {
    let mut world = World::new();
    let mut random = fastrand::Rng::with_seed(1);
    let mut noisy = |partition| four_hot(partition) * random.u64(85..=115) / 100;
    assert_eq!(world.run(30, &mut noisy), 0);
    assert_eq!(world.run(10, &mut noisy), 2);
    assert_eq!(world.loads(four_hot), [400, 200, 200]);
    assert_eq!(world.run(3600, &mut noisy), 0);
}

#[test]
fn bursts_trickles_and_a_single_hot_partition_move_nothing() {
    let mut world = World::new();
    for _ in 0..10 {
        assert_eq!(world.run(30, four_hot) + world.run(10, |_| 100), 0);
    }
    assert_eq!(world.run(600, |partition| four_hot(partition) / 20), 0);
    assert_eq!(world.run(600, |partition| if partition == 0 { 10_000 } else { 100 }), 0);
}

#[test]
fn manual_moves_are_kept() {
    let mut world = World::new();
    for partition in 0..3 {
        world.queues[0].assignment.as_mut().unwrap().set_manual(partition);
    }
    assert_eq!(world.run(600, four_hot), 1);
    assert_eq!(Assignment::from_payload(&world.assignment().to_payload(), 24).as_ref(), Ok(world.assignment()));
    assert!((0..3).all(|partition| **world.assignment().broker_of(partition).unwrap() == *"a"));
}

#[test]
fn a_broker_that_does_not_report_neither_gives_nor_takes() {
    let mut world = World { reporting: vec!["a", "b"], ..World::new() };
    world.run(600, four_hot);
    assert_eq!(world.loads(four_hot), [400, 400, 0]);
    assert_eq!(world.assignment().counts()["c"], 8);
}

#[test]
fn any_steady_load_settles_without_raising_the_peak() {
    for seed in 0..100 {
        let mut random = fastrand::Rng::with_seed(seed);
        let rates: BTreeMap<i16, u64> = (0..24).map(|partition| (partition, 10 << random.u32(0..10))).collect();
        let mut world = World::new();
        let rate = |partition| rates[&partition];
        let before = world.loads(rate);
        world.run(200, rate);
        let peak = world.loads(rate).into_iter().max().unwrap();
        let mean = before.iter().sum::<u64>() / 3;
        assert!(peak <= before.into_iter().max().unwrap(), "seed {seed}");
        assert!(peak <= mean * 5 / 4 + rates.values().max().unwrap(), "seed {seed}");
        assert_eq!(world.run(200, rate), 0, "seed {seed}");
    }
}

#[test]
fn a_report_fits_in_a_znode() {
    let traffic = (0..1000).map(|n| Traffic { queue: format!("{n:0128}"), partition: i16::MAX, weight: 1 << 50 });
    let report = summarize(traffic.collect(), Duration::from_secs(1));
    assert!(report.to_payload().len() < 65_536);
    assert_eq!(report.rest + report.queues.values().flat_map(BTreeMap::values).sum::<u64>(), 1000 << 50);
}
