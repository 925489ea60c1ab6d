//! Where a subscriber starts if nobody names a position, and the defaults of `tasks` and `celery`.

use hqueue_protocol::generated::TRegistration;
use hqueue_tests::Broker;
use hqueue_tests::gateway::registration;
use hqueue_tests::stream::Stream;

/// The queue `q` with two messages of the key `acme`.
fn broker_with_messages() -> Broker {
    let broker = Broker::start();
    broker.create("q", 2);
    run(&broker, "put q --topic t --key acme {} {}");
    broker
}

fn run(broker: &Broker, line: &str) -> String {
    broker.run(&line.split(' ').collect::<Vec<_>>()).text().to_owned()
}

fn lag(broker: &Broker, name: &str) -> i64 {
    broker.subscription("q", name).0.lag_messages.unwrap()
}

/// Returns the backlog of the new subscriber.
fn add(broker: &Broker, name: &str, flags: &str) -> i64 {
    run(broker, format!("add_subscriber q {name} {flags}").trim());
    lag(broker, name)
}

#[test]
fn only_the_first_subscriber_ever_gets_the_stored_messages() {
    let mut broker = broker_with_messages();
    broker.run(&["delete_subscriber", "q", "nobody", "--yes"]).refused(1, &["no subscriber"]);
    assert_eq!([add(&broker, "first", ""), add(&broker, "second", "")], [2, 0]);
    run(&broker, "delete_subscriber q first --yes");
    run(&broker, "delete_subscriber q second --yes");
    assert_eq!(add(&broker, "first", ""), 0);
    run(&broker, "delete_subscriber q first --yes");
    broker.kill();
    broker.restart();
    assert_eq!(add(&broker, "third", ""), 0);
}

#[test]
fn a_position_or_a_match_keeps_them_from_the_first_subscriber() {
    for (flags, backlog) in [("--from latest", 0), ("--match hq-key=acme", 0), ("--topic t", 2), ("--topic-prefix t", 2)] {
        assert_eq!(add(&broker_with_messages(), "s", flags), backlog, "{flags}");
    }
}

#[test]
fn a_consumer_that_creates_the_first_subscriber_gets_them() {
    let broker = broker_with_messages();
    let _streams = ["first", "second"]
        .map(|name| Stream::try_attach(&broker, name, TRegistration { start_position: None, ..registration(name, "") }).unwrap());
    assert_eq!([lag(&broker, "first"), lag(&broker, "second")], [2, 0]);

    let broker = broker_with_messages();
    let polled = ["first", "second"].map(|name| run(&broker, &format!("poll q --name {name}")).lines().count());
    assert_eq!(polled, [2, 0]);
}

#[test]
fn tasks_and_celery_get_the_defaults_of_their_workers_whoever_adds_them() {
    let broker = broker_with_messages();
    add(&broker, "audit", "");
    assert_eq!(add(&broker, "tasks", "--max-attempts 5 --concurrency-per-key 4"), 2);
    broker.run_with(&["apply", "-"], b"[queues.q.subscribers.celery]").text();
    assert_eq!(lag(&broker, "celery"), 2);
    let options = |name| {
        let all = broker.subscription("q", name).0.options.unwrap();
        ["ordering", "keyless", "give-up-after", "max-run-time", "max-attempts"].map(|option| all[option].clone())
    };
    assert_eq!(options("audit"), ["partition", "ordered", "never", "1h", "16"]);
    assert_eq!(options("tasks"), ["key", "parallel", "ttl", "1h", "5"]);
    assert_eq!(options("celery"), ["key", "parallel", "ttl", "7d", "16"]);
}

#[test]
fn brief_definitions_keep_what_differs_from_the_defaults_of_workers() {
    let first = broker_with_messages();
    add(&first, "tasks", "--ordering partition --give-up-after never");
    let file = run(&first, "definitions --brief");
    assert_eq!(first.run_with(&["apply", "-", "--dry-run"], file.as_bytes()).text().trim(), "no changes");
    let second = broker_with_messages();
    add(&second, "audit", "");
    second.run_with(&["apply", "-"], file.as_bytes()).text();
    assert_eq!(lag(&second, "tasks"), 2);
    assert_eq!(second.subscription("q", "tasks").0.options, first.subscription("q", "tasks").0.options);
}
