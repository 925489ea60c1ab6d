//! What an operator sees of a worker's jobs: the lists, the lag, and the topics and stack traces of failures.

use hqueue_protocol::generated::{TConsumerFrame, TPush, TPushFailure, TPushResult, TRegistration, TRunningJob};
use hqueue_tests::attempts::attempts;
use hqueue_tests::gateway::registration;
use hqueue_tests::http::{Http, text};
use hqueue_tests::security::Security;
use hqueue_tests::stream::Stream;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::{Value, json};

const TRACE: &str = "Traceback:\n\tin send\nOSError: no route";

fn start() -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    let options =
        ["--ordering", "key", "--batch-messages", "1", "--retry-min", "1h", "--retry-max", "1h", "--worker-timeout", "5m"];
    broker.run(&[&["add_subscriber", "q", "s"], &options[..]].concat()).text();
    broker
}

fn attach(broker: &Broker, running: Vec<TRunningJob>) -> Stream {
    let request = TRegistration {
        worker_i_d: Some("w".to_owned()),
        connections: Some("4".to_owned()),
        running: Some(running),
        ..registration("s", "")
    };
    Stream::try_attach(broker, "host-1", request).unwrap().0
}

/// Puts a job, and waits for its push.
fn run(broker: &Broker, worker: &mut Stream, topic: &str, key: &str) -> TPush {
    broker.run(&["put", "q", "--topic", topic, "--key", key, "{}"]).text();
    worker.pushes().pop().unwrap()
}

fn fail(worker: &mut Stream, push_id: Option<i64>, failure: TPushFailure, retry_after_ms: Option<i64>) {
    let result = TPushResult::new(push_id, 0, failure.0, "no route".to_owned(), retry_after_ms, None, TRACE.to_owned(), None);
    worker.write(&TConsumerFrame::new(vec![result], None, None, None, None));
}

fn jobs(broker: &Broker, list: &str, fields: &[&str]) -> Value {
    let jobs = Http::new(broker).get("queues/q/subscribers/s/jobs");
    jobs[list].as_array().unwrap().iter().map(|job| fields.iter().map(|field| job[field].clone()).collect::<Value>()).collect()
}

fn lag_seconds(broker: &Broker) -> f64 {
    broker.subscription("q", "s").0.lag_seconds.unwrap().into()
}

#[test]
fn running_and_waiting_jobs_are_listed() {
    let mut broker = start();
    let mut worker = attach(&broker, Vec::new());
    let deferred = run(&broker, &mut worker, "sms", "b");
    fail(&mut worker, deferred.push_i_d, TPushFailure::BUSY, Some(600_000));
    let failed = run(&broker, &mut worker, "mail", "a");
    fail(&mut worker, failed.push_i_d, TPushFailure::FAILED, None);
    run(&broker, &mut worker, "report", "c");
    let fields = ["topic", "key", "reason", "error"];
    let waiting = json!([["sms", "b", "deferred", "no route"], ["mail", "a", "retrying", "no route"]]);
    wait("both wait", PATIENCE, || jobs(&broker, "waiting", &fields) == waiting);
    assert_eq!(
        jobs(&broker, "running", &["topic", "key", "worker", "attempt"]),
        json!([["report", "c", "attached://host-1", 1]])
    );
    let id = text(&jobs(&broker, "waiting", &["id"])[0][0]).to_owned();
    let explained = broker.run(&["explain", "q", "0", &id]).text().to_owned();
    assert!(explained.contains("has deferred it") && explained.contains(": no route"), "{explained}");
    let first = broker.run(&["jobs", "q", "s", "--limit", "1", "--format", "json"]).json_lines().remove(0);
    assert_eq!(
        (&first["waiting"][0]["topic"], &first["more_waiting"], &first["more_running"]),
        (&json!("sms"), &json!(true), &json!(false))
    );
    let mail = Http::new(&broker).get("queues/q/subscribers/s/jobs?topic=mail&limit=1");
    assert_eq!((&mail["waiting"][0]["key"], &mail["waiting"][0]["arguments"]), (&json!("a"), &json!("{}")));
    assert_eq!((&mail["running"], &mail["more_waiting"]), (&json!([]), &json!(false)));
    let table = broker.run(&["jobs", "q", "s"]).text().to_owned();
    let states: Vec<&str> = table.lines().skip(1).filter_map(|line| line.split_whitespace().next()).collect();
    assert_eq!(states, ["running", "deferred", "retrying"], "{table}");

    broker.stop();
    broker.restart();
    assert_eq!(jobs(&broker, "waiting", &fields), waiting);
}

#[test]
fn a_long_job_is_not_lag_but_the_one_behind_it_is() {
    let broker = start();
    let mut worker = attach(&broker, Vec::new());
    run(&broker, &mut worker, "report", "a");
    wait("the running job has no age", PATIENCE, || lag_seconds(&broker) == 0.0);
    assert_eq!(broker.subscription("q", "s").lag(), 1);
    assert_eq!(Http::new(&broker).get("queues/q/lag")["partitions"][0]["lag_seconds"], 0.0);
    broker.run(&["put", "q", "--topic", "report", "--key", "a", "{}"]).text();
    wait("the waiting job has an age", PATIENCE, || lag_seconds(&broker) > 0.0);
}

#[test]
fn a_job_keeps_its_age_and_topic_across_a_restart() {
    let mut broker = start();
    let mut worker = attach(&broker, Vec::new());
    let id = run(&broker, &mut worker, "report", "a").messages.unwrap().remove(0).id.unwrap();
    broker.kill();
    broker.restart();
    let mut worker = attach(&broker, vec![TRunningJob::new(-1, 0, vec![id], 600_000, 1, None, None)]);
    wait("its age is listed", PATIENCE, || jobs(&broker, "running", &["running_ms"])[0][0].as_i64() >= Some(600_000));
    fail(&mut worker, Some(-1), TPushFailure::FAILED, None);
    wait("its failure has the topic", PATIENCE, || attempts(&broker, &["--topic", "report"]).len() == 1);
}

#[test]
fn failures_have_their_topic_and_trace() {
    let mut broker = start();
    let mut worker = attach(&broker, Vec::new());
    for topic in ["mail", "sms"] {
        let push = run(&broker, &mut worker, topic, topic);
        fail(&mut worker, push.push_i_d, TPushFailure::REJECTED, None);
    }
    broker.wait_for_no_lag("q", "s");
    broker.stop();
    broker.restart();
    let [sms] = &attempts(&broker, &["--topic", "sms"])[..] else { panic!("one attempt has the topic") };
    assert_eq!((text(&sms["topic"]), text(&sms["trace"])), ("sms", TRACE));
    let traces = broker.run(&["attempts", "q", "s", "--trace"]).text().to_owned();
    assert!(traces.contains(&format!("\nsms {}, attempt 1:\n", text(&sms["job_id"]))), "{traces}");
    assert!(traces.contains("\n      in send\n"), "{traces}");
    let http = Http::new(&broker);
    let explained = http.get(&format!("queues/q/partitions/0/messages/{}/explain", text(&sms["id"])));
    assert_eq!(explained["subscriptions"][0]["calls"][0]["trace"], TRACE);
    assert_eq!(http.get("queues/q/subscribers/s/attempts?topic=sms")["attempts"], json!([sms]));

    let count = |query: &str| http.send("GET", &format!("queues/q/subscribers/s/dead-letter-count{query}"), "");
    for (query, expected) in [("", 2), ("?topic=sms", 1), ("?key=mail&error=route&from=-1h", 1), ("?error=Traceback", 0)] {
        assert_eq!(count(query).ok(), json!({"count": expected, "exact": true, "set_aside": 0}), "{query}");
    }
    let letters = http.get("queues/q/subscribers/s/dead-letters?topic=sms")["dead_letters"].clone();
    assert_eq!(letters.as_array().unwrap().len(), 1, "{letters}");
    assert_eq!(broker.run(&["dlq", "list", "q", "s", "--topic", "mail", "--format", "json"]).json_lines().len(), 1);
    assert_eq!(
        http.post("queues/q/subscribers/s/dead-letters/drop", json!({"filter": {"topic": "mail"}})),
        json!({"dropped": 1})
    );
    assert_eq!(http.get("queues/q/subscribers/s/dead-letters")["dead_letters"], letters);
    assert_eq!(count("").ok()["count"], 1);
}

#[test]
fn arguments_are_cut_and_need_the_consume_grant() {
    let security = Security::init();
    security.add("viewer", &["monitor:q"]);
    let broker = security.broker(&["--push-allow", "127.0.0.1"]);
    let receiver = Receiver::start(|_, _| status("429\r\nwebhook-delivery: defer-message\r\nretry-after: 3600"));
    let run = |principal: &str, line: &str| security.run(&broker, principal, &line.split(' ').collect::<Vec<_>>());
    run("admin", "create q --partitions 1").text();
    run("admin", &format!("add_subscriber q s --address {}", receiver.url())).text();
    run("admin", &format!("put q --topic t {}", "x".repeat(1000))).text();
    wait("the job waits", PATIENCE, || run("admin", "jobs q s").text().contains("deferred"));
    assert!(run("admin", "jobs q s").text().contains("xxx..."));
    for line in ["jobs q s --format json", "jobs q s --topic t --format json"] {
        assert_eq!(run("admin", line).json()["waiting"][0]["arguments"], "x".repeat(256));
        let hidden = run("viewer", line).json();
        assert_eq!((text(&hidden["waiting"][0]["topic"]), hidden["waiting"][0].get("arguments")), ("t", None));
    }
}

#[test]
fn the_jobs_that_a_redrive_or_a_deletion_would_run_are_counted_over_http() {
    let broker = start();
    broker.run(&["add_subscriber", "q", "tasks", "--ordering", "key"]).text();
    for task in ["news", "news", "mail"] {
        broker.run(&["put", "q", "--task", task, "{}"]).text();
    }
    broker.run(&["skip", "q", "tasks", "--task", "news", "--yes"]).text();
    let http = Http::new(&broker);
    let get = |path: &str| http.get(&format!("queues/q/subscribers/{path}"));
    let expected = json!({"unfinished": 1, "repeated": 2, "exact": true});
    wait("the skipped jobs are finished", PATIENCE, || get("tasks/deletion-preview") == expected);
    assert_eq!(get("tasks/dead-letter-count"), json!({"count": 2, "exact": true, "set_aside": 2}));
    assert_eq!(get("tasks/dead-letter-count?task=mail"), json!({"count": 0, "exact": true, "set_aside": 0}));
    assert_eq!(get("s/deletion-preview"), json!({"unfinished": 3, "exact": true}));
    http.send("GET", "queues/q/subscribers/nobody/deletion-preview", "").problem(404, "nobody");
    http.send("DELETE", "queues/q/subscribers/tasks", "").problem(409, "run 2 finished jobs");
    assert_eq!(get("tasks/deletion-preview"), expected);
    assert_eq!(http.send("DELETE", "queues/q/subscribers/tasks?rerun_finished=true", "").status, 204);
    http.send("DELETE", "queues/q/subscribers/tasks", "").problem(404, "tasks");
}
