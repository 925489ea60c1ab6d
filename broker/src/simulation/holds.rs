//! Unfinished messages outlast a short TTL, through faults, downtime, steps of the clock and a raised TTL.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::{TFetch, TQueueSpec, TSubscriberSpec};
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use super::clients::consumer::Consumer;
use super::clients::producer::Producer;
use super::cluster::{Broker, Cluster};
use super::history::{Label, SharedHistory};
use super::seeds::{find_symptom, seeds, simulate};
use super::troubles::{operate, trouble_broker};
use super::world::host::{Host, millis};
use crate::subscription::RELEASES_UNKNOWN_PARTITIONS;
use crate::time::Moment;

const TTL_SECONDS: i64 = 4;
/// Messages are put during the first half, so every partition is idle for longer than the TTL.
const TROUBLED_TIME: Duration = Duration::from_secs(30);
const RECOVERY_TIME: Duration = Duration::from_secs(15);
/// A step of the clock is doubted for ten minutes, and nothing expires early meanwhile.
const FREEING_TIME: Duration = Duration::from_secs(720);

#[test]
fn no_held_message_expires_and_finished_ones_do() {
    simulate(seeds(4), scenario);
}

#[test]
fn a_partition_that_holds_nothing_until_its_subscribers_are_known_is_found() {
    // The fault lasts for milliseconds, so few seeds find it. The first of these does.
    find_symptom(18..60, "has expired unfinished", async || {
        RELEASES_UNKNOWN_PARTITIONS.set(true);
        scenario().await;
    });
}

async fn scenario() {
    let (cluster, brokers) = Cluster::start().await;
    // Either every subscriber of the queue holds, or this one does by its option.
    let gives_up = fastrand::u8(..3) == 0;
    tracing::info!(gives_up);
    cluster.call::<rpc::DeclareQueue>(declaration(TTL_SECONDS, !gives_up)).await;
    let options = gives_up.then(|| [("give-up-after".to_owned(), "ttl".to_owned())].into());
    let spec = TSubscriberSpec { name: Some("s".into()), start_position: Some("earliest".into()), options, ..Default::default() };
    cluster.call::<rpc::AddSubscriber>(rpc::AddSubscriberArgs { queue_name: "q".into(), spec }).await;

    let history = SharedHistory::default();
    let consumer = Consumer { queue: "q", history: history.clone(), handler: Arc::new(|_| (millis(1..10), None)) };
    let until = Instant::now() + TROUBLED_TIME;
    let produce = |key| Producer::new(&cluster, "q", &history, key, 0).run(until - TROUBLED_TIME / 2);
    let (brokers, ..) = tokio::join!(
        join_all(brokers.into_iter().map(|broker| trouble_broker(&cluster, broker, until))),
        join_all((0..3).map(produce)),
        consume_briefly(&cluster, &consumer),
        operate(&cluster, "q", 4, &history, until),
        join_all((0..4).map(|partition| scan(&cluster, partition, until))),
        raise_ttl(&cluster),
        step_clock(),
    );
    let _brokers = stop_all(&cluster, brokers).await;

    let _running = consumer.clone().start(&cluster, &Host::new(12));
    sleep(RECOVERY_TIME).await;
    cluster.call::<rpc::EnableQueue>(rpc::EnableQueueArgs { queue_name: "q".into() }).await;
    cluster.call::<rpc::ResumeSubscriber>(rpc::ResumeSubscriberArgs { queue_name: "q".into(), subscriber: "s".into() }).await;
    cluster.drained("q").await;
    check_nothing_has_expired(&cluster, &history).await;

    let deadline = Instant::now() + FREEING_TIME;
    while !cluster.stored("q").await.is_empty() {
        assert!(Instant::now() < deadline, "finished messages are still kept");
        sleep(RECOVERY_TIME).await;
    }
}

fn declaration(ttl_seconds: i64, is_default: bool) -> rpc::DeclareQueueArgs {
    let spec = TQueueSpec {
        name: Some("q".into()),
        partitions: Some(4),
        ttl_seconds: Some(ttl_seconds),
        ttl_is_default: Some(is_default),
        ..Default::default()
    };
    rpc::DeclareQueueArgs { spec }
}

/// Leaves the checkpoints somewhere among the messages.
async fn consume_briefly(cluster: &Cluster, consumer: &Consumer) {
    let host = Host::new(10);
    let _running = consumer.clone().start(cluster, &host);
    sleep(millis(0..10_000)).await;
    host.crashed.cancel();
}

/// A read makes expiry final, so this finds the moments in which a message is not held.
async fn scan(cluster: &Cluster, partition: i16, until: Instant) {
    let client = cluster.client().with_call_timeout(Duration::from_secs(1));
    let what = TFetch { position: Some("earliest".to_owned()), max_messages: Some(1), ..TFetch::default() };
    let args = rpc::FetchArgs { queue_name: "q".into(), partition, what };
    while Instant::now() < until {
        let _ = client.call::<rpc::Fetch>(&args).await;
        sleep(millis(1..60)).await;
    }
}

/// The call may fail.
async fn raise_ttl(cluster: &Cluster) {
    sleep(millis(0..25_000)).await;
    let raised = cluster.client().call::<rpc::DeclareQueue>(&declaration(3 * TTL_SECONDS, false)).await;
    tracing::info!(?raised);
}

async fn step_clock() {
    sleep(millis(0..25_000)).await;
    if fastrand::u8(..4) == 0 {
        tracing::info!("the clock steps");
        Moment::step_clock(Duration::from_secs(2 * 86_400));
    }
}

/// Every broker is down for longer than the TTL, or for what looks like nine days.
async fn stop_all(cluster: &Cluster, brokers: Vec<Broker>) -> Vec<Broker> {
    let downtime = millis(15_000..20_000);
    let restarts = join_all(brokers.into_iter().map(|broker| broker.crash(cluster, downtime)));
    let pass_days = async {
        sleep(downtime / 2).await;
        if fastrand::bool() {
            Moment::step_clock(Duration::from_secs(9 * 86_400));
        }
    };
    tokio::join!(restarts, pass_days).0
}

async fn check_nothing_has_expired(cluster: &Cluster, history: &SharedHistory) {
    let described = cluster.client().call::<rpc::DescribeQueue>(&rpc::DescribeQueueArgs { queue_name: "q.dlq".into() }).await;
    let letters = if described.is_ok() { cluster.stored("q.dlq").await } else { Vec::new() };
    let dead: BTreeSet<Label> = letters.iter().map(Label::of).collect();
    let history = history.lock();
    assert!(!history.acknowledged.is_empty(), "the run has shown nothing");
    for (label, place) in &history.acknowledged {
        assert!(history.consumed.contains_key(label) || dead.contains(label), "{label:?} at {place:?} has expired unfinished");
    }
}
