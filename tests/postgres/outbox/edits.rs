//! Rows that an administrator has changed to something that `put` would not write.

use hqueue_tests::{Broker, PATIENCE, wait};

use super::rig::{database, numbers, put_numbers, relay, values, wait_for_status, wait_until_relayed};

#[test]
fn infinite_times_and_empty_names_affect_only_their_rows() {
    let server = database();
    put_numbers(&server, "q", 6);
    let changes = [
        "created_at = 'infinity'",
        "created_at = '-infinity'",
        "deliver_at = '-infinity'",
        "deliver_at = 'infinity'",
        "queue = ''",
        "queue = 'missing', created_at = '-infinity'",
    ];
    for (id, change) in (1..).zip(changes) {
        server.sql(&format!("UPDATE hqueue_outbox.messages SET {change} WHERE id = {id}"));
    }
    let broker = relay(&server);
    broker.create("q", 1);
    for warning in ["1 failed row for queue q", "1 failed row for queue \"\"", "1 waiting row for queue missing"] {
        wait_for_status(&broker, warning);
    }
    wait("the valid rows arrive", PATIENCE, || values(&broker, "q").len() == 3);
    assert_eq!(server.sql("SELECT array_agg(id ORDER BY id) FROM hqueue_outbox.failed"), "{4,5}");
}

#[test]
fn a_claimed_row_survives_the_removal_of_its_delay() {
    let server = database();
    server.sql("REVOKE DELETE ON hqueue_outbox.messages FROM hqueue");
    server.sql("SELECT hqueue_outbox.put('q', 't', repeat('v', 2000), delay => '1h')");
    put_numbers(&server, "q", 2);
    let mut broker = Broker::start();
    // The queue has no room for the delayed row, so the batch is stored without it.
    broker.run(&["create", "q", "--partitions", "1", "--max-bytes", "64KiB", "--when-full", "drop_oldest"]).text();
    broker.run(&["put", "q", "--topic", "t", "--delay", "1h", &"v".repeat(64_000)]).text();
    broker.run(&["put", "q", "--topic", "t", "--delay", "1h", &"v".repeat(2000)]).refused(1, &["no room"]);
    wait_for_status(&broker, "queue q rejects puts with a delay on");
    broker.stop();
    broker.set_flags(vec!["--outbox".to_owned(), server.url()]);
    broker.restart();
    wait_for_status(&broker, "permission denied");
    broker.stop();
    server.sql("UPDATE hqueue_outbox.messages SET deliver_at = NULL; GRANT DELETE ON hqueue_outbox.messages TO hqueue");
    broker.restart();
    wait_until_relayed(&server);
    assert_eq!(values(&broker, "q"), [numbers(2), vec!["v".repeat(2000)]].concat());
}
