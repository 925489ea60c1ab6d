//! Which versions can be in one cluster. `tests/released` upgrades a real cluster of the last release.

use hqueue_tests::{Cluster, PATIENCE, wait};
use serde_json::json;

/// Lists a member that never answers.
fn register(cluster: &Cluster, version: &str) {
    cluster.hand.ephemeral("/brokers/other", json!({"address": "127.0.0.1:1", "version": version}).to_string());
}

#[test]
fn a_broker_does_not_join_beside_one_that_is_older_than_the_last_release() {
    let mut cluster = Cluster::start(1);
    cluster.brokers[0].stop();
    register(&cluster, "0.0.9");
    // The last release has a node with the version of each member.
    cluster.hand.create("/store/other", r#"{"version": "0.0.9"}"#);
    let before = cluster.hand.tree("/");

    cluster.brokers[0].launch();
    assert!(!cluster.brokers[0].ended(PATIENCE).success());
    assert!(cluster.brokers[0].log().contains("broker other at 127.0.0.1:1 runs 0.0.9"));
    assert_eq!(cluster.hand.tree("/"), before);

    cluster.hand.delete("/brokers/other");
    cluster.brokers[0].restart();
}

#[test]
fn what_the_last_release_would_mishandle_waits_until_it_has_left() {
    let mut cluster = Cluster::start(1);
    cluster.brokers[0].create("q", 1);
    cluster.brokers[0].run(&["add_subscriber", "q", "s", "--ordering", "key"]).text();
    cluster.brokers[0].stop();
    register(&cluster, "0.1.6");
    cluster.brokers[0].restart();
    cluster.wait_until_owned("q", 1);

    let broker = &cluster.brokers[0];
    let warnings = || broker.run(&["status", "q"]).text().to_owned();
    let advice = "upgrade broker other at 127.0.0.1:1, which runs 0.1.6";
    assert!(warnings().contains(advice), "{}", warnings());
    broker.run(&["resume", "q", "s", "--key", "k"]).text();
    broker.put("q", 0, &["v"]);

    cluster.hand.delete("/brokers/other");
    wait("the member has left", PATIENCE, || !warnings().contains(advice));
}
