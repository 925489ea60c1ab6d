//! The runbooks of `docs/recovery.md`, and commands that were interrupted.

use std::fs;

use hqueue_protocol::generated::{TErrorCode, THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::cluster::SHORT;
use hqueue_tests::gateway::{queue_spec, refusal, registration};
use hqueue_tests::hand::Registered;
use hqueue_tests::zookeeper::ZooKeeper;
use hqueue_tests::{Broker, Cluster, Consumer, PATIENCE, wait};

const CREATE: [&str; 6] = ["create", "q", "--partitions", "4", "--ttl", "1h"];

fn adopt(broker: &Broker, partitions: &str, ttl: &str) -> hqueue_tests::Done {
    broker.run(&["create", "q", "--partitions", partitions, "--ttl", ttl, "--adopt"])
}

fn values(broker: &Broker, queue: &str, partition: i16) -> Vec<String> {
    broker.scan(queue, partition).iter().map(|message| message.text().to_owned()).collect()
}

#[track_caller]
fn wait_for_warning(broker: &Broker, text: &str) {
    wait(text, PATIENCE, || broker.run(&["status"]).text().contains(text));
}

/// Queue `q` with one message in each of its four partitions.
fn fill(broker: &Broker) {
    broker.run(&CREATE).text();
    (0..4).for_each(|p| drop(broker.put("q", p, &[format!("old {p}")])));
}

fn dead_letter_everything(broker: &Broker) {
    let consumer = Consumer::answering(|_| hqueue_tests::Answer::Value(-3));
    broker.run(&["add_subscriber", "q", "bad", "--address", &consumer.address(), "--from", "earliest"]).text();
    broker.wait_for_no_lag("q", "bad");
}

fn lose_metadata(cluster: &mut Cluster) {
    for broker in &mut cluster.brokers {
        broker.stop();
    }
    cluster.hand.delete_tree("/queues");
}

#[test]
fn adopt_restores_messages_and_dead_letters_on_every_broker() {
    let mut cluster = Cluster::start(2);
    fill(&cluster.brokers[0]);
    dead_letter_everything(&cluster.brokers[0]);
    let assigned = cluster.assigned("q");
    lose_metadata(&mut cluster);
    cluster.brokers.iter_mut().for_each(Broker::restart);
    // The commands go to a broker that has no data, and that the balancer would give a share.
    cluster.add();
    let broker = &cluster.brokers[2];
    wait_for_warning(broker, "unknown queue q ");
    broker.run(&CREATE).refused(1, &["--adopt", "2 messages"]);
    adopt(broker, "3", "1h").refused(1, &["--partitions 4"]);
    assert!(cluster.hand.children("/queues").is_empty());
    adopt(broker, "4", "1h").text();
    assert_eq!(cluster.assigned("q"), assigned);
    (0..4).for_each(|p| assert_eq!(values(broker, "q", p), [format!("old {p}")]));
    assert_eq!(values(broker, "q.dlq", 0).len(), 4);
    wait("no warnings", PATIENCE, || broker.admin().cluster_status().unwrap().warnings.unwrap().is_empty());
    adopt(broker, "4", "1h").refused(1, &["exists already"]);
}

#[test]
fn a_standalone_broker_adopts_a_copied_queue_directory() {
    let (mut old, new) = (Broker::start(), Broker::start());
    fill(&old);
    old.stop();
    adopt(&new, "4", "1h").refused(1, &["no stored messages"]);
    fs::create_dir_all(new.data().join("queues")).unwrap();
    fs::rename(old.data().join("queues/q"), new.data().join("queues/q")).unwrap();
    new.run(&CREATE).refused(1, &["--adopt"]);
    std::thread::sleep(std::time::Duration::from_secs(1));
    adopt(&new, "4", "1s").refused(1, &["would expire", "--ttl 2h"]);
    new.run(&["shell", "-e", "create 'q', 4, 7200, {'adopt' => 'true'}"]).text();
    new.put("q", 3, &["new"]);
    assert_eq!(values(&new, "q", 3), ["old 3", "new"]);
}

#[test]
fn a_copy_of_a_queue_is_not_adopted_beside_it() {
    let broker = Broker::start();
    fill(&broker);
    let queues = broker.data().join("queues");
    assert!(std::process::Command::new("cp").arg("-a").args([queues.join("q"), queues.join("copy")]).status().unwrap().success());
    broker.run(&["create", "copy", "--partitions", "4", "--ttl", "1h", "--adopt"]).refused(1, &["a copy of queue q"]);
    assert_eq!(values(&broker, "q", 3), ["old 3"]);
}

#[test]
fn a_broker_that_missed_the_adoption_reports_its_messages() {
    let mut cluster = Cluster::start(2);
    fill(&cluster.brokers[0]);
    lose_metadata(&mut cluster);
    cluster.brokers[0].restart();
    adopt(&cluster.brokers[0], "4", "1h").text();
    cluster.brokers[1].restart();
    wait_for_warning(&cluster.brokers[0], "has 2 messages of queue q that are not delivered");
    lose_metadata(&mut cluster);
    cluster.brokers.iter_mut().for_each(Broker::restart);
    cluster.wait_until_complete();
    adopt(&cluster.brokers[0], "4", "1h").text();
    assert_eq!(cluster.scan_all("q", 4).len(), 4);
}

#[test]
fn a_queue_whose_znode_was_deleted_is_adopted_without_a_restart() {
    let cluster = Cluster::start(1);
    let broker = &cluster.brokers[0];
    fill(broker);
    // A running broker would recreate the children faster than they are deleted.
    broker.freeze();
    cluster.hand.delete_tree("/queues/q");
    broker.thaw();
    wait_for_warning(broker, "unknown queue q ");
    adopt(broker, "6", "1h").text();
    let consumer = Consumer::start();
    broker.run(&["add_subscriber", "q", "s", "--address", &consumer.address(), "--from", "earliest"]).text();
    wait("the adopted messages", PATIENCE, || consumer.count() == 4);
    broker.put("q", 5, &["new"]);
    wait("a new message", PATIENCE, || consumer.has("new"));
}

#[test]
fn quarantined_data_is_listed_and_can_be_adopted() {
    let mut cluster = Cluster::start(1);
    fill(&cluster.brokers[0]);
    lose_metadata(&mut cluster);
    cluster.add();
    cluster.brokers[1].run(&CREATE).text();
    cluster.brokers[0].restart();
    let broker = &cluster.brokers[1];
    wait_for_warning(broker, "quarantined");
    broker.run(&["disable", "q"]).text();
    broker.run(&["drop", "q", "--yes"]).text();
    adopt(broker, "4", "1h").text();
    assert_eq!(values(broker, "q", 2), ["old 2"]);
}

#[test]
fn a_drop_that_a_broker_missed_does_not_block_the_name() {
    let mut cluster = Cluster::start(2);
    fill(&cluster.brokers[0]);
    cluster.brokers[1].stop();
    cluster.brokers[0].run(&["disable", "q"]).text();
    cluster.brokers[0].run(&["drop", "q", "--yes"]).text();
    cluster.brokers[1].restart();
    cluster.wait_until_complete();
    cluster.brokers[0].run(&CREATE).text();
    assert!(cluster.scan_all("q", 4).is_empty());
    cluster.brokers[0].run(&["disable", "q"]).text();
    cluster.brokers[0].run(&["drop", "q", "--yes"]).text();
    adopt(&cluster.brokers[0], "4", "1h").text();
    assert_eq!(cluster.scan_all("q", 4).len(), 2, "the last copy can still be adopted");
}

#[test]
fn a_lost_assignment_is_rebuilt_from_the_last_owners() {
    let mut cluster = Cluster::start(1);
    fill(&cluster.brokers[0]);
    cluster.add();
    cluster.hand.delete("/queues/q/assignment");
    wait("the assignment", PATIENCE, || cluster.hand.get("/queues/q/assignment").is_some());
    assert_eq!(cluster.assigned("q"), [0; 4]);
}

#[test]
fn decommission_brings_partitions_back_empty_and_keeps_the_broker_out() {
    let mut cluster = Cluster::start(2);
    fill(&cluster.brokers[0]);
    let (consumer, name, partition) = (Consumer::start(), cluster.name(1), cluster.partition_of("q", 1));
    cluster.brokers[0].subscribe("q", "s", &consumer.address(), &[]);
    let before = cluster.brokers[0].put("q", partition, &["before"]);
    cluster.brokers[0].wait_for_no_lag("q", "s");
    cluster.brokers[0].run(&["decommission", &name, "--yes"]).refused(1, &["is running"]);
    cluster.brokers[1].stop();
    let broker = &cluster.brokers[0];
    wait_for_warning(broker, &format!("hqueue decommission {name}"));
    broker.run(&["decommission", "no/body", "--yes"]).refused(1, &["no broker", &name]);
    broker.run(&["decommission", &name]).refused(2, &[&format!("q (partitions {partition}-{})", partition + 1), "--yes"]);
    broker.run(&["decommission", &name, "--dry-run"]).text();
    assert!(cluster.assigned("q").contains(&1));
    // The lost broker's clock was a minute ahead.
    let ahead = hqueue_tests::Id { timestamp: before[0].timestamp + 60_000, ..before[0] };
    cluster.hand.create(&format!("/queues/q/{partition}/ahead"), hqueue_tests::hand::checkpoint(ahead));
    broker.run(&["shell", "-e", &format!("decommission {name}")]).text();
    assert!(broker.put("q", partition, &["after"])[0] > ahead);
    assert_eq!(values(broker, "q", partition), ["after"]);
    wait("delivery resumes", PATIENCE, || consumer.has("after"));
    assert_eq!(broker.subscription("q", "s").expired(), 0);
    assert!(!broker.run(&["status"]).text().contains(&name));
    broker.run(&["decommission", &name, "--yes"]).text();

    let returning = &mut cluster.brokers[1];
    returning.launch();
    assert!(!returning.ended(PATIENCE).success());
    assert!(returning.log().contains("was decommissioned"));
    cluster.hand.delete(&format!("/decommissioned/{name}"));
    returning.restart();
    wait_for_warning(returning, "has 3 messages of queue q that are not delivered");
}

#[test]
fn a_suspended_broker_that_was_decommissioned_forwards_puts_and_reports_its_messages() {
    let cluster = Cluster::with_session(2, SHORT);
    fill(&cluster.brokers[0]);
    let (name, partition) = (cluster.name(1), cluster.partition_of("q", 1));
    cluster.brokers[1].freeze();
    wait("its session expires", PATIENCE, || cluster.hand.children("/brokers").len() == 1);
    cluster.brokers[0].run(&["decommission", &name, "--yes"]).text();
    cluster.brokers[1].thaw();
    wait_for_warning(&cluster.brokers[0], "has 2 messages of queue q that are not delivered");
    cluster.brokers[1].put("q", partition, &["new"]);
    assert_eq!(values(&cluster.brokers[0], "q", partition), ["new"]);
}

#[test]
fn interrupted_commands_complete_when_repeated() {
    let cluster = Cluster::start(1);
    let (broker, consumer) = (&cluster.brokers[0], Consumer::start());
    fill(broker);
    // add_subscriber wrote one of its four checkpoints.
    cluster.hand.create("/queues/q/1/s", r#"{"timestamp":0,"sequence":0}"#);
    broker.run(&["add_subscriber", "q", "s", "--address", &consumer.address(), "--from", "earliest"]).text();
    wait("all partitions are delivered", PATIENCE, || consumer.count() == 4);
    // delete_subscriber deleted only the record.
    cluster.hand.delete("/queues/q/subscribers/s");
    broker.admin().delete_subscriber("q".into(), "s".into()).unwrap();
    assert_eq!(cluster.hand.children("/queues/q/1"), ["owner"]);
    // drop marked the queue, but not its dead letters.
    dead_letter_everything(broker);
    cluster.hand.set("/queues/q", cluster.hand.text("/queues/q").replace("enabled", "dropping"));
    wait("both are gone", PATIENCE, || cluster.hand.children("/queues").is_empty());
}

#[test]
fn a_renewal_restores_deleted_registration_nodes() {
    let cluster = Cluster::start(1);
    let (broker, consumer) = (&cluster.brokers[0], Consumer::start());
    fill(broker);
    let id = broker.gateway().subscribe("q".into(), registration("s", &consumer.address())).unwrap().registration_i_d.unwrap();
    cluster.hand.delete_tree("/queues/q/1/s");
    broker.put("q", 1, &["new"]);
    wait("the partition is delivered again", PATIENCE, || {
        broker.gateway().renew(id).unwrap();
        consumer.has("new") && cluster.hand.get("/queues/q/1/s/address").is_some()
    });
}

#[test]
fn status_shows_hand_written_topics_and_names_a_broker_that_does_not_answer() {
    let cluster = Cluster::start(2);
    let (broker, consumer) = (&cluster.brokers[0], Consumer::start());
    fill(broker);
    cluster.hand.register(Registered { topics: &["a"], ..Registered::new("q", 4, "s", &consumer.address()) });
    // All four checkpoints are reported once both brokers have seen the registration.
    let topics = || broker.status("q").subscriptions?.pop().filter(|s| s.checkpoints.iter().flatten().count() == 4)?.topics;
    wait("the topics are shown", PATIENCE, || topics() == Some(vec![b"a".to_vec()]));
    let (name, mut cluster) = (cluster.name(1), cluster);
    cluster.brokers[1].kill();
    let status = cluster.brokers[0].status("q");
    assert_eq!(status.partitions.unwrap().iter().filter(|p| p.reason.as_ref().is_some_and(|r| r.contains(&name))).count(), 2);
    assert_eq!(status.subscriptions.unwrap()[0].lag_exact, Some(false));
    assert_eq!(cluster.brokers[0].admin().cluster_status().unwrap().queues.unwrap()[0].offline, Some(2));
}

#[test]
fn status_shows_the_failed_log_of_another_broker() {
    let cluster = Cluster::start(2);
    let broker = &cluster.brokers[0];
    broker.run(&CREATE).text();
    let partition = cluster.partition_of("q", 1);
    fs::create_dir_all(cluster.brokers[1].data().join("queues/q/0000000000000001.segment")).unwrap();
    broker.run(&["put", "q", "--topic", "t", "--partition", &partition.to_string(), "x"]).refused(1, &[]);
    wait_for_warning(broker, &format!("queue q rejects puts on {}", cluster.name(1)));
    let failed = broker.status("q").partitions.unwrap().remove(partition.try_into().unwrap());
    assert!(failed.state.unwrap() == "online" && failed.reason.unwrap().contains("segment"));
    assert_eq!(broker.admin().cluster_status().unwrap().queues.unwrap()[0].offline, Some(0));
}

#[test]
fn a_newer_metadata_format_is_rejected_by_brokers_and_clients() {
    let mut cluster = Cluster::start(1);
    cluster.brokers[0].stop();
    cluster.hand.create("/format", r#"{"version": 2}"#);
    let before = cluster.hand.tree("/");
    cluster.brokers[0].launch();
    assert!(!cluster.brokers[0].ended(PATIENCE).success());
    assert!(cluster.brokers[0].log().contains("format version 2"));
    hqueue_tests::run(["list", "--connect", &format!("zk://{}", cluster.zookeeper())], b"").refused(1, &["format version 2"]);
    assert_eq!(cluster.hand.tree("/"), before);
}

/// ZOOKEEPER-4306. The long root makes few nodes enough: without the limit, these registrations would have 2.4 MB of paths.
#[test]
fn zookeeper_restarts_after_a_full_session_is_closed() {
    let mut server = ZooKeeper::start();
    let root = format!("{}/{}", server.host(), "r".repeat(900));
    let mut cluster = Cluster::by(root.clone(), vec![root.clone()], "10s");
    let (broker, queue, consumer) = (&mut cluster.brokers[0], "q".repeat(120), Consumer::start());
    assert_eq!(refusal(broker.admin().create_queue(queue_spec(&queue, 2000, 60))).code, TErrorCode::TOO_LARGE);
    broker.create(&queue, 256);
    let subscribe =
        |n: u8| broker.gateway().subscribe(queue.clone().into(), registration(&format!("{n:0120}"), &consumer.address()));
    let first = subscribe(0).unwrap();
    (1..4).for_each(|n| assert_eq!(refusal(subscribe(n)).code, TErrorCode::TOO_LARGE));
    assert_eq!(cluster.hand.children(&format!("/queues/{queue}/subscribers")).len(), 1);
    broker.gateway().unsubscribe(first.registration_i_d.unwrap()).unwrap();
    subscribe(1).unwrap();
    // The SDK's own session has the same limit.
    broker.create("wide", 600);
    hqueue_tests::run(["subscribe", "wide", "--name", "s", "--connect", &format!("zk://{root}")], b"").refused(1, &["ephemeral"]);
    broker.stop();
    server.kill();
    server.restart();
    assert_eq!(cluster.session().children("/queues").len(), 2);
}
