//! `/readyz` and the metrics that show a broker's own failures.

use std::fs;

use hqueue_tests::gateway::put_for_ids;
use hqueue_tests::message::to_put;
use hqueue_tests::{Broker, PATIENCE, Setup, http_get, wait};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

fn readyz(broker: &Broker) -> (u16, String) {
    http_get(broker.http_port(), "/readyz")
}

/// Makes the broker's writes fail beyond this file offset.
fn limit_file_size(broker: &Broker, bytes: Option<u64>) {
    prlimit(Pid::from_raw(broker.pid().cast_signed()), Resource::Fsize, Rlimit { current: bytes, maximum: None }).unwrap();
}

#[test]
fn a_failed_log_is_visible_until_it_recovers() {
    let broker = Broker::with(Setup { before: Some("trap '' XFSZ".to_owned()), ..Setup::default() });
    let metric = |name| broker.metrics().sum(name, &["queue=\"q\""]);
    let put = || put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("t", vec![1; 1 << 20])]);
    broker.create("q", 1);
    put().unwrap();
    assert_eq!(readyz(&broker), (200, "ok\n".to_owned()));
    assert!(metric("hqueue_disk_bytes") > f64::from(1 << 20));

    limit_file_size(&broker, Some(0));
    put().unwrap_err();
    let (code, body) = readyz(&broker);
    assert!(code == 503 && body.contains("queue q rejects puts"), "{code} {body}");
    assert_eq!((metric("hqueue_log_failed"), http_get(broker.http_port(), "/healthz").0), (1.0, 200));
    assert!(broker.run(&["status", "q"]).text().contains("\n  partition 0: online"));

    // A broker that is out of service gets no puts, so it must recover without one.
    limit_file_size(&broker, None);
    wait("the broker is ready again", PATIENCE, || readyz(&broker).0 == 200);
    put().unwrap();
    assert_eq!(metric("hqueue_log_failed"), 0.0);
}

#[test]
fn a_queue_that_cannot_be_opened_is_visible() {
    let mut broker = Broker::start();
    broker.create("q", 3);
    broker.put("q", 0, &["a"]);
    broker.stop();
    fs::remove_dir_all(broker.data().join("queues/q")).unwrap();
    broker.restart();
    wait("the queue is named", PATIENCE, || matches!(readyz(&broker), (503, body) if body.contains("queue q is not open")));
    assert_eq!(broker.metrics().sum("hqueue_partitions_offline", &[]), 3.0);
}

#[test]
#[ignore = "slow"]
fn partitions_do_not_crowd_out_subscriptions() {
    let broker = Broker::with_flags(&["--durability", "async"]);
    broker.create("a", 10_001);
    let mut gateway = broker.gateway();
    for partition in 0..10_001 {
        put_for_ids(&mut gateway, "a", partition, vec![to_put("t", "v")]).unwrap();
    }
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s"]).text();
    broker.put("q", 0, &["v"]);
    let metrics = broker.metrics();
    assert_eq!((metrics.sum("hqueue_lag_messages", &[]), metrics.sum("hqueue_series_left_out", &[])), (1.0, 2.0));
}
