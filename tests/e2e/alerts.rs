//! Each alert rule fires on the scrapes of a real broker that has the fault, and none on those from before.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use hqueue::HQueue;
use hqueue::tasks::{Task, Tasks};
use hqueue_tests::alerts::{DIRECTORY, assert_alerts, assert_fires};
use hqueue_tests::gateway::put_for_ids;
use hqueue_tests::http::Http;
use hqueue_tests::message::to_put;
use hqueue_tests::security::{Security, reload};
use hqueue_tests::zookeeper::ZooKeeper;
use hqueue_tests::{Answer, Broker, Cluster, Consumer, Metrics, PATIENCE, Setup, wait_for};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tokio::runtime::Runtime;

/// Scrapes until all these metrics are above 0, and then once more. A scrape is not atomic, so its other metrics may precede the rise.
fn scrape_with(broker: &Broker, names: &[&str]) -> Metrics {
    let has_all = |metrics: &Metrics| names.iter().all(|name| metrics.sum(&format!("hqueue_{name}"), &[]) > 0.0);
    let scrape = || wait_for(&format!("{names:?} rise"), PATIENCE, || Some(broker.metrics()).filter(has_all));
    scrape();
    scrape()
}

#[test]
#[ignore = "needs promtool"]
fn messages_expire_while_the_subscriber_or_the_broker_is_down() {
    let mut broker = Broker::start();
    broker.create_with_ttl("q", 1, 1);
    broker.run(&["add_subscriber", "q", "s"]).text();
    let before = broker.metrics();
    broker.put("q", 0, &["lost"]);
    let lost = scrape_with(&broker, &["expired_unread_messages_total"]);
    assert_alerts(&before, &lost, &["MessagesExpiredUnread"]);
    assert_alerts(&before, &Metrics::default(), &["BrokerDown"]);
    broker.put("q", 0, &["lost too"]);
    broker.stop();
    broker.restart();
    assert_alerts(&before, &scrape_with(&broker, &["expired_unread_messages_total"]), &["MessagesExpiredUnread"]);
}

#[test]
#[ignore = "needs promtool"]
fn consumers_fail() {
    let (broker, consumer) = (Broker::start(), Consumer::answering(|_| Answer::Value(-1)));
    broker.create_with_ttl("q", 1, 3000);
    let before = broker.metrics();
    broker.subscribe("q", "s", &consumer.address(), &[("max-attempts", "1")]);
    broker.subscribe("q", "blocks", &consumer.address(), &[("max-attempts", "1"), ("on-poison", "block")]);
    broker.put("q", 0, &["poison"]);
    wait_for("it blocks", PATIENCE, || (broker.subscription("q", "blocks").state() == "blocked").then_some(()));
    let after = scrape_with(&broker, &["dead_lettered_messages_total", "dead_letters", "lag_seconds"]);
    assert_alerts(&before, &after, &["MessagesDeadLettered", "DeadLettersExpiring", "SubscriptionStuck"]);
}

#[test]
#[ignore = "needs promtool"]
fn customers_endpoints_raise_one_alert() {
    let broker = Broker::start();
    let consumer = Consumer::answering(|_| Answer::Value(-1));
    broker.create("q", 1);
    broker.create("outages", 1);
    let before = broker.metrics();
    for (name, on_poison) in [("a", "block"), ("b", "dead-letter")] {
        broker.subscribe(
            "q",
            name,
            &consumer.address(),
            &[("max-attempts", "1"), ("on-poison", on_poison), ("notify", "outages")],
        );
    }
    broker.put("q", 0, &["poison"]);
    wait_for("it blocks", PATIENCE, || (broker.subscription("q", "a").state() == "blocked").then_some(()));
    assert_alerts(&before, &scrape_with(&broker, &["dead_letters"]), &["EndpointsFailing"]);
}

#[test]
#[ignore = "needs promtool"]
fn a_task_has_no_worker_and_then_fails() {
    const MAIL: Task<()> = Task::new("mail");
    let broker = Broker::start();
    let before = broker.metrics();
    let runtime = Runtime::new().unwrap();
    let tasks = runtime.block_on(async {
        let tasks = Tasks::with_client("q", &HQueue::connect(&broker.url()).await.unwrap());
        tasks.enqueue(&MAIL, &()).await.unwrap();
        tasks
    });
    assert_alerts(&before, &scrape_with(&broker, &["problem"]), &["JobsNotRunning"]);
    let worker = tasks.worker().handle(&MAIL, |()| async { Err("no route".into()) }).unwrap();
    runtime.spawn(worker.run(std::future::pending::<()>()));
    let is_named = |metrics: &Metrics| {
        metrics.sum("hqueue_problem", &["topic=\"mail\"", "kind=\"task_failing\"", "severity=\"warning\""]) > 0.0
    };
    assert_fires(&before, &wait_for("it is named", PATIENCE, || Some(broker.metrics()).filter(is_named)), "HQueueTaskFailing");
}

#[test]
#[ignore = "needs promtool"]
fn the_disk_fails() {
    let broker = Broker::with(Setup { before: Some("trap '' XFSZ".to_owned()), ..Setup::default() });
    broker.create("q", 1);
    let before = broker.metrics();
    prlimit(Pid::from_raw(broker.pid().cast_signed()), Resource::Fsize, Rlimit { current: Some(0), maximum: None }).unwrap();
    put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("t", vec![1; 1 << 20])]).unwrap_err();
    assert_alerts(&before, &scrape_with(&broker, &["log_failed", "puts_refused_total"]), &["LogFailed", "PutsRejected"]);
}

#[test]
#[ignore = "needs promtool"]
fn data_is_damaged_or_missing() {
    let mut broker = Broker::start();
    for queue in ["q", "missing"] {
        broker.create(queue, 1);
        ["first", "damaged", "third", "last"].iter().for_each(|value| drop(broker.put(queue, 0, &[value])));
    }
    let before = broker.metrics();
    broker.stop();
    fs::remove_dir_all(broker.data().join("queues/missing")).unwrap();
    for path in fs::read_dir(broker.data().join("queues/q")).unwrap().map(|entry| entry.unwrap().path()) {
        let mut bytes = fs::read(&path).unwrap_or_default();
        if let Some(at) = bytes.windows(7).position(|window| window == b"damaged") {
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
    broker.restart();
    assert_eq!(broker.scan("q", 0).len(), 3);
    let after = scrape_with(&broker, &["damaged_blocks_total", "partitions_offline"]);
    assert_alerts(&before, &after, &["DataCorrupted", "PartitionsOffline"]);
}

#[test]
#[ignore = "needs promtool"]
fn delayed_messages_and_log_lines_are_held_up() {
    let folder = tempfile::tempdir().unwrap();
    let pipe = folder.path().join("pipe").display().to_string();
    let unread_log = format!("export HQUEUE_LOG=debug && mkfifo '{pipe}' && exec 2<>'{pipe}' 1>&2");
    let broker = Broker::with(Setup { before: Some(unread_log), ..Setup::default() });
    let before = broker.metrics();
    // A put that is released before its queue is disabled is tried again.
    let mut queues = (0..).map(|n| format!("q{n}"));
    wait_for("a delayed message is held", PATIENCE, || {
        let queue = queues.next()?;
        broker.create(&queue, 1);
        broker.run(&["put", &queue, "--topic", "t", "--delay", "2s", "later"]).text();
        broker.run(&["disable", &queue]).text();
        broker.status(&queue).delayed_messages.filter(|count| *count > 0)
    });
    wait_for("lines are dropped", PATIENCE, || {
        (0..500).for_each(|_| drop(broker.gateway()));
        (broker.metrics().sum("hqueue_log_lines_dropped_total", &[]) > 0.0).then_some(())
    });
    assert_alerts(&before, &scrape_with(&broker, &["delayed_overdue_seconds"]), &["DelayedMessagesStuck", "LogLinesDropped"]);
}

#[test]
#[ignore = "needs promtool"]
fn zookeeper_stops() {
    let mut zookeeper = ZooKeeper::start();
    let cluster = Cluster::on(&zookeeper.host(), 1, "4s");
    let broker = &cluster.brokers[0];
    let before = scrape_with(broker, &["session_held"]);
    zookeeper.kill();
    let is_lost = |metrics: &Metrics| metrics.sum("hqueue_session_held", &[]) < 1.0;
    assert_alerts(&before, &wait_for("the session ends", PATIENCE, || Some(broker.metrics()).filter(is_lost)), &["SessionLost"]);
}

#[test]
#[ignore = "needs promtool"]
fn credentials_go_wrong() {
    let security = Security::init();
    let broker = security.broker(&[]);
    let stranger = Http::with_tls(&broker, &security.path("ca.pem"));
    let admin = stranger.header(&format!("Authorization: Bearer {}", security.token("admin")));
    let scrape = || Metrics::parse(&admin.send("GET", "/metrics", "").body);
    let before = scrape();
    (0..10).for_each(|_| assert_eq!(stranger.header("Authorization: Bearer wrong").send("GET", "queues", "").status, 401));
    fs::write(security.path("principals.toml"), "not toml").unwrap();
    reload(&broker);
    let mut after = scrape();
    // The certificates reach their last day.
    let tomorrow = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64() + 86_400.0;
    after.samples.iter_mut().filter(|(key, _)| key.contains("certificate_expiry")).for_each(|(_, expiry)| *expiry = tomorrow);
    assert_alerts(&before, &after, &["AuthenticationFailing", "SecurityReloadFailed", "CertificateExpiring"]);
}

#[test]
fn every_rule_has_a_test() {
    let rules = fs::read_to_string(format!("{DIRECTORY}/alerts.yml")).unwrap();
    let tests = concat!(
        include_str!("alerts.rs"),
        include_str!("../../broker/src/simulation/alerts/mod.rs"),
        include_str!("../hbase/half_alive.rs"),
        include_str!("../postgres/restores.rs"),
        include_str!("../postgres/outbox/alerts.rs")
    );
    for name in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: HQueue")) {
        let is_for_a_holdup = hqueue_tests::holdups::parts().iter().any(|part| part.alert == format!("HQueue{name}"));
        assert!(is_for_a_holdup || tests.contains(&format!("{name}\"")), "{name}");
    }
}
