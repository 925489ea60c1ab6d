//! `alter` on a standalone broker.

use std::time::Duration;

use hqueue::{HQueue, Position, QueueChanges, Scan};
use hqueue_tests::alter::{expire_and_extend, grow_under_load, stored};
use hqueue_tests::gateway::put_for_ids;
use hqueue_tests::letters::{QUICK, letters};
use hqueue_tests::message::to_put;
use hqueue_tests::{Answer, Broker, Consumer, Follower, PATIENCE, wait};

#[test]
fn partitions_are_added_under_load_and_survive_a_kill() {
    let mut broker = Broker::start();
    grow_under_load(std::slice::from_ref(&broker));
    let before = stored(&broker, 8);
    broker.kill();
    broker.restart();
    assert_eq!(stored(&broker, 8), before);
}

#[test]
fn a_longer_ttl_revives_neither_messages_nor_dead_letters() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    let consumer = Consumer::answering(|_| Answer::Value(-3));
    broker.subscribe("q", "s", &consumer.address(), &QUICK);
    broker.put("q", 0, &["old"]);
    wait("a dead letter", PATIENCE, || letters(&broker, "q", "s").len() == 1);
    broker.run(&["pause", "q", "s"]).text();
    expire_and_extend(&broker);
    broker.kill();
    broker.restart();
    broker.put("q", 0, &["new"]);
    broker.stop();
    // Without this file the index is rebuilt.
    std::fs::remove_file(broker.data().join("checkpoint")).unwrap();
    broker.restart();
    assert_eq!(stored(&broker, 0), ["new"]);
    assert!(letters(&broker, "q", "s").is_empty());
    assert_eq!(broker.run(&["describe", "q.dlq", "--format", "json"]).json()["ttl_seconds"], 86_400);
    broker.run(&["alter", "q.dlq", "--ttl", "2d"]).refused(1, &["dead letters"]);
}

#[test]
fn it_names_the_consequences_and_changes_nothing_unconfirmed() {
    let broker = Broker::start();
    broker.create("q", 2);
    broker.put("q", 1, &["a", "b", "c"]);
    let describe = || broker.run(&["describe", "q", "--format", "json"]).json();
    let before = describe();
    wait("they are older than the new TTL", PATIENCE, || {
        broker.run(&["alter", "q", "--ttl", "1s", "--dry-run"]).text().contains("expire immediately: about 3.")
    });
    for (flags, code, words) in [
        ("--ttl 1s", 2, "about 3; pass --yes"),
        ("--partitions 3", 2, "Keys remap from 2 to 3"),
        ("--max-bytes 10", 2, "already over the limit"),
        ("--ttl 9d --partitions 1", 1, "can only grow"),
        ("--when-full drop_oldest", 1, "require a size limit"),
        ("--max-bytes 1GB --keep-unread", 1, "drop_oldest"),
        ("--yes", 2, "nothing to change"),
    ] {
        broker.run(&["alter", "q"].into_iter().chain(flags.split(' ')).collect::<Vec<_>>()).refused(code, &[words]);
    }
    assert_eq!((describe(), stored(&broker, 1).len()), (before, 3));
    broker.run(&["shell", "-e", "alter 'q', {TTL => '7d', 'partitions' => 3, 'dedup-window' => '5m'}"]).text();
    assert_eq!(describe()["ttl_seconds"], 604_800);
    assert_eq!(describe()["dedup_window_ms"], 300_000);
}

#[test]
fn the_size_limit_and_its_policy_change_live() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s"]).text();
    let alter = |flags: &[&str]| _ = broker.run(&[&["alter", "q", "--yes"], flags].concat()).text();
    let put = || put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("t", "x".repeat(1000))]).is_ok();
    assert!((0..20).all(|_| put()));
    alter(&["--max-bytes", "10kB"]);
    assert!(!put());
    alter(&["--when-full", "drop_oldest", "--keep-unread"]);
    assert_eq!((put(), stored(&broker, 0).len()), (false, 20));
    broker.run(&["poll", "q", "--name", "s"]).text();
    wait("consumed messages make room", PATIENCE, put);
    alter(&["--keep-unread=false"]);
    assert!((0..20).all(|_| put()));
    assert_eq!(stored(&broker, 0).len(), 9);
    alter(&["--max-bytes", "none"]);
    assert!((0..20).all(|_| put()));
    assert_eq!(stored(&broker, 0).len(), 29);
}

#[test]
fn a_registered_subscriber_and_a_waiting_poll_read_added_partitions() {
    let broker = Broker::start();
    broker.create("q", 1);
    let subscriber = Follower::start(broker.words(&["subscribe", "q", "--name", "pushed", "--format", "json"]));
    let poll = Follower::start(broker.words(&["poll", "q", "--name", "pulled", "--wait", "1m", "--format", "json"]));
    wait("both have started", PATIENCE, || broker.status("q").subscriptions.unwrap().len() == 2);
    broker.run(&["alter", "q", "--partitions", "2", "--yes"]).text();
    broker.put("q", 1, &["first"]);
    assert_eq!(subscriber.json()["value"], "first");
    assert_eq!(poll.json()["value"], "first");
}

#[tokio::test(flavor = "multi_thread")]
async fn sdk_handles_from_before_see_added_partitions() {
    let broker = Broker::start();
    broker.create("q", 1);
    let hqueue = HQueue::connect(&broker.url()).await.unwrap();
    let queue = hqueue.queue("q").unwrap();
    assert_eq!(queue.partitions().await.unwrap(), 1);
    let nameless = queue.pull_consumer(None).unwrap();
    nameless.seek(Position::Latest, &[]).await.unwrap();
    let mut changes = QueueChanges::default();
    changes.partitions = Some(3);
    hqueue.admin().alter_queue("q", &changes).await.unwrap();
    broker.put("q", 2, &["first"]);
    assert_eq!(nameless.poll_all(10, Duration::ZERO).await.unwrap().messages().count(), 1);
    assert_eq!(queue.queue_scanner(Scan::all()).await.unwrap().next().await.unwrap().unwrap().value, "first");
}
