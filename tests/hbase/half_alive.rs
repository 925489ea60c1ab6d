//! Gateways, tables and networks that hang instead of failing.

use std::time::Duration;

use hqueue_tests::cluster::SESSION;
use hqueue_tests::hbase::HBase;
use hqueue_tests::{Broker, Cluster, PATIENCE, http_get, wait};

use crate::story::Story;
use crate::support::{block_on, options, queue};
use crate::valve::{Valve, names};

fn readiness(broker: &Broker) -> (u16, String) {
    http_get(broker.http_port(), "/readyz")
}

#[test]
fn a_broker_that_is_cut_from_hbase_says_so_and_hands_over() {
    let (valve, mut cluster) = (Valve::new(), Cluster::in_hbase(2, SESSION, HBase::shared().gateway()));
    let namespace = cluster.hand.json("/store")["namespace"].as_str().unwrap().to_owned();
    cluster.brokers[0].stop();
    let flags = ["--store", "hbase", "--hbase", &valve.address, "--hbase-namespace", &namespace];
    cluster.brokers[0].set_flags(flags.map(str::to_owned).into());
    cluster.brokers[0].restart();
    let story = Story::begin(cluster, 2);
    story.go_on();
    let (cluster, name) = (&story.cluster, story.cluster.name(0));
    let partition = story.had_by(0)[0].to_string();

    valve.hold(|_| true);
    wait("it is unready", PATIENCE, || matches!(readiness(&cluster.brokers[0]), (503, why) if why.contains("HBase")));
    wait("the other has its partition", PATIENCE * 2, || story.had_by(1).len() == 2);
    story.go_on();
    let status = cluster.brokers[1].run(&["status"]).to_string();
    assert!(status.contains(&format!("{name} cannot reach the message store")), "{status}");
    cluster.brokers[1].run(&["move", "q", &partition, &name]).refused(1, &["cannot reach the message store"]);

    valve.open();
    wait("it is ready", PATIENCE, || readiness(&cluster.brokers[0]).0 == 200);
    cluster.wait_until_even("q", 2, &[0, 1]);
    story.go_on();
    story.end("cut from HBase");
}

/// The gateway still answers questions about itself. No timeout of a call ends within the test, so only a probe can find out.
#[test]
fn calls_leave_a_gateway_that_hangs() {
    let (valve, mut options) = (Valve::new(), options());
    options.gateway.addresses.push(valve.address.clone());
    options.gateway.call_timeout = Duration::from_secs(3600);
    block_on(async {
        let (_store, queue) = queue(options, 1).await;
        valve.hold(|call| !names(call, "getThriftServerType") && !names(call, "getClusterId"));
        let mut ids = Vec::new();
        for n in 0..50 {
            ids.extend(queue.put(0, &[&n.to_string()]).await);
        }
        wait("a call hangs", PATIENCE, || valve.held() > 0);
        valve.open();
        assert_eq!(queue.all(0).await.ids(), ids);
    });
}

/// The puts that hang fill the owner's connections to HBase, and are ahead of the others on their way to the owner.
#[test]
fn a_table_that_hangs_holds_up_no_other_queue() {
    let valve = Valve::new();
    let cluster = Cluster::in_hbase(2, SESSION, &valve.address);
    for (queue, partitions) in [("sick", 16), ("q", 2)] {
        cluster.brokers[0].create(queue, partitions.into());
        cluster.wait_until_even(queue, partitions, &[0, 1]);
    }
    let sick: Vec<i16> = (0..16).filter(|p| cluster.owner("sick", *p) == Some(0)).collect();
    let (healthy, entry) = (cluster.partition_of("q", 0), &cluster.brokers[1]);
    valve.hold(|call| names(call, "putMultiple") && names(call, ":sick"));
    std::thread::scope(|scope| {
        let mut puts = Vec::new();
        for partition in sick {
            puts.push(scope.spawn(move || entry.put("sick", partition, &["late"])));
            wait("the put hangs", PATIENCE, || valve.held() >= puts.len());
        }
        cluster.brokers.iter().for_each(|broker| drop(broker.put("q", healthy, &["prompt"])));
        assert!(!puts.iter().any(std::thread::ScopedJoinHandle::is_finished));
        valve.open();
    });
}

#[test]
fn scrapes_repeat_no_scans_and_answer_without_hbase() {
    let valve = Valve::new();
    let mut broker =
        Broker::with_flags(&["--store", "hbase", "--hbase", &valve.address, "--hbase-namespace", &options().namespace]);
    broker.create("q", 2);
    for (name, topics) in [("all", &[][..]), ("more", &[]), ("filtered", &["--topic", "t"])] {
        broker.run(&[&["add_subscriber", "q", name], topics].concat()).text();
    }
    (0..2).for_each(|partition| drop(broker.put("q", partition, &["a", "b", "c"])));
    // Empties the cache of recent messages.
    broker.stop();
    broker.restart();
    let scrape = |broker: &Broker| http_get(broker.http_port(), "/metrics").1;
    let lagging =
        |text: &str| text.lines().filter(|line| line.starts_with("hqueue_lag_messages{") && line.ends_with(" 6")).count();
    wait("a scrape needs no scan", PATIENCE, || {
        let before = valve.scans();
        lagging(&scrape(&broker)) == 3 && valve.scans() == before
    });
    let mut before = broker.metrics();
    before.samples.retain(|name, _| name.starts_with("hqueue_store_reachable"));

    broker.stop();
    broker.restart();
    wait("the queue is open", PATIENCE, || readiness(&broker).0 == 200);
    valve.hold(|_| true);
    let text = scrape(&broker);
    assert!(text.contains("hqueue_delivered_messages_total{"), "{text}");
    wait("the outage shows", PATIENCE, || scrape(&broker).contains("\nhqueue_store_reachable 0"));
    let mut during = broker.metrics();
    during.samples.retain(|name, _| name.starts_with("hqueue_store_reachable"));
    hqueue_tests::alerts::assert_alerts(&before, &during, &["StoreUnreachable"]);
    valve.open();
    wait("the lag is back", PATIENCE, || lagging(&scrape(&broker)) == 3);
}
