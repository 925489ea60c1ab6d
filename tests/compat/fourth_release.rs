//! The data of commit 226a437 opens with nothing missing. `tests/postgres` includes this file too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use hqueue_tests::webhook::{Receiver, Request, status};
use hqueue_tests::{PATIENCE, Setup, wait};
use serde_json::Value;

use super::opened::{Opened, unpack_timed};

/// Their subscribers have finished messages behind ones that keep failing.
const HELD_QUEUES: [&str; 3] = ["parked", "keyed", "unordered"];

/// `restore` gets the unpacked archive, and returns the setup of a broker that serves it.
pub(crate) fn assert_opens(archive: &str, restore: impl FnOnce(&Path) -> Setup) {
    let (dir, expected, offset) = unpack_timed(archive);
    let setup = restore(dir.path());
    let unfinished: BTreeMap<String, Vec<String>> = serde_json::from_value(expected["unfinished"].clone()).unwrap();
    let open = |days_later: i64| {
        let opened = Opened::start(dir.path(), offset + days_later * 86_400, setup.clone(), &[]);
        opened.wait_until_online(unfinished.keys().map(String::as_str).chain(["orders", "lettered.dlq"]));
        opened
    };

    // The commands repeat a plain and a delayed put with their idempotency keys, and expect duplicates.
    let mut first = open(0);
    first.assert_answers_as_released(&expected);
    first.broker.stop();

    // Each later start reads whatever the one before it wrote.
    let mut second = open(0);
    second.assert_answers_as_released(&expected);
    for queue in HELD_QUEUES {
        assert_a_new_message_passes(&second, queue, &unfinished[queue]);
    }
    second.broker.stop();

    let due = open(3);
    due.admin(&["set_subscriber", "paced", "hook", "--rate-per-key", "0"]);
    for (queue, values) in &unfinished {
        assert_delivers_exactly(&due, queue, values);
    }
    assert_eq!(values(&due.admin(&["dlq", "list", "lettered", "hook"])), ["poison 1"]);
    wait("the delayed put is released", PATIENCE, || due.admin(&["delayed", "list", "orders"]).is_empty());
    assert_eq!(values(&due.admin(&["scan", "orders", "--topic", "later"])), ["later ".repeat(200)]);
}

pub(crate) fn values(messages: &[Value]) -> Vec<&str> {
    messages.iter().map(|message| message["value"].as_str().unwrap()).collect()
}

fn resume(opened: &Opened<'_>, queue: &str, receiver: &Receiver) {
    opened.admin(&["set_subscriber", queue, "hook", "--address", &receiver.url()]);
    opened.admin(&["resume", queue, "hook"]);
}

pub(crate) fn wait_for_lag(opened: &Opened<'_>, queue: &str, lag: usize) {
    wait(&format!("the lag of {queue} is {lag}"), 4 * PATIENCE, || {
        let status = opened.admin(&["status", queue]).remove(0);
        let subscription = &status["subscriptions"][0];
        // The lag of a subscriber that is still opening its partitions is 0, but not exact.
        subscription["lag_messages"] == lag && (lag > 0 || subscription.get("lag_exact").is_none())
    });
}

/// The held messages still fail, so the broker has to store its own progress past them.
fn assert_a_new_message_passes(opened: &Opened<'_>, queue: &str, unfinished: &[String]) {
    let receiver = Receiver::start(|_, request| status(if request.body == "new" { "200" } else { "500" }));
    opened.admin(&["put", queue, "--topic=order.new", "--header=region=eu", "--key=new", "new"]);
    resume(opened, queue, &receiver);
    wait(&format!("the new message of {queue} is delivered"), PATIENCE, || receiver.bodies().iter().any(|body| body == "new"));
    wait_for_lag(opened, queue, unfinished.len());
    opened.admin(&["pause", queue, "hook"]);
    let repeated: Vec<_> = receiver.bodies().into_iter().filter(|body| body != "new" && !unfinished.contains(body)).collect();
    assert!(repeated.is_empty(), "finished messages of {queue} were sent again: {repeated:?}");
}

/// Every unfinished message is delivered once and in the order of its key, and no other message is.
fn assert_delivers_exactly(opened: &Opened<'_>, queue: &str, unfinished: &[String]) {
    let receiver = Receiver::start(|_, _| status("200"));
    resume(opened, queue, &receiver);
    wait_for_lag(opened, queue, 0);
    opened.admin(&["pause", queue, "hook"]);
    let requests = receiver.requests();
    assert_each_once(&requests, queue, unfinished);
    assert_key_order(&requests, queue, unfinished);
}

pub(crate) fn assert_each_once(requests: &[Request], queue: &str, unfinished: &[String]) {
    let expected: BTreeSet<_> = unfinished.iter().collect();
    let delivered: BTreeSet<_> = requests.iter().map(|request| &request.body).collect();
    assert_eq!(expected.difference(&delivered).next(), None, "an unfinished message of {queue} was skipped");
    assert_eq!(delivered.difference(&expected).next(), None, "a finished message of {queue} was sent again");
    assert_eq!(requests.len(), unfinished.len(), "a message of {queue} was sent twice");
}

pub(crate) fn assert_key_order(requests: &[Request], queue: &str, unfinished: &[String]) {
    let mut latest = BTreeMap::new();
    for request in requests {
        let Some(key) = request.headers.get("hq-key") else { continue };
        let place = unfinished.iter().position(|value| *value == request.body).unwrap();
        assert!(latest.insert(key, place) < Some(place), "{:?} of {queue} was overtaken", request.body);
    }
}
