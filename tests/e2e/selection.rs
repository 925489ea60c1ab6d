//! Selecting jobs by topic and key.

use hqueue_tests::deferred::{Deferred, run};
use hqueue_tests::http::Http;
use hqueue_tests::security::Security;
use hqueue_tests::selection::{check_backlog, check_delayed};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::json;

fn start() -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    run(&broker, "add_subscriber q s --ordering key").text();
    broker
}

#[test]
fn a_skipped_backlog_stays_aside_after_a_crash_with_any_ordering() {
    for ordering in ["key", "none", "partition"] {
        let mut broker = Broker::start();
        check_backlog(&broker, ordering);
        broker.kill();
        broker.restart();
        run(&broker, "put q --task news later").text();
        let receiver = Receiver::start(|_, _| status("200"));
        run(&broker, &format!("set_subscriber q s --address {}", receiver.url())).text();
        broker.wait_for_no_lag("q", "s");
        let mut bodies = receiver.bodies();
        bodies.sort();
        bodies.dedup();
        assert_eq!(bodies, ["later", "reset/ann"], "{ordering}");
    }
}

#[test]
fn only_the_selected_waits_are_listed_and_ended() {
    let broker = Broker::start();
    let deferred = Deferred::begin(&broker);
    let jobs = run(&broker, "jobs q s --key held3 --format json").json();
    assert_eq!((&jobs["waiting"][0]["key"], &jobs["matching"], &jobs["queued"]), (&json!("held3"), &json!(1), &json!([])));
    assert_eq!(run(&broker, "resume q s --task other").err, "no wait of topic other was ended\n");
    let resumed = Http::new(&broker).post("queues/q/subscribers/s/resume-jobs", json!({"topic": "t", "key": "held3"}));
    assert_eq!(resumed, json!({"waits": 1}));
    deferred.settle(&broker, 18, 11);
    assert_eq!(run(&broker, "resume q s --task t").err, "ended 11 waits\n");
    deferred.settle(&broker, 29, 0);
}

#[test]
fn delayed_jobs_are_listed_and_cancelled_but_schedules_are_kept() {
    check_delayed(&Broker::start());
}

#[test]
fn a_search_continues_after_large_delayed_jobs() {
    let broker = start();
    for key in ["a", "b", "a", "a", "b"] {
        let messages = [json!({"topic": "t", "value": "x".repeat(600_000)})];
        Http::new(&broker).post("queues/q/messages", json!({"key": key, "delay": "1h", "messages": messages}));
    }
    assert_eq!(run(&broker, "delayed cancel q --key a --yes").err, "cancelled 3 delayed messages of key a\n");
    assert_eq!(broker.status("q").delayed_messages, Some(2));
}

#[test]
fn a_skip_names_the_command_that_cancels_the_delayed_jobs() {
    let broker = start();
    for key in ["ann", "ann", "bob"] {
        run(&broker, &format!("put q --task t --key {key} --delay 1h v")).text();
    }
    for line in ["skip q s --key ann --yes", "skip q s --key ann --interrupt --yes"] {
        let note = run(&broker, line).err;
        assert!(note.contains("2 delayed messages of key ann") && note.contains("`hqueue delayed cancel q --key ann`"), "{note}");
    }
    assert_eq!(Http::new(&broker).post("queues/q/cancel-delayed", json!({"key": "ann"}))["messages"], 2);
    assert_eq!(run(&broker, "skip q s --task t --yes --format json").json()["delayed"], 1);
}

#[test]
fn an_empty_or_ambiguous_selection_is_refused() {
    let broker = start();
    let http = Http::new(&broker);
    for route in [
        "subscribers/s/skip-jobs",
        "subscribers/s/resume-jobs",
        "subscribers/s/cancel-jobs",
        "subscribers/s/retry-jobs",
        "cancel-delayed",
    ] {
        http.send("POST", &format!("queues/q/{route}"), json!({})).problem(400, "a topic, a key or both");
        http.send("POST", &format!("queues/q/{route}"), json!({"topic": ""})).problem(400, "0 bytes");
    }
    for line in [
        "skip q s --partition 0",
        "skip q s --key k --interrupt",
        "resume q s --partition 0 --id 1:0",
        "dlq drop q s 1:0",
        "delayed cancel q --name n",
    ] {
        run(&broker, &format!("{line} --task t")).refused(2, &["--topic", "cannot be used"]);
    }
    run(&broker, "delayed cancel q --task t --limit 1 --yes").refused(2, &["only to list"]);
    run(&broker, "delayed cancel q --key= --yes").refused(1, &["empty key"]);
}

#[test]
fn keys_need_a_grant_that_shows_them_and_changes_are_audited() {
    let security = Security::init();
    security.add("viewer", &["monitor:q"]);
    let broker = security.broker(&[]);
    let run = |principal: &str, line: &str| security.run(&broker, principal, &line.split(' ').collect::<Vec<_>>());
    run("admin", "create q --partitions 1").text();
    run("admin", "add_subscriber q s --ordering key").text();
    run("admin", "put q --task mail --key secret secret").text();
    run("admin", "put q --task mail --key secret --name secret --delay 1h v").text();
    for command in ["jobs q s", "jobs q s --state queued", "jobs q s --state scheduled", "delayed list q"] {
        let shown = run("viewer", &format!("{command} --task mail")).text().to_owned();
        assert!(shown.contains("mail") && !shown.contains("secret"), "{shown}");
        run("viewer", &format!("{command} --key secret")).refused(1, &["consume:q"]);
    }
    for (line, method, details) in [
        ("skip q s --task mail --key k --yes", "skipJobs", "topic mail,key k"),
        ("skip q s --key secret --yes", "skipKey", "key secret"),
        ("resume q s --task mail", "resumeJobs", "topic mail"),
        ("delayed cancel q --task mail --yes", "cancelDelayedJobs", "topic mail"),
        ("retry q --subscriber s --task mail --yes", "retryJobs", "topic mail"),
        ("cancel q --subscriber s --task mail --yes", "cancelJobs", "topic mail"),
    ] {
        run("admin", line).text();
        wait(method, PATIENCE, || broker.log().lines().any(|entry| entry.contains(method) && entry.contains(details)));
    }
}
