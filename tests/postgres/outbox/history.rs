//! Concurrent writers, two relays and a series of faults. Each key's messages must be exactly its committed numbers, in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, scaled, wait, wait_for};

use super::rig::{database, member, wait_until_relayed};
use crate::cluster::owners;

/// The pause before the commit makes rows appear out of id order.
const WRITER: &str = "DO $$ DECLARE chosen int; number int; BEGIN FOR i IN 1..30 LOOP
    chosen = floor(random() * 6);
    UPDATE counters SET n = n + 1 WHERE key = chosen RETURNING n INTO number;
    PERFORM hqueue_outbox.put('q', chosen::text, number::text, key => chosen::text), pg_sleep(random() * 0.03);
    IF random() < 0.1 THEN ROLLBACK; ELSE COMMIT; END IF;
END LOOP; END $$";

/// Keeps a relay between its put and its delete for much of the time, so that faults hit it there.
const SLOW_DELETES: &str = "
    CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.05); RETURN NULL; END';
    CREATE TRIGGER pause BEFORE DELETE ON hqueue_outbox.messages EXECUTE FUNCTION pause();
    ALTER ROLE hqueue SET client_connection_check_interval = '5ms'";

#[test]
fn nothing_is_lost_repeated_or_reordered() {
    let (primary, store) = (database(), Postgres::shared_url());
    primary.sql("SET ROLE hqueue; CREATE TABLE counters AS SELECT key, 0 AS n FROM generate_series(0, 5) key");
    primary.sql(SLOW_DELETES);
    let standby = primary.synchronous_standby();
    let url = Postgres::url_of(&[primary.port(), standby.port()]) + "?target_session_attrs=read-write";
    let mut brokers = [(); 2].map(|()| member(&store, &["--outbox", &url]));
    brokers[0].run(&["create", "q", "--partitions", "2", "--ttl", "1h", "--dedup-window", "1s"]).text();
    thread::scope(|scope| {
        // A panic drops it too, which stops the writers.
        let running = Arc::new(());
        for _ in 0..4 {
            let (running, mut psql) = (Arc::downgrade(&running), standby.command(Postgres::program("psql")));
            psql.args(["-X", "-c", WRITER, &url]);
            scope.spawn(move || {
                while running.strong_count() > 0 {
                    psql.output().unwrap();
                }
            });
        }
        for _ in 0..scaled(3) {
            let active = relaying(&brokers);
            brokers[active].kill();
            brokers[active].restart();
        }
        let frozen = relaying(&brokers);
        brokers[frozen].freeze();
        relaying(std::slice::from_ref(&brokers[1 - frozen]));
        brokers[frozen].thaw();
        relaying(&brokers);
        primary.crash();
        standby.promote();
        wait("the queue grows", PATIENCE, || {
            brokers[1 - frozen].run(&["alter", "q", "--partitions", "5", "--yes"]).code == Some(0)
        });
        relaying(&brokers);
        brokers.iter_mut().for_each(Broker::kill);
        standby.wait_until("SELECT min(created_at) < now() - interval '3s' FROM hqueue_outbox.messages", "t");
        standby.sql("UPDATE hqueue_outbox.claims SET producer = gen_random_uuid()");
        brokers.iter_mut().for_each(Broker::restart);
        relaying(&brokers);
    });
    wait_until_relayed(&standby);
    assert!(brokers.iter().all(|broker| !broker.log().contains("outbox_displaced")), "a member was taken for a stranger");
    brokers[1].stop();
    wait("one broker owns the queue", PATIENCE, || owners(&brokers[0], "q").is_some_and(|all| all.iter().all(|o| *o == all[0])));
    assert_eq!(last_numbers(&brokers[0]), standby.sql("SELECT n FROM counters ORDER BY key").lines().collect::<Vec<_>>());
}

/// Waits until a broker has relayed more rows, and returns its index.
fn relaying(brokers: &[Broker]) -> usize {
    let relayed = |broker: &Broker| {
        let samples = broker.metrics().samples;
        samples.iter().find(|(name, _)| name.starts_with("hqueue_outbox_relayed")).map_or(0.0, |(_, rows)| *rows)
    };
    let before: Vec<_> = brokers.iter().map(relayed).collect();
    wait_for("rows are relayed", 2 * PATIENCE, || (0..brokers.len()).find(|i| relayed(&brokers[*i]) > before[*i] + 30.0))
}

/// Checks that each key's messages count up from 1 in the order in which they were stored.
fn last_numbers(broker: &Broker) -> Vec<String> {
    let mut messages: Vec<_> = (0..5).flat_map(|partition| broker.scan("q", partition)).collect();
    messages.sort_by_key(|message| message.id);
    let mut counts = BTreeMap::<_, usize>::new();
    for message in &messages {
        let count = counts.entry(&message.topic).or_default();
        *count += 1;
        assert_eq!(message.text(), count.to_string(), "{message:?}");
    }
    counts.values().map(ToString::to_string).collect()
}
