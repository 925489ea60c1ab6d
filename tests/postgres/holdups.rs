//! The parts that can hold messages back and need a database. `tests/e2e/holdups.rs` has the others.

use hqueue_tests::cluster::SHORT;
use hqueue_tests::holdups::Baseline;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::problems::assert_agreement;
use hqueue_tests::{Broker, run};

use crate::cluster::start;

#[test]
fn a_broken_subscriber_and_an_outage_show_all_four_signals() {
    let server = Postgres::start();
    let [broker] = start([&server.url()], SHORT);
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s"]).text();
    let baseline = Baseline::observe(&broker);

    server.sql(
        "UPDATE hqueue.nodes SET payload = 'not a checkpoint', version = version + 1 WHERE path = '/queues/q/0/s';
         NOTIFY hqueue, '0 /queues/q/0/s'",
    );
    baseline.assert_signals(&broker, "A subscriber's settings or checkpoint cannot be read");

    server.stop();
    baseline.assert_signals(&broker, "A broker has no metadata session");
    baseline.assert_signals(&broker, "A broker cannot reach its message store");
}

#[test]
fn an_outbox_shows_all_four_signals() {
    let server = Postgres::start();
    server.sql(&format!("SET ROLE hqueue; {}", run(["outbox", "sql"], b"").text()));
    let flags = ["--outbox", &server.url(), "--max-message-bytes", "200000"];
    let broker = Broker::with_flags(&flags);
    broker.create("q", 1);
    let baseline = Baseline::observe(&broker);

    server.sql("SELECT hqueue_outbox.put('missing', 't', 'v'), hqueue_outbox.put('q', 't', repeat('v', 200001))");
    baseline.assert_signals(&broker, "Rows wait in an outbox");
    baseline.assert_signals(&broker, "An outbox has failed rows");
    assert_agreement(&broker, "outbox", "q");
    baseline.assert_signals(&Broker::with_flags(&flags), "An outbox belongs to another cluster");
    server.stop();
    baseline.assert_signals(&broker, "An outbox cannot be relayed");
}
