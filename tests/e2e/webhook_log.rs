//! What a customer sees in the attempts, the states of events and the dead letters.

use hqueue_tests::attempts::{attempts, rejection};
use hqueue_tests::http::{Http, text};
use hqueue_tests::letters::letters;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, free_port, wait};
use serde_json::{Value, json};

const CUT_OFF: [&str; 2] = ["--outcome", "cut_off"];
const ANSWERED_OR_FAILED: [&str; 2] = ["--outcome", "delivered,failed,rejected,busy"];
const QUICK: [(&str, &str); 2] = [("retry-min", "10ms"), ("retry-max", "20ms")];

fn pushing_to(url: &str, options: &[(&str, &str)]) -> Broker {
    let broker = Broker::start();
    broker.create("q", 2);
    broker.subscribe("q", "s", url, &[&QUICK, options].concat());
    broker
}

fn put(broker: &Broker, partition: i16) -> String {
    format!("{partition}-{}", broker.put("q", partition, &["event"])[0]).replace(':', "-")
}

fn unreachable_url() -> String {
    format!("http://127.0.0.1:{}/hook", free_port())
}

/// Returns what the error of each letter says about the cause.
fn give_up(broker: &Broker) -> Vec<String> {
    broker.run(&["set_subscriber", "q", "s", "--give-up-after", "1s"]).text();
    broker.wait_for_no_lag("q", "s");
    let cause = |letter: &Value| {
        let cause = text(&letter["last_error"]).strip_prefix("it was not finished in time (--give-up-after); ");
        cause.unwrap_or_else(|| panic!("{letter}")).to_owned()
    };
    letters(broker, "q", "s").iter().map(cause).collect()
}

fn cut_off_of(broker: &Broker, id: &str) -> Vec<Value> {
    attempts(broker, &["--outcome", "cut_off", "--id", id])
}

fn summary(attempts: &[Value]) -> Value {
    attempts.iter().map(|attempt| json!([attempt["outcome"], attempt["status"], attempt["attempt"]])).collect()
}

#[test]
fn only_the_first_refused_connection_is_a_failure() {
    let broker = pushing_to(&unreachable_url(), &[]);
    let job = put(&broker, 0);
    wait("the outage is established", PATIENCE, || cut_off_of(&broker, &job).len() >= 5);
    assert_eq!(summary(&attempts(&broker, &ANSWERED_OR_FAILED)), json!([["failed", null, 1]]));
    assert_eq!(summary(&attempts(&broker, &["--limit", "1"])), json!([["cut_off", null, 1]]));
    assert_eq!(Http::new(&broker).get(&format!("queues/q/jobs/{job}?subscriber=s"))["attempts"], 1);
    let table = broker.run(&["attempts", "q", "s", "--topic", "t", "--outcome", "delivered,failed"]).text().to_owned();
    assert!(table.lines().next().unwrap().trim_end().ends_with("ERROR"), "{table}");
}

#[test]
fn each_failed_try_to_connect_is_listed_and_costs_no_attempt() {
    for ordering in ["partition", "key", "none"] {
        let broker = pushing_to(&unreachable_url(), &[("ordering", ordering), ("max-attempts", "1")]);
        for job in [put(&broker, 0), put(&broker, 1)] {
            wait("its tries are listed", PATIENCE, || cut_off_of(&broker, &job).len() >= 3);
        }
        for attempt in attempts(&broker, &CUT_OFF) {
            assert!(text(&attempt["error"]).contains("cannot connect") && attempt["topic"].is_string(), "{attempt}");
            assert_eq!(summary(&[attempt]), json!([["cut_off", null, 1]]));
        }
        let receiver = Receiver::start(|_, _| status("200"));
        Http::new(&broker).send("PATCH", "queues/q/subscribers/s", json!({"addresses": [receiver.url()]})).ok();
        broker.wait_for_no_lag("q", "s");
        let numbers: Vec<_> = receiver.requests().iter().map(|request| request.headers["hq-attempt"].clone()).collect();
        assert_eq!(numbers, ["1", "1"], "{ordering}");
    }
}

#[test]
fn an_event_that_was_never_tried_names_the_outage() {
    let broker = pushing_to(&unreachable_url(), &[]);
    put(&broker, 0);
    let second = put(&broker, 0);
    wait("the outage is established", PATIENCE, || attempts(&broker, &CUT_OFF).len() >= 2);
    let state = Http::new(&broker).get(&format!("queues/q/jobs/{second}?subscriber=s"));
    assert_eq!(json!([state["state"], state["reason"], state["attempts"]]), json!(["queued", "endpoint_away", 0]));
    assert!(text(&state["error"]).contains("cannot connect"), "{state}");

    let errors = give_up(&broker);
    let is_explained = |error: &String| error.matches("cannot connect").count() == 1;
    assert!(errors.len() == 2 && errors.iter().all(is_explained), "{errors:?}");

    broker.run(&["set_subscriber", "q", "s", "--give-up-after", "never"]).text();
    let last = put(&broker, 0);
    wait("the list goes on", PATIENCE, || !cut_off_of(&broker, &last).is_empty());
}

#[test]
fn a_letter_quotes_only_the_response_to_its_own_event() {
    let receiver = Receiver::start(|_, _| Some("HTTP/1.1 503\r\ncontent-length: 7\r\n\r\nprivate".to_owned()));
    let broker = pushing_to(&receiver.url(), &[]);
    broker.put("q", 0, &["first", "second"]);
    wait("the outage is established", PATIENCE, || attempts(&broker, &[]).len() >= 3);
    let errors = give_up(&broker);
    let parts: Vec<_> = errors.iter().map(|error| ["answered 503", "private"].map(|part| error.contains(part))).collect();
    // The second gets a request only if the first has become too old a moment earlier.
    let was_sent = receiver.bodies().iter().any(|body| body == "second");
    assert_eq!(parts, [[true, true], [true, was_sent]], "{errors:?}");
}

#[test]
fn a_long_error_keeps_its_first_300_bytes_and_its_end() {
    let body = format!("{} card_declined {}end", "a".repeat(100), "é".repeat(80));
    let response = format!("HTTP/1.1 500\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let receiver = Receiver::start(move |_, _| Some(response.clone()));
    let broker = pushing_to(&(receiver.url() + &"/path".repeat(30)), &[("max-attempts", "1")]);
    put(&broker, 0);
    broker.wait_for_no_lag("q", "s");
    wait("the failure is listed", PATIENCE, || !attempts(&broker, &[]).is_empty());
    let whole = text(&letters(&broker, "q", "s")[0]["last_error"]).to_owned();
    let listed = text(&attempts(&broker, &[])[0]["error"]).to_owned();
    assert!(whole.ends_with(&body) && listed.len() < whole.len(), "{whole}");
    assert!(listed.starts_with(&whole[..300]) && listed.ends_with("end"), "{listed}");
}

#[test]
fn one_query_finds_every_unsuccessful_call() {
    let receiver = Receiver::start(|number, _| match ["200", "429", "503", "502", "500"].get(number) {
        Some(code) => status(code),
        None => rejection("no"),
    });
    let broker = pushing_to(&receiver.url(), &[]);
    broker.put("q", 0, &["good", "bad"]);
    broker.wait_for_no_lag("q", "s");
    let page = Http::new(&broker).get("queues/q/subscribers/s/attempts?outcome=failed,rejected,busy");
    let statuses: Value = page["attempts"].as_array().unwrap().iter().map(|attempt| attempt["status"].clone()).collect();
    assert_eq!(statuses, json!([422, 500, 502, 503, 429]));
}

#[test]
fn a_request_that_is_repeated_on_a_new_connection_is_listed() {
    for format in ["raw", "json"] {
        // Only a reused connection is given this second try, and a stalled broker may have closed its idle one.
        let receiver =
            Receiver::start(|number, request| if number > 0 && request.connection == 0 { None } else { status("200") });
        let mut broker = pushing_to(&receiver.url(), &[("webhook-format", format), ("max-attempts", "1"), ("connections", "1")]);
        put(&broker, 0);
        receiver.wait_for(1);
        broker.put("q", 0, &["b", "c"]);
        broker.wait_for_no_lag("q", "s");
        let requests = receiver.requests();
        let broken = requests.iter().skip(1).filter(|request| request.connection == 0).count();
        let listed = attempts(&broker, &[]);
        assert_eq!(listed.len(), requests.len(), "{listed:?}");
        let was_repeated = |attempt: &Value| attempt["error"].as_str().is_some_and(|error| error.contains("was repeated"));
        assert!(!attempts(&broker, &ANSWERED_OR_FAILED).iter().any(was_repeated));
        let repeated = attempts(&broker, &["--id", &requests[1].headers["webhook-id"]]);
        let outcome = if repeated.iter().any(was_repeated) { "cut_off" } else { "failed" };
        assert_eq!(summary(&repeated), json!([json!(["delivered", 200, 1]), json!([outcome, null, 1])][..=broken]));
        assert!(repeated.iter().all(|attempt| attempt["topic"] == listed[0]["topic"] && attempt["topic"].is_string()));
        // A call that has stalled for a second has freed its messages, and fails in the ordinary way.
        let is_break = |error: &str| error.contains("was repeated") || error.contains("no valid HTTP response");
        assert!(repeated[1..].iter().all(|attempt| is_break(text(&attempt["error"]))), "{repeated:?}");

        broker.stop();
        broker.restart();
        wait("the list survives a restart", PATIENCE, || attempts(&broker, &[]) == listed);
    }
}
