//! Importing into HBase, and browsing it over HTTP.

use hqueue_tests::Broker;
use hqueue_tests::hbase::HBase;
use hqueue_tests::http::{Http, scan_by_id};
use serde_json::json;

use crate::support::options;

#[test]
fn messages_imported_from_the_log_are_browsed_in_both_orders() {
    let mut hbase = Broker::with_flags(&[
        "--store",
        "hbase",
        "--hbase",
        HBase::shared().gateway(),
        "--hbase-namespace",
        &options().namespace,
    ]);
    let log = Broker::start();
    log.create("q", 3);
    hbase.create("q", 3);
    for partition in 0..2 {
        log.put("q", partition, &["a", "b", "c", "d"]);
    }
    let export = log.run(&["scan", "q", "--format", "json"]);
    for _ in 0..10 {
        hbase.run_with(&["import", "q", "-"], export.text().as_bytes()).text();
    }
    // Empties the tail cache.
    hbase.stop();
    hbase.restart();
    let (http, all) = (Http::new(&hbase), scan_by_id(&hbase, "q"));
    assert_eq!(all.len(), 80);
    assert_eq!(http.browse("q", "limit=7"), all);
    assert!(http.browse("q", "limit=7&order=newest").iter().rev().eq(&all));
    http.post("queues/q/subscribers", json!({"name": "s", "from": "latest"}));
    assert_eq!(http.get("queues/q/subscribers/s/seek?position=earliest"), json!({"replayed": 80, "skipped": 0, "exact": true}));
}
