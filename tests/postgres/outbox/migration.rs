//! The script, as migration tools run it, and the upgrade of an older schema.

use hqueue_tests::Broker;
use hqueue_tests::postgres::Postgres;

use super::guide::block;
use super::rig::{Psql, VERSION_1, numbers, put_numbers, script, values, wait_until_relayed};

#[test]
fn version_2_is_frozen() {
    let frozen = include_str!("../../compat/fixtures/outbox/v2.sql");
    assert_eq!(script(), frozen, "a change needs a new version, and a test that version 2 is still relayed");
}

#[test]
fn the_script_has_nothing_that_a_migration_tool_rewrites_or_splits() {
    let script = script();
    for placeholder in ["?", "%", "{", "}", "\\", "@", "#", "`", "$$", "--"] {
        assert!(!script.contains(placeholder), "{placeholder}");
    }
    assert!(script.split(':').skip(1).all(|rest| rest.starts_with(' ')), "a named parameter");
    assert!(script.is_ascii());
    assert_eq!(script.lines().filter(|line| line.trim_end().ends_with(';')).count(), 1);
    assert_eq!(script.split('\'').step_by(2).collect::<String>().matches(';').count(), 1);

    let server = Postgres::start();
    server.sql(&script.split_whitespace().collect::<Vec<_>>().join(" "));
    assert_eq!(server.sql(r#"SELECT hqueue_outbox.put('q', 't', 'v', headers => '{"a": "b"}')"#), "1");
}

#[test]
fn version_1_is_upgraded_with_its_rows_and_grants_while_a_transaction_puts() {
    let server = Postgres::start();
    server.sql(&format!("CREATE ROLE application; CREATE ROLE relay LOGIN; SET ROLE hqueue; {VERSION_1}"));
    server.sql(block("GRANT USAGE"));
    put_numbers(&server, "q", 2);
    let mut application = Psql::open(&server);
    application.run("BEGIN; SELECT hqueue_outbox.put('q', 't', '3')");
    for _ in 0..2 {
        server.sql(&format!("SET ROLE hqueue; SET lock_timeout = '1s'; {}", script()));
    }
    application.run("COMMIT");

    // A broker of 0.1.2 relays only while this is 1.
    let version = || server.sql("SET ROLE application; SELECT hqueue_outbox.version()");
    assert_eq!(version(), "1");
    let mut broker = Broker::with_flags(&["--outbox", &server.url().replace("hqueue@", "relay@")]);
    broker.create("q", 1);
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "q"), numbers(3));
    assert_eq!(version(), "2");
    assert_eq!(server.sql("SELECT has_table_privilege('application', 'hqueue_outbox.owner', 'INSERT, UPDATE, DELETE')"), "f");
    broker.stop();
    server.sql("DELETE FROM hqueue_outbox.owner");
    assert_eq!(version(), "1");
}
