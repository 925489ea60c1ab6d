//! Queues share the relay's commits.

use super::rig::{database, relay, values, wait_until_relayed};

/// Logs each statement that changes the claims, and makes it as slow as a commit to a distant standby.
const SLOW_COMMITS: &str = "
    CREATE TABLE statements (operation text);
    CREATE FUNCTION note() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO public.statements VALUES (TG_OP); PERFORM pg_sleep(0.1); RETURN NULL; END';
    CREATE TRIGGER note BEFORE INSERT OR DELETE ON hqueue_outbox.claims EXECUTE FUNCTION note()";

#[test]
fn many_queues_need_few_commits() {
    let server = database();
    server.sql(SLOW_COMMITS);
    let broker = relay(&server);
    (1..=40).for_each(|n| broker.create(&format!("q{n}"), 1 + n % 3));
    server.sql("SELECT count(hqueue_outbox.put('q' || n % 40 + 1, 't', n::text, 'k')) FROM generate_series(1, 80) n");
    wait_until_relayed(&server);
    let statements: u32 = server.sql("SELECT count(*) FROM statements").parse().unwrap();
    assert!(statements < 40, "{statements}");
    assert_eq!([values(&broker, "q2"), values(&broker, "q40")], [["1", "41"], ["39", "79"]]);
}
