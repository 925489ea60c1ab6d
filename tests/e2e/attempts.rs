//! `hqueue attempts` and its route.

use std::process::Command;
use std::time::Duration;

use hqueue_tests::attempts::{attempts, rejection};
use hqueue_tests::http::{Http, text};
use hqueue_tests::letters::QUICK;
use hqueue_tests::security::Security;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Consumer, PATIENCE, wait};
use serde_json::{Value, json};

fn summary(attempts: &[Value]) -> Value {
    attempts.iter().map(|attempt| json!([attempt["outcome"], attempt["status"], attempt["attempt"]])).collect()
}

#[test]
fn attempts_are_found_by_outcome_and_id_and_failures_survive_a_crash() {
    let receiver = Receiver::start(|number, _| {
        std::thread::sleep(Duration::from_millis(20));
        status(["200", "429", "500"].get(number).unwrap_or(&"204"))
    });
    let mut broker = Broker::start();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &QUICK);
    let ids: Vec<_> = broker.put("q", 0, &["before", "flaky", "after"]).iter().map(ToString::to_string).collect();
    broker.wait_for_no_lag("q", "s");

    let flaky = attempts(&broker, &["--id", &ids[1]]);
    assert_eq!(summary(&flaky), json!([["delivered", 204, 2], ["failed", 500, 1], ["busy", 429, 1]]));
    assert!(flaky.iter().all(|attempt| attempt["endpoint"] == receiver.url() && attempt["duration_ms"].as_i64() >= Some(19)));
    assert_eq!(summary(&attempts(&broker, &["--id", &ids[0]])), json!([["delivered", 200, 1]]));
    assert_eq!(attempts(&broker, &["--id", &ids[2]]).len(), 1, "it was not posted in the calls that failed");
    let webhook_id = &receiver.requests()[1].headers["webhook-id"];
    assert_eq!((&attempts(&broker, &["--id", webhook_id]), text(&flaky[1]["webhook_id"])), (&flaky, &**webhook_id));
    let page = Http::new(&broker).get("queues/q/subscribers/s/attempts?outcome=failed&outcome=busy&limit=1");
    assert_eq!(page, json!({"attempts": [flaky[1]], "more": true, "next_cursor": text(&page["next_cursor"])}));
    assert!(broker.run(&["attempts", "q", "s"]).text().contains("answered 500"));

    let mut search = Command::new("grep");
    search.args(["-rq", "answered 500"]).arg(broker.data().join("queues/q/history"));
    wait("the failures are saved", PATIENCE, || search.output().unwrap().status.success());
    broker.kill();
    broker.restart();
    assert_eq!(attempts(&broker, &["--outcome", "failed,busy"]), flaky[1..]);
    broker.run(&["delete_subscriber", "q", "s", "--yes"]).text();
    broker.stop();
    broker.restart();
    broker.run(&["add_subscriber", "q", "s"]).text();
    assert_eq!(summary(&attempts(&broker, &[])), json!([]));
}

#[test]
fn the_failures_of_a_subscriber_without_a_history_keep_their_responses_and_go_with_their_queue() {
    let receiver = Receiver::start(|_, _| rejection("no account for ann"));
    let mut broker = Broker::start();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[("history", "none")]);
    broker.put("q", 0, &["bad"]);
    broker.wait_for_no_lag("q", "s");
    let before = attempts(&broker, &[]);
    assert!(text(&before[0]["error"]).ends_with("no account for ann"), "{before:?}");
    broker.stop();
    broker.restart();
    assert_eq!(attempts(&broker, &[]), before);
    broker.run(&["disable", "q"]).text();
    broker.run(&["drop", "q", "--yes"]).text();
    let mut search = Command::new("grep");
    search.args(["-rq", "--exclude-dir=.journal", "no account for ann"]).arg(broker.data());
    wait("no file has the response", PATIENCE, || search.status().unwrap().code() == Some(1));
}

#[test]
#[ignore = "slow"]
fn an_error_is_not_shown_for_long_after_its_message_has_expired() {
    let (broker, receiver) = (Broker::start(), Receiver::start(|_, _| rejection("no account for ann")));
    broker.run(&["create", "q", "--partitions", "1", "--ttl", "10s"]).text();
    broker.subscribe("q", "s", &receiver.url(), &[]);
    broker.put("q", 0, &["bad"]);
    wait("it is listed", PATIENCE, || !attempts(&broker, &[]).is_empty());
    let id = text(&attempts(&broker, &[])[0]["id"]).to_owned();
    let commands = [&["attempts", "q", "s"][..], &["status", "q"], &["explain", "q", "0", &id]];
    let shows_it = |command: &[&str]| broker.run(&[command, &["--format", "json"]].concat()).text().contains("for ann");
    wait("each command shows it", PATIENCE, || commands.into_iter().all(shows_it));
    wait("it has gone", PATIENCE + Duration::from_secs(90), || !commands.into_iter().any(shows_it));
}

#[test]
fn a_json_batch_is_found_by_its_webhook_id() {
    let (broker, receiver) = (Broker::start(), Receiver::start(|_, _| status("202")));
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[("webhook-format", "json")]);
    for value in ["a", "b"] {
        broker.put("q", 0, &[value]);
        broker.wait_for_no_lag("q", "s");
    }
    assert_eq!(
        summary(&attempts(&broker, &["--id", &receiver.requests()[0].headers["webhook-id"]])),
        json!([["delivered", 202, 1]])
    );
}

#[test]
fn a_batch_is_found_only_by_the_messages_that_it_carried() {
    let (broker, consumer) = (Broker::start(), Consumer::start());
    broker.create("q", 1);
    let lines = "{\"topic\":\"wanted\",\"value\":1}\n{\"topic\":\"other\",\"value\":2}\n".repeat(50);
    broker.run_with(&["import", "q", "-"], lines.as_bytes()).text();
    broker.run(&["add_subscriber", "q", "s", "--address", &consumer.address(), "--topic", "wanted", "--from", "earliest"]).text();
    broker.wait_for_no_lag("q", "s");
    for message in &broker.run(&["scan", "q", "--format", "json"]).json_lines()[80..84] {
        assert_eq!(attempts(&broker, &["--id", text(&message["id"])]).len(), usize::from(message["topic"] == "wanted"));
    }
    assert_eq!(attempts(&broker, &[]).iter().map(|attempt| attempt["messages"].as_i64().unwrap()).sum::<i64>(), 50);
}

#[test]
fn a_mistyped_query_is_an_error() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s"]).text();
    broker.run(&["attempts", "q", "typo"]).refused(1, &["typo"]);
    let foreign = format!("id=msg_{}_0_1_0", "a".repeat(32));
    for (query, detail) in
        [("outcome=lost", "outcome"), ("id=17", "invalid id"), ("id=batch_cut", "invalid id"), (&foreign, "another queue")]
    {
        Http::new(&broker).send("GET", &format!("queues/q/subscribers/s/attempts?{query}"), "").problem(400, detail);
    }
}

#[test]
fn a_monitor_sees_no_response_body() {
    let (security, receiver) = (Security::init(), Receiver::start(|_, _| rejection("private")));
    security.add("watcher", &["monitor:q"]);
    let broker = security.broker(&["--push-allow", "127.0.0.1"]);
    let admin = security.client(&broker, "admin");
    admin.create("q", 1);
    security.run(&broker, "admin", &["add_subscriber", "q", "s", "--address", &receiver.url()]).text();
    admin.put("q", 0, "value").unwrap();
    let listed = |principal| security.run(&broker, principal, &["attempts", "q", "s"]).text().to_owned();
    wait("the attempt is listed", PATIENCE, || listed("admin").contains("private"));
    assert!(listed("watcher").contains("answered 422") && !listed("watcher").contains("private"));
}
