//! Selecting and importing dead letters, sending a message again, and checking a webhook.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hqueue_tests::attempts::{attempts, rejection};
use hqueue_tests::http::{Http, text, without_job_ids};
use hqueue_tests::letters::{letters, values};
use hqueue_tests::webhook::{Receiver, secret, status};
use hqueue_tests::{Broker, Done, PATIENCE, run, wait};
use serde_json::json;

const LETTERS: &str = "queues/q/subscribers/s/dead-letters";

/// Subscriber `s` of queue `q` rejects every message until it is fixed. Its error has the value in capitals.
struct Incident {
    broker: Broker,
    receiver: Receiver,
    is_fixed: Arc<AtomicBool>,
}

impl Incident {
    fn with_letters(keys_and_values: &[(&str, &str)]) -> Self {
        let (broker, is_fixed) = (Broker::start(), Arc::<AtomicBool>::default());
        let fixed = Arc::clone(&is_fixed);
        let receiver =
            Receiver::start(
                move |_, request| {
                    if fixed.load(Ordering::SeqCst) { status("200") } else { rejection(&request.body.to_uppercase()) }
                },
            );
        broker.create("q", 2);
        broker.subscribe("q", "s", &receiver.url(), &[("ordering", "none")]);
        for (key, value) in keys_and_values {
            broker.run(&["put", "q", "--topic", "t", "--key", key, value]).text();
            broker.wait_for_no_lag("q", "s");
        }
        Self { broker, receiver, is_fixed }
    }

    fn set_fixed(&self, is_fixed: bool) {
        self.is_fixed.store(is_fixed, Ordering::SeqCst);
    }

    fn dlq(&self, action: &str, words: &[&str], input: &str) -> Done {
        self.broker.run_with(&[&["dlq", action, "q", "s", "--yes", "--format", "json"], words].concat(), input.as_bytes())
    }

    fn left(&self) -> Vec<String> {
        values(&letters(&self.broker, "q", "s"))
    }
}

#[test]
fn dead_letters_are_selected_by_time_key_and_error() {
    let incident = Incident::with_letters(&[("ann", "stock"), ("bob", "price"), ("ann", "price")]);
    let (all, http) = (letters(&incident.broker, "q", "s"), Http::new(&incident.broker));
    let second = text(&all[1]["since"]);
    for (name, value, expected) in [
        ("from", second, &all[1..]),
        ("to", second, &all[..1]),
        ("key", "bob", &all[1..2]),
        ("error", "PRICE", &all[1..]),
        ("error", "price", &[]),
    ] {
        assert_eq!(incident.dlq("list", &[&format!("--{name}"), value], "").json_lines(), expected, "{name}");
        assert_eq!(
            http.get(&format!("{LETTERS}?{name}={value}"))["dead_letters"],
            json!(without_job_ids(expected.to_vec())),
            "{name}"
        );
    }
    incident.dlq("drop", &["--error", ""], "").refused(2, &["empty"]);
    assert_eq!(incident.dlq("drop", &["--key", "nobody"], "").json(), json!({"dropped": 0}));
    for filter in [json!({}), json!({"error": ""})] {
        http.send("POST", &format!("{LETTERS}/drop"), json!({"filter": filter})).problem(400, "empty");
    }
    assert_eq!(http.post(&format!("{LETTERS}/drop"), json!({"filter": {"key": "nobody"}})), json!({"dropped": 0}));
    incident.set_fixed(true);
    assert_eq!(incident.dlq("redrive", &["--key", "ann", "--error", "PRICE"], "").json()["accepted"], 1);
    assert_eq!(letters(&incident.broker, "q", "s"), all[..2]);
}

#[test]
fn a_filter_over_http_covers_more_than_a_page() {
    let incident = Incident::with_letters(&[("ann", "kept")]);
    let (broker, http) = (&incident.broker, Http::new(&incident.broker));
    broker.put("q", 0, &["stock", "price"].repeat(1010));
    wait("all are dead letters", 4 * PATIENCE, || incident.receiver.requests().len() > 2020);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(http.post(&format!("{LETTERS}/drop"), json!({"filter": {"error": "STOCK"}})), json!({"dropped": 1010}));
    incident.set_fixed(true);
    let redrive = |query: &str| http.post(&format!("{LETTERS}/redrive{query}"), json!({"filter": {"error": "PRICE"}}));
    let steps = std::iter::successors(Some(redrive("")), |last| Some(redrive(&format!("?cursor={}", last["cursor"].as_str()?))));
    assert_eq!(steps.map(|step| step["accepted"].as_i64().unwrap()).sum::<i64>(), 1010);
    assert_eq!(incident.left(), ["kept"]);
}

#[test]
fn standard_input_names_exactly_the_letters_to_act_on() {
    let incident = Incident::with_letters(&[("a", "one"), ("b", "two"), ("c", "three"), ("d", "four")]);
    let all = letters(&incident.broker, "q", "s");
    incident.set_fixed(true);
    assert_eq!(incident.dlq("drop", &["-"], "").json()["dropped"], 0);
    assert_eq!(incident.dlq("redrive", &["-"], "\n").json()["accepted"], 0);
    incident.dlq("drop", &["-"], &format!("{}\nnull\n", all[0])).refused(1, &["line 2", "nothing was done"]);
    let listed = incident.broker.run(&["dlq", "list", "q", "s", "--key", "c"]);
    let input = format!("\u{feff}{}\r\n\r\n{}\r\n{}", text(&all[0]["id"]), all[1], listed.text());
    assert_eq!(incident.dlq("drop", &["-"], &input).json()["dropped"], 3);
    assert_eq!(incident.left(), ["four"]);
}

#[test]
fn an_edited_dead_letter_is_imported_with_its_key() {
    let incident = Incident::with_letters(&[("ann", "wrong")]);
    incident.set_fixed(true);
    let edited = incident.dlq("list", &[], "").text().replace("wrong", "right");
    incident.broker.run_with(&["import", "q", "-"], edited.as_bytes()).text();
    let request = &incident.receiver.wait_for(2)[1];
    assert_eq!((&*request.body, &*request.headers["hq-key"]), ("right", "ann"));
}

#[test]
fn scan_finds_messages_by_key_and_text() {
    let broker = Broker::start();
    broker.create("q", 2);
    for key in ["anna", "ann"] {
        broker.run(&["put", "q", "--topic", "t", "--key", key, "12 EUR", "30 USD"]).text();
    }
    let scan = |flags: &[&str]| values(&broker.run(&[&["scan", "q", "--format", "json"], flags].concat()).json_lines());
    assert_eq!(scan(&["--key", "ann"]), ["12 EUR", "30 USD"]);
    assert_eq!(scan(&["--contains", "EUR"]), ["12 EUR", "12 EUR"]);
    assert_eq!(scan(&["--key", "ann", "--contains", "USD", "--limit", "1"]), ["30 USD"]);
}

#[test]
fn only_a_finished_message_is_sent_again_and_only_once() {
    let incident = Incident::with_letters(&[]);
    let broker = &incident.broker;
    let (put, resend) =
        (|value| broker.put("q", 0, &[value])[0].to_string(), |id: &str| broker.run(&["resend", "q", "s", "0", id]));
    let dead = put("dead");
    broker.wait_for_no_lag("q", "s");
    incident.set_fixed(true);
    let id = put("good");
    broker.wait_for_no_lag("q", "s");
    let resent = Http::new(broker).post("queues/q/subscribers/s/resend", json!({"partition": 0, "id": id}));
    assert_eq!(resent, json!({"accepted": true, "running": false}));
    assert_eq!(attempts(broker, &["--id", &id]).iter().filter(|attempt| attempt["redelivery"] == true).count(), 1);
    incident.set_fixed(false);
    resend(&id).refused(1, &["422"]);
    resend(&dead).refused(1, &["redrive"]);
    resend("1:0").refused(1, &["no message"]);
    broker.run(&["pause", "q", "s"]).text();
    resend(&id).refused(1, &["paused"]);
    resend(&put("waiting")).refused(1, &["not finished"]);
    broker.run(&["set_subscriber", "q", "s", "--topic", "other"]).text();
    resend(&id).refused(1, &["filter"]);
    assert_eq!(incident.receiver.bodies(), ["dead", "good", "good", "good"]);
    assert_eq!(incident.left(), ["dead"]);
}

#[test]
fn check_posts_a_marked_message_to_a_webhook() {
    let receiver =
        Receiver::start(|_, request| status(if request.headers.contains_key("webhook-signature") { "204" } else { "401" }));
    let url = format!("{}?token=hidden", receiver.url());
    let unsigned = run(["check", &url, "--header-file", "-"], b"X-Key: k");
    unsigned.refused(1, &["401"]);
    let signed = run(["check", &url, "--secret-file", "-", "--batch", "2", "--format", "json"], secret(1).as_bytes());
    assert_eq!((&signed.json()["subscriber"], &signed.json()["trials"][1]["status"]), (&json!(true), &json!(204)));
    assert!(!unsigned.err.contains("hidden") && !signed.text().contains("hidden"));
    let requests = receiver.requests();
    assert!(requests.len() == 4 && requests.iter().all(|request| request.headers["hq-topic"] == "hq-check"));
    assert_eq!(requests[0].headers["x-key"], "k");
}
