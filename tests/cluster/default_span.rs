//! New subscribers get the largest `--max-span`, and stored ones keep theirs.

use hqueue_protocol::generated::THQueueServiceSyncClient;
use hqueue_tests::gateway::registration;
use hqueue_tests::{Cluster, Consumer, Follower};

#[test]
fn only_new_subscribers_get_the_new_default() {
    let (cluster, consumer) = (Cluster::start(1), Consumer::start());
    let broker = &cluster.brokers[0];
    broker.create("q", 1);
    broker.put("q", 0, &["m"]);
    let span = |name: &str| broker.subscription("q", name).0.options.unwrap()["max-span"].clone();

    broker.run(&["add_subscriber", "q", "added"]).text();
    broker.run(&["poll", "q", "--name", "polled", "--from", "earliest"]).text();
    broker.gateway().subscribe("q".into(), registration("registered", &consumer.address())).unwrap();
    let url = format!("zk://{}", cluster.zookeeper());
    let follower = Follower::start(["subscribe", "q", "--name", "zk", "--from", "earliest", "--connect", &url]);
    assert!(follower.line().ends_with("\tm"));
    assert_eq!(["added", "polled", "registered", "zk"].map(span), ["1000000"; 4]);

    for (name, record) in [("spelled", r#"{"options": {"max-span": 2000}}"#), ("silent", "{}")] {
        cluster.hand.create(&format!("/queues/q/subscribers/{name}"), record);
        broker.run(&["set_subscriber", "q", name, "--ordering", "none"]).text();
        assert_eq!(span(name), "2000");
    }
}
