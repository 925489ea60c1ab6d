//! What `put` and `--outbox` accept.

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, run};

use super::rig::{VERSION_1, database, put_numbers, relay, script, values, wait_for_status, wait_until_relayed};

#[test]
fn put_stores_each_type_and_rejects_what_no_broker_could_store() {
    let server = database();
    let headers =
        |count| format!("'q', 't', 'v', 'k', (SELECT jsonb_object_agg(n, ''::text) FROM generate_series(1, {count}) n)");
    for arguments in [
        "NULL, 't', 'v'",
        "'a b', 't', 'v'",
        "E'q\\n', 't', 'v'",
        "'', 't', 'v'",
        "'-q', 't', 'v'",
        "'q.dlq', 't', 'v'",
        "repeat('q', 125), 't', 'v'",
        "'q', '', 'v'",
        "'q', repeat('é', 128), 'v'",
        "'q', 't', NULL",
        "'q', 't', repeat('v', 16000001)",
        "'q', 't', repeat('v', 16000000), repeat('k', 400000)",
        "'q', 't', 'v', headers => '[]'",
        r#"'q', 't', 'v', headers => '{"a": ["b"]}'"#,
        &headers(999),
        r#"'q', 't', 'v', headers => json_build_object('a', '{}'::json)"#,
        "'q', 't', 'v', delay => '367 days'",
        "'q', 't', 'v', delay => '1000000 years'",
    ] {
        let call = format!("PERFORM hqueue_outbox.put({arguments}); RAISE 'accepted'");
        server.sql(&format!("DO $$ BEGIN {call}; EXCEPTION WHEN invalid_parameter_value THEN END $$"));
    }
    let passed_on = r#"'q', 't', '', headers => '{"hq-key": "k", "hq-outbox": "old"}'"#;
    for arguments in ["'q', 't', 'Zoë'", r"'q', 't', '\x00ff'::bytea", "'q', 't', '[1,2]'::jsonb", &headers(998), passed_on] {
        server.sql(&format!("SELECT hqueue_outbox.put({arguments})"));
    }
    server.sql(&format!("SET ROLE hqueue; {}", script()));
    let broker = Broker::with_flags(&["--outbox", &format!("{}?options=-csearch_path%3Dshop", server.url())]);
    broker.create("q", 1);
    wait_until_relayed(&server);
    let stored = broker.scan("q", 0);
    assert_eq!(stored.iter().map(|m| &m.value[..]).collect::<Vec<_>>(), ["Zoë".as_bytes(), b"\x00\xff", b"[1, 2]", b"v", b""]);
    assert_eq!(stored[4].headers["hq-key"], b"k");
    assert!(stored[4].headers["hq-outbox"].starts_with(b"5@"));
}

#[test]
fn put_takes_each_combination_of_types_without_a_cast() {
    let server = database();
    let mut calls = Vec::new();
    for queue in ["", "::text", "::varchar"] {
        for value in ["", "::text", "::varchar", "::bytea", "::json", "::jsonb"] {
            let rests = ["", ", NULL", ", 'k'::varchar", ", headers => NULL", ", delay => '-1s'", ", 'k', '{}', NULL"];
            let typed = [", headers => '{}'", ", headers => 'null'::json", ", 'k', '{}'::json", ", headers => 'null'::jsonb"];
            calls.extend(rests.iter().chain(&typed).map(|rest| format!("hqueue_outbox.put('q'{queue}, 't', '1'{value}{rest})")));
        }
    }
    server.sql(&format!("SELECT {}", calls.join(", ")));
    let plain = "SELECT count(*) FROM hqueue_outbox.messages WHERE value = '1' AND headers IS NULL AND deliver_at IS NULL";
    assert_eq!(server.sql(plain), calls.len().to_string());

    let id = server.sql(
        "SELECT hqueue_outbox.put('q', 't', 'v', headers => json_build_object('a', NULL, 'b', 1.5, 'c', true, 'd', 'null'))",
    );
    let headers = server.sql(&format!("SELECT headers FROM hqueue_outbox.messages WHERE id = {id}"));
    assert_eq!(headers, r#"{"b": "1.5", "c": "true", "d": "null"}"#);
}

#[test]
fn the_relay_waits_for_a_schema_that_it_knows_and_notices_a_reset() {
    let server = Postgres::start();
    let broker = relay(&server);
    broker.create("q", 1);
    wait_for_status(&broker, "hqueue outbox sql");
    server.sql(&format!("SET ROLE hqueue; {}", VERSION_1.replace("'SELECT 1'", "'SELECT 3'")));
    wait_for_status(&broker, "the outbox has version 3");
    server.sql(&format!("SET ROLE hqueue; DROP SCHEMA hqueue_outbox CASCADE; {VERSION_1}"));
    put_numbers(&server, "q", 1);
    wait_until_relayed(&server);
    server.sql("TRUNCATE hqueue_outbox.messages RESTART IDENTITY; SELECT hqueue_outbox.put('q', 't', 'same id')");
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "q"), ["1", "same id"]);
}

#[test]
fn an_invalid_url_is_not_quoted() {
    let done = run(["standalone", "--check", "--outbox", "postgres://app:secret@127.0.0.1:port/shop"], b"");
    done.refused(2, &["--outbox"]);
    assert!(!done.err.contains("secret"), "{}", done.err);
}
