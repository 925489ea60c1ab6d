//! What happens only after a heartbeat, a session or a periodic check has run out.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::ClientError;
use hqueue_protocol::generated::{TErrorCode, TPushFailure, TQueueChanges, TSubscriptionStatus};
use hqueue_protocol::rpc;
use tokio::time::sleep;

use super::clients::consumer::Consumer;
use super::clients::producer::Producer;
use super::cluster::{Cluster, name};
use super::history::SharedHistory;
use super::seeds::{seeds, simulate};
use super::world::host::Host;

const SECOND: Duration = Duration::from_secs(1);
/// Longer than any of these scenarios.
const FOR_EVER: Duration = Duration::from_secs(3600);

fn consumer(queue: &'static str, history: &SharedHistory, time: Duration, failure: Option<TPushFailure>) -> Consumer {
    Consumer { queue, history: history.clone(), handler: Arc::new(move |_| (time, failure)) }
}

async fn create_with_ttl(cluster: &Cluster, queue: &str, ttl_seconds: i64) {
    cluster.create(queue, 1, &[]).await;
    let changes = TQueueChanges::new(None, ttl_seconds, None, None, None, None, None);
    cluster.call::<rpc::AlterQueue>(rpc::AlterQueueArgs { queue_name: queue.into(), changes, dry_run: false }).await;
}

async fn subscription(cluster: &Cluster, queue: &str) -> TSubscriptionStatus {
    cluster.call::<rpc::ListSubscribers>(rpc::ListSubscribersArgs { queue_name: queue.into() }).await.remove(0)
}

async fn resume_at_first_broker(cluster: &Cluster) -> Result<(), ClientError> {
    let args = rpc::ResumeSubscriberArgs { queue_name: "q".into(), subscriber: "s".into() };
    cluster.client_of(0).with_call_timeout(FOR_EVER).call::<rpc::ResumeSubscriber>(&args).await
}

#[test]
fn a_silent_consumer_loses_its_partitions_long_before_the_call_timeout() {
    simulate(seeds(1), async || {
        let (cluster, _brokers) = Cluster::start().await;
        cluster.create("q", 1, &[("call-timeout", "10m")]).await;
        let history = SharedHistory::default();
        Producer::new(&cluster, "q", &history, 0, 0).put_with_retries().await;
        let host = Host::new(10);
        let _silent = consumer("q", &history, FOR_EVER, None).start(&cluster, &host);
        sleep(5 * SECOND).await;
        assert_eq!(history.lock().begun.len(), 1);

        host.sending.begin(FOR_EVER);
        let _healthy = consumer("q", &history, Duration::ZERO, None).start(&cluster, &Host::new(11));
        sleep(30 * SECOND).await;
        assert_eq!(history.lock().consumed.len(), 1);
        assert_eq!(subscription(&cluster, "q").await.endpoints.unwrap().len(), 1);
    });
}

#[test]
fn resume_fails_if_a_live_broker_does_not_confirm_it() {
    simulate(seeds(1), async || {
        let (cluster, brokers) = Cluster::start().await;
        cluster.create("q", 3, &[]).await;
        sleep(5 * SECOND).await;
        let outage = 60 * SECOND;
        brokers[1].host.receiving.begin(outage);
        let error = resume_at_first_broker(&cluster).await.unwrap_err();
        assert_eq!(error.code(), Some(TErrorCode::OFFLINE));
        assert!(error.to_string().contains(&format!("may still be blocked on {}", name(1))), "{error}");
        sleep(outage).await;
        resume_at_first_broker(&cluster).await.unwrap();
    });
}

#[test]
fn resume_succeeds_although_a_broker_has_just_died() {
    simulate(seeds(1), async || {
        let (cluster, mut brokers) = Cluster::start().await;
        cluster.create("q", 3, &[]).await;
        sleep(5 * SECOND).await;
        tokio::select! {
            biased;
            _ = brokers.remove(1).crash(&cluster, FOR_EVER) => panic!("the command has not returned"),
            result = resume_at_first_broker(&cluster) => result.unwrap(),
        }
    });
}

#[test]
fn a_subscriber_that_is_far_behind_is_warned_of_once() {
    let logs = simulate(seeds(1), async || {
        let (cluster, _brokers) = Cluster::start().await;
        let history = SharedHistory::default();
        let mut producers = Vec::new();
        let mut consumers = Vec::new();
        for (key, queue, failure) in [(0, "behind", Some(TPushFailure::BUSY)), (1, "current", None)] {
            create_with_ttl(&cluster, queue, 20).await;
            producers.push(Producer::new(&cluster, queue, &history, key, 0));
            consumers.push(consumer(queue, &history, Duration::ZERO, failure).start(&cluster, &Host::new(10 + key)));
        }
        // The watchdog looks three times, and the oldest message that is left is then nearly as old as the TTL.
        for _ in 0..100 {
            for producer in &mut producers {
                producer.put_with_retries().await;
            }
            sleep(SECOND).await;
        }
        assert!(subscription(&cluster, "behind").await.expired_messages > Some(0));
        assert_eq!(subscription(&cluster, "current").await.expired_messages, Some(0));
    });
    for log in logs {
        let warnings: Vec<_> = log.lines().filter(|line| line.contains("about to expire unread")).collect();
        assert_eq!(warnings.len(), 1, "{log}");
        assert!(["queue=behind", "subscriber=\"s\"", "ttl_seconds=20"].iter().all(|field| warnings[0].contains(field)), "{log}");
    }
}

#[test]
fn the_log_warns_before_and_after_dead_letters_expire() {
    let logs = simulate(seeds(1), async || {
        let (cluster, _brokers) = Cluster::start().await;
        let history = SharedHistory::default();
        let mut consumers = Vec::new();
        for (key, queue, ttl_seconds) in [(0, "past", 10), (1, "soon", 70), (2, "later", 3600)] {
            create_with_ttl(&cluster, queue, ttl_seconds).await;
            let rejecting = consumer(queue, &history, Duration::ZERO, Some(TPushFailure::REJECTED));
            consumers.push(rejecting.start(&cluster, &Host::new(10 + key)));
            Producer::new(&cluster, queue, &history, key, 0).put_with_retries().await;
        }
        sleep(40 * SECOND).await;
    });
    for log in logs {
        let has = |queue: &str, text: &str| log.lines().any(|line| line.contains(queue) && line.contains(text));
        assert!(has("queue=soon", "dead letters are about to expire"), "{log}");
        assert!(has("queue=past", "dead letters expired") && !has("queue=later", "expire"), "{log}");
    }
}
