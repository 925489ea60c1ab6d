//! What an operator sees when something is wrong with the database.

use hqueue_protocol::generated::{TErrorCode, THQueueServiceSyncClient};
use hqueue_tests::alter::stored;
use hqueue_tests::cluster::{SESSION, SHORT};
use hqueue_tests::message::to_put;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, http_get, refusal, wait};

use crate::cluster::{start, table, wait_for_warning, wait_until_even, warnings};

fn put(broker: &Broker, queue: &str, value: &str) -> thrift::Result<()> {
    broker.gateway().put_message(queue.into(), to_put("t", value))
}

#[test]
fn a_missing_table_is_offline_and_a_full_disk_has_no_space() {
    let server = Postgres::start();
    let [mut broker] = start([&server.url()], SESSION);
    broker.create("q", 1);
    broker.put("q", 0, &["before"]);
    let table = table(&broker, "q");

    server.sql("CREATE FUNCTION is_full() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END'");
    server.sql(&format!("CREATE TRIGGER is_full BEFORE INSERT ON hqueue.{table} FOR EACH ROW EXECUTE FUNCTION is_full()"));
    assert_eq!(refusal(put(&broker, "q", "full")).code, TErrorCode::NO_SPACE);
    wait_for_warning(&broker, "disk of PostgreSQL was full");
    server.wait_until("SELECT least(pg_relation_size('hqueue.nodes'), pg_relation_size('hqueue.ballast')) >= 1000000", "t");
    server.sql("DROP FUNCTION is_full CASCADE");

    server.sql(&format!("ALTER TABLE hqueue.{table} RENAME TO elsewhere"));
    assert_eq!(refusal(put(&broker, "q", "missing")).code, TErrorCode::OFFLINE);
    wait_for_warning(&broker, "is missing");
    broker.stop();
    broker.restart();
    wait_for_warning(&broker, "is missing");
    assert_ne!(broker.run(&["scan", "q"]).code, Some(0));
    server.sql(&format!("ALTER TABLE hqueue.elsewhere RENAME TO {table}"));
    wait_until_even(std::slice::from_ref(&broker), "q");
    broker.put("q", 0, &["after"]);
    assert_eq!(stored(&broker, 0), ["before", "after"]);
}

#[test]
fn a_failover_to_an_asynchronous_standby_is_warned_of_and_its_loss_reported() {
    let primary = Postgres::start_with(&["fsync = off"]);
    let standby = primary.standby();
    let brokers = start([&Postgres::url_of(&[primary.port(), standby.port()])], SHORT);
    let broker = &brokers[0];
    wait_for_warning(broker, "fsync = off");
    wait_for_warning(broker, "asynchronous standby");
    broker.create("q", 1);
    broker.put("q", 0, &["replicated"]);
    standby.wait_until(&format!("SELECT pg_last_wal_replay_lsn() >= '{}'", primary.sql("SELECT pg_current_wal_lsn()")), "t");
    standby.stop();
    let lost = broker.put("q", 0, &["lost"])[0];
    primary.crash();
    wait("the broker is not ready", PATIENCE, || http_get(broker.http_port(), "/readyz").1.contains("no PostgreSQL session"));
    wait_for_warning(broker, "cannot reach the message store");
    standby.resume();
    standby.promote();
    wait_for_warning(broker, "lost acknowledged messages of queue q (partition 0)");
    wait_until_even(&brokers, "q");
    assert!(broker.put("q", 0, &["new"])[0] > lost);
    assert!(!broker.log().contains("ZooKeeper"), "{}", broker.log());
}

#[test]
fn retention_reuses_its_space_unless_a_snapshot_prevents_it() {
    let server = Postgres::start_with(&["fsync = off", "max_prepared_transactions = 1", "autovacuum_naptime = 1h"]);
    let [broker] = start([&server.url()], SESSION);
    broker.create_with_ttl("q", 2, 1);
    let (table, mut random) = (format!("hqueue.{}", table(&broker, "q")), hqueue_tests::seed("retention"));
    let value: String = std::iter::repeat_with(|| random.alphanumeric()).take(1 << 20).collect();
    let fill_and_expire = |mebibytes: i16| {
        (0..mebibytes).for_each(|n| drop(broker.put("q", n % 2, &[&value])));
        server.wait_until(&format!("SELECT count(*) FROM {table}"), "0");
    };
    let size = || server.sql(&format!("SELECT pg_total_relation_size('{table}')")).parse::<u64>().unwrap();
    // A round may start before the vacuum of the one before, or that vacuum may meet a running statement.
    let is_flat = (0..10).any(|_| {
        let before = size();
        fill_and_expire(4);
        size() < before + (1 << 20)
    });
    assert!(is_flat, "the table has grown to {} bytes", size());
    assert!(!warnings(&broker).iter().any(|warning| warning.contains("bloated")));

    server.sql("BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'forgotten'");
    fill_and_expire(36);
    wait_for_warning(&broker, "queue q is bloated");
}

#[test]
fn a_broker_whose_data_directory_runs_twice_is_not_ready() {
    let url = Postgres::shared_url();
    let [original] = start([&url], SESSION);
    let mut copy = Broker::prepared(crate::cluster::setup(&url, SESSION));
    assert!(std::process::Command::new("cp").arg("-a").arg(original.data()).arg(copy.data()).status().unwrap().success());
    copy.restart();
    wait_for_warning(&original, "a data directory was copied");
    assert_eq!(http_get(original.http_port(), "/readyz").0, 503);
    copy.stop();
    wait("it is ready again", PATIENCE, || http_get(original.http_port(), "/readyz").0 == 200);
}

#[test]
fn a_read_only_database_is_named_and_not_overridden() {
    let server = Postgres::start();
    let [broker] = start([&server.url()], SHORT);
    broker.create("q", 1);
    server.configure(&["default_transaction_read_only = on"]);
    server.reload();
    wait("the session ends", PATIENCE, || http_get(broker.http_port(), "/readyz").1.contains("no PostgreSQL session"));
    let error = format!("{:?}", put(&broker, "q", "refused").unwrap_err());
    assert!(error.contains("default_transaction_read_only"), "{error}");
    let [rescuer] = start([&format!("{}?options=-cdefault_transaction_read_only%3Doff", server.url())], SESSION);
    rescuer.run(&["truncate_queue", "q", "--yes"]).text();
}

#[test]
fn a_drop_that_waits_for_a_backup_leaves_the_broker_ready() {
    let server = Postgres::start_with(&["max_prepared_transactions = 1"]);
    let [broker] = start([&server.url()], SESSION);
    broker.create("q", 1);
    server.sql(&format!("BEGIN; LOCK hqueue.{} IN ACCESS SHARE MODE; PREPARE TRANSACTION 'backup'", table(&broker, "q")));
    broker.run(&["disable", "q"]).text();
    assert_ne!(broker.run(&["drop", "q", "--yes"]).code, Some(0));
    wait_for_warning(&broker, "its table is in use");
    assert_eq!(http_get(broker.http_port(), "/readyz").0, 200);
    server.sql("COMMIT PREPARED 'backup'");
    server.wait_until("SELECT count(*) FROM hqueue.queues", "0");
}

#[test]
fn neon_is_not_reported_as_unsafe() {
    let server = Postgres::start_with(&["fsync = off"]);
    // Neon's storage is connected like a standby.
    let _storage = server.standby();
    let [broker] = start([&server.url()], SESSION);
    let dangers = || warnings(&broker).iter().filter(|warning| warning.contains("can lose acknowledged")).count();
    wait("an ordinary server is unsafe", PATIENCE, || dangers() == 2);
    server.configure(&["neon.safekeepers = 'storage:5454'"]);
    server.reload();
    wait("Neon is safe", PATIENCE, || warnings(&broker).is_empty());
}
