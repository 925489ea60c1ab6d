//! Many delayed or named puts in one call.

use hqueue_protocol::generated::{TErrorCode, THQueueServiceSyncClient, TNaming, TPublishRequest};
use hqueue_protocol::limits::MAX_PUBLISH_REQUESTS;
use hqueue_tests::delayed_bulk::{check_delayed, check_idempotent, check_named, job, job_now, naming, words};
use hqueue_tests::{Broker, Dialect, refusal};

#[test]
fn the_puts_of_a_key_are_stored_in_order_until_one_fails() {
    let broker = Broker::start();
    broker.create("q", 1);
    check_delayed(&broker, "k");
    check_named(&broker, "k");
    assert_eq!(broker.metrics().sum("hqueue_puts_refused_total", &[]).to_string(), "1102");
}

#[test]
fn names_are_found_after_partitions_were_added() {
    let broker = Broker::start();
    broker.create("q", 1);
    let mut gateway = broker.try_gateway(Dialect { framed: true, compact: true }).unwrap();
    let namings: Vec<_> = (0..20).map(|n| naming(&n.to_string())).collect();
    let mut call = || words(&gateway.publish_named_many("q".into(), vec![job("", "", "v"); 20], namings.clone()).unwrap());
    assert_eq!(call(), ["stored"; 20]);
    broker.run(&["alter", "q", "--partitions", "3", "--yes"]).text();
    assert_eq!(call(), ["replaced"; 20]);
}

#[test]
fn a_call_with_wrong_lists_or_a_chosen_partition_stores_nothing() {
    let broker = Broker::start();
    broker.create("q", 1);
    let call = |requests, namings| broker.gateway().publish_named_many("q".into(), requests, namings);
    let too_many = MAX_PUBLISH_REQUESTS + 2;
    for (requests, namings, code) in
        [(2, 1, TErrorCode::INVALID), (1, 2, TErrorCode::INVALID), (too_many, too_many, TErrorCode::TOO_LARGE)]
    {
        assert_eq!(refusal(call(vec![job("", "", "v"); requests], vec![naming("a"); namings])).code, code);
    }
    let placed = TPublishRequest { partition_i_d: Some(0), ..job("", "", "v") };
    assert_eq!(words(&call(vec![placed], vec![TNaming { partitions: Some(1), ..naming("a") }]).unwrap()), ["invalid"]);
    assert!(call(Vec::new(), Vec::new()).unwrap().is_empty());
    assert!(broker.gateway().list_delayed("q".into(), String::new(), 10).unwrap().is_empty());
}

#[test]
fn idempotent_puts_of_a_key_leave_no_gap() {
    let broker = Broker::start();
    broker.run(&["create", "q", "--partitions", "1", "--max-bytes", "1MiB"]).text();
    check_idempotent(&broker, "k");
    let large = "v".repeat(600_000);
    let call = |requests| broker.gateway().publish_many("q".into(), requests).unwrap();
    assert_eq!(words(&call(vec![job_now("k", "fills", &large)])), ["stored"]);
    let outcomes = call(vec![job_now("k", "a", "v"), job_now("k", "b", &large), job_now("k", "c", "v")]);
    let codes: Vec<_> = outcomes.into_iter().map(|outcome| outcome.error.and_then(|error| error.code).map(TErrorCode)).collect();
    assert_eq!(codes, [None, Some(TErrorCode::NO_SPACE), Some(TErrorCode::BUSY)]);
    assert_eq!(words(&call(vec![job_now("k", "c", "v")])), ["stored"]);
}
