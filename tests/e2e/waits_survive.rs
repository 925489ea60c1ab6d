//! Attempts, due times and finished messages outlive a broker with a local log.

use hqueue_tests::waiting::Waits;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, Setup, wait};

#[test]
fn waits_survive_a_kill_and_a_restored_backup() {
    let mut broker = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    broker.create("q", 1);
    let waits = Waits::begin(&broker);
    broker.kill();
    broker.restart();
    waits.check_survived(&broker);

    let copy = dir.path().join("copy");
    broker.run(&["backup", copy.to_str().unwrap()]).text();
    broker.kill();
    let restored = Broker::with(Setup { data: Some(copy), ..Setup::default() });
    waits.check_survived(&restored);
    waits.finish(&restored);
}

const DEFER: &str = "429\r\nretry-after: 3600\r\nwebhook-delivery: defer-message";

/// Defers each of `jobs` messages once, and returns when that is stored.
fn defer(broker: &Broker, jobs: usize) -> Receiver {
    let receiver = Receiver::start(move |number, _| status(if number < jobs { DEFER } else { "200" }));
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "none")]);
    broker.put("q", 0, &vec!["job"; jobs]);
    wait("every job is deferred", 2 * PATIENCE, || receiver.requests().len() == jobs);
    broker.run(&["pause", "q", "s"]).text();
    receiver
}

#[test]
fn a_resume_survives_a_kill() {
    let mut broker = Broker::start();
    let _receiver = defer(&broker, 500);
    broker.run(&["resume", "q", "s"]).text();
    broker.kill();
    broker.restart();
    broker.wait_for_no_lag("q", "s");
}

#[test]
fn truncated_jobs_beyond_memory_do_not_count_as_expired() {
    let broker = Broker::with_flags(&["--memory-limit", "64MiB"]);
    let _receiver = defer(&broker, 4000);
    broker.run(&["truncate_queue", "q", "--yes"]).text();
    broker.run(&["resume", "q", "s"]).text();
    broker.put("q", 0, &["new"]);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(broker.subscription("q", "s").0.expired_messages.unwrap_or(0), 0);
    assert_eq!(broker.subscription("q", "s").0.total_skipped, Some(4000));
}

#[test]
fn the_waits_of_truncated_messages_do_not_survive_a_kill() {
    let mut broker = Broker::start();
    let receiver = Receiver::start(|number, _| status(if number == 0 { DEFER } else { "200" }));
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "key")]);
    broker.put("q", 0, &["deferred"]);
    wait("the key is deferred", PATIENCE, || broker.subscription("q", "s").0.keys.is_some_and(|keys| !keys.is_empty()));
    broker.stop();
    broker.restart();
    broker.run(&["truncate_queue", "q", "--yes"]).text();
    broker.kill();
    broker.restart();
    broker.put("q", 0, &["new"]);
    // The watchdog would find the stale wait after 30 s, and `status` at once.
    wait("the new message is delivered", 2 * PATIENCE / 3, || receiver.bodies() == ["deferred", "new"]);
}

#[test]
fn a_new_address_ends_a_backoff_that_a_crash_and_a_restart_have_kept() {
    let mut broker = Broker::start();
    let [down, up] = ["503", "200"].map(|code| Receiver::start(move |_, _| status(code)));
    broker.create("q", 1);
    broker.subscribe("q", "s", &down.url(), &[("retry-min", "1h"), ("retry-max", "1h")]);
    broker.put("q", 0, &["waits"]);
    down.wait_for(1);
    wait("the call has ended", PATIENCE, || broker.subscription("q", "s").0.in_flight == Some(0));
    // This stores the wait.
    broker.run(&["pause", "q", "s"]).text();
    broker.kill();
    broker.restart();
    broker.run(&["unpause", "q", "s"]).text();
    broker.stop();
    broker.restart();
    broker.run(&["status", "q"]).text();
    broker.run(&["set_subscriber", "q", "s", "--address", &up.url()]).text();
    up.wait_for(1);
    assert_eq!(down.requests().len(), 1);
}
