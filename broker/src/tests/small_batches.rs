//! Small deliveries do not wait for the memory of large ones.

use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::generated::TSubscriberSpec;
use hqueue_protocol::rpc;
use hqueue_protocol::stored::{PublishPart, PutBatch};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::api::start_within;
use crate::api::RequestContext;
use crate::memory::{MemoryBudgets, Use};

#[tokio::test]
async fn a_small_message_is_pushed_while_large_ones_wait_for_memory() {
    let memory = MemoryBudgets::new(None, 192 << 20, 4 << 20);
    let (_dir, services, _) = start_within(Default::default(), &memory).await;
    let (sizes, mut received) = mpsc::channel(8);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let hook = axum::Router::new().fallback(move |body: Bytes| async move { sizes.send(body.len()).await.unwrap() });
    tokio::spawn(axum::serve(listener, hook).into_future());
    let mut next_size = async || tokio::time::timeout(Duration::from_secs(60), received.recv()).await.unwrap().unwrap();

    let all_memory = memory.deliveries.reserve(memory.plan.max(Use::Pushes)).await;
    for (partition, name, size) in [(0, "large", 1_000_000), (1, "small", 100)] {
        let spec = TSubscriberSpec {
            name: Some(name.into()),
            partitions: Some(vec![partition]),
            addresses: Some(vec![url.clone()]),
            options: Some([("webhook-format".to_owned(), "raw".to_owned())].into()),
            start_position: Some("earliest".to_owned()),
            ..Default::default()
        };
        let (client, mut batch) = (RequestContext::for_tests, PutBatch::default());
        services.api.subscriptions().add(client(), rpc::AddSubscriberArgs { queue_name: "q".into(), spec }).await.unwrap();
        batch.push(b"t", &vec![b'x'; size], &[]);
        services
            .api
            .producer()
            .publish(client(), b"q", PublishPart::new(Some(partition), Default::default(), Ok(batch)), None)
            .await
            .unwrap();
    }
    assert_eq!(next_size().await, 100);
    drop(all_memory);
    assert_eq!(next_size().await, 1_000_000);
}
