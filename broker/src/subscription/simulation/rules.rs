//! The rules for failures in `docs/guarantees.md`, on one broker.

use super::*;
use crate::subscription::LagDetail;

const NOT_FOUND: Fate = Fate::Poison(Misbehavior::Breaks);
const ERROR: Fate = Fate::Poison(Misbehavior::MinusOne);
const OVERTAKING: [MessageOrder; 2] = [MessageOrder::Key, MessageOrder::None];

/// A webhook that gets one message per request. Every message has its own key.
async fn webhook(ordering: MessageOrder, max_attempts: u32) -> Simulation {
    let options = SubscriptionConfig { ordering, max_attempts, batch_messages: 1, max_span: 1_000_000, ..Default::default() };
    let mut simulation = Simulation { keys: usize::MAX, ..Simulation::new(1, options, true) };
    simulation.world.lock().has_proxy = true;
    simulation.restart().await;
    simulation
}

/// Puts a message into partition 1 at this interval.
async fn traffic(simulation: &Simulation, fate: Fate, messages: usize, seconds: u64) {
    for _ in 0..messages {
        sleep(Duration::from_secs(seconds)).await;
        simulation.put(1, &[fate]);
    }
}

fn letters(simulation: &Simulation) -> usize {
    simulation.world.lock().letters.len()
}

#[test]
fn successes_wake_a_failing_message_at_most_once() {
    for ordering in OVERTAKING {
        for (fate, seconds) in [(NOT_FOUND, 1), (NOT_FOUND, 10), (ERROR, 1), (ERROR, 10)] {
            on_own_clock(async {
                let simulation = webhook(ordering, 16).await;
                let good = usize::try_from(90 / seconds).unwrap();
                simulation.put(0, &[fate; 20]);
                traffic(&simulation, Fate::Good, good, seconds).await;
                // The backoff allows 7 tries in 90 s.
                let tries = simulation.world.lock().deliveries - good;
                assert!((20 * 5..=20 * 8).contains(&tries), "{ordering:?} {fate:?}: {tries}");
            });
        }
    }
}

#[test]
fn one_success_is_evidence_against_every_failing_message() {
    for fate in [NOT_FOUND, ERROR] {
        on_own_clock(async {
            let simulation = webhook(MessageOrder::Key, 2).await;
            simulation.put(0, &[fate; 50]);
            traffic(&simulation, Fate::Good, 2, 300).await;
            assert!(fate == ERROR || letters(&simulation) == 0);
            sleep(Duration::from_secs(100)).await;
            assert_eq!(letters(&simulation), 50, "{fate:?}");
        });
    }
}

#[test]
fn poison_keeps_its_attempts_beside_messages_that_need_three_tries() {
    on_own_clock(async {
        let simulation = webhook(MessageOrder::Partition, 16).await;
        simulation.put(0, &[ERROR]);
        traffic(&simulation, Fate::Flaky(2, Misbehavior::MinusOne), 30, 30).await;
        assert_eq!(letters(&simulation), 1);
    });
}

#[test]
#[ignore = "slow"]
fn delivery_finds_the_good_messages_after_thousands_of_failing_ones() {
    for ordering in OVERTAKING {
        on_own_clock(async {
            let simulation = webhook(ordering, 16).await;
            simulation.put(0, &[[NOT_FOUND; 2010].as_slice(), &[Fate::Good; 100]].concat());
            let started = Instant::now();
            let accepted = || simulation.world.lock().accepted.len();
            while accepted() == 0 {
                assert!(started.elapsed() < Duration::from_secs(120), "{ordering:?}");
                sleep(Duration::from_secs(1)).await;
            }
            sleep(Duration::from_secs(15)).await;
            assert_eq!((accepted(), letters(&simulation)), (100, 0), "{ordering:?}");
        });
    }
}

#[test]
fn a_seek_or_a_truncation_ends_the_failing_state_for_good() {
    for truncates in [false, true] {
        on_own_clock(async {
            let mut simulation = webhook(MessageOrder::Partition, 1).await;
            simulation.put(0, &[ERROR; 14]);
            sleep(Duration::from_secs(60)).await;
            let Broker { subscription, store, .. } = simulation.broker();
            assert_eq!(subscription.status().state(), SubscriptionState::Failing);
            if truncates {
                store.truncate().await.unwrap();
                subscription.truncated();
            } else {
                subscription.worker(0).unwrap().seek(Checkpoint::at(store.committed(0).unwrap().last.unwrap()));
            }
            assert!(!subscription.status().is_failing());
            simulation.restart_gracefully().await;
            simulation.put(0, &[ERROR, Fate::Good]);
            sleep(Duration::from_secs(5)).await;
            assert_eq!(letters(&simulation), 11);
        });
    }
}

#[test]
fn finished_messages_that_are_gone_do_not_lower_the_lag() {
    on_own_clock(async {
        let simulation = webhook(MessageOrder::Key, 16).await;
        simulation.put(0, &[[NOT_FOUND].as_slice(), &[Fate::Good; 30]].concat());
        sleep(Duration::from_secs(10)).await;
        let Broker { subscription, store, .. } = simulation.broker();
        subscription.set_paused(true);
        let worker = subscription.worker(0).unwrap();
        let lag = async || worker.measure_lag(LagDetail::Age, 0).await.unwrap().messages;
        simulation.put(0, &[Fate::Good; 5]);
        assert_eq!(lag().await, 6);
        store.truncate().await.unwrap();
        simulation.put(0, &[Fate::Good; 20]);
        assert_eq!(lag().await, 20);
        subscription.truncated();
        assert_eq!(lag().await, 20);
    });
}
