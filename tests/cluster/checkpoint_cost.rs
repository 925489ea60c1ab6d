//! A busy broker does not read its checkpoints back, and still notices when someone else writes one.

use std::collections::HashSet;

use hqueue_tests::hand::checkpoint;
use hqueue_tests::zookeeper::ZooKeeper;
use hqueue_tests::{Cluster, Consumer, Id, PATIENCE, wait, wait_for};

const PARTITIONS: i16 = 100;

/// How many requests the server has received.
fn requests(server: &ZooKeeper) -> i32 {
    let answer = wait_for("the server answers", PATIENCE, || server.ask("srvr"));
    answer.lines().find_map(|line| line.strip_prefix("Received: ")).unwrap().parse().unwrap()
}

#[test]
fn many_checkpoints_cost_one_request_each_and_can_be_edited() {
    let server = ZooKeeper::start();
    let cluster = Cluster::on(&server.host(), 1, "10s");
    let (broker, hand, consumer) = (&cluster.brokers[0], &cluster.hand, Consumer::start());
    broker.create("q", PARTITIONS.into());
    broker.subscribe("q", "s", &consumer.address(), &[]);
    let versions = || (0..PARTITIONS).map(|p| hand.get(&format!("/queues/q/{p}/s")).unwrap().version).sum::<i32>();
    let pause = || _ = broker.run(&["pause", "q", "s"]).text();
    pause();
    // On a loaded machine, a round may be too slow to count as busy.
    wait("a round of writes is not read back", 4 * PATIENCE, || {
        (0..PARTITIONS).for_each(|partition| drop(broker.put("q", partition, &["v"])));
        let (writes_before, requests_before) = (versions(), requests(&server));
        broker.run(&["resume", "q", "s"]).text();
        broker.wait_for_no_lag("q", "s");
        // This stores the checkpoints.
        pause();
        let (requests, writes) = (requests(&server) - requests_before, versions() - writes_before);
        println!("{requests} requests for {writes} writes");
        requests < writes * 7 / 4
    });

    consumer.forget();
    let start = checkpoint(Id { timestamp: 0, sequence: 0 });
    (0..PARTITIONS).for_each(|partition| hand.set(&format!("/queues/q/{partition}/s"), &start));
    broker.run(&["resume", "q", "s"]).text();
    let replayed = || consumer.accepted().iter().map(|message| message.partition).collect::<HashSet<_>>();
    wait("every partition is replayed", 2 * PATIENCE, || replayed().len() == PARTITIONS as usize);
}
