//! A call, a report after a crash and a redrive all get their verdicts from one judge.

use std::time::Duration;

use hqueue_delivery::FORGIVES_LAST_ATTEMPTS;
use hqueue_protocol::rpc;
use tokio::time::sleep;

use super::cases::{DAY, SECOND, create, jobs, keep_working, open};
use super::shop::Shop;
use super::{BROKEN, MAX_DEAD, STEADY};
use crate::simulation::cluster::{BROKERS, Broker, Cluster, SESSION_TIMEOUT};
use crate::simulation::fairness::scene::WARM_UP;
use crate::simulation::seeds::{find_failure, seeds, simulate};
use crate::simulation::world::host::millis;

const TOO_MANY_RUNS: &str = "the job has run after its last attempt";

/// A worker whose task gives each job one attempt, which fails after this time.
async fn shop_with_one_attempt(cluster: &Cluster, failing_time: Duration) -> Shop<'_> {
    let mut shop = create(cluster, 1, DAY, &[("retry-min", "200ms"), ("retry-max", "1s")]).await;
    shop.attempts = Some(1);
    shop.state.lock().failing_time = failing_time;
    shop.add_worker(4, [BROKEN, STEADY]);
    sleep(WARM_UP).await;
    shop
}

async fn fail_in_a_call(is_planted: bool) {
    let cluster = Cluster::default();
    let _broker = Broker::start_alone(&cluster).await;
    let shop = shop_with_one_attempt(&cluster, Duration::ZERO).await;
    FORGIVES_LAST_ATTEMPTS.set(is_planted);
    shop.put(&jobs(BROKEN, 0..1)).await;
    sleep(5 * SECOND).await;
    assert_eq!(shop.failures(), 1, "{TOO_MANY_RUNS}");
    assert_eq!(shop.letters().await, [0]);
}

async fn fail_during_a_crash(is_planted: bool) {
    let cluster = Cluster::default();
    let broker = Broker::start_alone(&cluster).await;
    let shop = shop_with_one_attempt(&cluster, 3 * SECOND).await;
    shop.put(&jobs(BROKEN, 0..1)).await;
    sleep(2 * SECOND).await;
    FORGIVES_LAST_ATTEMPTS.set(is_planted);
    let _broker = broker.crash(&cluster, 2 * SECOND).await;
    sleep(20 * SECOND).await;
    assert_eq!(shop.failures(), 1, "{TOO_MANY_RUNS}");
    assert_eq!(shop.letters().await, [0]);
}

async fn fail_in_a_redrive(is_planted: bool) {
    let cluster = Cluster::default();
    let _broker = Broker::start_alone(&cluster).await;
    let shop = shop_with_one_attempt(&cluster, Duration::ZERO).await;
    shop.put(&jobs(BROKEN, 0..1)).await;
    sleep(5 * SECOND).await;
    FORGIVES_LAST_ATTEMPTS.set(is_planted);
    let args = rpc::RedriveDeadLettersArgs { queue_name: "q".into(), subscriber: "s".into(), ids: Vec::new() };
    cluster.client_of(0).call::<rpc::RedriveDeadLetters>(&args).await.unwrap();
    sleep(5 * SECOND).await;
    assert_eq!(shop.failures(), 2, "{TOO_MANY_RUNS}");
}

#[test]
fn the_last_attempt_is_final_in_a_call_a_report_and_a_redrive() {
    simulate(seeds(1), async || {
        fail_in_a_call(false).await;
        fail_during_a_crash(false).await;
        fail_in_a_redrive(false).await;
    });
}

#[test]
fn a_planted_wrong_verdict_is_found_in_a_call() {
    assert!(find_failure(0..1, async || fail_in_a_call(true).await).contains(TOO_MANY_RUNS));
}

#[test]
fn a_planted_wrong_verdict_is_found_in_a_report() {
    assert!(find_failure(0..1, async || fail_during_a_crash(true).await).contains(TOO_MANY_RUNS));
}

#[test]
fn a_planted_wrong_verdict_is_found_in_a_redrive() {
    assert!(find_failure(0..1, async || fail_in_a_redrive(true).await).contains(TOO_MANY_RUNS));
}

#[test]
fn the_limit_of_a_task_holds_through_random_crashes() {
    simulate(seeds(4), async || {
        let (cluster, mut brokers) = Cluster::start().await;
        let attempts = fastrand::choice(["1", "2", "3"]).unwrap();
        let options = [("max-attempts", attempts), ("retry-min", "200ms"), ("retry-max", "1s")];
        let shop = open(&cluster, BROKERS, DAY, &options).await;
        shop.state.lock().failing_time = millis(0..100);
        for round in 0..4 {
            shop.put(&jobs(BROKEN, 20 * round..20 * (round + 1))).await;
            // Their successes are newer than the failing jobs, but are no evidence against them.
            shop.put(&jobs(STEADY, 100..112)).await;
            sleep(millis(0..2500)).await;
            let downtime = if fastrand::bool() { millis(500..1500) } else { SESSION_TIMEOUT + millis(1000..3000) };
            let broker = brokers.remove(fastrand::usize(..brokers.len()));
            brokers.push(broker.crash(&cluster, downtime).await);
            sleep(8 * SECOND).await;
            keep_working(&shop, 3).await;
        }
        let letters = shop.recover().await.len();
        assert!((1..=MAX_DEAD).contains(&letters), "{letters} dead letters");
    });
}
