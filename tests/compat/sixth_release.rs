//! The data of commit e569285 opens with nothing missing. `tests/postgres` includes this file too.

use std::collections::BTreeMap;
use std::path::Path;

use hqueue_tests::stream::Stream;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{PATIENCE, Setup, wait, wait_for};
use serde_json::Value;

use super::fifth_release::holding_delivery;
use super::fourth_release::{assert_each_once, assert_key_order, values, wait_for_lag};
use super::opened::{Opened, assert_contains, unpack_timed};

/// By then every wait has ended, and the messages of `selected` have expired.
pub(crate) const LATER_SECONDS: i64 = 3 * 86_400;

/// `restore` gets the unpacked archive, and returns the setup of a broker that serves it.
pub(crate) fn assert_opens(archive: &str, restore: impl FnOnce(&Path) -> Setup) {
    let (dir, expected, offset) = unpack_timed(archive);
    let setup = restore(dir.path());
    let unfinished: BTreeMap<String, Vec<String>> = serde_json::from_value(expected["unfinished"].clone()).unwrap();
    let receivers: BTreeMap<_, _> = unfinished.keys().map(|queue| (queue, Receiver::start(|_, _| status("200")))).collect();
    let open = |offset: i64, setup: Setup| {
        let opened = Opened::start(dir.path(), offset, setup, &[]);
        opened.wait_until_online(unfinished.keys().map(String::as_str).chain(["orders", "q", "q.dlq", "unserved"]));
        opened
    };

    let mut held = open(offset, holding_delivery(setup.clone()));
    assert_reports_are_kept(&held, &expected);
    for (queue, receiver) in &receivers {
        held.admin(&["set_subscriber", queue, "hook", "--address", &receiver.url()]);
    }
    held.broker.stop();

    let mut early = open(offset, setup.clone());
    early.admin(&["unpause", "replaying", "hook"]);
    assert_one_job_runs(&early, "unknown", 1);
    wait_for_lag(&early, "q", 1);
    for (queue, all) in &unfinished {
        let ready: Vec<_> = all.iter().filter(|value| is_ready(queue, value)).cloned().collect();
        receivers[queue].wait_for(ready.len());
        wait_for_lag(&early, queue, all.len() - ready.len());
        assert_each_once(&receivers[queue].requests(), queue, &ready);
    }
    early.broker.stop();

    let due = open(offset + LATER_SECONDS, setup);
    assert_one_job_runs(&due, "retried", 2);
    wait_for_lag(&due, "q", 0);
    assert_old_messages_are_given_up(&due);
    assert_only_selected_messages_count_as_expired(&due);
    due.admin(&["unpause", "rewound", "hook"]);
    due.admin(&["unpause", "topics", "hook", "--topic=held"]);
    for (queue, all) in &unfinished {
        wait_for_lag(&due, queue, 0);
        assert_all_have_arrived(&receivers[queue], queue, all);
    }
    wait("the schedule is released", PATIENCE, || values(&due.admin(&["scan", "orders", "--topic=later"])) == ["nightly"]);
}

/// Whether an unfinished message waits only for a working endpoint.
fn is_ready(queue: &str, value: &str) -> bool {
    match queue {
        "limited" => true,
        "replaying" => value != "failed 0",
        "handed" => value == "queued 0",
        _ => false,
    }
}

fn assert_reports_are_kept(opened: &Opened<'_>, expected: &Value) {
    wait_for_lag(opened, "orders", 1);
    for (queue, subscriber) in [("q", "tasks"), ("parallel", "hook")] {
        wait(&format!("the failed attempts of {queue} are loaded"), PATIENCE, || {
            opened.admin(&["attempts", queue, subscriber, "--outcome=failed"]).len() >= 2
        });
    }
    opened.assert_answers_as_released(expected);

    let jobs = wait_for("the record of parallel is loaded", PATIENCE, || {
        opened.run(&[], &["jobs", "parallel", "hook"]).ok().filter(|jobs| jobs[0]["waiting"][0].is_object())
    });
    assert_contains(&jobs[0]["waiting"], &expected["jobs"]["parallel"], "jobs");
    wait("a queue of jobs without a subscriber is reported", PATIENCE, || {
        opened.admin(&["status", "unserved"])[0]["problems"].to_string().contains("no_subscriber")
    });
}

/// A worker that has all tasks of the queue `q` gets this job, and finishes it.
fn assert_one_job_runs(opened: &Opened<'_>, task: &str, attempt: i32) {
    let mut worker = Stream::worker(&opened.broker, "tasks", 1, &["done", "retried", "dead", "unknown"]);
    let [push] = &worker.pushes()[..] else { panic!("a worker with one slot gets one push") };
    let topics: Vec<_> = push.messages.iter().flatten().map(|message| message.topic.as_deref()).collect();
    assert_eq!(topics, [Some(task.as_bytes())]);
    assert_eq!(push.attempt, Some(attempt), "the attempt of {task}");
    worker.answer(push);
    wait(&format!("the job of {task} is finished"), PATIENCE, || {
        !opened.admin(&["attempts", "q", "tasks", "--outcome=delivered"]).is_empty()
    });
}

fn assert_old_messages_are_given_up(opened: &Opened<'_>) {
    // A broker gives nothing up until it has run for that age, or for ten minutes.
    wait_for_lag(opened, "aging", 2);
    opened.admin(&["set_subscriber", "aging", "hook", "--give-up-after=1s"]);
    wait_for_lag(opened, "aging", 0);
    assert_eq!(values(&opened.admin(&["dlq", "list", "aging", "hook"])), ["old 0", "old 1"]);
}

/// The subscriber's filter selects two of the 202 messages that have expired unread.
pub(crate) fn assert_only_selected_messages_count_as_expired(opened: &Opened<'_>) {
    let expired = wait_for("the expired messages are counted", PATIENCE, || {
        opened.admin(&["status", "selected"])[0]["subscriptions"][0]["total_expired"].as_i64().filter(|count| *count >= 2)
    });
    assert_eq!(expired, 2);
}

fn assert_all_have_arrived(receiver: &Receiver, queue: &str, unfinished: &[String]) {
    let mut requests = receiver.requests();
    let has_ended_unsent = matches!(queue, "aging" | "selected");
    assert_each_once(&requests, queue, if has_ended_unsent { &[] } else { unfinished });
    for request in &requests {
        let attempt = if request.body.starts_with("failed") { "2" } else { "1" };
        assert_eq!(request.headers["hq-attempt"], attempt, "the attempt of {:?} in {queue}", request.body);
    }
    if matches!(queue, "parallel" | "limited") {
        // Within a parallel key, only the messages of one name are ordered.
        requests.retain(|request| request.body.ends_with("named"));
    }
    assert_key_order(&requests, queue, unfinished);
}
