//! Attached consumers in a cluster.

use std::collections::BTreeSet;

use hqueue_tests::cluster::{SHORT, fresh_root, shared_zookeeper};
use hqueue_tests::zookeeper::{Proxy, Way};
use hqueue_tests::{Cluster, Follower, PATIENCE, wait};

fn attach(url: &str) -> Follower {
    Follower::start(["subscribe", "q", "--name", "s", "--from", "earliest", "--attach", "--format", "json", "--connect", url])
}

fn nodes(cluster: &Cluster, partition: i16) -> Vec<String> {
    cluster.hand.children(&format!("/queues/q/{partition}/s"))
}

#[test]
fn members_attach_to_every_owner_and_share_its_partitions() {
    let cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 4);
    let first = attach(&cluster.brokers[0].url());
    wait("it is registered", PATIENCE, || (0..4).all(|p| nodes(&cluster, p) == ["address", "topics"]));
    for partition in 0..4 {
        let path = format!("/queues/q/{partition}/s/address");
        assert!(cluster.hand.json(&path)["attached"].is_string());
        assert_eq!(cluster.hand.get(&path).unwrap().owner_session, cluster.owner_session("q", partition));
    }
    cluster.hand.delete("/queues/q/0/s/address");
    wait("a deleted node is restored", PATIENCE, || nodes(&cluster, 0) == ["address", "topics"]);

    let second = attach(&format!("zk://{}", cluster.zookeeper()));
    wait("both are registered", PATIENCE, || (0..4).all(|p| nodes(&cluster, p).len() == 4));
    wait("both are endpoints", PATIENCE, || cluster.brokers[0].subscription("q", "s").endpoints().len() == 2);
    (0..4).for_each(|partition| drop(cluster.brokers[0].put("q", partition, &["v"])));
    cluster.brokers[0].wait_for_no_lag("q", "s");
    let lines: Vec<Vec<String>> = [first, second].into_iter().map(|member| member.terminate().1).collect();
    assert_eq!((lines.concat().len(), lines.concat().into_iter().collect::<BTreeSet<_>>().len()), (4, 4));
    wait("the nodes are gone", PATIENCE, || (0..4).all(|p| nodes(&cluster, p).is_empty()));
}

#[test]
fn a_broker_without_a_session_is_left_and_attached_to_again() {
    let server = shared_zookeeper();
    let (way, root) = (Proxy::to(server.address()), fresh_root());
    let ways = vec![format!("{}{root}", way.host()), format!("{}{root}", server.host())];
    let cluster = Cluster::by(format!("{}{root}", server.host()), ways, SHORT);
    cluster.brokers[1].create("q", 2);
    let (cut_off, healthy) = (cluster.partition_of("q", 0), cluster.partition_of("q", 1));
    let consumer = attach(&cluster.brokers[0].url());
    cluster.brokers[0].put("q", cut_off, &["before"]);
    assert_eq!(consumer.json()["value"], "before");
    wait("it is stored", PATIENCE, || {
        cluster.hand.checkpoint("q", cut_off, "s") == cluster.brokers[0].scan("q", cut_off).pop().map(|m| m.id)
    });
    way.set(Way::Held);
    wait("the session ends", PATIENCE, || cluster.owner_session("q", cut_off).is_none());
    wait("the consumer is detached", PATIENCE, || cluster.brokers[0].log().contains("consumer detached"));
    cluster.brokers[1].put("q", healthy, &["during"]);
    assert_eq!(consumer.json()["value"], "during");
    way.set(Way::Open);
    cluster.wait_until_owned("q", 2);
    cluster.brokers[0].put("q", cut_off, &["after"]);
    assert_eq!(consumer.json()["value"], "after");
}
