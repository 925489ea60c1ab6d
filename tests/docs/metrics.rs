//! Generates the tables of `docs/metrics.md` from what brokers export. That of the outbox needs PostgreSQL, so
//! `tests/postgres/outbox/blocked.rs` generates it.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_tests::generated::check_metrics;
use hqueue_tests::security::Security;
use hqueue_tests::stream::Stream;
use hqueue_tests::{Answer, Broker, Cluster, Consumer, Family, PATIENCE, wait};

use crate::document::Document;

/// The tables that take metrics by the start of their names.
const PREFIXES: &[(&str, &[&str])] = &[
    ("delayed", &["delayed_"]),
    ("tasks", &["task_", "worker_"]),
    ("brokers", &["held_back", "partitions_", "problem", "series_", "session_", "store_"]),
    ("clients", &["connections", "foreign_", "http_", "limit_", "protocol_", "received_", "requests", "sent_", "tls_"]),
];

#[test]
fn the_generated_metrics_are_current() {
    let standalone = exported(&Broker::start());
    let mut tables: BTreeMap<&str, Vec<&Family>> = BTreeMap::new();
    for family in &standalone {
        tables.entry(table_of(family)).or_default().push(family);
    }
    let page = Document::read("docs/metrics.md").text;
    // Three more tables hold the metrics of security, clusters and outboxes.
    assert_eq!(page.matches("<!-- generated: ").count(), tables.len() + 3, "a table has no metrics, or is missing");
    for (name, families) in tables {
        check_metrics(name, families);
    }
    let check_additions = |name: &str, broker: &Broker| {
        let families = exported(broker);
        assert_eq!(standalone.difference(&families).next(), None, "missing or different with {name}");
        check_metrics(name, families.difference(&standalone));
    };
    check_additions("security", &Security::init().broker(&["--allow-plaintext"]));
    check_additions("cluster", &Cluster::start(1).brokers[0]);
}

fn table_of(family: &Family) -> &'static str {
    let name = family.name.trim_start_matches("hqueue_");
    match PREFIXES.iter().find(|(_, prefixes)| prefixes.iter().any(|prefix| name.starts_with(prefix))) {
        Some((table, _)) => table,
        None if family.labels.contains("subscriber") => "subscriptions",
        None if family.labels.contains("queue") => "brokers",
        None => "store",
    }
}

/// Gives the broker some work first, because a family shows its labels only once it has a sample.
fn exported(broker: &Broker) -> BTreeSet<Family> {
    broker.create("q", 1);
    let consumer = Consumer::start();
    broker.subscribe("q", "s", &consumer.address(), &[]);
    broker.put("q", 0, &["hello"]);
    wait("it is pushed", PATIENCE, || consumer.count() == 1);
    consumer.answer_with(|_| Answer::Value(-3));
    broker.put("q", 0, &["a dead letter"]);
    broker.wait_for_no_lag("q", "s");
    broker.run(&["put", "q", "--topic", "t", "--delay", "1h", "later"]).text();
    broker.create("outages", 1);
    broker.run(&["add_subscriber", "q", "absent", "--from", "earliest", "--notify", "outages"]).text();
    let _worker = Stream::worker(broker, "tasks", 1, &["mail"]);
    let is_task_counter = |key: &String| key.starts_with("hqueue_task_finished_jobs_total") && key.contains("topic=");
    wait("the task has a series", PATIENCE, || broker.metrics().samples.keys().any(is_task_counter));
    broker.metrics().families()
}
