//! Outages and deployments with default options. The clock is simulated, so the times are exact.

use super::*;

async fn start(ordering: MessageOrder, instances: usize, has_proxy: bool) -> Simulation {
    let options = SubscriptionConfig { ordering, max_span: 1_000_000, ..SubscriptionConfig::default() };
    let mut simulation = Simulation { instances, partitions: 4, keys: 40, ..Simulation::new(1, options, true) };
    simulation.world.lock().has_proxy = has_proxy;
    simulation.restart().await;
    deliver(&simulation).await;
    simulation
}

fn put(simulation: &Simulation) {
    for partition in 0..simulation.partitions {
        simulation.put(partition, &[Fate::Good; 15]);
    }
}

/// Puts messages, and returns how long it takes until everything is finished.
async fn deliver(simulation: &Simulation) -> Duration {
    put(simulation);
    let started = Instant::now();
    while simulation.unfinished() > 0 {
        assert!(started.elapsed() < PATIENCE);
        sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(simulation.world.lock().violations, Vec::<String>::new());
    started.elapsed()
}

fn letters(simulation: &Simulation) -> usize {
    simulation.world.lock().letters.len()
}

#[test]
fn restarts_and_redeployments_during_an_outage_add_no_dead_letters() {
    for ordering in ORDERINGS {
        for (trouble, has_proxy, expected) in
            [(ConsumerTrouble::Down, true, 0), (ConsumerTrouble::Hangs, true, 0), (ConsumerTrouble::FailsAll, false, 10)]
        {
            on_own_clock(async {
                let mut simulation = start(ordering, 2, has_proxy).await;
                simulation.world.lock().trouble = trouble;
                put(&simulation);
                for registration in 1..3 {
                    sleep(Duration::from_secs(2400)).await;
                    assert_eq!(letters(&simulation), expected, "{ordering:?} {trouble:?}");
                    simulation.restart().await;
                    simulation.broker().subscription.set_endpoints(simulation.endpoints(registration));
                }
                sleep(Duration::from_secs(1200)).await;
                let mut state = simulation.world.lock().fates.clone();
                for fate in state.values_mut().step_by(4) {
                    *fate = Fate::Flaky(1, Misbehavior::MinusOne);
                }
                simulation.world.lock().fates = state;
                simulation.world.lock().trouble = ConsumerTrouble::None;
                deliver(&simulation).await;
                assert_eq!(letters(&simulation), expected, "{ordering:?} {trouble:?}");
            });
        }
    }
}

#[test]
fn a_bad_instance_loses_its_partitions_and_gets_them_back() {
    for ordering in ORDERINGS {
        for (trouble, has_proxy) in TROUBLES.into_iter().flat_map(|trouble| [(trouble, false), (trouble, true)]) {
            on_own_clock(async {
                let simulation = start(ordering, 2, has_proxy).await;
                simulation.world.lock().instances.insert(0, trouble);
                for _ in 0..10 {
                    let limit = Duration::from_secs(if trouble == ConsumerTrouble::Hangs { 35 } else { 4 });
                    assert!(deliver(&simulation).await < limit, "{ordering:?} {trouble:?} {has_proxy}");
                    sleep(Duration::from_secs(7)).await;
                }
                simulation.world.lock().instances.clear();
                sleep(Duration::from_secs(70)).await;
                deliver(&simulation).await;
                let calls = simulation.world.lock().calls_to[&0];
                deliver(&simulation).await;
                assert!(simulation.world.lock().calls_to[&0] >= calls + 2 && letters(&simulation) == 0);
            });
        }
    }
}

#[test]
fn a_rolling_deployment_stalls_for_about_two_seconds_at_most() {
    for has_proxy in [false, true] {
        on_own_clock(async {
            let simulation = start(MessageOrder::Partition, 2, has_proxy).await;
            for instance in [0, 1, 0, 1] {
                simulation.world.lock().instances = [(instance, ConsumerTrouble::Down)].into();
                for _ in 0..20 {
                    assert!(deliver(&simulation).await < Duration::from_millis(2500), "proxy: {has_proxy}");
                    sleep(Duration::from_secs(5)).await;
                }
            }
        });
    }
}

#[test]
fn a_success_wakes_the_messages_that_wait_for_the_endpoint() {
    for ordering in ORDERINGS {
        for trouble in [ConsumerTrouble::Busy, ConsumerTrouble::Down] {
            on_own_clock(async {
                let simulation = start(ordering, 1, true).await;
                simulation.world.lock().trouble = trouble;
                for partition in 1..4 {
                    simulation.put(partition, &[Fate::Good; 15]);
                }
                sleep(Duration::from_secs(135)).await;
                simulation.world.lock().trouble = ConsumerTrouble::None;
                assert!(deliver(&simulation).await < Duration::from_secs(4), "{ordering:?} {trouble:?}");
            });
        }
    }
}

#[test]
fn poison_in_every_partition_is_dead_lettered_despite_the_guard() {
    on_own_clock(async {
        let mut simulation = Simulation { partitions: 32, ..Simulation::new(1, SubscriptionConfig::default(), true) };
        simulation.restart().await;
        for partition in 0..32 {
            simulation.put(partition, &[Fate::Poison(Misbehavior::MinusOne), Fate::Good]);
        }
        sleep(Duration::from_secs(3600)).await;
        assert_eq!((letters(&simulation), simulation.unfinished()), (32, 0));
    });
}

#[test]
fn delivery_continues_while_dead_letters_cannot_be_stored() {
    for ordering in ORDERINGS {
        on_own_clock(async {
            let mut simulation = start(ordering, 1, false).await;
            simulation.world.lock().are_letters_down = true;
            simulation.put(0, &[Fate::Refused, Fate::Good, Fate::Refused, Fate::Good]);
            sleep(Duration::from_secs(60)).await;
            assert_eq!(simulation.unfinished(), 2, "{ordering:?}");
            let deliveries = simulation.world.lock().deliveries;
            simulation.restart_gracefully().await;
            simulation.world.lock().are_letters_down = false;
            assert!(simulation.settle().await);
            assert_eq!((letters(&simulation), simulation.world.lock().deliveries), (2, deliveries), "{ordering:?}");
        });
    }
}

#[test]
fn failing_messages_at_the_front_do_not_strand_the_others_after_a_restart() {
    on_own_clock(async {
        let mut simulation = start(MessageOrder::None, 1, false).await;
        let fates = [[Fate::Poison(Misbehavior::MinusOne)].as_slice(), &[Fate::Good; 19]].concat();
        simulation.put(0, &fates.repeat(100));
        sleep(Duration::from_secs(120)).await;
        simulation.broker().subscription.set_paused(true);
        simulation.put(0, &fates.repeat(20));
        simulation.restart_gracefully().await;
        simulation.world.lock().calls = 0;
        sleep(Duration::from_secs(60)).await;
        let state = simulation.world.lock();
        assert!(state.calls < 1500, "{} calls for 120 failing messages", state.calls);
        assert_eq!(state.fates.iter().filter(|(place, fate)| **fate == Fate::Good && !state.is_finished(place)).count(), 0);
    });
}
