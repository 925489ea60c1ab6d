//! A released database opens with nothing missing. See `tests/compat/README.md`.

#[path = "../compat/fourth_release.rs"]
mod fourth_release;
#[path = "../compat/opened.rs"]
mod opened;
#[path = "../compat/third_release.rs"]
mod third_release;

use std::fs::File;
use std::path::Path;

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, Setup, run, wait};

use crate::cluster::setup;

fn restore(server: &Postgres, dump: &Path) {
    let mut restore = server.command(Postgres::program("pg_restore"));
    restore.args(["--single-transaction", "--no-owner", "--dbname", &server.url()]);
    assert!(restore.stdin(File::open(dump).unwrap()).status().unwrap().success());
}

#[test]
fn a_dump_of_the_third_release_opens() {
    let server = Postgres::start();
    third_release::assert_opens("9ad9738/postgres.tar.gz", |dir| {
        restore(&server, &dir.join("hqueue.dump"));
        setup(&server.url(), "10s")
    });
}

#[test]
fn a_dump_of_the_fourth_release_opens() {
    let server = Postgres::start();
    fourth_release::assert_opens("226a437/postgres.tar.gz", |dir| {
        restore(&server, &dir.join("hqueue.dump"));
        setup(&server.url(), "10s")
    });
}

#[test]
fn an_outbox_of_the_fourth_release_is_relayed() {
    assert_outbox_is_relayed("");
}

#[test]
fn an_outbox_of_the_fourth_release_is_relayed_after_the_current_script() {
    assert_outbox_is_relayed(run(["outbox", "sql"], b"").text());
}

/// The rows 1 to 3 were relayed, 4 to 6 were stored but not yet deleted, and the others are waiting.
fn assert_outbox_is_relayed(migration: &str) {
    let server = Postgres::start();
    let dir = opened::unpack("226a437/outbox.tar.gz");
    restore(&server, &dir.path().join("outbox.dump"));
    server.sql(&format!("SET ROLE hqueue; {migration}"));
    let flags = vec!["--outbox".to_owned(), server.url()];
    let broker = Broker::with(Setup { data: Some(dir.path().join("data")), flags, ..Setup::default() });
    let values = |queue: &str, topic: &str| -> Vec<String> {
        let messages = broker.scan(queue, 0);
        messages.iter().filter(|message| message.topic == topic.as_bytes()).map(|message| message.text().to_owned()).collect()
    };

    server.wait_until("SELECT string_agg(queue, ',') FROM hqueue_outbox.messages", "missing");
    wait("the delayed row is released", PATIENCE, || values("q", "later") == ["due"]);
    assert_eq!(values("q", "t"), ["1", "2", "3", "4", "5", "6", "7", "8", "9"]);
    let with_headers = broker.run(&["scan", "q", "--match", "region=eu", "--format", "json"]).json();
    assert_eq!(with_headers["value"], r#"{"a": 1}"#);

    broker.create("missing", 1);
    server.sql("SELECT hqueue_outbox.retry(id) FROM hqueue_outbox.failed");
    server.wait_until("SELECT count(*) FROM hqueue_outbox.messages", "0");
    assert_eq!(values("missing", "t"), ["waits"]);
    assert_eq!(values("q", "t")[9..], ["x".repeat(2000)]);
}
