//! Bursts of events to healthy webhooks that are drawn at random. Each queues the requests that it has no worker for.
//!
//! Until a webhook has answered, a queue looks like customers that hang, so a first wave of requests may time out. No later one may.

use fastrand::Rng;

use super::tests::{RAW, at_most};
use super::*;

const QUICK_SEEDS: u64 = 40;
/// An event that is not typical is this many times as quick as the others.
const QUICKNESS: u32 = 50;

/// What the webhook has answered before the first burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum History {
    Nothing,
    TypicalEvent,
    QuickEvent,
}

#[derive(Clone, Copy, Debug)]
struct Scenario {
    seed: u64,
    workload: Workload,
    ordering: MessageOrder,
    history: History,
    bursts: [u64; 2],
    /// The time between the end of the first burst and the second.
    gap_ms: u64,
}

impl Scenario {
    fn draw(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        // Small pools and slow handlers are the hard cases, so they are drawn more often.
        let most_threads = random.choice([1, 4, 16, 64]).unwrap();
        let threads = random.usize(1..=most_threads);
        let timeout_ms = random.choice([5000, 15_000, 30_000, 60_000]).unwrap();
        let least_ms = timeout_ms / random.choice([3, 5, 100]).unwrap();
        let handler_ms = random.u64(least_ms..=timeout_ms / 3);
        let history = random.choice([History::Nothing, History::Nothing, History::TypicalEvent, History::QuickEvent]).unwrap();
        let factor = if history == History::QuickEvent { QUICKNESS } else { 1 };
        let workload = Workload {
            is_raw: random.u8(..4) > 0,
            threads,
            timeout_ms,
            call_ms: handler_ms / u64::from(factor),
            slowdown: (100, factor),
            jitter_percent: random.choice([0, 5, 20]).unwrap(),
            partitions: random.choice([1, 8]).unwrap(),
            keys: random.choice([20, 1000]).unwrap(),
            ..RAW
        };
        Self {
            seed,
            workload,
            ordering: random.choice([MessageOrder::None, MessageOrder::Key]).unwrap(),
            history,
            bursts: [(); 2].map(|()| random.u64(5..=40 + 12 * threads as u64)),
            gap_ms: random.choice([0, 10_000, 600_000]).unwrap(),
        }
    }

    /// Returns what went wrong.
    async fn run(self) -> Option<String> {
        let Workload { timeout_ms, keys, .. } = self.workload;
        let (simulation, receiver) = start_with(self.workload, self.ordering, self.seed, &DeliveryBudget::new(RAW.memory)).await;
        let deliver = async |events: u64| {
            let expected = receiver.figures.lock().accepted + events;
            // Unordered events belong to one customer.
            let keys = if self.ordering == MessageOrder::None { 1 } else { keys };
            put(&simulation, (0..events).map(|number| (number % keys, Message::Backlog)).collect());
            while receiver.figures.lock().accepted < expected && Duration::from_millis(receiver.now_ms()) < PATIENCE {
                sleep(Duration::from_secs(1)).await;
            }
            receiver.figures.lock().accepted >= expected
        };
        if self.history != History::Nothing {
            deliver(1).await;
        }
        let began_ms = receiver.now_ms();
        let mut has_ended = deliver(self.bursts[0]).await;
        sleep(Duration::from_millis(self.gap_ms)).await;
        has_ended &= deliver(self.bursts[1]).await;
        // A webhook whose speed is known needs no first wave.
        let wave_ends_ms = if self.history == History::TypicalEvent { 0 } else { began_ms + timeout_ms };
        let figures = receiver.figures.lock();
        let repeats = figures.timed_out_sent_ms.iter().filter(|sent_ms| **sent_ms >= wave_ends_ms).count();
        (repeats > 0 || !has_ended).then(|| format!("HQUEUE_SEED={}: {repeats} repeats, ended: {has_ended}, {self:?}", self.seed))
    }
}

fn run_seeds(seeds: std::ops::Range<u64>) {
    let seeds = std::env::var("HQUEUE_SEED").map_or(seeds, |seed| seed.parse().map(|seed| seed..seed + 1).unwrap());
    let failures: Vec<_> = seeds.filter_map(|seed| on_own_clock(Scenario::draw(seed).run())).collect();
    assert!(failures.is_empty(), "{} seeds fail: {failures:#?}", failures.len());
}

#[test]
fn healthy_receivers_get_no_repeats_after_a_first_wave() {
    run_seeds(0..QUICK_SEEDS);
}

#[test]
#[ignore = "slow"]
fn many_more_receivers() {
    run_seeds(QUICK_SEEDS..400);
}

/// A broker that starts in the middle of a flood never sees the queue move.
#[test]
fn a_flooded_webhook_that_has_never_answered_recovers() {
    let timeouts = on_own_clock(async {
        let workload = Workload { threads: 1, call_ms: 5000, backlog: 300, ..RAW };
        let (mut simulation, receiver) = start(workload, &DeliveryBudget::new(RAW.memory)).await;
        sleep(Duration::from_secs(5)).await;
        simulation.restart().await;
        while receiver.figures.lock().accepted < workload.backlog && Duration::from_millis(receiver.now_ms()) < PATIENCE {
            sleep(Duration::from_secs(1)).await;
        }
        receiver.figures.lock().timeouts
    });
    at_most(timeouts, 150);
}

#[test]
fn customers_that_keep_timing_out_hold_up_nobody() {
    let workload = Workload { call_ms: 3, backlog: 100, is_backlog_hanging: true, live: 10, interval_ms: 100_300, ..RAW };
    let figures = run(workload);
    at_most(figures.delay_ms(80), 1500);
    // Only the first message waits longer, because the webhook has never answered.
    at_most(figures.delay_ms(99), workload.timeout_ms / 2 + 1500);
}

#[test]
fn customers_that_hang_do_not_stop_a_slow_webhook() {
    let figures = on_own_clock(async {
        let (simulation, receiver) = start(Workload { call_ms: 5000, backlog: 1, ..RAW }, &DeliveryBudget::new(RAW.memory)).await;
        sleep(Duration::from_secs(10)).await;
        put(&simulation, (1..=8).map(|key| (key, Message::Hanging)).collect());
        sleep(Duration::from_secs(2)).await;
        put(&simulation, vec![(9, Message::Live { put_ms: receiver.now_ms() })]);
        sleep(Duration::from_secs(120)).await;
        std::mem::take(&mut *receiver.figures.lock())
    });
    assert_eq!(figures.accepted, 2);
    at_most(figures.delay_ms(99), 20_000);
}
