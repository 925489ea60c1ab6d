//! What has to hold in every schedule, and in a day of one trouble.

use super::*;
use crate::subscription::PullCursor;

/// As many as take about 10 s.
const QUICK_SEEDS: u64 = 5;

#[test]
fn everything_is_delivered_or_dead_lettered() {
    run_schedules(1, QUICK_SEEDS * std::env::var("HQUEUE_TEST_SCALE").map_or(1, |scale| scale.parse::<u64>().unwrap()));
}

#[test]
#[ignore = "slow"]
fn many_more_schedules() {
    run_schedules(1 + QUICK_SEEDS, 35);
}

/// Runs this many seeds under every ordering.
fn run_schedules(first: u64, many: u64) {
    let one = std::env::var("HQUEUE_SEED").ok().map(|seed| seed.parse::<u64>().unwrap());
    let first = one.unwrap_or(first);
    for seed in first..first + if one.is_some() { 1 } else { many } {
        for ordering in ORDERINGS {
            let wrong = on_own_clock(schedule(seed, ordering));
            assert!(wrong.is_empty(), "HQUEUE_SEED={seed}: {wrong:#?}");
        }
    }
}

/// A day of trouble with everything as it is without options. Returns letters, calls with messages and empty ones.
async fn day(trouble: ConsumerTrouble, ordering: MessageOrder) -> (usize, u64, u64) {
    let mut options = SubscriptionConfig { ordering, ..SubscriptionConfig::default() };
    if ordering == MessageOrder::Key {
        // Tracking 2,000 separate messages for a day is slow in a debug build.
        options.max_span = 100;
    }
    let mut simulation = Simulation::new(1, options, true);
    simulation.restart().await;
    simulation.put(0, &[Fate::Good; 10]);
    assert!(simulation.settle().await, "all is well at first");
    simulation.world.lock().trouble = trouble;
    for _ in 0..24 {
        for partition in 0..PARTITIONS {
            simulation.put(partition, &[Fate::Good; 300]);
        }
        sleep(Duration::from_secs(3600)).await;
    }
    let (letters, calls, empty) = {
        let mut state = simulation.world.lock();
        state.trouble = ConsumerTrouble::None;
        (state.letters.len(), state.calls, state.empty_calls)
    };
    let began = Instant::now();
    assert!(simulation.settle().await, "it recovers by itself");
    assert!(began.elapsed() < Duration::from_secs(300), "{trouble:?}: within {:?}", began.elapsed());
    assert_eq!(simulation.world.lock().violations, Vec::<String>::new());
    (letters, calls, empty)
}

/// A call every minute and what it took to find out: so much is a day's trouble.
const CALLS_A_DAY: u64 = 24 * 60 * 2 + 500;

#[test]
#[ignore = "slow"]
fn a_day_of_silence_dead_letters_nothing() {
    for ordering in ORDERINGS {
        for trouble in [ConsumerTrouble::Down, ConsumerTrouble::Hangs, ConsumerTrouble::Busy] {
            let (letters, calls, empty) = on_own_clock(day(trouble, ordering));
            println!("{trouble:?} {ordering:?}: {letters} letters, {calls} calls, {empty} empty ones");
            assert_eq!(letters, 0, "{trouble:?} {ordering:?}");
            // -2 is asked for again by each partition, and without order by each of its batches.
            assert!(
                calls < CALLS_A_DAY * 8 && empty < CALLS_A_DAY,
                "{trouble:?} {ordering:?}: {calls} calls, {empty} empty ones"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_day_of_failures_dead_letters_ten() {
    for ordering in ORDERINGS {
        let (letters, calls, empty) = on_own_clock(day(ConsumerTrouble::FailsAll, ordering));
        println!("{ordering:?}: {letters} letters, {calls} calls, {empty} empty ones");
        assert_eq!(letters, 10, "{ordering:?}");
        assert!(calls < CALLS_A_DAY * 2, "{ordering:?}: {calls} calls");
    }
}

/// A commit of one who pulls waits for its own write, not for what else has moved; and many at once are one write.
#[test]
fn a_commit_writes_its_own_checkpoint() {
    on_own_clock(async {
        let mut simulation = Simulation::new(5, SubscriptionConfig::default(), true);
        simulation.restart().await;
        simulation.broker().subscription.set_paused(true);
        let partitions = [0, 1];
        for p in partitions.iter() {
            simulation.put(*p, &[Fate::Good; 10]);
        }
        let workers = partitions.map(|p| simulation.broker().subscription.worker(p).unwrap());
        let last = partitions.map(|p| simulation.broker().store.committed(p).unwrap().last.unwrap());
        simulation.world.lock().accept_all();
        let commits: Vec<_> = workers.iter().zip(last).map(|(worker, last)| PullCursor(worker).commit(last)).collect();
        let versions = || partitions.map(|p| simulation.node(p).version);
        let before = versions();
        let updater = Arc::clone(&simulation.broker().parts.checkpoints);
        let began = Instant::now();
        tokio::join!(updater.write_now(&workers[0]), updater.write_now(&workers[0]), updater.write_now(&workers[0]));
        assert!(began.elapsed() < Duration::from_secs(1), "it waits for nothing");
        assert_eq!(simulation.node(0).id, last[0]);
        assert_eq!(versions(), [before[0] + 1, before[1]], "one write, of its own node");
        assert!(PullCursor(&workers[0]).is_stored(commits[0]) && !PullCursor(&workers[1]).is_stored(commits[1]));
        sleep(Duration::from_secs(5)).await;
        assert_eq!(simulation.node(1).id, last[1], "the other is written in its time");
        assert_eq!(versions(), [before[0] + 1, before[1] + 1]);
    });
}

/// What the simulation is for: a fault that is put in on purpose must be found out.
#[test]
fn a_checkpoint_that_passes_a_message_is_found_out() {
    on_own_clock(async {
        let mut simulation = Simulation::new(3, SubscriptionConfig::default(), true);
        simulation.restart().await;
        simulation.world.lock().trouble = ConsumerTrouble::Down;
        simulation.put(0, &[Fate::Good; 10]);
        let ids: Vec<MessageId> = simulation.world.lock().fates.keys().map(|(_, id)| *id).collect();
        simulation.broker().subscription.worker(0).unwrap().seek(Checkpoint::at(ids[4]));
        sleep(Duration::from_secs(5)).await;
        assert!(simulation.world.lock().violations.iter().any(|v| v.contains("passes")));
    });
}

#[test]
fn after_all_endpoints_were_down_either_one_can_take_over() {
    for returning in 0..2 {
        on_own_clock(async {
            let mut simulation = Simulation { instances: 2, ..Simulation::new(1, SubscriptionConfig::default(), true) };
            simulation.world.lock().trouble = ConsumerTrouble::Down;
            simulation.restart().await;
            simulation.put(0, &[Fate::Good; 5]);
            sleep(Duration::from_secs(300)).await;
            simulation.world.lock().instances.insert(returning, ConsumerTrouble::None);
            sleep(Duration::from_secs(40)).await;
            assert_eq!(simulation.unfinished(), 0, "endpoint {returning}");
        });
    }
}
