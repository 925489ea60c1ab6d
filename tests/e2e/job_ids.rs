//! The command line and the HTTP API take and return job ids.

use hqueue_tests::attempts::{attempts, rejection};
use hqueue_tests::http::{Http, text};
use hqueue_tests::letters::letters;
use hqueue_tests::security::Security;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::{Value, json};

/// The queries of a put that is stored at once, and of one that keeps its handle as its id.
const BOTH_KINDS: [&str; 2] = ["", "&delay=1ms"];

fn start(receiver: &Receiver) -> Broker {
    let broker = Broker::start();
    broker.create("q", 2);
    broker.subscribe("q", "s", &receiver.url(), &[("retry-min", "1h"), ("retry-max", "1h")]);
    broker
}

fn put(broker: &Broker, query: &str) -> String {
    let receipt = Http::new(broker).post(&format!("queues/q/raw?topic=t&partition=1{query}"), "v");
    text(&receipt["job_ids"][0]).to_owned()
}

fn reach(broker: &Broker, job: &str, state: &str) -> Value {
    let status = || Http::new(broker).get(&format!("queues/q/jobs/{job}?subscriber=s"));
    wait(&format!("job {job} is {state}"), PATIENCE, || status()["state"] == state);
    // On a slow disk, a job is reported dead before its letter is stored.
    if state == "dead" {
        wait("the dead letter is stored", PATIENCE, || !letters(broker, "q", "s").is_empty());
        broker.wait_for_no_lag("q", "s");
    }
    status()
}

#[test]
fn a_job_is_reported_and_repaired_by_its_id() {
    for kind in BOTH_KINDS {
        let receiver = Receiver::start(|number, _| status(if number < 2 { "500" } else { "200" }));
        let broker = start(&receiver);
        let job = put(&broker, kind);
        reach(&broker, &job, "retrying");
        broker.run(&["resume", "q", "s", "--id", &job]).text();
        wait("the second failure", PATIENCE, || attempts(&broker, &["--id", &job]).len() == 2);
        broker.run(&["skip", "q", "s", "--id", &job, "--yes"]).text();
        assert!(reach(&broker, &job, "dead")["finished_at"].is_string());
        assert_eq!(Http::new(&broker).get("queues/q/subscribers/s/dead-letters")["job_ids"], json!([job]));
        broker.run(&["dlq", "redrive", "q", "s", &job, "--yes"]).text();

        let succeeded = reach(&broker, &job, "succeeded");
        assert_eq!(broker.run(&["job", "q", &job, "--format", "json"]).json_lines(), [succeeded]);
        assert!(broker.run(&["job", "q", &job, "--subscriber", "s"]).text().starts_with("succeeded\n"));
        assert!(broker.run(&["explain", "q", &job]).text().contains(&format!("\njob {job}: succeeded")));
        let explained = broker.run(&["explain", "q", &job, "--format", "json"]).json_lines().remove(0);
        let first_call = &explained["subscriptions"][0]["calls"][0];
        assert_eq!(
            json!([explained["outcome"], first_call["outcome"], first_call["status"]]),
            json!(["succeeded", "failed", 500])
        );
        broker.run(&["resend", "q", "s", &job]).text();
        assert_eq!(receiver.requests().len(), 4);
    }
}

#[test]
fn a_job_is_found_by_the_partition_and_id_that_a_list_prints() {
    let receiver = Receiver::start(|_, _| rejection("no"));
    let broker = start(&receiver);
    let job = put(&broker, "");
    let dead = reach(&broker, &job, "dead");
    wait("the dead letter", PATIENCE, || letters(&broker, "q", "s").len() == 1);
    let listed = broker.run(&["dlq", "list", "q", "s"]);
    let columns: Vec<_> = listed.text().split_whitespace().collect();
    assert_eq!(broker.run(&["job", "q", columns[0], columns[1], "--format", "json"]).json_lines(), [dead]);
}

#[test]
fn dead_letters_are_dropped_by_job_ids_only_if_all_are_found() {
    let receiver = Receiver::start(|_, _| rejection("no"));
    let broker = start(&receiver);
    let jobs = BOTH_KINDS.map(|kind| put(&broker, kind));
    wait("the dead letters", PATIENCE, || letters(&broker, "q", "s").len() == 2);
    let pending = put(&broker, "&delay=1h");
    broker.run(&["dlq", "drop", "q", "s", &jobs[0], &pending, "--yes"]).refused(1, &[&pending, "nothing was done"]);
    broker.run_with(&["dlq", "drop", "q", "s", "-", "--yes"], jobs.join("\n").as_bytes()).text();
    assert!(letters(&broker, "q", "s").is_empty());
}

#[test]
fn a_job_id_is_a_position_in_its_own_partition() {
    for kind in BOTH_KINDS {
        let receiver = Receiver::start(|_, _| status("200"));
        let broker = start(&receiver);
        broker.put("q", 1, &["earlier"]);
        let job = put(&broker, kind);
        reach(&broker, &job, "succeeded");
        broker.put("q", 0, &["elsewhere"]);
        broker.wait_for_no_lag("q", "s");
        assert_eq!(broker.run(&["scan", "q", "--start", &job]).text().lines().count(), 1);
        assert!(broker.run(&["seek", "q", "s", &job, "--dry-run"]).text().contains("would replay 1 and"));
        broker.run(&["seek", "q", "s", &job, "--partition", "0"]).refused(2, &["partition 1"]);
        broker.run(&["seek", "q", "s", "2026-03-29"]).refused(2, &["zone"]);
    }
}

#[test]
fn a_page_of_messages_has_its_states_and_attempts() {
    let receiver = Receiver::start(|number, _| if number == 0 { rejection("no") } else { status("200") });
    let broker = start(&receiver);
    let http = Http::new(&broker);
    let [first, second] = BOTH_KINDS.map(|kind| put(&broker, kind));
    let expected = json!({&first: reach(&broker, &first, "dead"), &second: reach(&broker, &second, "succeeded")});
    assert_eq!(http.get("queues/q/messages")["job_ids"], json!([first, second]));
    assert_eq!(http.get(&format!("queues/q/jobs?id={first}&id={second}")), json!({"jobs": expected}));

    let newest = http.get("queues/q/subscribers/s/attempts?limit=1");
    let cursor = text(&newest["next_cursor"]);
    let rest = attempts(&broker, &["--cursor", cursor]);
    assert_eq!(rest, attempts(&broker, &["--id", &first]));
    assert_eq!(http.get(&format!("queues/q/subscribers/s/attempts?cursor={cursor}")), json!({"attempts": rest, "more": false}));
}

#[test]
fn an_id_that_does_not_fit_gets_a_clear_error() {
    let broker = Broker::start();
    broker.create("q", 2);
    let pending = put(&broker, "&delay=1h");
    for (command, code, says) in [
        ("job q 17:0", 2, "job id such as"),
        ("job q 1", 2, "needs a message id"),
        ("job q 0-17-0 17:0", 2, "takes no message id"),
        ("explain q 0-17", 2, "job id such as"),
        ("resend q s 0-17-0 17:0", 2, "takes no message id"),
        ("resume q s --id 17:0", 2, "--partition"),
        ("skip q s --id 0-17-0 --partition 1 --yes", 2, "is in partition 0"),
        ("dlq drop q s 0-17 --yes", 2, "job id such as"),
        ("delayed cancel q 0-17-0", 2, "not delayed"),
        (&format!("delayed cancel q {pending}.1"), 2, "cancelled together"),
        (&format!("resend q s {pending}"), 1, "delayed until"),
    ] {
        broker.run(&command.split(' ').collect::<Vec<_>>()).refused(code, &[says]);
    }
    let stored = put(&broker, "");
    broker.run(&["job", "q", &stored, "--subscriber", "typo"]).refused(1, &["no subscriber", "typo"]);
    Http::new(&broker).send("GET", &format!("queues/q/jobs/{stored}?subscriber=typo"), "").problem(404, "typo");
    let too_many = format!("?{}", "id=0-17-0&".repeat(101));
    for (rest, says) in
        [("/17:0", "invalid job id"), ("?id=0-17-0&id=x", "invalid job id"), ("", "`id`"), (&too_many, "1 to 100")]
    {
        Http::new(&broker).send("GET", &format!("queues/q/jobs{rest}"), "").problem(400, says);
    }
}

#[test]
fn a_producer_gets_the_state_without_the_error_or_the_worker() {
    let security = Security::init();
    let receiver = Receiver::start(|_, _| rejection("private"));
    security.add("web", &["produce:q"]);
    let broker = security.broker(&["--push-allow", "127.0.0.1"]);
    security.client(&broker, "admin").create("q", 1);
    security.run(&broker, "admin", &["add_subscriber", "q", "s", "--address", &receiver.url()]).text();
    let web =
        Http::with_tls(&broker, &security.path("ca.pem")).header(&format!("Authorization: Bearer {}", security.token("web")));
    let receipt = web.post("queues/q/raw?topic=t", "v");
    let job = text(&receipt["job_ids"][0]);
    wait("the job is dead", PATIENCE, || security.run(&broker, "web", &["job", "q", job]).text().starts_with("dead\n"));
    let status = &web.get(&format!("queues/q/jobs?id={job}"))["jobs"][job];
    assert_eq!(json!([status["attempts"], status["error"], status["worker"]]), json!([1, null, null]));
    assert!(security.run(&broker, "admin", &["job", "q", job]).text().contains("answered 422"));
    web.send("GET", &format!("queues/other/jobs?id={job}"), "").problem(403, "other");
}

#[test]
fn a_scheduled_job_has_a_task_and_a_queued_one_has_an_age() {
    let broker = Broker::start();
    broker.create("q", 1);
    let http = Http::new(&broker);
    let messages = ["first", "second"].map(|topic| json!({"topic": topic, "value": "v"}));
    let handle = text(&http.post("queues/q/messages", json!({"messages": messages, "delay": "1h"}))["handle"]).to_owned();
    for (suffix, topic) in [("", "first"), (".1", "second")] {
        assert_eq!(http.get(&format!("queues/q/delayed/{handle}{suffix}/explain"))["topic"], topic);
    }
    let stored = http.post("queues/q/raw?topic=t", "v");
    let first_row = |state: &str| http.get(&format!("queues/q/subscribers/tasks/job-list?state={state}"))["jobs"][0].clone();
    let scheduled = first_row("scheduled");
    assert_eq!((text(&scheduled["job_id"]), scheduled.get("queued_at")), (handle.as_str(), None));
    let queued_at: jiff::Timestamp = text(&first_row("queued")["queued_at"]).parse().unwrap();
    assert_eq!(format!("{}:0", queued_at.as_millisecond()), text(&stored["ids"][0]));
}

#[test]
fn every_output_that_shows_a_job_can_show_its_id() {
    for kind in BOTH_KINDS {
        let receiver = Receiver::start(|_, _| status("500"));
        let broker = start(&receiver);
        let http = Http::new(&broker);
        let run = |command: &str| broker.run(&command.split(' ').collect::<Vec<_>>());
        let job = put(&broker, kind);
        reach(&broker, &job, "retrying");
        wait("the attempt is listed", PATIENCE, || !attempts(&broker, &[]).is_empty());
        assert_eq!(run("attempts q s --format=json").json()["job_id"], job);
        assert_eq!(run("jobs q s --format=json").json()["waiting"][0]["job_id"], job);
        for command in ["attempts q s", "jobs q s", "attempts q s --job-ids", "jobs q s --job-ids"] {
            let table = run(command).text().to_owned();
            let column: Vec<_> = table.lines().map(|line| line.split_whitespace().nth(1).unwrap()).collect();
            assert_eq!(column, ["JOB_ID", &job]);
        }

        assert_eq!(run("scan q --job-ids").text(), format!("{job}\tt\tv\n"));
        let message = run("scan q --format=json").json();
        assert_eq!(run("scan q --format=json --job-ids").json(), message);
        assert_eq!(message["job_id"], job);
        broker.create("copy", 2);
        http.post("queues/copy/messages", json!({"partition": 1, "messages": [message]}));

        run(&format!("skip q s --id {job} --yes")).text();
        reach(&broker, &job, "dead");
        let is_logged = |line: &str| line.contains("dead-lettered: ") && line.contains(&job);
        wait("the dead letter is logged with its job id", PATIENCE, || broker.log().lines().any(is_logged));
        assert_eq!(run("dlq list q s --format=json").json()["job_id"], job);
        let listed = run("dlq list q s --job-ids").text().to_owned();
        assert!(listed.starts_with(&format!("{job}\t1\t")), "{listed}");
        broker.run_with(&["dlq", "drop", "q", "s", "-", "--yes"], listed.as_bytes()).text();
        assert!(letters(&broker, "q", "s").is_empty());
    }
}

#[test]
fn a_put_prints_ids_that_find_its_jobs() {
    let broker = Broker::start();
    broker.create("q", 2);
    let state = |job: &str| Http::new(&broker).get(&format!("queues/q/jobs/{job}"))["state"].clone();
    for (flag, expected) in [("--key=k", "queued"), ("--idempotency-key=i", "queued"), ("--delay=1h", "scheduled")] {
        assert_eq!(state(broker.run(&["put", "q", "--topic=t", flag, "--job-ids", "v"]).text().trim_end()), expected);
        assert_eq!(state(text(&broker.run(&["put", "q", "--topic=t", flag, "--format=json", "v"]).json()["job_id"])), expected);
    }
    let pending = broker.run(&["delayed", "list", "q", "--limit=1", "--format=json"]).json();
    let messages = Http::new(&broker).get(&format!("queues/q/delayed/{}", text(&pending["handle"])));
    assert_eq!(messages["job_ids"], json!([pending["job_id"]]));
}

#[test]
fn the_status_names_a_blocked_job() {
    let receiver = Receiver::start(|_, _| status("500"));
    let broker = Broker::start();
    broker.create("q", 2);
    broker.subscribe("q", "s", &receiver.url(), &[("max-attempts", "1"), ("on-poison", "block")]);
    let job = put(&broker, "");
    let report = || broker.run(&["status", "q", "--format=json"]).json();
    wait("the job blocks its partition", PATIENCE, || report()["subscriptions"][0]["blocked_partitions"][0]["job_id"] == job);
    assert!(report()["problems"].as_array().unwrap().iter().any(|problem| problem["job_id"] == job));
    for command in [&["status"][..], &["status", "q"], &["status", "q", "--job-ids"], &["list_subscribers", "q"]] {
        assert!(broker.run(command).text().contains(&format!("(job {job})")), "{command:?}");
    }
    assert_eq!(broker.run(&["skip", "q", "s", "--id", &job, "--yes", "--format=json"]).json()["job_id"], job);
}
