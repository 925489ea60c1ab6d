//! Rows that cannot be stored now, or ever.

use hqueue_tests::generated::check_metrics;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::security::{Security, reload};
use hqueue_tests::{Broker, PATIENCE, run, wait};

use super::guide::block;
use super::rig::{database, member, numbers, put_numbers, relay, values, wait_for_status, wait_until_relayed};

#[test]
fn a_missing_disabled_or_full_queue_holds_up_only_its_own_rows() {
    let server = database();
    let broker = relay(&server);
    ["disabled", "full", "healthy"].iter().for_each(|queue| broker.create(queue, 2));
    broker.run(&["disable", "disabled"]).text();
    broker.run(&["alter", "full", "--max-bytes", "100KB", "--yes"]).text();
    let queues = ["missing", "disabled", "full", "healthy"];
    queues.iter().for_each(|queue| put_numbers(&server, queue, 3000));
    wait("the healthy queue has its rows", PATIENCE, || values(&broker, "healthy") == numbers(3000));
    for queue in &queues[..3] {
        let labels = format!("queue=\"{queue}\",cause=\"{queue}\"");
        wait(&labels, PATIENCE, || broker.metrics().samples.keys().any(|series| series.contains(&labels)));
    }
    wait_for_status(&broker, "3000 waiting rows for queue missing");
    assert!(broker.run(&["status", "disabled"]).text().contains("3000 waiting rows"));
    let oldest = &broker.run(&["status", "--format", "json"]).json()["outbox"][0];
    assert!(
        oldest["queue"] == "missing" && oldest["waiting"] == 3000 && oldest["oldest_seconds"].as_f64() > Some(0.0),
        "{oldest}"
    );
    // Every metric of the outbox has a sample now.
    check_metrics("outbox", broker.metrics().families().iter().filter(|family| family.name.starts_with("hqueue_outbox")));

    broker.create("missing", 2);
    broker.run(&["enable", "disabled"]).text();
    broker.run(&["alter", "full", "--max-bytes", "10MB"]).text();
    wait_until_relayed(&server);
    queues.iter().for_each(|queue| assert_eq!(values(&broker, queue), numbers(3000), "{queue}"));
    wait("the warnings end", PATIENCE, || !broker.run(&["status"]).text().contains("the outbox in"));
}

#[test]
fn a_queue_is_found_among_more_unknown_names_than_are_tracked() {
    let server = database();
    let broker = relay(&server);
    server.sql("SELECT count(hqueue_outbox.put('unknown-' || n, 't', 'v')) FROM generate_series(1, 1100) n");
    wait_for_status(&broker, "unknown-");
    put_numbers(&server, "late", 2);
    broker.create("healthy", 1);
    put_numbers(&server, "healthy", 1);
    wait("the healthy queue has its row", PATIENCE, || values(&broker, "healthy") == numbers(1));
    broker.create("late", 1);
    wait("the late queue has its rows", PATIENCE, || values(&broker, "late") == numbers(2));
}

#[test]
fn rows_that_an_administrator_updates_or_restores_are_relayed() {
    let server = database();
    let broker = relay(&server);
    broker.create("orders", 1);
    broker.run(&["create", "full", "--partitions", "1", "--max-bytes", "100KB"]).text();
    broker.put("full", 0, &["v".repeat(99_950)]);
    server.sql("SELECT hqueue_outbox.put(queue, 't', n::text) FROM unnest('{ordres, full, odrers}'::text[]) WITH ORDINALITY u (queue, n)");
    wait_for_status(&broker, "queue full is full");
    server.sql(
        "UPDATE hqueue_outbox.messages SET queue = CASE id WHEN 3 THEN 'still-wrong' ELSE 'orders' END;
        INSERT INTO hqueue_outbox.messages (id, queue, topic, value) OVERRIDING SYSTEM VALUE VALUES (0, 'orders', 't', '0')",
    );
    wait_for_status(&broker, "1 waiting row for queue still-wrong");
    server.wait_until("SELECT queue FROM hqueue_outbox.messages UNION ALL SELECT queue FROM hqueue_outbox.claims", "still-wrong");
    let mut relayed = values(&broker, "orders");
    relayed.sort();
    assert_eq!(relayed, ["0", "1", "2"]);
    assert_eq!(values(&broker, "full").len(), 1);
}

#[test]
fn failed_rows_are_listed_and_retried() {
    let server = database();
    let mut broker = Broker::with_flags(&["--outbox", &server.url(), "--max-message-bytes", "200000"]);
    broker.run(&["create", "q", "--partitions", "1", "--ttl", "1h", "--max-bytes", "100KB"]).text();
    server.sql("SELECT hqueue_outbox.put('q', 't', repeat('v', n)) FROM unnest(ARRAY[1, 200001, 150000, 2]) n");
    wait_for_status(&broker, "2 failed rows for queue q");
    wait_until_relayed(&server);
    broker.run(&["alter", "q", "--max-bytes", "10MB"]).text();
    broker.stop();
    assert!(server.sql(block("retry(id)")).contains("--max-message-bytes is 200000"));
    broker.set_flags(vec!["--outbox".to_owned(), server.url()]);
    broker.restart();
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "q").iter().map(String::len).collect::<Vec<_>>(), [1, 2, 200_001, 150_000]);
}

#[test]
fn a_row_that_another_owner_rejects_fails_alone() {
    let (server, store) = (database(), Postgres::shared_url());
    let owner = member(&store, &["--max-message-bytes", "10"]);
    owner.create("q", 1);
    owner.run(&["balancer", "off"]).text();
    let _relay = member(&store, &["--outbox", &server.url()]);
    server.sql("SELECT hqueue_outbox.put('q', 't', v) FROM unnest('{1, 2, 3, longer than ten, 4, 5}'::text[]) v");
    wait_for_status(&owner, "1 failed row for queue q");
    wait_until_relayed(&server);
    assert_eq!(values(&owner, "q"), numbers(5));
}

#[test]
fn a_row_that_exceeds_its_owners_share_of_the_limit_fails_alone() {
    let (server, store) = (database(), Postgres::shared_url());
    let (owner, _relay) = (member(&store, &[]), member(&store, &["--outbox", &server.url()]));
    owner.run(&["create", "q", "--partitions", "2", "--max-bytes", "100KB"]).text();
    for partition in ["0", "1"] {
        let put = || owner.run(&["put", "q", "--topic", "t", "--partition", partition, &"v".repeat(75_000)]);
        wait("its owner has half of the limit", PATIENCE, || put().to_string().contains("never fits"));
    }
    owner.run(&["truncate_queue", "q", "--yes"]).text();
    server.sql("SELECT hqueue_outbox.put('q', 't', repeat('v', n), 'k') FROM unnest(ARRAY[75000, 1]) n");
    wait_for_status(&owner, "1 failed row for queue q");
    wait_until_relayed(&server);
}

#[test]
fn the_grants_of_the_principal_limit_the_queues() {
    let (server, security) = (database(), Security::init());
    security.add("shop", &["produce:orders"]);
    security.add("watcher", &["monitor:orders"]);
    run(["standalone", "--check", "--security", &security.path(""), "--outbox", &server.url()], b"")
        .refused(2, &["--outbox-principal"]);
    let broker = security.broker(&["--outbox", &server.url(), "--outbox-principal", "shop"]);
    for queue in ["payroll", "orders"] {
        security.client(&broker, "admin").create(queue, 1);
        put_numbers(&server, queue, 1);
    }
    let status = |principal| security.run(&broker, principal, &["status", "--format", "json"]).text().to_owned();
    wait("the status names the grant", PATIENCE, || status("admin").contains("produce:payroll"));
    server.wait_until("SELECT queue FROM hqueue_outbox.messages", "payroll");
    assert!(!status("watcher").contains("payroll"));

    server.stop();
    for check in [&["status", "--check"][..], &["status", "orders", "--check"]] {
        wait("the check fails", PATIENCE, || security.run(&broker, "watcher", check).err.contains("cannot relay the outbox"));
    }
}

#[test]
fn the_status_sums_up_many_missing_queues() {
    let server = database();
    server.sql("SELECT count(hqueue_outbox.put('q' || n, 't', 'v')) FROM generate_series(1, 100) n");
    let broker = relay(&server);
    wait_for_status(&broker, "waiting rows for other queues too, at least 80");
    assert_eq!(broker.run(&["status"]).text().matches("waiting row").count(), 21);
}

#[test]
fn an_unknown_principal_is_reported_before_any_row_waits() {
    let server = database();
    let security = Security::init();
    let flags = ["--outbox", &server.url(), "--outbox-principal", "shop"];
    run([&["standalone", "--check", "--security", &security.path("")], &flags[..]].concat(), b"")
        .refused(1, &["no principal \"shop\""]);
    let broker = security.broker(&flags);
    let warns = || security.run(&broker, "admin", &["status"]).text().contains("of --outbox-principal does not exist");
    wait("the status names the flag", PATIENCE, warns);
    security.add("shop", &["produce:q"]);
    reload(&broker);
    security.client(&broker, "admin").create("q", 1);
    put_numbers(&server, "q", 1);
    wait_until_relayed(&server);
    wait("the warning ends", PATIENCE, || !warns());
}
