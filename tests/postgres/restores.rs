//! `status` names the queues whose acknowledged messages a restore has lost, and no others.

use hqueue_tests::alerts::assert_fires;
use hqueue_tests::cluster::SHORT;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, Consumer, PATIENCE, wait};

use crate::cluster::{start, table, wait_for_warning, wait_until_even, warnings};

/// A script that replaces the schema with its current contents, in one transaction.
pub(crate) fn dump(server: &Postgres) -> String {
    let dump = server.run("pg_dump", &["--schema", "hqueue", &server.url()]);
    server.write("restore.sql", &format!("DROP SCHEMA hqueue CASCADE;\n{dump}")).display().to_string()
}

pub(crate) fn restore(server: &Postgres, script: &str) {
    // The script can lose a deadlock with a running broker.
    wait("the dump is restored", PATIENCE, || {
        let mut psql = server.command(Postgres::program("psql"));
        psql.args(["-X1", "-v", "ON_ERROR_STOP=1", "-f", script, &server.url()]).output().unwrap().status.success()
    });
}

fn with_messages(broker: &Broker, queue: &str) {
    broker.create(queue, 2);
    (0..2).for_each(|partition| drop(broker.put(queue, partition, &["stored"])));
}

fn losses(broker: &Broker) -> Vec<String> {
    warnings(broker).into_iter().filter(|warning| warning.contains("lost acknowledged")).collect()
}

#[test]
fn running_brokers_report_lost_messages_and_a_lost_queue() {
    let server = Postgres::start();
    let brokers = start([&server.url(), &server.url()], SHORT);
    let broker = &brokers[0];
    ["q", "intact", "dropped"].iter().for_each(|queue| with_messages(broker, queue));
    broker.run(&["disable", "dropped"]).text();
    broker.run(&["drop", "dropped", "--yes"]).text();
    let script = dump(&server);
    let lost = broker.put("q", 1, &["lost"])[0];
    with_messages(broker, "new");
    assert_eq!(losses(broker), [""; 0]);

    restore(&server, &script);
    wait_for_warning(broker, "lost acknowledged messages of queue q (partition 1)");
    wait_for_warning(broker, "queue new has vanished");
    wait_until_even(&brokers, "q");
    assert_eq!(losses(broker).len(), 2, "{:?}", losses(broker));
    assert!(broker.run(&["status", "q"]).text().contains("lost acknowledged"));
    assert!(broker.scan("q", 1).iter().all(|message| message.id < lost));

    broker.create("new", 1);
    wait("the queue is no longer missed", PATIENCE, || losses(broker).len() == 1);
}

#[test]
fn a_broker_that_was_stopped_for_the_restore_reports_the_loss_until_its_next_start() {
    let server = Postgres::start();
    let [mut broker] = start([&server.url()], SHORT);
    ["q", "intact", "truncated"].iter().for_each(|queue| with_messages(&broker, queue));
    broker.run(&["truncate_queue", "truncated", "--yes"]).text();
    let before = broker.metrics();
    let script = dump(&server);
    broker.put("q", 0, &["lost"]);
    // A run without puts must not forget the ids.
    broker.stop();
    broker.restart();
    broker.stop();

    restore(&server, &script);
    broker.restart();
    wait_for_warning(&broker, "lost acknowledged messages of queue q (partition 0)");
    wait_until_even(std::slice::from_ref(&broker), "q");
    assert_eq!(losses(&broker).len(), 1, "{:?}", losses(&broker));
    assert_eq!(broker.run(&["status", "--check"]).code, Some(1));
    assert!(broker.log().contains("postgres_messages_lost"));
    assert_fires(&before, &broker.metrics(), "HQueueMessagesLost");

    broker.stop();
    let remembered = std::fs::read_to_string(broker.data().join("acknowledged")).unwrap();
    assert_eq!(remembered.matches('=').count(), 5, "six partitions, of which one has been reported: {remembered}");
}

/// This is all that can be known after HBase tables are restored, because the checkpoints are in ZooKeeper.
#[test]
fn a_shared_store_that_is_older_than_a_checkpoint_is_reported() {
    let server = Postgres::start();
    let consumer = Consumer::start();
    let [mut broker] = start([&server.url()], SHORT);
    broker.create("q", 1);
    broker.subscribe("q", "s", &consumer.address(), &[]);
    ["kept", "lost", "lost too"].iter().for_each(|value| drop(broker.put("q", 0, &[value])));
    broker.wait_for_no_lag("q", "s");
    let table = table(&broker, "q");
    broker.stop();

    server.sql(&format!("DELETE FROM hqueue.{table} WHERE number > 0; DELETE FROM hqueue.owners"));
    std::fs::remove_file(broker.data().join("acknowledged")).unwrap();
    broker.restart();
    wait("the loss is reported", PATIENCE, || broker.run(&["status"]).text().contains("lacks at least 2 messages"));
    assert_eq!(broker.metrics().sum("hqueue_messages_lost", &["queue=\"q\""]), 1.0);
    broker.put("q", 0, &["new"]);
    wait("the new message is not skipped", PATIENCE, || consumer.count() == 4);
}
