//! An outbox is relayed by one cluster only.

use std::fs;
use std::process::Command;

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, Setup, run, wait};

use super::rig::{
    Psql, VERSION_1, database, member, numbers, put_numbers, relay, script, values, wait_for_state, wait_for_status,
    wait_until_relayed,
};

fn cluster_id(broker: &Broker) -> String {
    fs::read_to_string(broker.data().join("cluster")).unwrap()
}

/// Starts two installations with the same outbox, and restarts the first while a row is waiting.
fn restart_beside_another_cluster(server: &Postgres) -> (Broker, Broker) {
    let mut production = relay(server);
    production.create("q", 1);
    wait_for_state(&production, "active");
    let staging = relay(server);
    staging.create("q", 1);
    wait_for_state(&staging, "refused");
    production.stop();
    put_numbers(server, "q", 1);
    // The other broker looks at the free lock twice, so it has decided at least once.
    for _ in 0..2 {
        let since = server.sql("SELECT now()");
        let looked = format!(
            "SELECT count(*) FROM pg_stat_activity WHERE usename = 'hqueue' AND query_start > '{since}' AND state = 'idle'"
        );
        server.wait_until(&looked, "1");
    }
    production.restart();
    wait_until_relayed(server);
    assert_eq!((values(&production, "q"), values(&staging, "q")), (numbers(1), numbers(0)));
    (production, staging)
}

#[test]
fn another_cluster_refuses_until_the_outbox_is_handed_over() {
    let server = database();
    let (production, staging) = restart_beside_another_cluster(&server);
    wait_for_status(&staging, &format!("it belongs to cluster {}", cluster_id(&production)));
    wait_for_status(&staging, &format!("hqueue outbox hand-over URL {}", cluster_id(&staging)));
    assert!(staging.log().contains("outbox_refused"));
    assert_eq!(staging.run(&["status", "--check"]).code, Some(1));
    assert!(staging.run(&["status", "q", "--check"]).err.contains("does not relay the outbox"));

    let hand_over = |cluster: &str| run(["outbox", "hand-over", &server.url(), cluster], b"");
    hand_over("mistyped").refused(1, &["no broker of cluster"]);
    run(["outbox", "hand-over", &server.url()], b"").refused(2, &["needs"]);
    assert_eq!(hand_over(&cluster_id(&staging)).code, Some(0));
    put_numbers(&server, "q", 2);
    wait_until_relayed(&server);
    assert_eq!((values(&production, "q"), values(&staging, "q")), (numbers(1), numbers(2)));
    wait_for_state(&production, "refused");

    // This broker has seen the other one hold the lock for longer than a stranger may.
    server.wait_until("SELECT now() - since > '5 s' FROM hqueue_outbox.owner", "t");
    assert_eq!(hand_over(&cluster_id(&production)).code, Some(0));
    assert!(!production.run(&["status"]).text().contains("outbox"));
    wait_for_state(&production, "active");
    assert!(!production.log().contains("outbox_displaced") && !staging.log().contains("outbox_displaced"));
}

#[test]
fn version_1_stays_with_the_cluster_that_was_seen_to_relay_it() {
    let server = Postgres::start();
    server.sql(&format!("SET ROLE hqueue; {VERSION_1}"));
    let (production, staging) = restart_beside_another_cluster(&server);
    assert!(production.log().contains("outbox_schema_old"));
    run(["outbox", "hand-over", &server.url(), &cluster_id(&staging)], b"").refused(1, &["hqueue outbox sql"]);
    server.sql(&format!("SET ROLE hqueue; {}", script()));
    server.wait_until("SELECT cluster FROM hqueue_outbox.owner", &cluster_id(&production));
}

#[test]
fn a_broker_warns_while_its_restored_copy_has_the_lock() {
    let server = database();
    let mut original = relay(&server);
    wait_for_state(&original, "active");
    original.stop();
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("copy");
    assert!(Command::new("cp").arg("-a").arg(original.data()).arg(&data).status().unwrap().success());
    let mut copy = Broker::with(Setup { data: Some(data), flags: vec!["--outbox".to_owned(), server.url()], ..Setup::default() });
    wait_for_state(&copy, "active");
    original.restart();
    wait_for_status(&original, "is not a broker of this cluster");
    assert!(original.log().contains("outbox_displaced"));
    copy.stop();
    wait_for_state(&original, "active");
}

#[test]
fn members_warn_of_a_session_that_is_no_relay() {
    let server = database();
    let store = Postgres::shared_url();
    let mut stranger = Psql::open(&server);
    stranger.run("SELECT pg_advisory_lock(x'68716f7574626f78'::int8)");
    let brokers = [(); 2].map(|()| member(&store, &["--outbox", &server.url()]));
    brokers.iter().for_each(|broker| wait_for_state(broker, "displaced"));
    drop(stranger);
    wait("the warning ends", PATIENCE, || !brokers[0].run(&["status"]).text().contains("outbox"));
}
