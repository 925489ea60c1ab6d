//! `Retry-After` with an error is the shortest wait of the messages in that request.

use std::time::Duration;

use hqueue_tests::attempts::attempts;
use hqueue_tests::http::{Http, text};
use hqueue_tests::letters::letters;
use hqueue_tests::webhook::{Receiver, secret, status};
use hqueue_tests::{Broker, Follower, PATIENCE, wait};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

/// Far more than a test can take, so that a wait is told from the backoff without sleeping.
const LONG: SignedDuration = SignedDuration::from_mins(30);
const PATIENT: [(&str, &str); 3] = [("retry-min", "10ms"), ("retry-max", "1h"), ("ordering", "none")];

/// Gives the first request this response, and accepts the others.
fn failing_once(head: &str) -> Receiver {
    let head = head.to_owned();
    Receiver::start(move |number, _| status(if number == 0 { &head } else { "200" }))
}

/// Adds a queue whose messages all wait for the first request. Returns their job ids.
fn send_to(broker: &Broker, queue: &str, receiver: &Receiver, options: &[(&str, &str)], values: &[&str]) -> Vec<String> {
    broker.create(queue, 1);
    let jobs = broker.put(queue, 0, values).iter().map(|id| format!("0-{id}").replace(':', "-")).collect();
    broker.subscribe(queue, "s", &receiver.url(), options);
    jobs
}

fn time_left(broker: &Broker, job: &str) -> SignedDuration {
    let state = Http::new(broker).get(&format!("queues/q/jobs/{job}?subscriber=s"));
    let due = state["due_at"].as_str().map(|due| due.parse::<Timestamp>().unwrap());
    due.map_or(SignedDuration::ZERO, |due| due.duration_since(Timestamp::now()))
}

#[test]
fn only_the_failed_message_waits_up_to_retry_max_and_across_a_restart() {
    for head in ["500\r\nretry-after: 1800000000", "502\r\nretry-after: Fri, 01 Jan 2100 00:00:00 GMT"] {
        let receiver = failing_once(head);
        let mut broker = Broker::start();
        let jobs = send_to(&broker, "q", &receiver, &PATIENT, &["first", "second"]);
        wait("the other message is delivered", PATIENCE, || broker.subscription("q", "s").lag() == 1);
        wait("the failure is listed", PATIENCE, || attempts(&broker, &[]).len() == 2);
        let failure = attempts(&broker, &["--outcome", "failed"]).remove(0);
        let error = text(&failure["error"]);
        assert!(error.ends_with("answered 500 Internal Server Error") || error.ends_with("answered 502 Bad Gateway"), "{error}");
        let job = jobs.iter().find(|job| failure["job_id"] == **job).unwrap();
        broker.stop();
        broker.restart();
        wait("it still waits", PATIENCE, || time_left(&broker, job) > LONG);
        assert!(time_left(&broker, job) < SignedDuration::from_mins(61));
        assert_eq!(receiver.requests().len(), 2);
    }
}

#[test]
fn a_resume_or_a_new_address_header_or_secret_ends_the_wait() {
    let broker = Broker::start();
    let http = Http::new(&broker);
    for code in ["500", "502", "429", "503"] {
        for field in ["resume", "addresses", "headers", "secrets"] {
            let queue = format!("{field}{code}");
            let receiver = failing_once(&format!("{code}\r\nretry-after: 3000"));
            send_to(&broker, &queue, &receiver, &PATIENT, &["event"]);
            let path = format!("queues/{queue}/subscribers/s");
            wait("it has failed", PATIENCE, || http.get(&format!("{path}/attempts"))["attempts"][0].is_object());
            match field {
                "resume" => _ = broker.run(&["resume", &queue, "s"]).text(),
                "addresses" => _ = http.send("PATCH", &path, json!({field: [receiver.url() + "2"]})).ok(),
                "headers" => _ = http.send("PATCH", &path, json!({field: {"X-Key": "new"}})).ok(),
                _ => _ = http.send("PATCH", &path, json!({field: [secret(1)]})).ok(),
            }
            broker.wait_for_no_lag(&queue, "s");
            let is_counted = code == "500" && field != "resume";
            assert_eq!(receiver.requests()[1].headers["hq-attempt"], if is_counted { "2" } else { "1" }, "{queue}");
        }
    }
}

#[test]
fn every_message_of_a_json_batch_waits() {
    let receiver = Receiver::start(|_, _| status("502\r\nretry-after: 3000"));
    let broker = Broker::start();
    let jobs = send_to(&broker, "q", &receiver, &[&PATIENT[..], &[("webhook-format", "json")]].concat(), &["event"; 40]);
    let sent = || attempts(&broker, &[]).iter().map(|attempt| attempt["messages"].as_i64().unwrap()).sum::<i64>();
    wait("each message has failed", PATIENCE, || sent() >= 40);
    let batch = attempts(&broker, &[]).into_iter().find(|attempt| attempt["messages"].as_i64() > Some(1)).unwrap();
    let first = jobs.iter().position(|job| batch["job_id"] == **job).unwrap();
    assert!(jobs[first..][..2].iter().all(|job| time_left(&broker, job) > LONG));
    assert_eq!(sent(), 40);
}

#[test]
fn a_value_that_is_no_wait_is_ignored_and_attempts_count_as_usual() {
    let values = ["0", "-5", "NaN", "1e400", "soon", "", "Thu, 01 Jan 1970 00:00:01 GMT", "0.01", "3000"];
    let receiver = Receiver::start(move |number, _| status(&format!("500\r\nretry-after: {}", values[number])));
    let broker = Broker::start();
    send_to(&broker, "q", &receiver, &[("retry-min", "10ms"), ("retry-max", "1h"), ("max-attempts", "9")], &["event"]);
    broker.wait_for_no_lag("q", "s");
    assert_eq!((letters(&broker, "q", "s").len(), receiver.requests().len()), (1, values.len()));
}

#[test]
fn forwarding_waits_too_and_counts_the_attempt() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--retry-min", "10ms"]).text();
    broker.put("q", 0, &["event"]);
    let receiver = failing_once("500\r\nretry-after: 1");
    let follower = Follower::start(broker.words(&["subscribe", "q", "--name", "s", "--forward-to", &receiver.url()]));
    assert!(follower.line().ends_with("\tevent"));
    let requests = receiver.requests();
    assert!(requests[1].at - requests[0].at >= Duration::from_secs(1));
    assert_eq!(requests[1].headers["hq-attempt"], "2");
}
