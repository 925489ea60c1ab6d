//! Idempotent puts through a broker that has not yet seen the added partitions.

use std::net::Ipv4Addr;
use std::thread;

use hqueue_protocol::generated::{THQueueServiceSyncClient, TPublishRequest};
use hqueue_protocol::key::partition_of_key;
use hqueue_tests::delayed::HOUR_MS;
use hqueue_tests::message::to_put;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::zookeeper::{Proxy, Way};
use hqueue_tests::{Broker, PATIENCE, wait};

use crate::cluster::{setup, start};

#[test]
fn puts_with_an_outdated_partition_count_are_placed_again_and_stored_once() {
    let server = Postgres::start_with(&["fsync = off"]);
    let [near] = start([&server.url()], "60s");
    near.create("q", 1);
    near.run(&["balancer", "off"]).text();
    let proxy = Proxy::to((Ipv4Addr::LOCALHOST, server.port()).into());
    let far = Broker::with(setup(&Postgres::url_of(&[proxy.address().port()]), "60s"));
    wait("puts are forwarded", PATIENCE, || far.gateway().put_message("q".into(), to_put("t", "v")).is_ok());
    let (near, far) = (&near, &far);
    let request = |id: Option<&str>, partition, delay_ms| TPublishRequest {
        messages: Some(vec![to_put("t", "once")]),
        key: (b'a'..=b'z').map(|n| vec![n]).find(|key| partition_of_key(key, 2) == partition),
        idempotency_key: id.map(Into::into),
        partition_i_d: None,
        delay_ms,
        ..TPublishRequest::default()
    };
    let put = |broker: &Broker, request: &TPublishRequest| broker.gateway().publish("q".into(), request.clone()).unwrap();
    let alone = [request(Some("now"), 1, None), request(Some("later"), 1, Some(HOUR_MS))];
    // The first of these is stored before the second is refused.
    let together = [(None, 0), (Some("moves"), 1), (Some("stays"), 0), (Some("old"), 1), (None, 0)]
        .map(|(id, partition)| request(id, partition, None));
    put(near, &together[3]);

    proxy.set(Way::Held);
    thread::scope(|scope| {
        scope.spawn(|| near.run(&["alter", "q", "--partitions", "2", "--yes"]));
        wait("the owner has the new count", PATIENCE, || put(near, &request(None, 0, Some(HOUR_MS))).partitions == Some(2));
        let refused = || near.metrics().sum("hqueue_puts_refused_total", &[]);
        let before = refused();
        for request in &alone {
            scope.spawn(move || assert_eq!(put(far, request).partition_i_d, Some(1)));
        }
        let call = scope.spawn(|| far.gateway().publish_many("q".into(), together.to_vec()).unwrap());
        wait("the owner has refused all three calls", PATIENCE, || refused() >= before + 3.0);
        proxy.set(Way::Open);
        let results = call.join().unwrap().into_iter().map(|outcome| outcome.result.unwrap());
        let places: Vec<_> = results.map(|result| (result.partition_i_d.unwrap(), result.duplicate.unwrap())).collect();
        assert_eq!(places, [(0, false), (1, false), (0, false), (0, true), (0, false)]);
    });
    for request in alone.iter().chain(&together[1..4]) {
        assert_eq!(put(near, request).duplicate, Some(true));
    }
    assert_eq!([0, 1].map(|partition| near.scan("q", partition).len()), [5, 2]);
}
