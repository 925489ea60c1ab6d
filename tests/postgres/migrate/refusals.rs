//! A copy is whole or is not served, and never replaces a cluster.

use std::fs;
use std::process::{Command, Stdio};

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, hqueue, run};

use super::{migrate, serve, words};
use crate::cluster::setup;

/// Holds the copy at its second queue for as long as the table `gate` has a row.
const GATE: &str = "
    CREATE TABLE public.gate AS SELECT 1;
    CREATE FUNCTION public.hold() RETURNS event_trigger SECURITY DEFINER LANGUAGE plpgsql AS $$ BEGIN
        WHILE EXISTS (SELECT FROM public.gate) AND EXISTS (SELECT FROM pg_tables WHERE tablename LIKE 'blocks%') LOOP
            PERFORM pg_sleep(0.05);
        END LOOP;
    END $$;
    CREATE EVENT TRIGGER hold ON ddl_command_start WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION public.hold()";

fn source() -> Broker {
    let broker = Broker::start();
    for queue in ["q", "r"] {
        broker.create(queue, 1);
        broker.run(&["put", queue, "--topic=t", "--idempotency-key=k", "a", "b"]).text();
        broker.run(&["put", queue, "--topic=t", "--delay=1h", "later"]).text();
    }
    broker
}

fn assert_is_not_served(url: &str) {
    let mut broker = Broker::prepared(setup(url, "10s"));
    broker.launch();
    assert_eq!(broker.ended(PATIENCE).code(), Some(1));
    assert!(broker.log().contains("unfinished copy"), "{}", broker.log());
}

#[test]
fn a_killed_copy_is_not_served_and_can_be_repeated() {
    let server = Postgres::start();
    let url = server.url();
    let mut old = source();
    let messages = old.scan("q", 0);
    old.stop();
    server.sql(GATE);
    let mut first = Command::new(hqueue()).args(words(&old.data(), &url)).stderr(Stdio::null()).spawn().unwrap();
    server.wait_until("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'", "1");

    assert_is_not_served(&url);
    migrate(&old.data(), &url).refused(1, &["another `hqueue migrate`"]);
    old.launch();
    assert_eq!(old.ended(PATIENCE).code(), Some(1), "the source is locked");

    first.kill().unwrap();
    first.wait().unwrap();
    server.sql("DELETE FROM public.gate");
    assert_is_not_served(&url);
    assert_eq!(server.sql("SELECT max(version) FROM hqueue.hqueue_format"), "-1", "brokers accept only 1");

    migrate(&old.data(), &url).text();
    let new = serve(&url);
    assert_eq!(new.run(&["put", "q", "--topic=t", "--idempotency-key=k", "a", "b"]).code, Some(0));
    assert_eq!(new.scan("q", 0), messages);
    assert_eq!(new.run(&["delayed", "list", "q", "--format=json"]).json_lines().len(), 1);
}

#[test]
fn a_running_source_and_a_used_database_are_refused() {
    let url = Postgres::shared_url();
    let mut old = source();
    run(words(&old.data(), &url), b"").refused(1, &["in use by a broker", &old.pid().to_string()]);
    old.stop();
    migrate(&old.data().join("queues"), &url).refused(1, &["not a data directory"]);
    migrate(&old.data(), &url).text();

    let mut new = serve(&url);
    new.put("q", 0, &["c"]);
    migrate(&old.data(), &url).refused(1, &["is not empty"]);
    new.stop();
    migrate(&old.data(), &url).refused(1, &["is not empty"]);
    assert_eq!(serve(&url).scan("q", 0).len(), 3);
}

#[test]
fn missing_files_are_not_taken_for_empty_ones() {
    let url = Postgres::shared_url();
    let mut old = source();
    old.stop();
    for part in ["queues/r/delayed", "queues/r", "coordination"] {
        fs::remove_dir_all(old.data().join(part)).unwrap();
        migrate(&old.data(), &url).refused(1, &[part, "missing"]);
        assert_is_not_served(&url);
    }
}
