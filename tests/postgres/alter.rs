//! Idempotent puts through a broker that has not yet seen the added partitions.

use std::net::Ipv4Addr;
use std::thread;

use hqueue_protocol::generated::{TErrorCode, THQueueServiceSyncClient, TPublishRequest};
use hqueue_protocol::key::partition_of_key;
use hqueue_tests::delayed::HOUR_MS;
use hqueue_tests::message::to_put;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::zookeeper::{Proxy, Way};
use hqueue_tests::{Broker, PATIENCE, refusal, wait};

use crate::cluster::{setup, start};

#[test]
fn a_repeat_with_an_outdated_partition_count_is_refused_and_then_recognized() {
    let server = Postgres::start_with(&["fsync = off"]);
    let [near] = start([&server.url()], "60s");
    near.create("q", 1);
    near.run(&["balancer", "off"]).text();
    let proxy = Proxy::to((Ipv4Addr::LOCALHOST, server.port()).into());
    let far = Broker::with(setup(&Postgres::url_of(&[proxy.address().port()]), "60s"));
    wait("puts are forwarded", PATIENCE, || far.gateway().put_message("q".into(), to_put("t", "v")).is_ok());
    let requests = [None, Some(HOUR_MS)].map(|delay_ms| TPublishRequest {
        messages: Some(vec![to_put("t", "once")]),
        idempotency_key: (0..=u8::MAX).map(|n| vec![n]).find(|key| partition_of_key(key, 2) == 1),
        partition_i_d: None,
        delay_ms,
        ..TPublishRequest::default()
    });
    let put = |broker: &Broker, request: &TPublishRequest| broker.gateway().publish("q".into(), request.clone());

    proxy.set(Way::Held);
    thread::scope(|scope| {
        scope.spawn(|| near.run(&["alter", "q", "--partitions", "2", "--yes"]));
        let to_first = TPublishRequest { partition_i_d: Some(0), idempotency_key: None, ..requests[0].clone() };
        wait("the owner has the new count", PATIENCE, || put(&near, &to_first).unwrap().partitions == Some(2));
        for request in &requests {
            let refused = refusal(put(&far, request));
            assert!(refused.code == TErrorCode::BUSY && refused.message.contains("partitions were added"), "{refused:?}");
            let outcomes = far.gateway().publish_many("q".into(), vec![request.clone()]).unwrap();
            assert_eq!(outcomes[0].error.as_ref().unwrap().code, Some(TErrorCode::BUSY.0));
        }
        proxy.set(Way::Open);
    });
    for request in &requests {
        wait("the retry is stored", PATIENCE, || put(&far, request).is_ok());
        let repeat = put(&near, request).unwrap();
        assert_eq!((repeat.partition_i_d, repeat.duplicate), (Some(1), Some(true)));
    }
}
