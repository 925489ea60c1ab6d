//! Delayed messages on brokers with local logs.

use hqueue_protocol::generated::{TErrorCode, THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::delayed::{HOUR_MS, handles, now_ms, put_at, texts, wait_for_pending};
use hqueue_tests::{Cluster, refusal};

#[test]
fn any_broker_puts_lists_cancels_and_truncates() {
    let mut cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 4);
    let (mut gateway, due_ms, remote) = (cluster.brokers[0].gateway(), now_ms() + HOUR_MS, cluster.partition_of("q", 1));
    let expected: Vec<_> = (0..12).map(|n| put_at(&mut gateway, n % 4, due_ms + i64::from(n / 4), "far").unwrap()).collect();
    let cancelled = put_at(&mut gateway, remote, due_ms, "cancelled").unwrap();
    gateway.cancel_delayed("q".into(), cancelled).unwrap();
    for broker in &cluster.brokers {
        assert_eq!(handles(broker).unwrap(), expected);
        assert_eq!(broker.status("q").delayed_messages, Some(12));
    }

    put_at(&mut gateway, remote, now_ms() + 300, "near").unwrap();
    cluster.brokers[1].stop();
    assert_eq!(refusal(handles(&cluster.brokers[0])).code, TErrorCode::OFFLINE);
    cluster.brokers[1].restart();
    wait_for_pending(&cluster.brokers[0], 12);
    assert_eq!(texts(&cluster.brokers[0], remote), ["near"]);
    cluster.brokers[0].admin().truncate_queue("q".into()).unwrap();
    assert!(handles(&cluster.brokers[1]).unwrap().is_empty());
}
