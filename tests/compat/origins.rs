//! Stored queues and subscribers keep who has chosen their settings, and with that what they hold past the TTL.

use hqueue_protocol::generated::{THQueueAdminServiceSyncClient, TQueueSpec};
use hqueue_tests::Setup;
use hqueue_tests::deferred::run;

use super::opened::{Opened, unpack_timed};

#[test]
fn chosen_and_default_values_are_told_apart() {
    let (dir, _, offset) = unpack_timed("v9/origins.tar.gz");
    let opened = Opened::start(dir.path(), offset, Setup::default(), &[]);
    opened.wait_until_online(["first", "used", "q"]);
    let broker = &opened.broker;

    run(broker, "add_subscriber first s").text();
    assert_eq!(broker.subscription("first", "s").lag(), 1);

    let has_retry_max = |value| run(broker, "definitions q").text().contains(&format!("retry-max = \"{value}\""));
    assert!(has_retry_max("9m"));
    run(broker, "set_subscriber q tasks --reset retry-max").text();
    assert!(has_retry_max("5m"));

    // Code can lengthen a value that it has set, but not one of an operator.
    let declare = |queue: &str| {
        let spec = TQueueSpec {
            name: Some(queue.into()),
            ttl_seconds: Some(5_000_000),
            dedup_window_ms: Some(7_200_000),
            ..TQueueSpec::default()
        };
        broker.admin().declare_queue(spec).unwrap();
        let described = broker.admin().describe_queue(queue.into()).unwrap();
        (described.ttl_seconds.unwrap(), described.dedup_window_ms.unwrap())
    };
    assert_eq!(["q", "used"].map(declare), [(5_000_000, 7_200_000), (3600, 7_200_000)]);
}

#[test]
fn unfinished_messages_outlast_the_ttl() {
    let (dir, _, offset) = unpack_timed("v9/origins.tar.gz");
    let opened = Opened::start(dir.path(), offset + 9 * 86_400, Setup::default(), &[]);
    opened.wait_until_online(["orders", "used"]);
    assert_eq!(["orders", "used"].map(|queue| opened.broker.scan(queue, 0).len()), [1, 1]);
}
