//! A record of waiting messages in format 1 keeps its finished messages, attempts and due times.

use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{PATIENCE, Setup, wait};

use super::opened::{Opened, unpack_timed};

const SUBSCRIBERS: [&str; 2] = ["keyed", "unordered"];

#[test]
fn a_backup_with_records_of_format_1_delivers_exactly_what_was_waiting() {
    let (dir, expected, offset) = unpack_timed("waiting/v1.tar.gz");
    let lag = |opened: &Opened<'_>, subscriber: &str| {
        let status = opened.admin(&["status", "orders"]).remove(0);
        let subscriptions = status["subscriptions"].as_array().unwrap();
        // A broker that has just started may not list the subscriber yet, or leave out some of its partitions.
        let exact = subscriptions.iter().find(|each| each["name"] == subscriber && each.get("lag_exact").is_none());
        exact.map(|subscription| subscription["lag_messages"].clone()).unwrap_or_default()
    };

    let mut early = Opened::start(dir.path(), offset, Setup::default(), &[]);
    let receivers = SUBSCRIBERS.map(|_| Receiver::start(|_, _| status("200")));
    for (subscriber, receiver) in SUBSCRIBERS.into_iter().zip(&receivers) {
        early.admin(&["set_subscriber", "orders", subscriber, "--address", &receiver.url()]);
    }
    early.admin(&["put", "orders", "--topic=t", "--key=new", "new 0"]);
    for (subscriber, receiver) in SUBSCRIBERS.into_iter().zip(&receivers) {
        receiver.wait_for(1);
        let waiting = expected[subscriber].as_array().unwrap().len();
        wait("only the waiting messages are left", PATIENCE, || lag(&early, subscriber) == waiting);
        assert_eq!(receiver.bodies(), ["new 0"], "{subscriber}");
    }
    early.broker.stop();

    let due = Opened::start(dir.path(), offset + 2 * 86_400, Setup::default(), &[]);
    for (subscriber, receiver) in SUBSCRIBERS.into_iter().zip(&receivers) {
        wait("everything is delivered", PATIENCE, || lag(&due, subscriber) == 0);
        let mut bodies = receiver.bodies().split_off(1);
        // The sort is stable, so it keeps the order within each key.
        bodies.sort_by_key(|body| if subscriber == "keyed" { body.split(' ').next().unwrap().to_owned() } else { body.clone() });
        assert_eq!(expected[subscriber], serde_json::json!(bodies), "{subscriber}");
        let failed = receiver.requests().into_iter().find(|request| request.body == "failing 000").unwrap();
        assert_eq!(failed.headers["hq-attempt"], "2", "{subscriber}");
    }
}
