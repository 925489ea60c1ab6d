//! The service layer on a real log and metadata store, without a socket.

use std::sync::Arc;

use hqueue_coordination::embedded::EmbeddedCoordinator;
use hqueue_metadata::{MetadataStore, paths};
use hqueue_protocol::generated::{TFetch, TPutResult, TQueueSpec, TSubscriberSpec};
use hqueue_protocol::rpc;
use hqueue_protocol::server::Hurry;
use hqueue_protocol::stored::{PublishPart, PutBatch};
use hqueue_storage::clock::SystemClock;
use hqueue_storage::disk::RealDisk;
use hqueue_storage::log::{SegmentStore, StoreOptions};
use serde_json::{Value, json};

use crate::api::{AccessControl, Api, BrokerIdentity, Messages, RequestContext};
use crate::memory::MemoryBudgets;
use crate::placement::Placement;
use crate::startup::services::{Foundation, Services};
use crate::tasks::TaskScope;
use crate::wire::wire_id;

fn client() -> RequestContext {
    RequestContext::for_tests()
}

async fn start() -> (tempfile::TempDir, Arc<Api>, MetadataStore) {
    let (dir, services, metadata) = start_with(Arc::default()).await;
    (dir, services.api, metadata)
}

/// Starts a broker's services and creates queue `q`.
pub(super) async fn start_with(access: Arc<AccessControl>) -> (tempfile::TempDir, Services, MetadataStore) {
    start_within(access, &MemoryBudgets::new(None, 192 << 20, 4 << 20)).await
}

pub(super) async fn start_within(
    access: Arc<AccessControl>,
    memory: &MemoryBudgets,
) -> (tempfile::TempDir, Services, MetadataStore) {
    let (dir, disk) = (tempfile::tempdir().unwrap(), || Arc::new(RealDisk));
    let metadata = MetadataStore::new(Arc::new(EmbeddedCoordinator::open(disk(), &dir.path().join("metadata")).unwrap()));
    let store = Arc::new(SegmentStore::open(StoreOptions::new(dir.path()), Arc::new(SystemClock::default()), disk()).unwrap());
    let identity = BrokerIdentity {
        name: "test".to_owned(),
        address: "localhost:1".to_owned(),
        data: ".".into(),
        cluster_id: "test".to_owned(),
        outboxes: Vec::new(),
    };
    let (placement, push, scope) = (Placement::Standalone, Default::default(), TaskScope::current());
    let foundation = Foundation {
        identity,
        access,
        metadata: metadata.clone(),
        store,
        placement,
        push,
        proxy: None,
        hold_delivery: false,
        scope,
    };
    let services = Services::start(foundation, memory).await.unwrap();
    let spec = TQueueSpec { name: Some("q".into()), partitions: Some(2), ttl_seconds: Some(600), ..Default::default() };
    services.api.queues().create(client(), rpc::CreateQueueArgs { spec }).await.unwrap();
    (dir, services, metadata)
}

#[tokio::test]
async fn puts_are_fetched_in_the_order_of_the_calls() {
    let (_dir, api, _) = start().await;
    let [first, second] = [b"one", b"two"].map(|value| {
        let mut batch = PutBatch::default();
        batch.push(b"topic", value, &[]);
        api.producer().publish(client(), b"q", PublishPart::new(Some(1), Default::default(), Ok(batch)), None)
    });
    let second = TPutResult::from(second.await.unwrap());
    first.await.unwrap();
    let what = TFetch { position: Some("earliest".to_owned()), max_messages: Some(10), ..Default::default() };
    let fetched =
        api.reader().fetch(client(), rpc::FetchArgs { queue_name: "q".into(), partition: 1, what }, &Hurry::default()).await;
    let Ok(Messages::Local(fetched)) = fetched else { panic!("{fetched:?}") };
    let messages: Vec<_> = fetched.slices.iter().flat_map(|slice| slice.messages()).flatten().collect();
    assert_eq!(messages.iter().map(|message| message.value).collect::<Vec<_>>(), [b"one", b"two"]);
    assert_eq!(second.ids.unwrap(), [wire_id(messages[1].id)]);
}

#[tokio::test]
async fn commands_preserve_unknown_fields() {
    let (_dir, api, metadata) = start().await;
    let (q, s) = (|| b"q".to_vec(), || b"s".to_vec());
    let spec = TSubscriberSpec { name: Some(s()), start_position: None, ..Default::default() };
    api.subscriptions().add(client(), rpc::AddSubscriberArgs { queue_name: q(), spec }).await.unwrap();
    let read = async |path: &str| -> Value {
        serde_json::from_slice(&metadata.coordinator().get(path).await.unwrap().unwrap().payload).unwrap()
    };
    let nodes = [paths::queue("q"), paths::subscriber("q", "s")];
    for path in &nodes {
        let mut record = read(path).await;
        (record["future"], record["options"]["future"]) = (json!([1]), json!(2));
        metadata.coordinator().set(path, record.to_string().as_bytes(), None).await.unwrap();
    }
    let options = [("batch-messages".to_owned(), "7".to_owned())].into();
    api.subscriptions()
        .set_options(client(), rpc::SetSubscriberArgs { queue_name: q(), subscriber: s(), options })
        .await
        .unwrap();
    api.subscriptions().pause(client(), rpc::PauseSubscriberArgs { queue_name: q(), subscriber: s() }).await.unwrap();
    api.queues().disable(client(), rpc::DisableQueueArgs { queue_name: q() }).await.unwrap();
    let (queue, subscription) = (read(&nodes[0]).await, read(&nodes[1]).await);
    assert_eq!(
        json!([queue["state"], subscription["paused"], subscription["options"]["batch-messages"]]),
        json!(["disabled", true, 7])
    );
    for record in [queue, subscription] {
        assert_eq!(json!([record["future"], record["options"]["future"]]), json!([[1], 2]));
    }
}
