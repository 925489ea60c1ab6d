//! Delayed rows for which the queue has no room.

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, wait};

use super::rig::{database, member, numbers, put_numbers, relay, values, wait_for_status, wait_until_relayed};

const CREATE: [&str; 8] = ["create", "q", "--partitions", "1", "--max-bytes", "64KiB", "--when-full", "drop_oldest"];

#[test]
fn they_hold_up_neither_undelayed_rows_nor_those_that_are_due() {
    let server = database();
    let mut broker = relay(&server);
    broker.run(&CREATE).text();
    server.sql("SELECT count(hqueue_outbox.put('q', 't', repeat('v', 1000), delay => '30 days')) FROM generate_series(1, 400)");
    put_numbers(&server, "q", 2);
    wait_for_status(&broker, "no room");
    let has = |broker: &Broker, count| wait(&format!("{count} rows arrive"), PATIENCE, || values(broker, "q") == numbers(count));
    has(&broker, 2);

    broker.kill();
    server.sql("SELECT hqueue_outbox.put('q', 't', '3')");
    broker.restart();
    has(&broker, 3);
    let due = server.sql("SELECT (extract(epoch FROM now()) * 1000)::int8 + 1000");
    server.sql("SELECT hqueue_outbox.put('q', 't', '4', delay => '1s')");
    has(&broker, 4);
    assert!(broker.scan("q", 0)[3].id.timestamp >= due.parse::<i64>().unwrap());
    server.sql("UPDATE hqueue_outbox.messages SET deliver_at = NULL, value = '5' WHERE id = 400");
    has(&broker, 5);

    broker.run(&["alter", "q", "--max-bytes", "10MB"]).text();
    wait_until_relayed(&server);
    assert_eq!(broker.status("q").delayed_messages, Some(399));
    assert_eq!(values(&broker, "q"), numbers(5));
}

/// Each row either fits into the empty queue or fails, whatever a store adds to its size.
fn no_size_near_the_limit_waits(server: &Postgres, broker: &Broker) {
    broker.run(&CREATE).text();
    server.sql(
        "SELECT count(hqueue_outbox.put('q', 't', repeat('v', n), delay => d))
        FROM unnest('{0, 1ms}'::interval[]) d, generate_series(65536, 65336, -10) n",
    );
    wait_until_relayed(server);
    let failed = server.sql("SELECT count(*) FROM hqueue_outbox.failed").parse::<u32>().unwrap();
    assert!((1..42).contains(&failed), "{failed}");
    server.sql("SELECT hqueue_outbox.put('q', 't', repeat('v', 65536 - 90), delay => '30 days')");
    wait_until_relayed(server);
}

#[test]
fn no_size_near_the_limit_of_a_log_waits() {
    let server = database();
    no_size_near_the_limit_waits(&server, &relay(&server));
}

#[test]
fn no_size_near_the_limit_of_a_shared_store_waits() {
    let server = database();
    no_size_near_the_limit_waits(&server, &member(&Postgres::shared_url(), &["--outbox", &server.url()]));
}
