//! `cancel`, `retry` and `jobs --state`. The subscriber has no worker, so its jobs stay in the state that a command leaves.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::support::{Broker, Done, PATIENCE, hqueue, nobody, run};

fn start() -> Broker {
    let broker = Broker::start();
    broker.create("q", 2);
    broker.run(&["add_subscriber", "q", "tasks", "--ordering", "key"]);
    broker
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Enqueues a job, and returns its id.
fn put(broker: &Broker, flags: &str) -> String {
    let receipt = broker.json(&words(&format!("put q {flags} {{}}")));
    match receipt["handle"].as_str() {
        Some(handle) => handle.to_owned(),
        None => format!("{}-{}", receipt["partition"], receipt["id"].as_str().unwrap().replace(':', "-")),
    }
}

fn state(broker: &Broker, job: &str) -> Value {
    broker.json(&["job", "q", job])["state"].take()
}

fn assert_fails(done: &Done, code: i32, says: &str) {
    assert!(done.code == code && done.err.contains(says), "expected {code} and {says:?}: {done:?}");
}

#[test]
fn a_job_is_cancelled_by_its_id_and_cannot_be_retried_afterwards() {
    let broker = start();
    for flags in ["--task mail", "--task mail --delay 1h"] {
        let job = put(&broker, flags);
        let printed = broker.run(&["cancel", "q", &job]);
        assert!(printed.starts_with("skipped\n") && printed.contains("cancelled"), "{printed}");
        let repeated = broker.json(&["cancel", "q", &job]);
        assert_eq!(repeated["applied"], true);
        assert_eq!([&repeated["job_id"], &repeated["state"], &repeated["reason"]], [&job, "skipped", "cancelled"]);

        let refused = broker.try_run(&["retry", "q", &job, "--format", "json"]);
        assert_fails(&refused, 1, &format!("job {job} was not retried: it was skipped"));
        assert_eq!(serde_json::from_str::<Value>(&refused.out).unwrap()["applied"], false);
    }
    assert_fails(&broker.try_run(&words("cancel q 0-1700000000000-0")), 1, "was not cancelled");
}

#[test]
fn a_selection_is_counted_and_confirmed_before_it_is_cancelled() {
    let broker = start();
    let unwanted = ["--task news --key ann", "--task news --key bob", "--task news --delay 1h"].map(|flags| put(&broker, flags));
    let other = put(&broker, "--task mail --key ann");
    assert_eq!(broker.run(&words("cancel q --task news --dry-run")), "would cancel 3 jobs of topic news\n");
    assert_fails(&broker.try_run(&words("cancel q --task news")), 2, "cancels 3 jobs of topic news in queue q");
    assert_eq!(unwanted.each_ref().map(|job| state(&broker, job)), ["queued", "queued", "scheduled"]);

    assert_eq!(broker.json(&words("cancel q --task news --yes")), json!({"jobs": 3, "exact": true}));
    assert_eq!(unwanted.each_ref().map(|job| state(&broker, job)), ["skipped"; 3]);
    assert_eq!(state(&broker, &other), "queued");
    assert_fails(&broker.try_run(&words("cancel q --task absent")), 0, "cancelled 0 jobs of topic absent");
}

#[test]
fn a_retry_and_a_redrive_say_how_many_jobs_were_set_aside() {
    let broker = start();
    let jobs = ["ann", "bob", "eve"].map(|key| put(&broker, &format!("--task news --key {key}")));
    broker.run(&words("skip q tasks --task news --yes"));
    let deadline = Instant::now() + PATIENCE;
    while broker.run(&words("dlq list q tasks")).lines().count() < jobs.len() {
        assert!(Instant::now() < deadline, "the dead letters were not stored");
        std::thread::sleep(Duration::from_millis(10));
    }
    let two_ids = format!(" {} {}", jobs[0], jobs[1]);
    for (selection, count) in [("", 3), (" --key bob", 1), (&two_ids, 2)] {
        let question = broker.try_run(&words(&format!("dlq redrive q tasks{selection}")));
        assert_fails(&question, 2, &format!("of queue q (including {count} that an operator had set aside on purpose);"));
    }
    assert_fails(&broker.try_run(&words("dlq redrive q tasks --key nobody")), 2, "of queue q; pass --yes");
    assert_fails(&broker.try_run(&words("dlq drop q tasks")), 2, "of queue q; pass --yes");
    assert_fails(&broker.try_run(&["cancel", "q", &jobs[0]]), 1, "it is dead");
    assert!(broker.run(&["retry", "q", &jobs[0]]).starts_with("queued\n"));

    assert_fails(
        &broker.try_run(&words("retry q --task news")),
        2,
        "2 jobs of topic news (including 2 that an operator had set aside",
    );
    assert_eq!(broker.json(&words("retry q --task news --yes")), json!({"jobs": 2, "exact": true, "set_aside": 2}));
    assert_eq!(jobs.each_ref().map(|job| state(&broker, job)), ["queued"; 3]);
}

#[test]
fn deleting_the_subscriber_of_workers_is_refused_if_jobs_would_run_again() {
    let broker = start();
    put(&broker, "--task news");
    put(&broker, "--task news");
    broker.run(&words("seek q tasks latest"));
    put(&broker, "--task mail");
    let refused = broker.try_run(&words("delete_subscriber q tasks --yes"));
    assert_fails(&refused, 1, "run 2 finished jobs (succeeded, cancelled or dead) again");
    assert_fails(&refused, 1, "--rerun-finished");
    assert_fails(&broker.try_run(&words("delete_subscriber q tasks --rerun-finished")), 2, "run its finished jobs again");
    assert_eq!(broker.run(&words("delete_subscriber q tasks --rerun-finished --yes")), "");

    broker.run(&words("add_subscriber q tasks"));
    assert_eq!(broker.run(&words("delete_subscriber q tasks --yes")), "");
}

#[test]
fn the_question_of_a_redrive_warns_even_if_nothing_can_be_counted() {
    let ask = |line: &str| run(&mut hqueue(&words(&format!("{line} --connect {}", nobody()))), b"");
    assert_fails(&ask("dlq redrive q tasks"), 2, "including any that an operator had set aside");
}

#[test]
fn the_table_of_a_state_leads_from_page_to_page() {
    let broker = start();
    let mut jobs: Vec<String> = (0..5).map(|n| put(&broker, &format!("--task news --key k{n}"))).collect();
    let other = put(&broker, "--task mail --key ann");
    let mut listed = Vec::new();
    let mut next = String::new();
    // There is at most one page for each job, and an empty one at the end.
    for _ in 0..=jobs.len() {
        let done = broker.try_run(&words(&format!("jobs q tasks --state queued --task news --limit 2{next}")));
        assert!(done.code == 0 && done.out.lines().count() <= 3, "{done:?}");
        listed.extend(done.out.lines().skip(1).map(|row| row.split('\t').next().unwrap().to_owned()));
        let Some((_, flag)) = done.err.split_once("repeat the command with") else { break };
        next = flag.trim_end().replace('\'', "");
    }
    jobs.sort();
    listed.sort();
    assert_eq!(listed, jobs);

    let page = broker.json(&words("jobs q tasks --state QUEUED --key ann"));
    let row = &page["jobs"][0];
    assert_eq!([&row["job_id"], &row["task"], &row["key"], &row["arguments"]], [&other, "mail", "ann", "{}"]);
    assert_fails(&broker.try_run(&words("jobs q tasks --state dead")), 0, "found no dead jobs");
    assert_fails(&broker.try_run(&words("jobs q tasks --state dead --cursor nonsense")), 1, "cursor");
}

#[test]
fn the_shell_has_the_commands() {
    let broker = start();
    let job = put(&broker, "--task mail --delay 1h");
    let lines = format!("retry q {job}\ncancel q --task mail\njobs q tasks --state scheduled\n");
    broker.run_with(&["shell"], lines.as_bytes());
    assert_eq!(state(&broker, &job), "skipped");
}

#[test]
fn wrong_usage_needs_no_broker() {
    for (line, says) in [
        ("cancel q", "give job ids, - to read them from standard input, --task, --key or --all"),
        ("retry q --yes", "give job ids, - to read them from standard input, --task, --key or --all"),
        ("cancel q newsletter", "invalid job id"),
        ("cancel q 0-1700000000000-0 --task mail", "cannot be used"),
        ("retry q 0-1700000000000-0 --dry-run", "cannot be used"),
        ("jobs q tasks --state unknown", "succeeded"),
        ("jobs q tasks --cursor c", "--state"),
    ] {
        assert_fails(&run(&mut hqueue(&words(line)), b""), 2, says);
    }
}
