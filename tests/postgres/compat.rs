//! A released database opens with nothing missing. See `tests/compat/README.md`.

#[path = "../compat/eighth_release.rs"]
pub(crate) mod eighth_release;
#[path = "../compat/fifth_release.rs"]
pub(crate) mod fifth_release;
#[path = "../compat/fourth_release.rs"]
pub(crate) mod fourth_release;
#[path = "../compat/opened.rs"]
pub(crate) mod opened;
#[path = "../compat/seventh_release.rs"]
pub(crate) mod seventh_release;
#[path = "../compat/sixth_release.rs"]
pub(crate) mod sixth_release;
#[path = "../compat/third_release.rs"]
pub(crate) mod third_release;

use std::fs::{self, File};
use std::path::Path;

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, Setup, run, wait};

use crate::cluster::{setup, wait_for_warning};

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
fn a_dump_of_the_fifth_release_opens() {
    let server = Postgres::start();
    fifth_release::assert_opens("c9cccdb/postgres.tar.gz", |dir| {
        restore(&server, &dir.join("hqueue.dump"));
        setup(&server.url(), "10s")
    });
}

#[test]
fn a_dump_of_the_sixth_release_opens() {
    let server = Postgres::start();
    sixth_release::assert_opens("e569285/postgres.tar.gz", |dir| {
        restore(&server, &dir.join("hqueue.dump"));
        // The failed attempts then have to come from the database.
        fs::remove_file(dir.join("data/attempts.jsonl")).unwrap();
        setup(&server.url(), "10s")
    });
}

#[test]
fn a_dump_of_the_seventh_release_opens() {
    let server = Postgres::start();
    seventh_release::assert_opens("e6430ea/postgres.tar.gz", |dir| {
        restore(&server, &dir.join("hqueue.dump"));
        // The failed attempts then have to come from the database.
        fs::remove_file(dir.join("data/attempts.jsonl")).unwrap();
        setup(&server.url(), "10s")
    });
}

#[test]
fn a_dump_of_the_eighth_release_opens() {
    let server = Postgres::start();
    eighth_release::assert_opens("79ac601a/postgres.tar.gz", |dir| {
        restore(&server, &dir.join("hqueue.dump"));
        setup(&server.url(), "10s")
    });
}

#[test]
fn a_witness_file_of_the_fifth_release_reveals_a_lost_message() {
    let server = Postgres::start();
    let (dir, _, offset) = opened::unpack_timed("c9cccdb/postgres.tar.gz");
    restore(&server, &dir.path().join("hqueue.dump"));
    fs::rename(dir.path().join("acknowledged-later"), dir.path().join("data/acknowledged")).unwrap();
    let held = fifth_release::holding_delivery(setup(&server.url(), "10s"));
    let opened = opened::Opened::start(dir.path(), offset, held, &[]);
    wait_for_warning(&opened.broker, "lost acknowledged messages of queue orders (partition 1)");
}

#[test]
fn an_outbox_of_the_fourth_release_is_relayed() {
    assert_outbox_is_relayed("226a437/outbox.tar.gz", "");
}

#[test]
fn an_outbox_of_the_fourth_release_is_relayed_after_the_current_script() {
    assert_outbox_is_relayed("226a437/outbox.tar.gz", run(["outbox", "sql"], b"").text());
}

#[test]
fn an_outbox_of_the_fifth_release_is_relayed() {
    assert_outbox_is_relayed("c9cccdb/outbox.tar.gz", "");
}

#[test]
fn an_outbox_of_the_fifth_release_is_relayed_after_the_current_script() {
    assert_outbox_is_relayed("c9cccdb/outbox.tar.gz", run(["outbox", "sql"], b"").text());
}

#[test]
fn an_outbox_of_the_eighth_release_is_relayed() {
    assert_outbox_is_relayed("79ac601a/outbox.tar.gz", "");
}

#[test]
fn an_outbox_of_the_eighth_release_is_relayed_after_the_current_script() {
    assert_outbox_is_relayed("79ac601a/outbox.tar.gz", run(["outbox", "sql"], b"").text());
}

#[test]
fn an_outbox_of_the_fifth_release_keeps_its_owner() {
    let server = Postgres::start();
    let dir = opened::unpack("c9cccdb/outbox.tar.gz");
    restore(&server, &dir.path().join("outbox.dump"));
    let owner = fs::read_to_string(dir.path().join("data/cluster")).unwrap();
    let other = Broker::with_flags(&["--outbox", &server.url()]);
    let refusal = format!("it belongs to cluster {owner}");
    wait("another cluster refuses the outbox", PATIENCE, || other.run(&["status"]).text().contains(&refusal));
}

/// The rows 1 to 3 were relayed, 4 to 6 were stored but not yet deleted, and the others are waiting.
fn assert_outbox_is_relayed(archive: &str, migration: &str) {
    let server = Postgres::start();
    let dir = opened::unpack(archive);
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
