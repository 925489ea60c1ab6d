//! `cancel`, `retry` and `jobs --state`, on the command line and over HTTP.

use std::collections::BTreeSet;

use hqueue_tests::Broker;
use hqueue_tests::deferred::run;
use hqueue_tests::http::{Http, text};
use hqueue_tests::job_changes::{Hook, change, enqueue, listed, reach, wait_for_letters};
use hqueue_tests::letters::{letters, values};
use serde_json::{Value, json};

const SUBSCRIBER: &str = "queues/q/subscribers/tasks";

fn start() -> (Broker, Hook) {
    let broker = Broker::start();
    broker.create("q", 2);
    let hook = Hook::subscribe(&broker);
    (broker, hook)
}

/// Enqueues a job that the webhook leaves in this state, and waits for that.
fn job_in(broker: &Broker, task: &str, state: &str, suffix: usize) -> String {
    let job = enqueue(broker, task, &format!("{state}-{suffix}"));
    reach(broker, &job, state);
    job
}

fn post(broker: &Broker, verb: &str, job: &str) -> Value {
    let answer = Http::new(broker).post(&format!("queues/q/jobs/{job}/{verb}"), "");
    json!([answer["applied"], answer["state"]])
}

#[test]
fn an_unfinished_job_is_cancelled_and_a_repeat_gives_the_same_answer() {
    let (broker, hook) = start();
    let [running, scheduled, retrying] = ["running", "scheduled", "retrying"].map(|state| job_in(&broker, "mail", state, 0));
    hook.receiver.wait_for(2);
    let queued = enqueue(&broker, "mail", "running-0");
    assert_eq!(post(&broker, "retry", &queued), json!([true, "queued"]));
    assert_eq!(post(&broker, "retry", &running), json!([true, "running"]));
    for job in [&queued, &running, &scheduled, &retrying] {
        assert_eq!(post(&broker, "cancel", job), json!([true, "skipped"]));
        assert_eq!(change(&broker, "cancel", job)["reason"], "cancelled");
        assert_eq!(post(&broker, "retry", job), json!([false, "skipped"]));
    }
    broker.wait_for_no_lag("q", "tasks");
    assert_eq!(hook.runs(), ["retrying-0", "running-0"]);
    assert!(letters(&broker, "q", "tasks").is_empty());
}

#[test]
fn a_change_that_is_not_applied_answers_200_and_exits_with_1() {
    let (broker, hook) = start();
    let [succeeded, dead] = ["succeeded", "dead"].map(|state| job_in(&broker, "mail", state, 0));
    wait_for_letters(&broker, 1);
    let unknown = "0-1700000000000-12".to_owned();
    let cases = [
        ("cancel", &succeeded, "succeeded"),
        ("retry", &succeeded, "succeeded"),
        ("cancel", &dead, "dead"),
        ("cancel", &unknown, "unknown"),
        ("retry", &unknown, "unknown"),
    ];
    for (verb, job, state) in cases {
        assert_eq!(post(&broker, verb, job), json!([false, state]), "{verb}");
        let done = broker.run(&[verb, "q", job]);
        assert!(done.code == Some(1) && done.out.starts_with(state.as_bytes()), "{done}");
    }
    assert_eq!(values(&letters(&broker, "q", "tasks")), ["dead-0"]);
    assert_eq!(hook.runs(), ["dead-0", "succeeded-0"]);
}

#[test]
fn a_selection_retries_only_its_dead_and_retrying_jobs_and_cancels_only_its_unfinished_ones() {
    let (broker, hook) = start();
    let http = Http::new(&broker);
    let spared = ["dead", "scheduled"].map(|state| (job_in(&broker, "mail", state, 0), state));
    let [dead, scheduled, retrying] = ["dead", "scheduled", "retrying"].map(|state| job_in(&broker, "news", state, 1));
    wait_for_letters(&broker, 2);
    hook.repair();
    let select = |route: &str| http.post(&format!("{SUBSCRIBER}/{route}"), json!({"task": "news"}))["jobs"].clone();

    assert_eq!(select("retry-jobs?dry_run=true"), 2);
    run(&broker, "retry q --task news").refused(2, &["2 jobs", "--yes"]);
    assert_eq!(listed(&broker, "dead", "&task=news"), [dead.as_str()]);
    assert_eq!(select("retry-jobs"), 2);
    reach(&broker, &dead, "succeeded");
    reach(&broker, &retrying, "succeeded");
    broker.wait_for_no_lag("q", "tasks");

    run(&broker, "pause q tasks").text();
    let queued = enqueue(&broker, "news", "queued");
    assert_eq!(select("cancel-jobs?dry_run=true"), 2);
    assert_eq!(listed(&broker, "scheduled", "&task=news"), [scheduled.as_str()]);
    assert_eq!(select("cancel-jobs"), 2);
    for job in [&scheduled, &queued] {
        assert_eq!(reach(&broker, job, "skipped")["reason"], "cancelled");
    }
    for (job, state) in &spared {
        assert_eq!(listed(&broker, state, ""), [job.as_str()]);
    }

    assert_eq!(run(&broker, "retry q --key dead-0 --yes --format json").json()["jobs"], 1);
    assert_eq!(run(&broker, "cancel q --key dead-0 --yes --format json").json()["jobs"], 1);
    run(&broker, "unpause q tasks").text();
    broker.wait_for_no_lag("q", "tasks");
    assert_eq!(reach(&broker, &spared[0].0, "skipped")["reason"], "cancelled");
    assert_eq!(hook.runs(), ["dead-0", "dead-1", "dead-1", "retrying-1", "retrying-1"]);
}

#[test]
fn bad_input_is_refused_and_changes_nothing() {
    let (broker, _hook) = start();
    let http = Http::new(&broker);
    let dead = job_in(&broker, "mail", "dead", 0);
    wait_for_letters(&broker, 1);
    run(&broker, "pause q tasks").text();
    let queued = ["a", "b"].map(|value| enqueue(&broker, "mail", value));

    for verb in ["cancel", "retry"] {
        for id in ["nonsense", "0-1", &format!("{}x", queued[0])] {
            http.send("POST", &format!("queues/q/jobs/{id}/{verb}"), "").problem(400, "job id");
            broker.run(&[verb, "q", id]).refused(2, &["job id"]);
        }
        broker.run(&[verb, "q", ""]).refused(2, &["job id"]);
        http.send("POST", &format!("queues/q/jobs/{dead}/{verb}?subscriber=nobody"), "").problem(404, "nobody");
        broker.run(&[verb, "q", &queued[0], "--subscriber", "nobody"]).refused(1, &["nobody"]);
        let route = format!("{SUBSCRIBER}/{verb}-jobs");
        http.send("POST", &route, json!({})).problem(400, "key");
        http.send("POST", &route, json!({"key": ""})).problem(400, "empty key");
        http.send("POST", &format!("{route}?cursor=nonsense"), json!({"task": "mail"})).problem(400, "cursor");
    }
    let page = http.get(&format!("{SUBSCRIBER}/job-list?state=queued&limit=1"));
    let of_another_state = format!("state=dead&cursor={}", text(&page["cursor"]));
    let queries = [
        ("state=unknown", "state"),
        ("state=queued&limit=0", "limit"),
        ("state=queued&cursor=queued.x", "cursor"),
        ("state=scheduled&cursor=scheduled.x", "cursor"),
        (&of_another_state, "cursor"),
    ];
    for (query, word) in queries {
        http.send("GET", &format!("{SUBSCRIBER}/job-list?{query}"), "").problem(400, word);
    }
    run(&broker, "jobs q tasks --state queued --cursor nonsense").refused(1, &["cursor"]);

    assert_eq!(BTreeSet::from_iter(listed(&broker, "queued", "")), BTreeSet::from(queued));
    assert_eq!(listed(&broker, "dead", ""), [dead]);
}

#[test]
fn the_pages_of_each_state_have_each_job_once_and_in_order() {
    let broker = Broker::start();
    // Ids have a defined order only within a partition.
    broker.create("q", 1);
    let _hook = Hook::subscribe(&broker);
    let task = |number: usize| if number == 1 { "news" } else { "mail" };
    let mut states = Vec::new();
    for state in ["succeeded", "dead", "scheduled", "running", "retrying"] {
        states.push((state, [0, 1, 2].map(|number| job_in(&broker, task(number), state, number))));
    }
    wait_for_letters(&broker, 3);
    for state in ["queued", "skipped"] {
        states.push((state, [0, 1, 2].map(|number| enqueue(&broker, task(number), &format!("running-{number}")))));
    }
    for job in &states[states.len() - 1].1 {
        change(&broker, "cancel", job);
    }

    for (state, mut jobs) in states {
        if ["succeeded", "dead", "skipped"].contains(&state) {
            jobs.reverse();
        }
        assert_eq!(listed(&broker, state, ""), jobs, "{state}");
        let page = run(&broker, &format!("jobs q tasks --state {state} --task news --format json")).json();
        let row = &page["jobs"][0];
        assert_eq!(json!([row["job_id"], row["task"]]), json!([jobs[1], "news"]), "{page}");
        assert_eq!(listed(&broker, state, &format!("&key={}", text(&row["key"]))), [jobs[1].as_str()], "{state}");
    }
}

#[test]
fn several_ids_are_changed_although_one_of_them_cannot_be() {
    let (broker, hook) = start();
    let [first, succeeded, last] =
        [("dead", 0), ("succeeded", 0), ("dead", 1)].map(|(state, n)| job_in(&broker, "mail", state, n));
    wait_for_letters(&broker, 2);
    hook.repair();
    let done = broker.run(&["retry", "q", &first, &succeeded, &last]);
    assert!(done.code == Some(1) && done.to_string().contains(&format!("job {succeeded} was not retried")), "{done}");
    for job in [&first, &last] {
        reach(&broker, job, "succeeded");
    }
}

#[test]
fn a_selection_says_which_schedules_and_delayed_jobs_it_keeps() {
    let (broker, hook) = start();
    broker.subscribe("q", "other", &hook.receiver.url(), &[]);
    job_in(&broker, "mail", "scheduled", 0);
    run(&broker, "put q --topic mail --name weekly --every 168h weekly").text();
    let cancel = |flags: &str| run(&broker, &format!("cancel q --task mail --yes --format json{flags}")).json();
    assert_eq!(cancel(" --subscriber other"), json!({"jobs": 0, "exact": true, "kept_delayed": 1}));
    assert_eq!(cancel(""), json!({"jobs": 1, "exact": true, "kept_schedules": 1}));
}

#[test]
fn a_queue_that_has_only_celery_needs_no_subscriber() {
    let broker = Broker::start();
    broker.create("q", 1);
    run(&broker, "add_subscriber q celery").text();
    for value in ["queued", "scheduled"] {
        assert_eq!(change(&broker, "cancel", &enqueue(&broker, "mail", value))["reason"], "cancelled");
    }
    enqueue(&broker, "report", "queued");
    assert_eq!(run(&broker, "cancel q --task report --yes --format json").json()["jobs"], 1);
}
