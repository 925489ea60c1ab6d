//! `publishMany` on one broker.

use hqueue_protocol::generated::{TErrorCode, TErrorReason, THQueueServiceSyncClient, TPublishOutcome, TPublishRequest};
use hqueue_protocol::key::partition_of_key;
use hqueue_protocol::limits::MAX_PUBLISH_REQUESTS;
use hqueue_tests::delayed_bulk::words;
use hqueue_tests::message::to_put;
use hqueue_tests::{Broker, Dialect, refusal};

fn request(partition: Option<i16>, value: &str) -> TPublishRequest {
    TPublishRequest { messages: Some(vec![to_put("t", value)]), partition_i_d: partition, ..Default::default() }
}

fn values(broker: &Broker, partition: i16) -> Vec<String> {
    broker.scan("q", partition).into_iter().map(|message| String::from_utf8(message.value).unwrap()).collect()
}

fn failure(outcome: &TPublishOutcome) -> Option<(TErrorCode, Option<TErrorReason>, Option<i16>)> {
    assert_ne!(outcome.result.is_some(), outcome.error.is_some());
    outcome.error.as_ref().map(|error| (TErrorCode(error.code.unwrap()), error.reason.map(TErrorReason), outcome.partition_i_d))
}

#[test]
fn keyed_requests_get_their_own_ids_in_order() {
    let broker = Broker::start();
    broker.create("q", 8);
    let mut expected = vec![Vec::new(); 8];
    for compact in [false, true] {
        let keyed = |n| TPublishRequest { key: Some(format!("k{n}").into()), ..request(None, &format!("k{n}")) };
        let mut gateway = broker.try_gateway(Dialect { framed: true, compact }).unwrap();
        let outcomes = gateway.publish_many("q".into(), (0..1000).map(keyed).collect()).unwrap();
        assert_eq!(outcomes.len(), 1000);
        for (n, outcome) in outcomes.into_iter().enumerate() {
            let (result, key) = (outcome.result.unwrap(), format!("k{n}").into_bytes());
            let (partition, [id]) = (partition_of_key(&key, 8), &result.ids.unwrap()[..]) else { panic!("one id each") };
            assert_eq!((result.partition_i_d, result.partitions), (Some(partition), Some(8)));
            let id = format!("{}:{}", id.timestamp.unwrap(), id.sequence_i_d.unwrap());
            expected[usize::try_from(partition).unwrap()].push((
                id,
                key.clone(),
                std::collections::BTreeMap::from([("hq-key".to_owned(), key)]),
            ));
        }
    }
    for (partition, expected) in (0..).zip(expected) {
        let stored = broker.scan("q", partition).into_iter().map(|m| (m.id.to_string(), m.value, m.headers));
        assert_eq!(stored.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_failure_stops_only_the_rest_of_its_partition() {
    let broker = Broker::start();
    broker.create("q", 3);
    let once = |value| TPublishRequest { idempotency_key: Some("i".into()), ..request(Some(1), value) };
    let requests = vec![
        request(Some(0), "a"),
        TPublishRequest { messages: Some(vec![to_put("", "no topic")]), ..request(Some(0), "") },
        request(Some(0), "after an invalid message"),
        once("b"),
        once("b"),
        once("other content"),
        request(Some(1), "after a conflict"),
        request(Some(3), "no such partition"),
        TPublishRequest { delay_ms: Some(3_600_000), ..request(Some(2), "later") },
        request(Some(2), "c"),
    ];
    let invalid = |partition| Some((TErrorCode::INVALID, None, Some(partition)));
    let skipped = |partition| Some((TErrorCode::BUSY, Some(TErrorReason::EARLIER_FAILED), Some(partition)));
    let outcomes = broker.gateway().publish_many("q".into(), requests).unwrap();
    assert_eq!(
        outcomes.iter().map(failure).collect::<Vec<_>>(),
        [None, invalid(0), skipped(0), None, None, invalid(1), skipped(1), invalid(3), None, None]
    );
    let result = |index: usize| outcomes[index].result.clone().unwrap();
    assert_eq!((result(4).duplicate, result(4).ids), (Some(true), result(3).ids));
    assert!(result(8).handle.is_some());
    assert_eq!([0, 1, 2].map(|partition| values(&broker, partition)), [["a"], ["b"], ["c"]]);
    let count = |name| broker.metrics().sum(name, &[]).to_string();
    assert_eq!([count("hqueue_puts_refused_total"), count("hqueue_puts_duplicate_total")], ["5", "1"]);
}

#[test]
fn a_call_beyond_the_limits_stores_nothing() {
    let broker = Broker::start();
    broker.create("q", 1);
    let call = |queue: &str, requests| broker.gateway().publish_many(queue.into(), requests);
    assert_eq!(refusal(call("q", vec![request(None, "v"); MAX_PUBLISH_REQUESTS + 2])).code, TErrorCode::TOO_LARGE);
    let long_key = TPublishRequest { key: Some(vec![1; 1000]), messages: Some(vec![to_put("t", ""); 600]), ..request(None, "") };
    assert_eq!(refusal(call("q", vec![long_key; 2])).code, TErrorCode::TOO_LARGE);
    assert_eq!(refusal(call("missing", vec![request(None, "v")])).code, TErrorCode::NOT_FOUND);
    assert!(call("q", Vec::new()).unwrap().is_empty() && values(&broker, 0).is_empty());
    assert!(call("q", vec![request(None, "v"); MAX_PUBLISH_REQUESTS]).unwrap().iter().all(|outcome| outcome.result.is_some()));
}

#[test]
fn large_calls_beyond_the_memory_limit_are_busy_and_store_nothing() {
    let broker = Broker::with_flags(&["--memory-limit", "64MiB"]);
    broker.create("q", 1);
    // Each takes a write of its own, which keeps a call in progress.
    let call = |client: usize| {
        let keyed = |n| TPublishRequest { idempotency_key: Some(format!("{client}-{n}").into()), ..request(Some(0), "v") };
        let requests: Vec<_> = (0..100).map(keyed).chain(std::iter::repeat_n(request(Some(0), "v"), 20_000)).collect();
        match broker.gateway().publish_many("q".into(), requests) {
            Ok(outcomes) => outcomes.iter().filter(|outcome| outcome.result.is_some()).count(),
            refused => (refusal(refused).code == TErrorCode::BUSY).then_some(0).unwrap(),
        }
    };
    let stored: usize = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..4).map(|client| scope.spawn(move || call(client))).collect();
        clients.into_iter().map(|client| client.join().unwrap()).sum()
    });
    assert!(stored > 0);
    assert_eq!((call(4), values(&broker, 0).len()), (20_100, stored + 20_100), "the room is returned");
}

#[test]
fn requests_are_stored_as_far_as_the_size_limit_would_admit_them_one_by_one() {
    let broker = Broker::start();
    for policy in ["reject", "drop_oldest"] {
        hqueue_tests::size_limit::check_publish_many(&broker, policy, 1);
    }
}

#[test]
fn too_many_headers_do_not_fail_the_requests_before_them() {
    let broker = Broker::start();
    broker.create("q", 1);
    for (count, key) in [(1001, None), (1000, Some(b"k".to_vec()))] {
        let mut message = to_put("t", "too many");
        message.headers = Some((0..count).map(|n| (format!("h{n}"), Vec::new())).collect());
        let requests =
            vec![request(Some(0), "fine"), TPublishRequest { messages: Some(vec![message]), key, ..Default::default() }];
        let outcomes = broker.gateway().publish_many("q".into(), requests).unwrap();
        assert_eq!(outcomes.iter().map(|outcome| outcome.error.is_some()).collect::<Vec<_>>(), [false, true]);
    }
    assert_eq!(values(&broker, 0), ["fine", "fine"]);
}

#[test]
fn with_ordered_by_key_a_failure_stops_only_the_rest_of_its_key() {
    let broker = Broker::start();
    broker.create("q", 1);
    let job = |key: &str, once: &str, value| TPublishRequest {
        key: Some(key.into()),
        idempotency_key: Some(once.into()),
        ordered_by_key: Some(true),
        ..request(None, value)
    };
    let malformed = |key| TPublishRequest { messages: Some(vec![to_put("", "no topic")]), ..job(key, "", "") };
    let requests = vec![
        job("a", "1", "a"),
        job("a", "1", "other content"),
        job("a", "2", "after a conflict"),
        malformed("b"),
        job("b", "3", "after an invalid message"),
        malformed(""),
        job("", "4", "keyless"),
        job("c", "5", "c"),
        request(Some(0), "plain"),
    ];
    let invalid = Some((TErrorCode::INVALID, None, Some(0)));
    let skipped = Some((TErrorCode::BUSY, Some(TErrorReason::EARLIER_FAILED), Some(0)));
    let outcomes = broker.gateway().publish_many("q".into(), requests).unwrap();
    assert_eq!(
        outcomes.iter().map(failure).collect::<Vec<_>>(),
        [None, invalid, skipped, invalid, skipped, invalid, None, None, None]
    );
    let mut stored = values(&broker, 0);
    stored.sort();
    assert_eq!(stored, ["a", "c", "keyless", "plain"]);
}

#[test]
fn a_repeat_may_change_only_its_tracing_headers() {
    let broker = Broker::start();
    broker.create("q", 1);
    for delay_ms in [None, Some(3_600_000)] {
        let with_header = |name: &str| {
            let mut message = to_put("t", "v");
            message.headers = Some([(name.to_owned(), b"1".to_vec())].into());
            TPublishRequest { messages: Some(vec![message]), idempotency_key: Some("i".into()), delay_ms, ..request(None, "") }
        };
        let requests = ["baggage", "sentry-trace", "X-B3-SpanId", "tenant"].map(with_header).to_vec();
        let outcomes = broker.gateway().publish_many("q".into(), requests).unwrap();
        assert_eq!(words(&outcomes), ["stored", "duplicate", "duplicate", "invalid"]);
    }
}
