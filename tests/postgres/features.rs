//! The features of a queue, through brokers on PostgreSQL.

use hqueue_protocol::generated::{TErrorCode, THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::alter::{grow_under_load, stored};
use hqueue_tests::cluster::{SESSION, SHORT};
use hqueue_tests::holds::check_jobs_outlast_the_ttl;
use hqueue_tests::letters::{QUICK, failing_at, letters, values};
use hqueue_tests::message::to_put;
use hqueue_tests::postgres::Postgres;
use hqueue_tests::security::Security;
use hqueue_tests::{Answer, Broker, Consumer, Follower, PATIENCE, Setup, refusal, run, wait};

use crate::cluster::{name, owners, setup, start, wait_until_even, warnings};

fn two(session_timeout: &str) -> [Broker; 2] {
    let url = Postgres::shared_url();
    start([&url, &url], session_timeout)
}

#[test]
fn unfinished_jobs_outlast_the_ttl_and_the_rows_of_finished_ones_are_deleted() {
    let server = Postgres::start_with(&["fsync = off"]);
    let [mut broker] = start([&server.url()], SESSION);
    check_jobs_outlast_the_ttl(&mut broker);
    let has_rows = "query_to_xml(format('SELECT FROM %I.%I', table_schema, table_name), false, true, '')::text <> ''";
    server.wait_until(
        &format!("SELECT bool_or({has_rows}) FROM information_schema.columns WHERE column_name = 'byte_offset'"),
        "f",
    );
}

#[test]
fn any_broker_lists_attempts_and_resends() {
    let mut brokers = two(SESSION);
    brokers[0].create("q", 2);
    wait_until_even(&brokers, "q");
    hqueue_tests::attempts::list_and_repair_through_any_broker(&mut brokers);
}

#[test]
fn any_broker_puts_pushes_truncates_and_drops() {
    let brokers = two(SESSION);
    let ([a, b], consumer) = (&brokers, Consumer::start());
    a.create("q", 4);
    wait_until_even(&brokers, "q");
    b.subscribe("q", "s", &consumer.address(), &[]);
    let last: Vec<_> = (0..4).map(|p| [a.put("q", p, &["one", "two"]), b.put("q", p, &["three"])].concat()[2]).collect();
    wait("all are pushed", PATIENCE, || consumer.count() == 12);
    a.wait_for_no_lag("q", "s");
    assert!((0..4).all(|p| stored(b, p) == ["one", "two", "three"]));
    wait("nothing is wrong", PATIENCE, || warnings(a).is_empty());
    a.run(&["put", "q", "--topic", "t", "--delay", "1h", "later"]).text();

    b.admin().truncate_queue("q".into()).unwrap();
    wait_until_even(&brokers, "q");
    hqueue_tests::delayed::wait_for_pending(a, 0);
    for (p, last) in (0..4).zip(last) {
        assert!(a.put("q", p, &["new"])[0] > last);
        assert_eq!(stored(b, p), ["new"]);
    }
    b.admin().disable_queue("q".into()).unwrap();
    b.admin().drop_queue("q".into()).unwrap();
    b.create("q", 4);
    wait_until_even(&brokers, "q");
    assert!((0..4).all(|p| a.scan("q", p).is_empty()));
}

#[test]
fn any_broker_reports_the_gaps_of_a_fetch() {
    let brokers = two(SESSION);
    brokers[0].create("q", 2);
    wait_until_even(&brokers, "q");
    brokers.iter().for_each(hqueue_tests::marks::check_gaps);
}

#[test]
fn partitions_are_added_under_load() {
    let brokers = two(SESSION);
    grow_under_load(&brokers);
    wait_until_even(&brokers, "q");
}

#[test]
fn keys_delayed_puts_and_dead_letters_survive_their_broker() {
    let mut brokers = two(SHORT);
    brokers[0].create("q", 2);
    wait_until_even(&brokers, "q");
    let consumer = Consumer::answering(failing_at(|message| message.text() == "poison", Answer::Value(-1)));
    brokers[0].subscribe("q", "s", &consumer.address(), &QUICK);
    let put = |broker: &Broker, partition: &str| {
        let words = ["put", "q", "--topic", "t", "--partition", partition, "--idempotency-key", "k", "--format", "json", "once"];
        broker.run(&words).json_lines()[0]["duplicate"] == true
    };
    for partition in ["0", "1"] {
        assert!(!put(&brokers[0], partition));
        brokers[0].run(&["put", "q", "--topic", "t", "--partition", partition, "poison"]).text();
        brokers[0].run(&["put", "q", "--topic", "t", "--partition", partition, "--delay", "3s", "later"]).text();
    }
    wait("both are dead letters", PATIENCE, || values(&letters(&brokers[0], "q", "s")) == ["poison"; 2]);
    brokers[0].kill();
    let survivor = &brokers[1..];
    wait_until_even(survivor, "q");
    wait_until_even(survivor, "q.dlq");
    assert!(put(&survivor[0], "0") && put(&survivor[0], "1"));
    wait("the delayed puts are released", PATIENCE, || (0..2).all(|p| stored(&survivor[0], p) == ["once", "poison", "later"]));
    assert_eq!(values(&letters(&survivor[0], "q", "s")), ["poison"; 2]);
}

#[test]
fn an_attached_consumer_follows_a_move() {
    let brokers = two(SESSION);
    brokers[0].create("q", 1);
    brokers[0].run(&["balancer", "off"]).text();
    wait_until_even(&brokers, "q");
    let owner = owners(&brokers[0], "q").unwrap().remove(0);
    let other = brokers.iter().find(|broker| name(broker) != owner).unwrap();
    let consumer = Follower::start(brokers[0].words(&["subscribe", "q", "--name", "s", "--from", "earliest", "--attach"]));
    other.put("q", 0, &["before"]);
    assert!(consumer.line().ends_with("before"));
    other.wait_for_no_lag("q", "s");
    other.run(&["move", "q", "0", &other.address()]).text();
    other.put("q", 0, &["after"]);
    assert!(consumer.line().ends_with("after"));
}

#[test]
fn each_broker_enforces_its_share_of_a_size_limit() {
    let brokers = two(SESSION);
    let (broker, value) = (&brokers[0], "v".repeat(9_000));
    broker.run(&["create", "q", "--partitions", "2", "--ttl", "1d", "--max-bytes", "100000"]).text();
    wait_until_even(&brokers, "q");
    let put = |partition| broker.gateway().put_messages_with_pid("q".into(), partition, vec![to_put("t", value.clone())]);
    for partition in 0..2 {
        (0..5).for_each(|_| put(partition).unwrap());
        assert_eq!(refusal(put(partition)).code, TErrorCode::NO_SPACE);
    }
    broker.run(&["alter", "q", "--when-full", "drop_oldest", "--keep-unread", "--yes"]).text();
    let consumer = Consumer::start();
    consumer.freeze();
    broker.run(&["add_subscriber", "q", "s", "--address", &consumer.address(), "--from", "earliest"]).text();
    assert!(refusal(put(0)).message.contains("unconsumed messages are kept"));
    let oldest = broker.scan("q", 0)[0].id;
    consumer.thaw();
    wait("consumed messages make room", PATIENCE, || put(0).is_ok());
    let left = broker.scan("q", 0);
    assert!(left.len() == 5 && left[0].id > oldest);
}

#[test]
fn a_secured_cluster_needs_no_zookeeper_credentials() {
    let (url, security) = (Postgres::shared_url(), Security::init());
    let mut brokers = [(); 2].map(|()| Broker::prepared(Setup { flags: security.flags(&[]), ..setup(&url, SESSION) }));
    brokers.iter_mut().for_each(|broker| security.start(broker));
    let admin = |broker: &Broker, words: &[&str]| security.run(broker, "admin", words);
    admin(&brokers[0], &["create", "q", "--partitions", "2", "--ttl", "1d"]).text();
    for partition in ["0", "1"] {
        admin(&brokers[0], &["put", "q", "--topic", "t", "--partition", partition, "v"]).text();
    }
    wait("the other broker reads both", PATIENCE, || {
        admin(&brokers[1], &["scan", "q"]).out.iter().filter(|byte| **byte == b'\n').count() == 2
    });
    assert_ne!(brokers[0].run(&["scan", "q"]).code, Some(0));

    let mut unsecured = Broker::prepared(setup(&url, SESSION));
    unsecured.launch();
    assert!(!unsecured.ended(PATIENCE).success());
    assert!(unsecured.log().contains("uses --security"), "{}", unsecured.log());
}

#[test]
fn a_wrong_command_line_is_explained_without_the_password() {
    for (words, reason) in [
        (&["--postgres", "postgres://u:hunter2@127.0.0.1:port/d"][..], "invalid PostgreSQL URL"),
        (&["--postgres", "postgres://u:hunter2@127.0.0.1:1/d", "--zookeeper", "127.0.0.1:1"], "cannot be used with"),
        (&["--postgres", "postgres://u:hunter2@127.0.0.1:1/d", "--store", "log"], "cannot be used with"),
    ] {
        let done = run(["broker"].iter().chain(words), b"");
        assert!(done.code == Some(2) && done.err.contains(reason) && !done.err.contains("hunter2"), "{done:?}");
    }
}

#[test]
fn requests_are_stored_as_far_as_the_size_limit_admits_them() {
    let [broker] = crate::cluster::start([&Postgres::shared_url()], "10s");
    for policy in ["reject", "drop_oldest"] {
        hqueue_tests::size_limit::check_publish_many(&broker, policy, 1);
    }
}

#[test]
fn schedules_move_with_their_partitions() {
    let mut brokers = two(SHORT);
    brokers[0].create("q", 2);
    wait_until_even(&brokers, "q");
    hqueue_tests::schedules::declare_around_a_growth(&brokers);
    brokers[0].kill();
    wait_until_even(&brokers[1..], "q");
    hqueue_tests::schedules::check_and_cancel(&brokers[1]);
}

#[test]
fn a_redriven_letter_that_is_accepted_during_a_move_runs_once() {
    let brokers = two(SESSION);
    brokers[0].create("q", 1);
    brokers[0].run(&["balancer", "off"]).text();
    wait_until_even(&brokers, "q");
    let owner = owners(&brokers[0], "q").unwrap().remove(0);
    let other = brokers.iter().find(|broker| name(broker) != owner).unwrap();
    let consumer = Consumer::answering(|_| Answer::Value(-3));
    other.subscribe("q", "s", &consumer.address(), &[]);
    other.put("q", 0, &["job"]);
    other.wait_for_no_lag("q", "s");
    let (started, runs) = std::sync::mpsc::channel();
    consumer.answer_with(move |_| {
        started.send(()).unwrap();
        // This call outlasts the handover.
        std::thread::sleep(std::time::Duration::from_secs(2));
        Answer::Value(0)
    });
    std::thread::scope(|scope| {
        scope.spawn(|| other.run(&["dlq", "redrive", "q", "s", "--yes"]));
        runs.recv_timeout(PATIENCE).unwrap();
        other.run(&["move", "q", "0", &other.address()]).text();
    });
    wait("the letter is removed", PATIENCE, || letters(other, "q", "s").is_empty());
    assert_eq!(runs.try_iter().count(), 0);
}
