//! Transactions that stay open.

use hqueue_tests::{PATIENCE, wait};

use super::rig::{Psql, database, put_numbers, relay, values, wait_for_status, wait_until_relayed};

#[test]
fn a_row_that_commits_after_later_ones_is_relayed() {
    let server = database();
    server.configure(&["max_prepared_transactions = 1"]);
    server.restart();
    let broker = relay(&server);
    broker.create("q", 1);
    let mut slow = Psql::open(&server);
    for (round, (pause, commit)) in [("", "COMMIT"), ("PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'")].iter().enumerate() {
        slow.run(&format!("BEGIN; SELECT hqueue_outbox.put('q', 't', 'slow'); {pause}"));
        put_numbers(&server, "q", 1);
        // Two counts are a second apart, which gives the relay time to raise its floor.
        for step in 1..=2 {
            put_numbers(&server, "missing", 1);
            wait_for_status(&broker, &format!("has {} waiting", 2 * round + step));
        }
        slow.run(commit);
        server.wait_until("SELECT count(*) FROM hqueue_outbox.messages WHERE queue = 'q'", "0");
    }
    assert_eq!(values(&broker, "q"), ["1", "slow", "1", "slow"]);
}

#[test]
fn rows_that_an_old_snapshot_keeps_are_not_read_again() {
    let server = database();
    let broker = relay(&server);
    broker.create("q", 1);
    let mut dump = Psql::open(&server);
    dump.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT txid_current(), count(*) FROM hqueue_outbox.messages");
    put_numbers(&server, "q", 10_000);
    wait_until_relayed(&server);
    let counters = || {
        let sums = server.sql(
            "SELECT n_tup_del, (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes) FROM pg_stat_user_tables WHERE relname = 'messages'",
        );
        sums.split('|').map(|sum| sum.parse().unwrap()).collect::<Vec<u64>>()
    };
    let mut deleted = 10_000;
    wait("a row is relayed without reading the deleted ones", PATIENCE, || {
        let before = counters()[1];
        put_numbers(&server, "q", 1);
        deleted += 1;
        wait("the statistics are current", PATIENCE, || counters()[0] == deleted);
        counters()[1] - before < 10_000
    });
}
