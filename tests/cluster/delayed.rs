//! Delayed messages on brokers with local logs.

use hqueue_protocol::generated::{TErrorCode, THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::attempts::attempts;
use hqueue_tests::delayed::{HOUR_MS, handles, now_ms, put_at, texts, wait_for_pending};
use hqueue_tests::http::Http;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Cluster, PATIENCE, refusal, schedules, wait};
use serde_json::json;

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

#[test]
fn any_broker_finds_a_name_unless_one_of_its_partitions_is_offline() {
    let mut cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 2);
    schedules::declare_around_a_growth(&cluster.brokers);
    let request = |key| json!({"key": key, "name": "n", "every": "1s", "messages": [{"topic": "t", "value": key}]});
    let requests = ["a", "b", "c", "d"].map(request);
    let batch = Http::new(&cluster.brokers[0]).post("queues/q/batch", json!({"requests": requests}));
    assert!(batch["outcomes"].as_array().unwrap().iter().all(|outcome| outcome["result"]["replaced"] == true), "{batch}");

    let remote = cluster.partition_of("q", 1);
    let stranded = schedules::pending(&cluster.brokers[0], &[]).into_iter().find(|put| put["partition"] == remote).unwrap();
    cluster.brokers[1].stop();
    let put = ["put", "q", "--topic=t", "--name=n", "--every=1s", "--key", stranded["key"].as_str().unwrap(), "v"];
    cluster.brokers[0].run(&put).refused(1, &["offline"]);
    let exported = cluster.brokers[0].run(&["definitions", "q"]);
    assert!(exported.text().starts_with("# The schedules") && exported.err.contains("left out"), "{exported}");
    cluster.brokers[1].restart();
    schedules::check_and_cancel(&cluster.brokers[0]);
}

#[test]
fn any_broker_lists_the_attempt_of_a_delayed_job_under_its_handle() {
    let receiver = Receiver::start(|_, _| status("200"));
    let cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 2);
    cluster.brokers[0].subscribe("q", "s", &receiver.url(), &[]);
    let handle = put_at(&mut cluster.brokers[0].gateway(), cluster.partition_of("q", 1), now_ms() + 300, "v").unwrap();
    for broker in &cluster.brokers {
        wait("the attempt has the job's id", PATIENCE, || {
            attempts(broker, &[]).iter().any(|attempt| attempt["job_id"] == handle)
        });
    }
}
