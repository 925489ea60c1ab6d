//! The memory budgets of brokers that work together.

use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::{TFetch, TPublishRequest};
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep};

use super::cluster::{Broker, Cluster, address};
use super::history::Label;
use super::seeds::{seeds, simulate};
use crate::memory::{Tenant, Use};

/// Stores one large message in a new queue, and returns the numbers of its owner and of another broker.
async fn put_one(cluster: &Cluster, brokers: &[Broker]) -> (u8, u8) {
    cluster.create("q", 1, &[]).await;
    sleep(Duration::from_secs(5)).await;
    let messages = Some(vec![Label { key: 0, number: 1 }.message(100_000)]);
    let request = TPublishRequest { messages, idempotency_key: Some(b"once".to_vec()), ..TPublishRequest::default() };
    cluster.call::<rpc::Publish>(rpc::PublishArgs { queue_name: "q".into(), request }).await;
    let owners = cluster.call::<rpc::GetQueueLocations>(rpc::GetQueueLocationsArgs { queue_name: "q".into() }).await;
    let find = |is_owner| brokers.iter().find(|broker| (owners[0] == address(broker.number).to_string().as_bytes()) == is_owner);
    (find(true).unwrap().number, find(false).unwrap().number)
}

#[test]
fn an_idempotency_key_takes_the_memory_of_its_owner_alone() {
    simulate(seeds(1), async || {
        let (cluster, brokers) = Cluster::start().await;
        let (owner, _) = put_one(&cluster, &brokers).await;
        for broker in &brokers {
            assert_eq!(broker.budget(Use::Deduplication).used() > 0, broker.number == owner);
        }
    });
}

/// The owner's replies to its own clients may be queued behind reads that it has forwarded to the other broker.
#[test]
fn a_forwarded_read_does_not_wait_for_the_replies_to_the_owners_clients() {
    simulate(seeds(1), async || {
        let (cluster, brokers) = Cluster::start().await;
        let (owner, other) = put_one(&cluster, &brokers).await;
        let replies = brokers[usize::from(owner)].budget(Use::Replies);
        let _unsent = replies.count(Tenant::BROKER, replies.capacity());

        let start = Instant::now();
        let what = TFetch { position: Some("earliest".into()), max_messages: Some(10), ..TFetch::default() };
        let args = rpc::FetchArgs { queue_name: "q".into(), partition: 0, what };
        let fetched = cluster.client_of(other).call::<rpc::Fetch>(&args).await.unwrap();
        assert_eq!(fetched.messages.unwrap().len(), 1);
        assert!(start.elapsed() < Duration::from_secs(1));
    });
}

#[test]
fn puts_to_locked_queues_leave_the_memory_for_requests_to_other_queues() {
    simulate(seeds(2), async || {
        let (cluster, brokers) = Cluster::start().await;
        let locked = ["a", "b", "c", "d", "e", "f"];
        join_all(locked.iter().chain(&["healthy"]).map(|queue| cluster.create(queue, 1, &[]))).await;
        sleep(Duration::from_secs(5)).await;
        // Longer than the store waits for a write, so that the queues take puts again and stall a second time.
        let lock_time = Duration::from_secs(50);
        let unlocked = Instant::now() + lock_time;
        locked.iter().for_each(|queue| cluster.database.lock_of(queue).begin(lock_time));

        let put = async |queue: &str, bytes| {
            let request =
                TPublishRequest { messages: Some(vec![Label { key: 0, number: 1 }.message(bytes)]), ..Default::default() };
            cluster.client_of(0).call::<rpc::Publish>(&rpc::PublishArgs { queue_name: queue.into(), request }).await
        };
        let flood = async |queue| {
            while Instant::now() < unlocked {
                drop(put(queue, 1_000_000).await);
                sleep(Duration::from_secs(1)).await;
            }
        };
        let measure = async {
            let mut waited = Duration::ZERO;
            while Instant::now() < unlocked {
                sleep(Duration::from_secs(1)).await;
                let start = Instant::now();
                put("healthy", 50_000).await.unwrap();
                waited += start.elapsed();
            }
            waited
        };
        let (_, waited) = tokio::join!(join_all(locked.repeat(2).into_iter().map(flood)), measure);
        assert!(waited < lock_time / 3, "{waited:?}");

        sleep(Duration::from_secs(15)).await;
        put("a", 1_000_000).await.unwrap();
        assert!(brokers.iter().all(|broker| broker.budget(Use::AbandonedPuts).used() == 0));
    });
}
