use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::embedded::EmbeddedCoordinator;
use hqueue_protocol::generated::TQueueSpec;
use hqueue_protocol::id::MessageId;
use hqueue_storage::disk::SimulatedDisk;
use serde_json::{Value, json};

use super::*;

/// A payload of format version 1.
fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("fixtures/v1/{name}.json"))).unwrap()
}

/// Decodes a fixture, and checks that encoding it again keeps every field.
fn round_trip<R: Record>(name: &str) -> R {
    let record = R::from_payload(&fixture(name)).unwrap();
    let (old, new): (Value, Value) = (serde_json::from_slice(&fixture(name)).unwrap(), serde_json::to_value(&record).unwrap());
    let mut merged = new.clone();
    record::patch(&mut merged, &json!({"options": {}}), old);
    assert_eq!(merged, new, "{name}");
    record
}

fn store() -> MetadataStore {
    MetadataStore::new(Arc::new(EmbeddedCoordinator::open(Arc::new(SimulatedDisk::new()), Path::new("/metadata")).unwrap()))
}

#[test]
fn stored_payloads_round_trip() {
    let queue: QueueRecord = round_trip("queue");
    assert_eq!((queue.partitions, queue.ttl_seconds, queue.state), (4, 3600, QueueState::Enabled));
    assert_eq!(
        queue.retention,
        Retention { max_bytes: Some(1_000_000), when_full: Some(FullPolicy::DropOldest), keep_unread: true }
    );
    assert_eq!(round_trip::<QueueRecord>("queue-unlimited").retention, Retention::default());
    let subscription: SubscriberRecord = round_trip("subscription");
    assert!(subscription.paused && subscription.options.retry_min == Duration::from_secs(2));
    assert_eq!(round_trip::<EndpointRecord>("address").dialect(), Ok((TransportChoice::Framed, ProtocolChoice::Binary)));
    assert_eq!(round_trip::<TopicsRecord>("topics").0, [b"orders".to_vec(), vec![255, 0]]);
    assert_eq!(round_trip::<Assignment>("assignment").counts().into_values().collect::<Vec<_>>(), [2, 2]);
    assert!(round_trip::<OwnerRecord>("owner").epoch > 0);
    assert_eq!(round_trip::<MemberRecord>("broker").version, "0.1.0");
    assert_eq!(round_trip::<StoreKind>("store"), StoreKind::Log);
    assert_eq!(Checkpoint::from_payload(&fixture("checkpoint"), 0).unwrap().to_payload(), fixture("checkpoint"));
}

#[test]
fn hand_written_payloads_are_read_as_meant() {
    let saved = |text: &str| format!("\u{feff} {text}\r\n").into_bytes();
    let utf16: Vec<u8> = "\u{feff}h:1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for payload in [saved("h:1"), saved(r#""h:1""#), saved(r#"{"address": " h:1 ", "transport": "FRAMED"}"#), utf16] {
        assert_eq!(EndpointRecord::from_payload(&payload).unwrap().address, "h:1");
    }
    assert_eq!(TopicsRecord::from_payload(&saved("")), Ok(TopicsRecord::default()));
    assert_eq!(Checkpoint::from_payload(&saved(r#"{"timestamp": 7, "sequence": 1}"#), 0).unwrap().id, MessageId::new(7, 1));
    let assignment = Assignment::from_payload(&saved(r#"{"brokers": {"a": "0 - 1, 3"}}"#), 4).unwrap();
    assert_eq!((assignment.partitions_of("a").collect(), assignment.broker_of(2)), (vec![0, 1, 3], None));
    let text =
        r#"{"partitions": [2, 0], "options": {"Retry_Min": 2000, "retry-max": "1m30s", "on-poison": "Block", "new": "x"}}"#;
    let SubscriberRecord { options, partitions, .. } = SubscriberRecord::from_payload(&saved(text)).unwrap();
    assert_eq!((options.retry_min.as_secs(), options.retry_max.as_secs(), options.on_poison), (2, 90, OnPoison::Block));
    assert_eq!(partitions, [0, 2]);
}

#[test]
fn an_address_asks_for_tls_by_scheme_or_by_field() {
    for text in ["tls://h:1", r#"{"address":"h:1","tls":true}"#, r#"{"address":"tls://h:1","tls":true}"#] {
        assert_eq!(EndpointRecord::from_payload(text.as_bytes()).unwrap().address, "tls://h:1");
    }
}

#[test]
fn invalid_payloads_name_the_problem() {
    let address = |text: &str| EndpointRecord::from_payload(text.as_bytes()).unwrap_err();
    let assignment = |text: &str| Assignment::from_payload(text.as_bytes(), 4).unwrap_err();
    let checkpoint = |text: &str| Checkpoint::from_payload(text.as_bytes(), 0).unwrap_err();
    let queue = |max_bytes, when_full: Option<&str>, keep_unread| {
        let (name, partitions, ttl_seconds, when_full) = (Some(b"q".to_vec()), Some(1), Some(60), when_full.map(str::to_owned));
        let spec = TQueueSpec { name, partitions, ttl_seconds, max_bytes, when_full, keep_unread, ..TQueueSpec::default() };
        QueueRecord::from_spec(&spec, 0).unwrap_err()
    };
    for (error, expected) in [
        (address(""), "invalid address"),
        (address("127.0.0.1:99999"), "99999"),
        (address("a:1,b:2"), "a:1,b:2"),
        (address("{broken"), "cannot be read"),
        (address(r#"{"address":"h:1","transport":"x"}"#), "transport"),
        (address(r#"{"address":"h:1","connections":0}"#), "for connections"),
        (address("ssl://h:1"), "tls://host:port"),
        (TopicsRecord::from_payload(b"\xff").unwrap_err(), "UTF-8"),
        (TopicsRecord::from_payload(b"a,b").unwrap_err(), "cannot be read"),
        (TopicsRecord::from_payload(br#"[""]"#).unwrap_err(), "0 bytes"),
        (MemberRecord::from_payload(br#"{"address":"nowhere"}"#).unwrap_err(), "nowhere"),
        (assignment(r#"{"brokers":{"a":"0-9"}}"#), "outside"),
        (assignment(r#"{"brokers":{"a":"0-2","b":"2"}}"#), "two brokers"),
        (assignment(r#"{"brokers":{"a":"-1"}}"#), "invalid partition range"),
        (checkpoint("{}"), "timestamp"),
        (checkpoint(r#"{"timestamp":-1,"sequence":0}"#), "negative"),
        (checkpoint(r#"{"timestamp":1,"sequence":0,"attempts_to":"x"}"#), "\"x\""),
        (queue(Some(0), None, None), "max_bytes is 0"),
        (queue(Some(1), Some("drop_newest"), None), "reject or drop_oldest"),
        (queue(Some(1), None, Some(true)), "keep_unread requires drop_oldest"),
        (queue(None, Some("reject"), None), "require max_bytes"),
    ] {
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(["::1:80", "[fe80::1%eth0]:80"].map(check_address), [Ok(()), Ok(())]);
}

#[test]
fn a_seek_keeps_the_start_unless_it_goes_further_back() {
    let id = |ms| MessageId::new(ms, 0);
    assert_eq!([20, 4].map(|ms| Checkpoint::first(id(10)).moved_to(Checkpoint::at(id(ms))).began), [Some(id(10)), Some(id(4))]);
    assert_eq!(Checkpoint::first(MessageId::MIN).moved_to(Checkpoint::at(id(20))).began, None);
}

#[tokio::test]
async fn concurrent_updates_keep_each_other_and_unknown_fields() {
    let store = store();
    store.create_node("/s", br#"{"paused": true, "team": "a", "options": {"Calls": 1, "future": [1]}}"#).await.unwrap();
    let change = |record: &mut SubscriberRecord| {
        record.paused = false;
        record.options.calls += 1;
        Ok::<_, MetadataError>(())
    };
    futures_util::future::try_join_all((0..8).map(|_| store.update("/s", change))).await.unwrap();
    let stored: Value = serde_json::from_slice(&store.coordinator().get("/s").await.unwrap().unwrap().payload).unwrap();
    assert_eq!(stored, json!({"team": "a", "options": {"calls": 9, "future": [1]}}));
}

#[tokio::test]
async fn late_writes_affect_neither_a_dropped_queue_nor_its_successor() {
    let (store, queue) = (store(), round_trip::<QueueRecord>("queue"));
    assert_eq!(store.create_queue("q", &queue).await, Ok(true));
    let seen = store.coordinator().get(&paths::queue("q")).await.unwrap().unwrap();
    assert_eq!(store.delete_queue("q", &seen).await, Ok(true));
    assert!(store.create_checkpoint(&paths::checkpoint("q", 0, "s"), Checkpoint::at(MessageId::MIN)).await.is_err());
    assert_eq!(store.create_queue("q", &queue.for_dead_letters(0)).await, Ok(true));
    assert_eq!((store.delete_queue("q", &seen).await, store.create_queue("q", &queue).await), (Ok(false), Ok(false)));
}
