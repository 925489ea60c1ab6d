//! Bursts of events to healthy webhooks that are drawn at random. Each queues the requests that it has no worker for.
//!
//! Until a queue has been seen to move, it looks like customers that hang, so a first wave of requests may time out. No later one may.

use fastrand::Rng;

use super::tests::{RAW, at_most};
use super::*;

const QUICK_SEEDS: u64 = 40;
/// An event that is not typical is this many times as quick as the others.
const QUICKNESS: u32 = 50;
/// A live message in a script, which gets its time when it is put.
const LIVE: Message = Message::Live { put_ms: 0 };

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
        let wave_ends_ms = began_ms + timeout_ms;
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

/// The longest delay of the live messages, if each step of the `script` puts its messages after a wait in milliseconds.
fn longest_delay_ms(workload: Workload, script: &[(u64, Message, u64)]) -> u64 {
    on_own_clock(async {
        let workload = Workload { jitter_percent: 0, partitions: 8, backlog: 1, ..workload };
        let (simulation, receiver) = start(workload, &DeliveryBudget::new(RAW.memory)).await;
        let mut keys = 1..;
        let mut expected = workload.backlog;
        for &(wait_ms, message, count) in script {
            sleep(Duration::from_millis(wait_ms)).await;
            let message = if message == LIVE { Message::Live { put_ms: receiver.now_ms() } } else { message };
            expected += if message == Message::Hanging { 0 } else { count };
            put(&simulation, (0..count).zip(&mut keys).map(|(_, key)| (key, message)).collect());
        }
        sleep(Duration::from_secs(400)).await;
        let figures = receiver.figures.lock();
        assert_eq!(figures.accepted, expected);
        figures.delay_ms(99)
    })
}

#[test]
fn slow_events_before_customers_hang_cause_no_pause() {
    let workload = Workload { call_ms: 50, odd_ms: 18_000, ..RAW };
    for (wait_ms, hanging) in [(2000, 5), (2000, 12), (2000, 30), (20_000, 3), (20_000, 12)] {
        let script = [
            (2000, Message::Slow, 1),
            (500, Message::Slow, 1),
            (wait_ms, Message::Hanging, hanging),
            (85_000 - wait_ms, LIVE, 1),
        ];
        at_most(longest_delay_ms(workload, &script), 1000);
    }
}

#[test]
fn many_customers_that_hang_barely_delay_a_slow_webhook() {
    for hanging in [20, 50] {
        let mut script = vec![(6000, Message::Hanging, hanging)];
        script.extend([(14_000, LIVE, 1); 12]);
        // The delay includes the handler's 5 s.
        at_most(longest_delay_ms(Workload { call_ms: 5000, ..RAW }, &script), 12_500);
    }
}

/// The limits are about 3% above the times without any limit on the queue.
#[test]
fn a_large_slow_webhook_soon_uses_its_workers() {
    for jitter_percent in [0, 20] {
        for (call_ms, limit_ms) in [(5000, 36_000), (8000, 57_000), (10_000, 71_000)] {
            let workload = Workload { threads: 200, call_ms, jitter_percent, backlog: 600, ..RAW };
            at_most(run(workload).total_ms, limit_ms);
        }
    }
}
