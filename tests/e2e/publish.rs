//! `publish`: keys, idempotent puts, and producers that ride out a restart.

use std::time::Duration;

use hqueue_protocol::generated::{TErrorCode, THQueueServiceSyncClient, TMessage, TPublishRequest};
use hqueue_tests::message::to_put;
use hqueue_tests::streaming::{self, StreamingPut};
use hqueue_tests::{Broker, Dialect, PATIENCE, refusal, scaled, seed, wait};

fn request(value: &str) -> TPublishRequest {
    TPublishRequest { messages: Some(vec![to_put("t", value)]), partition_i_d: None, ..Default::default() }
}

#[test]
fn kills_neither_lose_nor_duplicate_nor_reorder() {
    let mut random = seed("kills_neither_lose_nor_duplicate_nor_reorder");
    let mut broker = Broker::start();
    broker.create("q", 4);
    let puts = streaming::of_every_kind(&broker.url());
    let mut duplicates = 0.0;
    for _ in 0..scaled(4) {
        puts.iter().for_each(StreamingPut::wait_for_progress);
        duplicates += broker.metrics().sum("hqueue_puts_duplicate_total", &[]);
        std::thread::sleep(Duration::from_micros(random.u64(..20_000)));
        broker.kill();
        broker.restart();
    }
    println!("{duplicates} retries were recognized as duplicates");
    StreamingPut::verify_all(puts, &broker, 4);
}

#[test]
fn the_broker_partitions_by_key_in_both_protocols() {
    let broker = Broker::start();
    broker.create("q", 32);
    for compact in [false, true] {
        let request = TPublishRequest { key: Some("customer-42".into()), idempotency_key: Some("i".into()), ..request("v") };
        let result = broker.try_gateway(Dialect { framed: true, compact }).unwrap().publish("q".into(), request).unwrap();
        assert_eq!((result.partition_i_d, result.duplicate), (Some(30), Some(compact)));
    }
    let headers: Vec<_> = broker.scan("q", 30).into_iter().flat_map(|message| message.headers).collect();
    assert_eq!(headers, [("hq-key".to_owned(), b"customer-42".to_vec())]);
}

#[test]
fn a_repeat_returns_the_original_ids_after_a_crash() {
    let mut broker = Broker::start();
    broker.create("q", 8);
    let put = ["put", "q", "--topic", "t", "--idempotency-key", "order-1", "--format", "json", "-"];
    let mut lines = broker.run_with(&put, b"a\nb\n").json_lines();
    assert!(lines.len() == 2 && lines.iter().all(|line| line["duplicate"] == false));
    broker.kill();
    broker.restart();
    lines.iter_mut().for_each(|line| line["duplicate"] = true.into());
    assert_eq!(broker.run_with(&put, b"a\nb\n").json_lines(), lines);
    broker.run_with(&put, b"a\nc\n").refused(1, &["different content"]);
    assert_eq!((0..8).flat_map(|partition| broker.scan("q", partition)).count(), 2);
}

#[test]
fn a_key_expires_although_it_is_repeated() {
    let broker = Broker::start();
    broker.run(&["create", "q", "--partitions", "1", "--ttl", "1h", "--dedup-window", "1s"]).text();
    assert!(broker.run(&["describe", "q"]).text().contains("dedup window 1s"));
    let mut gateway = broker.gateway();
    let mut put = || gateway.publish("q".into(), TPublishRequest { idempotency_key: Some("k".into()), ..request("v") }).unwrap();
    put();
    wait("the key expires", PATIENCE, || put().duplicate == Some(false));
    assert_eq!(broker.scan("q", 0).len(), 2);
}

#[test]
fn invalid_options_store_nothing() {
    let broker = Broker::start();
    broker.create("q", 1);
    for request in [
        TPublishRequest { idempotency_key: Some(vec![1; 256]), ..request("v") },
        TPublishRequest { delay_ms: Some(1), deliver_at_ms: Some(1), ..request("v") },
        TPublishRequest { delay_ms: Some(-1), ..request("v") },
        TPublishRequest { producer_i_d: Some("p".into()), sequence_number: Some(1), ..request("v") },
        TPublishRequest { sequence_number: Some(1), ..request("v") },
        TPublishRequest { lookup_only: Some(true), ..request("v") },
    ] {
        assert_eq!(refusal(broker.gateway().publish("q".into(), request)).code, TErrorCode::INVALID);
    }
    let messages = request("v").messages.map(|one| vec![one; 11].concat());
    let copies = TPublishRequest { key: Some(vec![1; 100_000]), messages, ..request("v") };
    assert_eq!(refusal(broker.gateway().publish("q".into(), copies)).code, TErrorCode::TOO_LARGE);
    broker.run(&["put", "q", "--topic", "t", "--idempotency-key", "", "v"]).refused(2, &["1 to 255"]);
    broker.run(&["put", "q", "--topic", "t", "--deliver-at", "30m", "v"]).refused(2, &["--deliver-at"]);
    assert!(broker.scan("q", 0).is_empty());
}

#[test]
fn a_put_that_was_stored_by_its_idempotency_key_is_found_despite_its_key_header() {
    let mut broker = Broker::start();
    broker.create("q", 32);
    let message = TMessage { headers: Some([("hq-key".into(), "customer-42".into())].into()), ..to_put("t", "v") };
    let put = TPublishRequest { messages: Some(vec![message]), idempotency_key: Some("i".into()), ..request("") };
    let earlier = Some(hqueue_protocol::key::partition_of_key(b"i", 32));
    assert_ne!(earlier, Some(30));
    broker.gateway().publish("q".into(), TPublishRequest { partition_i_d: earlier, ..put.clone() }).unwrap();
    // A receipt from before a start may be in the partition of its idempotency key.
    broker.stop();
    broker.restart();
    let repeat = broker.gateway().publish("q".into(), put).unwrap();
    assert_eq!((repeat.partition_i_d, repeat.duplicate), (earlier, Some(true)));
}

#[test]
fn the_key_header_selects_the_partition_if_the_messages_agree() {
    let broker = Broker::start();
    broker.create("q", 32);
    let keyed = |key: &str| TMessage { headers: Some([("hq-key".into(), key.into())].into()), ..to_put("t", "v") };
    let agreeing = || vec![to_put("t", "no key"), keyed("customer-42"), keyed("customer-42")];
    for compact in [false, true] {
        let mut gateway = broker.try_gateway(Dialect { framed: true, compact }).unwrap();
        gateway.put_messages("q".into(), agreeing()).unwrap();
        let plain = TPublishRequest { messages: Some(agreeing()), ..request("") };
        gateway.publish_many("q".into(), vec![plain.clone()]).unwrap();
        let once = TPublishRequest { idempotency_key: Some(vec![compact.into()]), ..plain.clone() };
        gateway.publish("q".into(), once).unwrap();
        gateway.publish("q".into(), TPublishRequest { partition_i_d: Some(1), ..plain }).unwrap();
    }
    assert_eq!([30, 1].map(|partition| broker.scan("q", partition).len()), [18, 6]);
}

#[test]
fn different_key_headers_are_refused_unless_the_partition_is_certain() {
    let broker = Broker::start();
    broker.create("q", 2);
    broker.create("single", 1);
    let keyed = |key: &str| TMessage { headers: Some([("hq-key".into(), key.into())].into()), ..to_put("t", "v") };
    let put = |keys: [&str; 2]| TPublishRequest { messages: Some(keys.map(keyed).into()), ..request("") };
    let mut gateway = broker.gateway();
    let refused = refusal(gateway.publish("q".into(), put(["a", "b"])));
    assert_eq!(refused.code, TErrorCode::INVALID);
    assert!(refused.message.contains("one put per key"), "{}", refused.message);
    assert_eq!(refusal(gateway.put_messages("q".into(), vec![keyed("a"), keyed("b")])).code, TErrorCode::INVALID);
    assert!(gateway.publish_many("q".into(), vec![put(["a", "b"])]).unwrap()[0].error.is_some());
    assert_eq!([0, 1].map(|partition| broker.scan("q", partition).len()), [0, 0]);

    gateway.publish("q".into(), TPublishRequest { partition_i_d: Some(1), ..put(["a", "b"]) }).unwrap();
    gateway.publish("q".into(), put(["hq-any-1", "hq-any-2"])).unwrap();
    gateway.publish("single".into(), put(["a", "b"])).unwrap();
}
