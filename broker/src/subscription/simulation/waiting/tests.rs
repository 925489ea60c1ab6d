//! Random schedules, the faults that they must be able to find, and the end of unused rows.

use super::*;

const OVERTAKING: [MessageOrder; 2] = [MessageOrder::Key, MessageOrder::None];
const MINUTE: Duration = Duration::from_secs(60);

fn any_step(random: &mut fastrand::Rng) -> Step {
    let store = if random.bool() { Store::Metadata } else { Store::Table };
    match random.u8(0..44) {
        0..3 => Step::Crash,
        3..5 => Step::Restart,
        5..8 => Step::CrashBetweenWrites(store),
        8..10 => Step::Flake(store),
        10 => Step::CrashWhileTableFlakes,
        11 => Step::Seek { by_hand: random.bool() },
        12 | 13 => Step::SaveNode,
        14 => Step::RestoreNode,
        15 => Step::Truncate,
        16..19 => Step::SetFilter(FILTERS[random.usize(..FILTERS.len())]),
        19..21 => Step::SetOrdering(ORDERINGS[random.usize(..ORDERINGS.len())]),
        21..23 => Step::Sweep,
        23..27 => Step::PutNew,
        27..30 => Step::Pass(Duration::from_secs(random.u64(1..300))),
        30..33 => Step::Replay,
        33 => Step::FullDisk,
        _ => Step::Put(random.usize(1..80)),
    }
}

/// Returns what went wrong, followed by the steps until then.
async fn schedule(seed: u64, ordering: MessageOrder) -> Vec<String> {
    let mut random = fastrand::Rng::with_seed(seed);
    let prepare = |simulation: &mut Simulation| {
        // Few keys have backlogs that are stored in pieces, and many keys do not fit in memory.
        simulation.keys = [3, 30, 200][random.usize(..3)];
        simulation.options.batch_messages = random.u32(1..40);
        simulation.options.calls = random.u32(1..5);
        simulation.budget = DeliveryBudget::new([TINY_BUDGET, TINY_BUDGET, 1 << 20, 1 << 30][random.usize(..4)]);
        if random.u8(..3) == 0 {
            simulation.world.ttl_ms.store(600_000, Ordering::Relaxed);
            simulation.give_up_after = if random.bool() { "ttl" } else { "never" };
        }
    };
    let mut scenario = Scenario::start(seed, ordering, prepare).await;
    let mut steps = Vec::new();
    while steps.len() < 30 && scenario.simulation.world.lock().violations.is_empty() {
        let step = any_step(&mut random);
        steps.push(step);
        scenario.take(step).await;
        // Half of the steps follow while the previous one is still taking effect.
        let longest_ms = if random.bool() { 50 } else { 5000 };
        scenario.pass(Duration::from_millis(random.u64(1..longest_ms))).await;
    }
    let mut wrong = scenario.finish().await;
    if !wrong.is_empty() {
        wrong.push(format!("{steps:?}"));
    }
    wrong
}

fn run_schedules(seeds: std::ops::Range<u64>) {
    let one = std::env::var("HQUEUE_SEED").ok().map(|seed| seed.parse::<u64>().unwrap());
    let mut failures = Vec::new();
    for seed in one.map_or(seeds, |seed| seed..seed + 1) {
        let ordering = [MessageOrder::Key, MessageOrder::None, MessageOrder::Key, MessageOrder::Partition][seed as usize % 4];
        let wrong = on_own_clock(schedule(seed, ordering));
        failures.extend((!wrong.is_empty()).then(|| format!("HQUEUE_SEED={seed} {ordering:?}: {wrong:#?}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn the_rules_hold_in_random_schedules() {
    run_schedules(0..12 * std::env::var("HQUEUE_TEST_SCALE").map_or(1, |scale| scale.parse::<u64>().unwrap()));
}

#[test]
#[ignore = "slow"]
fn the_rules_hold_in_many_more_schedules() {
    run_schedules(1030..1060);
}

/// Jobs wait and others finish, and then come a new message, a crash, a wider filter and a restart.
async fn history(ordering: MessageOrder, plant: fn(&mut Simulation), after_filter: fn(&Scenario)) -> Vec<String> {
    let mut scenario = Scenario::start(1, ordering, plant).await;
    let settle = Step::Pass(Duration::from_secs(10));
    let before = [Step::SetFilter(&["a", "b"]), Step::Put(90), settle, Step::PutNew, settle, Step::Crash, settle];
    for step in before.into_iter().chain([Step::Put(30), settle, Step::SetFilter(&[])]) {
        scenario.take(step).await;
    }
    after_filter(&scenario);
    for step in [settle, Step::Restart] {
        scenario.take(step).await;
    }
    scenario.finish().await
}

fn assert_found(expected: &str, plant: fn(&mut Simulation), after_filter: fn(&Scenario)) {
    for ordering in OVERTAKING {
        let wrong = on_own_clock(history(ordering, plant, after_filter));
        assert!(wrong.iter().any(|wrong| wrong.contains(expected)), "{ordering:?}: {wrong:#?}");
    }
}

#[test]
fn the_history_is_faultless_unless_a_fault_is_planted() {
    for ordering in OVERTAKING {
        assert_eq!(on_own_clock(history(ordering, |_| (), |_| ())), [""; 0], "{ordering:?}");
    }
}

#[test]
fn a_limit_on_what_waits_is_found() {
    assert_found("a new message waits for others", |simulation| simulation.options.max_span = 20, |_| ());
}

#[test]
fn due_times_that_a_restart_shifts_are_found() {
    let a_minute_ahead = |simulation: &mut Simulation| simulation.world.lock().table.falsify = Some(("time", 60_000_000_000));
    assert_found("a wait ended early", a_minute_ahead, |_| ());
}

#[test]
fn a_record_that_lags_is_found() {
    let slow = |simulation: &mut Simulation| {
        simulation.budget = DeliveryBudget::new(1 << 30);
        simulation.world.lock().table.latency = MINUTE;
    };
    assert_found("a crash repeated older work", slow, |_| ());
}

#[test]
fn a_new_filter_that_starts_at_the_checkpoint_is_found() {
    let start_again = |scenario: &Scenario| {
        // Only the filter is to blame for what follows.
        for job in scenario.jobs.lock().all.values_mut() {
            job.has_seen_crash = false;
        }
        let worker = scenario.subscription().worker(0).unwrap();
        worker.seek(Checkpoint::at(worker.checkpoint().id));
    };
    assert_found("a finished message was delivered again", |_| (), start_again);
}

#[test]
fn a_record_that_ends_too_late_is_found() {
    let too_late = |simulation: &mut Simulation| simulation.world.lock().table.falsify = Some(("end", 1000));
    assert_found("is stored as finished", too_late, |_| ());
}

/// Each job has its own key.
fn put_deferred(scenario: &Scenario, count: usize, wait: Duration) -> Vec<MessageId> {
    scenario.put((0..count).map(|key| Job::new(key, TOPICS[0], wait, 0)).collect())
}

#[test]
fn attempts_survive_crashes_and_restarts() {
    for ordering in OVERTAKING {
        on_own_clock(async {
            let slow_retries = |simulation: &mut Simulation| {
                simulation.options.retry_min = MINUTE;
                simulation.options.retry_max = MINUTE;
            };
            let mut scenario = Scenario::start(1, ordering, slow_retries).await;
            let ids = scenario.put((0..5).map(|key| Job::new(key, TOPICS[0], Duration::ZERO, 6)).collect());
            for step in [Step::Crash, Step::Restart, Step::Crash] {
                scenario.pass(MINUTE + MINUTE / 2).await;
                scenario.take(step).await;
            }
            let jobs = scenario.jobs.clone();
            assert_eq!(scenario.finish().await, [""; 0], "{ordering:?}");
            assert!(ids.iter().all(|id| jobs.lock().all[id].attempt >= 4), "{:#?}", jobs.lock().all);
        });
    }
}

#[test]
fn messages_that_expire_in_the_record_are_counted() {
    for ordering in OVERTAKING {
        on_own_clock(async {
            let short_ttl = |simulation: &mut Simulation| simulation.world.ttl_ms.store(600_000, Ordering::Relaxed);
            let mut scenario = Scenario::start(1, ordering, short_ttl).await;
            put_deferred(&scenario, 100, 1000 * MINUTE);
            scenario.pass(MINUTE).await;
            scenario.take(Step::Crash).await;
            let subscription = Arc::clone(&scenario.simulation.broker().subscription);
            assert_eq!(scenario.finish().await, [""; 0], "{ordering:?}");
            assert_eq!(subscription.reporter().counters.expired.load(Ordering::Relaxed), 100, "{ordering:?}");
        });
    }
}

/// Waits of up to 20 minutes meet a TTL of 10. Returns how many messages were not accepted, how many of those are dead letters, and how
/// many the checkpoint node counts.
async fn ends(seed: u64, give_up_after: &'static str) -> (u64, u64, u64) {
    let prepare = |simulation: &mut Simulation| {
        simulation.world.ttl_ms.store(600_000, Ordering::Relaxed);
        simulation.give_up_after = give_up_after;
    };
    let mut scenario = Scenario::start(seed, ORDERINGS[seed as usize % 3], prepare).await;
    let world = Arc::clone(&scenario.simulation.world);
    if seed % 2 == 1 {
        scenario.take(Step::SetFilter(&TOPICS)).await;
    }
    for step in [Step::FullDisk, Step::Crash, Step::Restart, Step::Flake(Store::Metadata), Step::Restart] {
        scenario.take(Step::Put(60)).await;
        scenario.pass(2 * MINUTE).await;
        scenario.take(step).await;
    }
    scenario.subscription().set_paused(true);
    scenario.take(Step::Put(60)).await;
    scenario.pass(11 * MINUTE).await;
    scenario.take(Step::Restart).await;
    scenario.put(vec![Job::new(0, TOPICS[0], Duration::ZERO, 0)]);
    assert_eq!(scenario.finish().await, [""; 0], "seed {seed}");
    let state = world.lock();
    let counted = Progress::from_payload(&state.nodes[&node_path()].0, MessageId::MIN).discards;
    ((state.fates.len() - state.accepted.len()) as u64, state.letters.len() as u64, counted.expired + counted.skipped)
}

#[test]
fn every_message_ends_accepted_or_counted() {
    for seed in 0..6 {
        let (unaccepted, letters, counted) = on_own_clock(ends(seed, "never"));
        assert!(unaccepted > 60 && letters == 0 && counted == unaccepted, "seed {seed}: {counted} of {unaccepted}");
    }
}

#[test]
fn with_give_up_after_every_message_ends_accepted_or_as_a_dead_letter() {
    for seed in 0..6 {
        let (unaccepted, letters, counted) = on_own_clock(ends(seed, "ttl"));
        assert!(unaccepted > 60 && counted == 0 && letters == unaccepted, "seed {seed}: {letters} and {counted} of {unaccepted}");
    }
}

#[test]
fn a_narrower_filter_counts_what_it_drops() {
    for ordering in ORDERINGS {
        on_own_clock(async {
            let mut scenario = Scenario::start(1, ordering, |_| ()).await;
            put_deferred(&scenario, 100, 1000 * MINUTE);
            scenario.pass(MINUTE).await;
            scenario.subscription().set_paused(true);
            put_deferred(&scenario, 30, Duration::ZERO);
            for step in [Step::SetFilter(&["b"]), Step::Pass(MINUTE), Step::Crash, Step::Pass(MINUTE)] {
                scenario.take(step).await;
            }
            assert_eq!(scenario.subscription().worker(0).unwrap().discards().skipped, 130, "{ordering:?}");
        });
    }
}

#[test]
fn the_janitor_deletes_only_unused_records() {
    on_own_clock(async {
        let mut scenario = Scenario::start(1, MessageOrder::Key, |_| ()).await;
        let world = Arc::clone(&scenario.simulation.world);
        let ids = put_deferred(&scenario, 60, 1000 * MINUTE);
        scenario.pass(MINUTE).await;
        scenario.change(|jobs| jobs.seek(ids[0]));
        scenario.simulation.move_back(0, ids[0], false);
        scenario.pass(MINUTE).await;
        let live = vec![(0, scenario.subscription().worker(0).unwrap().token().unwrap())];
        assert_eq!(world.lock().table.tokens().len(), 2);

        // The node alone keeps a record, and so does the worker alone.
        scenario.sweep(false).await;
        assert_eq!(world.lock().table.tokens(), live);
        let node = world.lock().nodes.remove(&node_path()).unwrap();
        scenario.sweep(true).await;
        world.lock().nodes.insert(node_path(), node);
        scenario.take(Step::Crash).await;
        scenario.pass(MINUTE).await;
        assert_eq!(world.lock().table.tokens(), live);

        scenario.subscription().end(0);
        world.lock().nodes.remove(&node_path());
        scenario.sweep(true).await;
        assert_eq!(world.lock().table.tokens(), []);
        assert_eq!(world.lock().violations, [""; 0]);
    });
}
