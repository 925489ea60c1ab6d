//! Delivery continues after a lost session, unless the database no longer matches what the broker remembers.

use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};

use hqueue_tests::cluster::SESSION;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::waiting::Waits;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::zookeeper::{Proxy, Way};
use hqueue_tests::{Broker, PATIENCE, wait};

use crate::cluster::{start, table, wait_until_even};
use crate::restores::{dump, restore};

const RELOAD: &str = "delivery restarts from the stored checkpoint";
const OTHER_PROGRESS: &str = "does not have the progress";

/// A broker with the queue `q`, which reaches its database through a proxy.
struct Rig {
    broker: Broker,
    proxy: Proxy,
    server: Postgres,
}

impl Rig {
    fn start() -> Self {
        let server = Postgres::start_with(&["fsync = off"]);
        let proxy = Proxy::to((Ipv4Addr::LOCALHOST, server.port()).into());
        let [broker] = start([&Postgres::url_of(&[proxy.address().port()])], SESSION);
        broker.create("q", 1);
        Self { broker, proxy, server }
    }

    fn during_outage(&self, change: impl FnOnce()) {
        let losses = || self.broker.log().matches("session_unconfirmed").count();
        let before = losses();
        self.proxy.set(Way::Closing);
        self.proxy.cut();
        wait("the session is lost", PATIENCE, || losses() > before);
        change();
        self.proxy.set(Way::Open);
        wait_until_even(std::slice::from_ref(&self.broker), "q");
    }

    /// A webhook accepts `event` during the outage, and `later` after it. Returns all that it has received.
    fn deliver_across(&self, change: impl FnOnce()) -> Vec<String> {
        let answer = Arc::new(OnceLock::<&str>::new());
        let awaited = Arc::clone(&answer);
        let receiver = Receiver::start(move |_, _| status(awaited.wait()));
        self.broker.subscribe("q", "s", &receiver.url(), &[("call-timeout", "5m")]);
        self.broker.put("q", 0, &["event"]);
        receiver.wait_for(1);
        self.during_outage(|| {
            answer.set("200").unwrap();
            change();
        });
        self.broker.put("q", 0, &["later"]);
        wait("delivery continues", PATIENCE, || receiver.bodies().iter().any(|body| body == "later"));
        self.broker.wait_for_no_lag("q", "s");
        receiver.bodies()
    }

    #[track_caller]
    fn check_reloaded(&self, reason: &str) {
        wait(reason, PATIENCE, || self.broker.log().lines().any(|line| line.contains(RELOAD) && line.contains(reason)));
    }
}

#[test]
fn a_restart_of_the_database_repeats_no_accepted_call() {
    let rig = Rig::start();
    assert_eq!(rig.deliver_across(|| rig.server.restart()), ["event", "later"]);
}

/// The version stays, as it does when a failover loses this broker's claim and another broker makes one.
#[test]
fn the_claim_of_another_broker_causes_a_reload() {
    let rig = Rig::start();
    let claim = "UPDATE hqueue.nodes SET payload = 'other' WHERE path = '/queues/q/0'";
    assert_eq!(rig.deliver_across(|| drop(rig.server.sql(claim))), ["event", "event", "later"]);
    rig.check_reloaded("another broker");
}

#[test]
fn a_checkpoint_that_someone_else_has_written_causes_a_reload() {
    let rig = Rig::start();
    let edit = "UPDATE hqueue.nodes SET version = version + 2 WHERE path = '/queues/q/0/s'";
    assert_eq!(rig.deliver_across(|| drop(rig.server.sql(edit))), ["event", "event", "later"]);
    rig.check_reloaded(OTHER_PROGRESS);
}

#[test]
fn a_log_that_has_lost_commits_causes_a_reload() {
    let rig = Rig::start();
    let lose = format!("DELETE FROM hqueue.{}; DELETE FROM hqueue.owners", table(&rig.broker, "q"));
    assert_eq!(rig.deliver_across(|| drop(rig.server.sql(&lose))), ["event", "later"]);
    rig.check_reloaded("the log has lost messages");
}

#[test]
fn delivery_goes_back_to_the_checkpoint_of_a_restored_dump() {
    let rig = Rig::start();
    let receiver = Receiver::start(|_, _| status("200"));
    rig.broker.subscribe("q", "s", &receiver.url(), &[]);
    rig.broker.run(&["pause", "q", "s"]).text();
    rig.broker.put("q", 0, &["event"]);
    let script = dump(&rig.server);
    rig.broker.run(&["unpause", "q", "s"]).text();
    rig.broker.wait_for_no_lag("q", "s");
    // A seek returns only when the broker knows that its checkpoint is stored.
    rig.broker.run(&["seek", "q", "s", "latest"]).text();
    rig.during_outage(|| restore(&rig.server, &script));
    rig.check_reloaded(OTHER_PROGRESS);
    rig.broker.run(&["unpause", "q", "s"]).text();
    receiver.wait_for(2);
    assert_eq!(receiver.bodies(), ["event", "event"]);
}

#[test]
fn a_record_is_kept_unless_the_database_has_lost_it() {
    let rig = Rig::start();
    let waits = Waits::begin(&rig.broker);
    rig.during_outage(|| ());
    waits.check_survived(&rig.broker);
    assert!(!rig.broker.log().contains(RELOAD));
    rig.during_outage(|| drop(rig.server.sql("DELETE FROM hqueue.delayed")));
    rig.check_reloaded(OTHER_PROGRESS);
}
