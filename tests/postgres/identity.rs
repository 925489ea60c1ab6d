//! Databases and addresses that are not what a broker expects.

use hqueue_protocol::generated::THQueueServiceSyncClient;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, http_get, wait};

use crate::cluster::{name, setup, start, wait_for_warning, wait_until_even};

#[track_caller]
fn assert_refuses_to_start(broker: &mut Broker, reason: &str) {
    broker.launch();
    assert!(broker.ended(PATIENCE).code() == Some(1) && broker.log().contains(reason), "{}", broker.log());
}

#[test]
fn a_former_member_accepts_neither_an_empty_database_nor_a_new_cluster() {
    let server = Postgres::start();
    let [mut broker] = start([&server.url()], "10s");
    broker.stop();
    server.sql("ALTER SCHEMA hqueue RENAME TO lost");
    assert_refuses_to_start(&mut broker, "restore the database first");
    assert_eq!(server.sql("SELECT count(*) FROM pg_namespace WHERE nspname = 'hqueue'"), "0");
    let _newcomer = start([&server.url()], "10s");
    assert_refuses_to_start(&mut broker, "To join it anyway");
    std::fs::remove_file(broker.data().join("cluster")).unwrap();
    broker.restart();
}

#[test]
fn a_running_broker_does_not_join_a_cluster_that_replaces_its_own() {
    let server = Postgres::start();
    let [mut old] = start([&server.url()], "3s");
    old.create("before", 1);
    old.freeze();
    server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'hqueue'; DROP SCHEMA hqueue CASCADE");
    let newcomer = start([&server.url()], "10s");
    old.thaw();
    wait("it says why it is not ready", PATIENCE, || http_get(old.http_port(), "/readyz").1.contains("is now that of"));
    newcomer[0].create("q", 4);
    wait_until_even(&newcomer, "q");
    assert!(old.gateway().put_message("q".into(), hqueue_tests::message::to_put("t", "lost")).is_err());
    old.stop();
}

#[test]
fn a_restored_copy_sends_neither_puts_nor_clients_to_the_original() {
    let (server, drill) = (Postgres::start(), Postgres::start());
    let [original] = start([&server.url()], "60s");
    original.create("q", 1);
    let dump = drill.write("dump.sql", &server.run("pg_dump", &["--schema", "hqueue", &server.url()]));
    drill.run("psql", &["-Xq", "-f", dump.to_str().unwrap(), &drill.url()]);
    // A member that does not answer at the start is not trusted either.
    original.freeze();
    let copy = Broker::with(setup(&drill.url(), "10s"));
    assert_eq!(copy.gateway().get_queue_locations("q".into()).unwrap(), [b""]);
    original.thaw();
    wait("status explains it", PATIENCE, || copy.run(&["status"]).err.contains("restored copy"));
    assert!(copy.gateway().put_message_with_pid("q".into(), 0, hqueue_tests::message::to_put("t", "drill")).is_err());
    assert!(original.scan("q", 0).is_empty());
}

#[test]
fn a_broker_whose_address_leads_to_another_is_not_ready() {
    let (url, mut outsider) = (Postgres::shared_url(), Broker::start());
    let [first] = start([&url], "10s");
    let mut twin = Broker::prepared(setup(&url, "10s"));
    twin.set_flags(vec!["--advertise".to_owned(), first.address()]);
    assert_refuses_to_start(&mut twin, &format!("leads to another broker, {:?}", name(&first)));

    let misled = Broker::advertising(setup(&url, "10s"), |_| outsider.address());
    wait_for_warning(&misled, "leads to another broker");
    assert_eq!(http_get(misled.http_port(), "/readyz").0, 503);
    first.create("q", 4);
    wait_until_even(std::slice::from_ref(&first), "q");
    outsider.stop();
    wait("it is ready", PATIENCE, || http_get(misled.http_port(), "/readyz").0 == 200);
}

#[test]
fn puts_are_not_forwarded_to_another_installation_at_a_members_address() {
    let (url, mut outsider) = (Postgres::shared_url(), Broker::start());
    outsider.create("q", 1);
    outsider.stop();
    let owner = Broker::advertising(setup(&url, "10s"), |_| outsider.address());
    owner.create("q", 1);
    owner.run(&["balancer", "off"]).text();
    let gateway = Broker::with(setup(&url, "10s"));
    outsider.restart();
    gateway.run(&["scan", "q"]).refused(1, &["of another cluster"]);
    // It succeeds only if the partition has moved meanwhile.
    drop(gateway.gateway().put_message_with_pid("q".into(), 0, hqueue_tests::message::to_put("t", "ours")));
    assert!(outsider.scan("q", 0).is_empty());
    wait_for_warning(&owner, "leads to another broker");
}

#[test]
fn a_wildcard_is_never_advertised() {
    let broker = Broker::advertising(setup(&Postgres::shared_url(), "10s"), |port| format!("0.0.0.0:{port}"));
    broker.create("q", 1);
    assert_eq!(broker.gateway().get_queue_locations("q".into()).unwrap(), [broker.address().into_bytes()]);
}
