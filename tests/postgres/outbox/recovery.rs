//! A relay ends between storing a batch and deleting its rows.

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, wait};

use super::rig::{database, member, numbers, put_numbers, relay, values, wait_for_state, wait_for_status, wait_until_relayed};

const KEEP_ROWS: &str = "REVOKE DELETE ON hqueue_outbox.messages FROM hqueue";
const RELEASE_ROWS: &str = "GRANT DELETE ON hqueue_outbox.messages TO hqueue";

#[test]
fn a_batch_is_found_after_its_receipts_have_expired_and_the_queue_has_grown() {
    let (server, store) = (database(), Postgres::shared_url());
    let owner = member(&store, &[]);
    owner.run(&["create", "q", "--partitions", "2", "--ttl", "1h", "--dedup-window", "1s"]).text();
    owner.run(&["balancer", "off"]).text();
    server.sql(KEEP_ROWS);
    put_numbers(&server, "q", 10);
    server.sql("SELECT hqueue_outbox.put('q', 't', 'released', delay => '1ms')");
    server.sql("SELECT hqueue_outbox.put('q', 't', 'pending', delay => n * interval '1h') FROM generate_series(1, 210) n");
    let mut relay = member(&store, &["--outbox", &server.url()]);
    let counts = || (values(&owner, "q").len(), owner.status("q").delayed_messages);
    wait("the batch is stored", PATIENCE, || counts() == (11, Some(210)));
    relay.stop();

    // A producer's receipts last ten minutes. Another id has the same effect as waiting for that long.
    server.sql("UPDATE hqueue_outbox.claims SET producer = gen_random_uuid()");
    let probe =
        || owner.run(&["put", "q", "--topic", "t", "--delay", "1h", "--idempotency-key", "k", "v", "--format", "json"]).json();
    probe();
    wait("the deduplication window has passed", PATIENCE, || probe()["duplicate"] == false);
    owner.run(&["alter", "q", "--partitions", "5", "--yes"]).text();
    server.sql(RELEASE_ROWS);
    relay.restart();
    wait_until_relayed(&server);
    assert_eq!(counts(), (11, Some(212)));
}

#[test]
fn a_recreated_queue_gets_the_claimed_rows() {
    let server = database();
    server.sql(KEEP_ROWS);
    let broker = relay(&server);
    broker.create("q", 8);
    put_numbers(&server, "q", 10);
    wait_for_status(&broker, "permission denied");
    broker.run(&["disable", "q"]).text();
    broker.run(&["drop", "q", "--yes"]).text();
    server.sql(RELEASE_ROWS);
    broker.create("q", 1);
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "q"), numbers(10));
}

#[test]
fn a_held_broker_leaves_the_outbox_alone() {
    let server = database();
    put_numbers(&server, "q", 3);
    let held = Broker::with_flags(&["--outbox", &server.url(), "--hold-delivery"]);
    held.create("q", 1);
    wait_for_state(&held, "held");
    let broker = relay(&server);
    broker.create("q", 1);
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "q"), numbers(3));
}
