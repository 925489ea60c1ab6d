//! Runs the examples of `docs/outbox.md`.

use std::fs;
use std::process::Command;

use hqueue_tests::Broker;
use hqueue_tests::postgres::Postgres;

use super::rig::{database, put_numbers, relay, script, values, wait_until_relayed};
use crate::manual;
use crate::pooler::PgBouncer;

const ORDERS: &str = "SET ROLE hqueue; CREATE TABLE orders AS SELECT id, 'new' AS state FROM generate_series(1, 42) id";

/// The code block that contains `word`.
pub(super) fn block(word: &str) -> &'static str {
    let mut blocks = include_str!("../../../docs/outbox.md").split("```").skip(1).step_by(2);
    blocks.find(|block| block.contains(word)).unwrap().split_once('\n').unwrap().1
}

#[test]
fn the_example_delivers_only_the_committed_message() {
    assert_eq!(manual::paste(block("ROLLBACK")), ["committed"]);
}

#[test]
fn the_sql_examples_work_with_the_listed_privileges() {
    let server = database();
    server.sql(&format!("CREATE ROLE application; CREATE ROLE relay LOGIN; {ORDERS}; GRANT ALL ON orders TO application"));
    server.sql(block("GRANT USAGE"));
    let broker = Broker::with_flags(&["--outbox", &server.url().replace("hqueue@", "relay@")]);
    broker.create("orders", 1);
    server.sql(&format!("SET ROLE application; {}", block("region")));
    put_numbers(&server, "ordres", 2);
    server.sql(block("ordres"));
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "orders"), [r#"{"id": 42}"#, "1", "2"]);
    assert_eq!(broker.scan("orders", 0)[0].headers["region"], b"eu");
}

#[test]
fn django_psycopg_and_jdbc_put_through_a_transaction_pooler() {
    let (server, directory) = (Postgres::start(), tempfile::tempdir().unwrap());
    server.sql(ORDERS);
    let (pooler, broker) =
        (PgBouncer::start(&server, "pool_mode = transaction\nignore_startup_parameters = extra_float_digits"), relay(&server));
    broker.create("orders", 1);
    fs::create_dir_all(directory.path().join("shop/migrations")).unwrap();
    for (name, content) in [
        ("shop/migrations/__init__.py", ""),
        ("shop/migrations/0001_outbox.py", block("RunSQL")),
        ("shop/migrations/outbox.sql", &script()),
        ("shop/models.py", include_str!("clients/models.py")),
        ("with_django.py", block("transaction.atomic")),
        ("with_psycopg.py", block("import psycopg")),
        ("Payments.java", block("class Payments")),
    ] {
        fs::write(directory.path().join(name), content).unwrap();
    }
    let mut clients = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/postgres/outbox/clients/run"));
    let output = clients.arg(directory.path()).arg(&pooler.url).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "orders"), [1, 2, 3].map(|id| format!(r#"{{"id": {id}}}"#)));
    assert_eq!(server.sql("SELECT id FROM orders WHERE state = 'paid' ORDER BY id"), "1\n2\n3");
}
