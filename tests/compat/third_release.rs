//! The data of commit 9ad9738 opens with nothing missing. `tests/postgres` includes this file too.

use std::path::Path;

use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{PATIENCE, Setup, wait};

use super::opened::{Opened, signature, unpack_timed};

/// `restore` gets the unpacked archive, and returns the setup of a broker that serves it.
pub(crate) fn assert_opens(archive: &str, restore: impl FnOnce(&Path) -> Setup) {
    let (dir, expected, offset) = unpack_timed(archive);
    let setup = restore(dir.path());
    let open = |days_later: i64| {
        let opened = Opened::start(dir.path(), offset + days_later * 86_400, setup.clone(), &[]);
        for queue in ["orders", "orders.dlq", "bulk", "truncated"] {
            wait("the partitions are online", PATIENCE, || opened.run(&[], &["scan", queue]).is_ok());
        }
        opened
    };

    // The commands repeat a plain and a delayed put with their idempotency keys, and expect duplicates.
    let mut first = open(0);
    wait_for_lags(&first, [1, 5, 0, 3]);
    first.assert_answers_as_released(&expected);
    first.broker.stop();

    // The second start reads whatever the first one wrote.
    let mut second = open(0);
    wait_for_lags(&second, [1, 5, 0, 3]);
    second.assert_answers_as_released(&expected);
    assert_webhooks_continue(&second, expected["hook"].as_str().unwrap());
    second.admin(&["enable", "disabled"]);
    wait("the enabled queue is online", PATIENCE, || second.run(&[], &["scan", "disabled"]).is_ok());
    assert_eq!(second.admin(&["scan", "disabled"])[0]["value"], "old");
    second.broker.stop();

    let due = open(3);
    wait("the delayed puts are released", PATIENCE, || due.admin(&["delayed", "list", "orders"]).is_empty());
    let released = due.admin(&["scan", "orders", "--topic", "later"]);
    let values = released.iter().map(|message| message["value"].as_str().unwrap());
    let put = ["0", "1", "2", "3"].map(|digit| digit.repeat(800_000)).into_iter().chain(["small".to_owned()]);
    assert!(put.eq(values), "{} messages were released", released.len());
}

/// The lags are those of the subscribers `attached`, `half`, `headers` and `hook`.
#[track_caller]
fn wait_for_lags(opened: &Opened<'_>, lags: [i64; 4]) {
    wait(&format!("the lags are {lags:?}"), PATIENCE, || {
        let status = &opened.admin(&["status", "orders"])[0];
        status["subscriptions"].as_array().unwrap().iter().map(|each| each["lag_messages"].as_i64()).eq(lags.map(Some))
    });
}

fn assert_webhooks_continue(opened: &Opened<'_>, redacted_url: &str) {
    let receiver = Receiver::start(|_, _| status("200"));
    // Stored headers prevent a change to another host.
    let other_host = receiver.url().replace("127.0.0.1", "localhost");
    let refusal = opened.run(&[], &["set_subscriber", "orders", "headers", "--address", &other_host]).unwrap_err();
    assert!(refusal.contains("webhook headers"), "{refusal}");

    // The redacted form is accepted only if the full URL is stored.
    for url in [redacted_url, &receiver.url()] {
        opened.admin(&["set_subscriber", "orders", "hook", "--address", url]);
    }
    opened.admin(&["resume", "orders", "hook"]);
    let request = &receiver.wait_for(3)[0];
    assert_eq!(request.headers["webhook-signature"], [1, 2].map(|fill| signature(request, fill)).join(" "));
    wait_for_lags(opened, [1, 5, 0, 0]);
    assert_eq!(receiver.bodies(), ["v0", "v3", "v6"], "only the unfinished key is delivered");
    opened.admin(&["pause", "orders", "hook"]);
}
