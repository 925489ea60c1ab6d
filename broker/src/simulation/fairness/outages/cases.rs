//! Each rule for the outage of a task, in the situation that it exists for.

use std::ops::Range;
use std::time::Duration;

use hqueue_protocol::generated::{TQueueSpec, TSubscriberSpec};
use hqueue_protocol::rpc;
use tokio::time::sleep;

use super::shop::Shop;
use super::{BROKEN, MAX_DEAD, QUICK_RETRIES, STEADY};
use crate::simulation::cluster::{BROKERS, Broker, Cluster};
use crate::simulation::fairness::scene::WARM_UP;
use crate::simulation::fairness::workload::{Job, Key};
use crate::simulation::seeds::{seeds, simulate};

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const DAY: i64 = 86_400;

/// Creates a queue with a partition for each broker, and breaks [`BROKEN`].
pub(super) async fn create<'a>(cluster: &'a Cluster, brokers: u8, ttl_seconds: i64, options: &[(&str, &str)]) -> Shop<'a> {
    create_partitions(cluster, brokers, brokers, ttl_seconds, options).await
}

async fn create_partitions<'a>(
    cluster: &'a Cluster,
    brokers: u8,
    partitions: u8,
    ttl_seconds: i64,
    options: &[(&str, &str)],
) -> Shop<'a> {
    let client = cluster.client_of(0);
    let spec = TQueueSpec {
        name: Some("q".into()),
        partitions: Some(partitions.into()),
        ttl_seconds: Some(ttl_seconds),
        ..Default::default()
    };
    client.call::<rpc::CreateQueue>(&rpc::CreateQueueArgs { spec }).await.unwrap();
    let options = [("ordering", "key")].iter().chain(options).map(|(name, value)| (name.to_string(), value.to_string()));
    let spec = TSubscriberSpec {
        name: Some("s".into()),
        start_position: Some("earliest".into()),
        options: Some(options.collect()),
        ..Default::default()
    };
    client.call::<rpc::AddSubscriber>(&rpc::AddSubscriberArgs { queue_name: "q".into(), spec }).await.unwrap();
    let shop = Shop::new(cluster, brokers, partitions.into());
    shop.set_broken([BROKEN]);
    shop
}

/// The same, with a worker for both tasks.
pub(super) async fn open<'a>(cluster: &'a Cluster, brokers: u8, ttl_seconds: i64, options: &[(&str, &str)]) -> Shop<'a> {
    let mut shop = create(cluster, brokers, ttl_seconds, options).await;
    shop.add_worker(4, [BROKEN, STEADY]);
    sleep(WARM_UP).await;
    shop
}

/// The same on one broker, with quick retries.
async fn open_partitions(cluster: &Cluster, partitions: u8) -> Shop<'_> {
    let mut shop = create_partitions(cluster, 1, partitions, DAY, &QUICK_RETRIES).await;
    shop.add_worker(4, [BROKEN, STEADY]);
    sleep(WARM_UP).await;
    shop
}

pub(super) fn jobs(task: usize, customers: Range<usize>) -> Vec<Job> {
    customers.map(|customer| Job::new(task, Key::Customer(customer), Duration::ZERO, Duration::ZERO)).collect()
}

/// Lets a job of [`STEADY`] succeed every second.
pub(super) async fn keep_working(shop: &Shop<'_>, seconds: usize) {
    for _ in 0..seconds {
        shop.put(&[Job::new(STEADY, Key::Keyless(STEADY), Duration::ZERO, Duration::ZERO)]).await;
        sleep(SECOND).await;
    }
}

#[test]
fn the_limit_of_a_task_holds_across_brokers_and_restarts() {
    simulate(seeds(1), async || {
        let (cluster, mut brokers) = Cluster::start().await;
        let shop = open(&cluster, BROKERS, DAY, &QUICK_RETRIES).await;
        shop.put(&jobs(BROKEN, 0..60)).await;
        keep_working(&shop, 20).await;
        // Brokers that claim the last places together may leave them to a later, throttled retry.
        let near_limit = MAX_DEAD - usize::from(BROKERS)..=MAX_DEAD;
        assert!(near_limit.contains(&shop.letters().await.len()));
        let mut restarted = Vec::new();
        while let Some(broker) = brokers.pop() {
            restarted.push(broker.restart(&cluster, SECOND).await);
            sleep(WARM_UP).await;
        }
        // After a minute, only the checkpoints have the letters of a partition that has moved.
        keep_working(&shop, 70).await;
        assert!(near_limit.contains(&shop.recover().await.len()));
    });
}

#[test]
fn the_limit_holds_for_a_task_with_its_own_slots() {
    simulate(seeds(1), async || {
        let cluster = Cluster::default();
        let _broker = Broker::start_alone(&cluster).await;
        let mut shop = create(&cluster, 1, DAY, &[("max-attempts", "1")]).await;
        shop.add_worker(2, [BROKEN]);
        shop.add_worker(2, [STEADY]);
        shop.put(&jobs(BROKEN, 0..40)).await;
        keep_working(&shop, 20).await;
        assert_eq!(shop.recover().await.len(), MAX_DEAD);
        // The second slot may have been pushed while the last place was still free.
        assert!((MAX_DEAD..=MAX_DEAD + 1).contains(&shop.state.lock().final_failures));
    });
}

#[test]
fn a_failure_is_final_exactly_if_its_push_has_said_so() {
    simulate(seeds(2), async || {
        let cluster = Cluster::default();
        let _broker = Broker::start_alone(&cluster).await;
        let shop = open(&cluster, 1, DAY, &[("max-attempts", "3"), ("retry-min", "200ms"), ("retry-max", "1s")]).await;
        shop.put(&jobs(BROKEN, 0..60)).await;
        keep_working(&shop, 10).await;
        for customer in 100..103 {
            let lucky = shop.state.lock().jobs.len();
            shop.state.lock().lucky = Some(lucky);
            shop.put(&jobs(BROKEN, customer..customer + 1)).await;
            keep_working(&shop, 7).await;
        }
        let letters = shop.recover().await.len();
        assert!(letters > MAX_DEAD);
        assert_eq!(shop.state.lock().final_failures, letters);
    });
}

#[test]
fn only_the_failing_task_is_throttled() {
    simulate(seeds(1), async || {
        for ordering in ["key", "none"] {
            let cluster = Cluster::default();
            let _broker = Broker::start_alone(&cluster).await;
            let shop = open(&cluster, 1, DAY, &[("ordering", ordering), ("max-attempts", "3")]).await;
            shop.put(&jobs(BROKEN, 0..100)).await;
            sleep(20 * SECOND).await;
            shop.set_broken([BROKEN, STEADY]);
            let flaky = shop.put(&jobs(STEADY, 100..101)).await;
            sleep(SECOND / 2).await;
            shop.set_broken([BROKEN]);
            assert!(shop.state.lock().failures.contains_key(&flaky));
            sleep(SECOND).await;
            assert!(shop.has_run(flaky), "{ordering}");

            // By then, every job has had its first run.
            keep_working(&shop, 10).await;
            let before = shop.failures();
            keep_working(&shop, 20).await;
            assert!(shop.failures() <= before + 1, "{ordering}");
            shop.set_broken([]);
            shop.put(&jobs(BROKEN, 101..102)).await;
            sleep(2 * SECOND).await;
            assert_eq!((0..100).filter(|index| !shop.has_run(*index)).count(), MAX_DEAD, "{ordering}");
        }
    });
}

#[test]
fn a_spared_job_uses_its_attempts_once_another_waits_behind_it() {
    simulate(seeds(1), async || {
        let cluster = Cluster::default();
        let _broker = Broker::start_alone(&cluster).await;
        let shop = open(&cluster, 1, DAY, &QUICK_RETRIES).await;
        shop.put(&jobs(BROKEN, 0..100)).await;
        keep_working(&shop, 10).await;
        let first = shop.put(&jobs(STEADY, 0..50)).await;
        keep_working(&shop, 10).await;
        assert!((first..first + 50).all(|index| shop.has_run(index)));
        assert!(shop.recover().await.len() <= 50 + MAX_DEAD);
    });
}

#[test]
fn ordered_jobs_are_spared_until_another_task_waits_behind_them() {
    simulate(seeds(2), async || {
        let cluster = Cluster::default();
        let broker = Broker::start_alone(&cluster).await;
        let shop = open(&cluster, 1, DAY, &QUICK_RETRIES).await;
        // The first job of half the customers has another task, and their backlogs are longer than one look at their bodies covers.
        let slow: Vec<_> = jobs(STEADY, 0..15).into_iter().map(|job| Job { length: SECOND, ..job }).collect();
        shop.put(&slow).await;
        for _ in 0..20 {
            shop.put(&jobs(BROKEN, 0..30)).await;
        }
        keep_working(&shop, 20).await;
        assert_eq!(shop.letters().await.len(), MAX_DEAD);
        let _broker = broker.restart(&cluster, SECOND).await;
        sleep(WARM_UP).await;
        keep_working(&shop, 10).await;
        assert_eq!(shop.letters().await.len(), MAX_DEAD);

        let charge = shop.put(&jobs(STEADY, 3..4)).await;
        keep_working(&shop, 80).await;
        assert!(shop.has_run(charge));
        assert!((20..=20 + MAX_DEAD).contains(&shop.recover().await.len()));
    });
}

#[test]
fn a_run_of_bad_jobs_in_the_only_key_of_a_task_is_no_outage() {
    simulate(seeds(2), async || {
        let cluster = Cluster::default();
        let broker = Broker::start_alone(&cluster).await;
        let shop = open_partitions(&cluster, 4).await;
        // The dead letters of other keys count for the limit, but those keys wait for nothing.
        let earlier = 4;
        shop.put(&jobs(BROKEN, 1..1 + earlier)).await;
        keep_working(&shop, 5).await;
        let bad: Vec<_> = (0..2 * MAX_DEAD).flat_map(|_| jobs(BROKEN, 0..1)).collect();
        shop.put(&bad).await;
        keep_working(&shop, 40).await;
        // Nothing waits for the last one.
        assert_eq!(shop.letters().await.len(), earlier + 2 * MAX_DEAD - 1);

        let _broker = broker.restart(&cluster, SECOND).await;
        sleep(WARM_UP).await;
        shop.put(&bad).await;
        let good = shop.state.lock().jobs.len();
        shop.state.lock().lucky = Some(good);
        shop.put(&jobs(BROKEN, 0..1)).await;
        keep_working(&shop, 40).await;
        assert!(shop.has_run(good));
        assert_eq!(shop.letters().await.len(), earlier + 4 * MAX_DEAD);
    });
}

#[test]
fn two_keys_in_different_partitions_are_spared() {
    simulate(seeds(2), async || {
        let cluster = Cluster::default();
        let broker = Broker::start_alone(&cluster).await;
        let shop = open_partitions(&cluster, 4).await;
        for _ in 0..2 * MAX_DEAD {
            shop.put(&jobs(BROKEN, 0..2)).await;
        }
        keep_working(&shop, 30).await;
        let _broker = broker.restart(&cluster, SECOND).await;
        sleep(WARM_UP).await;
        keep_working(&shop, 20).await;
        assert_eq!(shop.recover().await.len(), MAX_DEAD);
    });
}

#[test]
fn spared_jobs_become_dead_letters_before_they_expire() {
    simulate(seeds(1), async || {
        let cluster = Cluster::default();
        let _broker = Broker::start_alone(&cluster).await;
        let shop = open(&cluster, 1, 40, &[&QUICK_RETRIES[..], &[("give-up-after", "ttl")]].concat()).await;
        shop.put(&jobs(BROKEN, 0..60)).await;
        keep_working(&shop, 10).await;
        sleep(20 * SECOND).await;
        assert_eq!(shop.letters().await.len(), MAX_DEAD);
        sleep(8 * SECOND).await;
        assert_eq!(shop.letters().await.len(), 60);
    });
}

#[test]
fn neither_a_deployment_nor_a_recovery_ends_the_wait_that_a_task_has_asked_for() {
    simulate(seeds(1), async || {
        let cluster = Cluster::default();
        let _broker = Broker::start_alone(&cluster).await;
        let mut shop = create(&cluster, 1, DAY, &[]).await;
        shop.retry_min = Some(3600 * SECOND);
        shop.put(&jobs(BROKEN, 0..30)).await;
        for _ in 0..3 {
            shop.add_worker(4, [BROKEN, STEADY]);
            keep_working(&shop, 5).await;
        }
        shop.set_broken([]);
        let working = shop.put(&jobs(BROKEN, 30..31)).await;
        sleep(5 * SECOND).await;
        assert_eq!(shop.failures(), 30);
        assert!(shop.has_run(working) && !(0..30).any(|index| shop.has_run(index)));
    });
}

#[test]
fn a_redrive_waits_for_a_busy_worker_whose_last_jobs_have_failed() {
    simulate(seeds(1), async || {
        let cluster = Cluster::default();
        let _broker = Broker::start_alone(&cluster).await;
        let shop = open(&cluster, 1, DAY, &[("max-attempts", "1")]).await;
        shop.put(&jobs(BROKEN, 0..4)).await;
        sleep(2 * SECOND).await;
        let long: Vec<_> = jobs(STEADY, 4..8).into_iter().map(|job| Job { length: 30 * SECOND, ..job }).collect();
        shop.put(&long).await;
        sleep(2 * SECOND).await;
        shop.set_broken([]);
        let args = rpc::RedriveDeadLettersArgs { queue_name: "q".into(), subscriber: "s".into(), ids: Vec::new() };
        while !(0..4).all(|index| shop.has_run(index)) {
            let step = cluster.client_of(0).call::<rpc::RedriveDeadLetters>(&args).await.unwrap();
            assert_eq!(step.error.unwrap_or_default(), "");
        }
    });
}
