//! A broker starts with messages missing from its data directory.

use std::fs;
use std::process::Command;

use hqueue_protocol::generated::{THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::message::to_put;
use hqueue_tests::{Broker, Cluster, Consumer, PATIENCE, refusal, wait};

#[test]
fn an_unmounted_volume_takes_its_partitions_offline_until_it_returns() {
    let (mut cluster, consumer) = (Cluster::start(2), Consumer::start());
    cluster.brokers[0].create("q", 2);
    let lost = cluster.partition_of("q", 1);
    cluster.brokers[0].run(&["add_subscriber", "q", "s"]).text();
    cluster.brokers[0].put("q", lost, &["unread"]);
    cluster.brokers[1].stop();
    let (queues, volume) = (cluster.brokers[1].data().join("queues"), cluster.brokers[1].data().join("volume"));
    fs::rename(&queues, &volume).unwrap();
    fs::create_dir(&queues).unwrap();
    let node = format!("/queues/q/{lost}/s");
    let checkpoint = cluster.hand.get(&node);
    cluster.brokers[1].restart();
    cluster.wait_until_complete();
    cluster.register("q", 2, "s", &consumer.address());
    for broker in &cluster.brokers {
        let refused = refusal(broker.gateway().put_message_with_pid("q".into(), lost, to_put("t", "rejected")));
        assert!(refused.message.contains("queues/q"), "{refused:?}");
        assert_eq!(broker.status("q").partitions.unwrap()[lost as usize].state.as_deref(), Some("offline"));
        for command in [&["status"][..], &["status", "q"]] {
            let text = broker.run(command).text().to_owned();
            assert!(text.contains("queues/q") && text.contains("offline"), "{text}");
        }
    }
    cluster.brokers[0].put("q", 1 - lost, &["healthy"]);
    wait("the other broker delivers", PATIENCE, || consumer.has("healthy"));
    assert_eq!(cluster.hand.get(&node), checkpoint);
    fs::rename(&volume, &queues).unwrap();
    wait("the queue opens without a restart", PATIENCE, || consumer.has("unread"));
    assert_eq!(consumer.count(), 2);
}

#[test]
fn a_queue_without_its_directory_is_listed_and_can_be_dropped() {
    for broker in [&mut Broker::start(), &mut Cluster::start(1).brokers[0]] {
        broker.create("orders", 1);
        broker.put("orders", 0, &["lost"]);
        broker.run(&["add_subscriber", "orders", "s"]).text();
        broker.stop();
        // As after a crash of a release without a manifest: only the metadata knows of the queue.
        fs::remove_dir_all(broker.data().join("manifest")).unwrap();
        fs::remove_file(broker.data().join("checkpoint")).unwrap();
        fs::remove_dir_all(broker.data().join("queues/orders")).unwrap();
        broker.restart();
        assert!(broker.run(&["list"]).text().contains("orders"));
        assert!(broker.admin().describe_queue("orders".into()).unwrap().notices.unwrap().concat().contains("queues/orders"));
        broker.run(&["disable", "orders"]).text();
        broker.run(&["drop", "orders", "--yes"]).text();
        broker.create("orders", 1);
        broker.put("orders", 0, &["new"]);
        assert_eq!(broker.scan("orders", 0).len(), 1);
    }
}

#[test]
fn a_data_directory_older_than_the_checkpoints_is_reported() {
    let (mut cluster, consumer, backups) = (Cluster::start(1), Consumer::start(), tempfile::tempdir().unwrap());
    let broker = &mut cluster.brokers[0];
    let (data, backup) = (broker.data(), backups.path().join("data"));
    let copy = |from, to| assert!(Command::new("cp").arg("-R").args([from, to]).status().unwrap().success());
    broker.create("q", 1);
    broker.subscribe("q", "s", &consumer.address(), &[]);
    broker.put("q", 0, &["1"]);
    broker.wait_for_no_lag("q", "s");
    broker.stop();
    copy(&data, &backup);
    broker.restart();
    assert!(!broker.run(&["status", "q"]).text().contains("older"));
    broker.put("q", 0, &["2", "3"]);
    broker.wait_for_no_lag("q", "s");
    broker.stop();
    fs::remove_dir_all(&data).unwrap();
    copy(&backup, &data);
    broker.restart();
    let status = broker.run(&["status", "q"]).text().to_owned();
    assert!(status.contains("older than the checkpoint /queues/q/0/s") && status.contains("at least 2 messages"), "{status}");
    broker.put("q", 0, &["4"]);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(consumer.values(), ["1", "2", "3", "4"]);
    assert_eq!(broker.subscription("q", "s").expired(), 0);
}
