//! The figures by task and the workers, in the status, the metrics and the history.

use std::time::Instant;

use hqueue_protocol::generated::{TConsumerFrame, TPushFailure, TPushResult};
use hqueue_tests::http::{Http, text};
use hqueue_tests::stream::Stream;
use hqueue_tests::task_figures::{COUNTS, decline, expect, fail, full_seconds, list, put, work};
use hqueue_tests::{Broker, PATIENCE, http_get, wait};
use serde_json::{Value, json};

fn start(subscriber: &str, options: &[&str]) -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run(&[&["add_subscriber", "q", subscriber, "--worker-timeout", "5m"], options].concat()).text();
    broker
}

#[test]
fn mixed_batches_are_counted_by_task_and_letters_survive_a_restart() {
    let mut broker = start("tasks", &["--ordering", "partition"]);
    put(&broker, 0, &[&["a", "a", "b"].repeat(30)[..], &["bad"]].concat().repeat(3));
    let mut worker = Stream::worker(&broker, "tasks", 2, &["a", "b", "bad", "idle"]);
    let push = worker.pushes().remove(0);
    fail(&mut worker, &push, 0, TPushFailure::BUSY);
    work(&mut worker, 273);
    expect(
        &broker,
        "tasks",
        &COUNTS,
        json!([["bad", 0, 3, 3, 3], ["a", 180, 0, 0, 0], ["b", 90, 0, 0, 0], ["idle", 0, 0, 0, 0]]),
    );
    let last = broker.status("q").partitions.unwrap().remove(0).last_i_d.unwrap();
    let errors = list(&broker, "tasks", &["recent_failed", "last_error", "last_error_partition", "last_error_id"]);
    assert_eq!(errors[0], json!([3, "rejected: no route", 0, last]));
    let metrics = broker.metrics();
    assert_eq!(metrics.sum("hqueue_task_finished_jobs_total", &["topic=\"b\""]), 90.0);
    assert_eq!(metrics.sum("hqueue_task_dead_jobs_total", &["topic=\"bad\""]), 3.0);
    assert_eq!(metrics.sum("hqueue_worker_slots", &[]), 2.0);
    let table = broker.run(&["status", "q"]).text().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(table.starts_with("queue q, enabled tasks of subscriber tasks"), "{table}");
    assert!(
        table.contains("LAST ERROR bad 0 0 0 0.0 s 0 0 0 3 3 3 3") && table.contains("host-1 2 0 - a, b, bad and 1 more"),
        "{table}"
    );

    std::thread::scope(|scope| {
        scope.spawn(|| broker.run(&["dlq", "redrive", "q", "tasks", &last, "--yes"]).text().len());
        let push = worker.pushes().remove(0);
        worker.answer(&push);
    });
    assert_eq!(list(&broker, "tasks", &COUNTS)[0], json!(["bad", 1, 3, 3, 2]));
    drop(worker);
    broker.stop();
    broker.restart();
    expect(&broker, "tasks", &COUNTS, json!([["bad", 0, 0, 0, 2]]));
}

#[test]
fn a_crash_is_charged_to_the_job_that_the_worker_kept() {
    let broker = start("s", &[]);
    let mut worker = Stream::worker(&broker, "s", 1, &["a", "slow"]);
    let mut finished = 0;
    // Calls start small.
    let push = loop {
        put(&broker, 0, &["a", "slow"]);
        let push = worker.pushes().remove(0);
        if push.messages.as_ref().unwrap().len() == 2 {
            break push;
        }
        worker.answer(&push);
        work(&mut worker, 1);
        finished += 1;
    };
    worker.write(&TConsumerFrame::new(
        vec![TPushResult::new(push.push_i_d, 1, None, None, None, 1, None, None)],
        None,
        None,
        None,
        None,
    ));
    expect(&broker, "tasks", &["finished"], json!([[finished + 1], [finished]]));
    drop(worker);
    expect(&broker, "tasks", &COUNTS, json!([["slow", finished, 1, 0, 0], ["a", finished + 1, 0, 0, 0]]));
    let id = list(&broker, "tasks", &["last_error_id"]);
    broker.run(&["skip", "q", "s", "--partition", "0", "--id", text(&id[0][0]), "--yes"]).text();
    expect(&broker, "tasks", &["topic", "dead"], json!([["slow", 1], ["a", 0]]));
}

#[test]
fn series_are_bounded_quoted_and_removed_with_their_subscriber() {
    let broker = start("tasks", &[]);
    let junk: Vec<String> = (0..600).map(|n| format!("junk{n}")).collect();
    put(&broker, 0, &junk.iter().map(String::as_str).collect::<Vec<_>>());
    let mut worker = Stream::worker(&broker, "tasks", 1, &[]);
    work(&mut worker, 600);
    broker.wait_for_no_lag("q", "tasks");
    assert_eq!(list(&broker, "tasks", &COUNTS)[500], json!([null, 100, 0, 0, 0]));
    assert_eq!(broker.metrics().sum("hqueue_task_finished_jobs_total", &["topic=\"\""]), 100.0);
    let _worker = Stream::worker(&broker, "tasks", 1, &["a\"\\\n"]);
    let scrape = || http_get(broker.http_port(), "/metrics").1;
    wait("a declared task has a series", PATIENCE, || scrape().contains(r#"topic="a\"\\\\\\n"} 0"#));
    broker.run(&["delete_subscriber", "q", "tasks", "--rerun-finished", "--yes"]).text();
    wait("the series are gone", PATIENCE, || !scrape().contains("topic="));
}

#[test]
fn other_subscribers_have_no_figures() {
    let broker = start("s", &[]);
    put(&broker, 0, &["a", "bad"]);
    let mut worker = Stream::worker(&broker, "s", 1, &[]);
    work(&mut worker, 2);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(list(&broker, "tasks", &COUNTS), json!([]));
    assert!(!http_get(broker.http_port(), "/metrics").1.contains("\nhqueue_task_"));
}

#[test]
fn a_worker_stays_full_while_a_cancelled_job_hangs() {
    let broker = start("s", &["--max-run-time", "1s"]);
    let mut worker = Stream::worker(&broker, "s", 1, &["a"]);
    put(&broker, 0, &["a"]);
    worker.pushes();
    decline(&mut worker, 0);
    wait("the time grows", PATIENCE, || full_seconds(&broker) > Some(2.0));
    assert_eq!(list(&broker, "tasks", &COUNTS), json!([["a", 0, 1, 0, 0]]));
    assert!(list(&broker, "tasks", &["run_seconds"])[0][0].as_f64() >= Some(0.9));
    worker.write(&TConsumerFrame::new(None, None, None, 256, None));
    work(&mut worker, 1);
    expect(&broker, "workers", &["slots", "running", "tasks", "full_seconds"], json!([[1, 0, ["a"], null]]));
}

#[test]
fn a_new_job_behind_a_backlog_has_its_own_age() {
    let broker = start("tasks", &[]);
    let age = |task: &str| broker.metrics().sum("hqueue_task_ready_age_seconds", &[&format!("topic=\"{task}\"")]);
    put(&broker, 0, &["slow"; 3]);
    wait("the backlog ages", PATIENCE, || age("slow") > 2.0);
    let stored = Instant::now();
    put(&broker, 0, &["quick"]);
    wait("the new job is counted", PATIENCE, || age("quick") > 0.0);
    // The margin covers the rounding of ids to milliseconds.
    assert!(age("quick") < stored.elapsed().as_secs_f64() + 0.5);
}

#[test]
fn the_history_has_the_tasks_that_ran() {
    let broker = start("s", &[]);
    put(&broker, 0, &["a", "bad"]);
    let mut worker = Stream::worker(&broker, "s", 1, &["a", "bad", "idle"]);
    work(&mut worker, 2);
    let http = Http::new(&broker);
    wait("an interval ends", PATIENCE, || {
        let history = http.get("queues/q/subscribers/s/task-history");
        let has = |task: &Value, rate: &str| task["samples"].as_array().unwrap().iter().any(|sample| sample[rate] != 0.0);
        let tasks = history["tasks"].as_array().unwrap().iter();
        let found: Value = tasks.map(|task| json!([task["topic"], has(task, "finished"), has(task, "failed")])).collect();
        found == json!([["bad", false, true], ["a", true, false]])
    });
    assert_eq!(http.send("GET", "queues/q/subscribers/nobody/task-history", "").status, 404);
}
