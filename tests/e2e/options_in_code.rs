//! The options that a consumer names when its subscriber exists.

use std::collections::BTreeMap;

use hqueue_protocol::generated::{TAttached, TErrorCode, TRegistration};
use hqueue_tests::gateway::registration;
use hqueue_tests::stream::Stream;
use hqueue_tests::{Broker, PATIENCE, refusal, wait};

fn request(options: &[(&str, &str)]) -> TRegistration {
    let options: BTreeMap<_, _> = options.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    TRegistration { options: Some(options), ..registration("s", "") }
}

fn attach(broker: &Broker, request: TRegistration) -> thrift::Result<(Stream, TAttached)> {
    Stream::try_attach(broker, "worker", request)
}

fn status_warnings(broker: &Broker) -> String {
    broker.subscription("q", "s").0.warnings.unwrap_or_default().join("\n")
}

#[test]
fn a_difference_is_reported_until_the_operator_applies_it() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--ordering", "none", "--retry-max", "2m"]).text();
    let (_stream, attached) = attach(&broker, request(&[("Ordering", "KEY"), ("retry_max", "120s")])).unwrap();
    let [warning] = &attached.warnings.unwrap()[..] else { panic!("there is one warning") };
    assert!(warning.contains("(ordering is none, not key)"), "{warning}");
    wait("status has it", PATIENCE, || status_warnings(&broker).contains(warning));
    broker.run(&["set_subscriber", "q", "s", "--ordering", "key"]).text();
    wait("status no longer has it", PATIENCE, || !status_warnings(&broker).contains("not in effect"));
}

#[test]
fn an_invalid_option_stops_a_new_process_but_not_a_running_one() {
    let broker = Broker::start();
    broker.create("q", 1);
    let (_, first) = attach(&broker, request(&[("ordering", "key")])).unwrap();
    assert_eq!(first.warnings, None);
    for option in [("max-atempts", "3"), ("ordering", "by key"), ("retry-min", "2h")] {
        assert_eq!(refusal(attach(&broker, request(&[option])).map(drop)).code, TErrorCode::INVALID, "{option:?}");
    }
    let returning = TRegistration { queue_i_d: first.queue_i_d, ..request(&[("max-atempts", "3")]) };
    let (_, attached) = attach(&broker, returning).unwrap();
    assert!(attached.warnings.unwrap()[0].contains("max-atempts"));
}

#[test]
fn only_a_new_subscriber_for_tasks_gives_up_at_the_ttl() {
    let broker = Broker::start();
    broker.create("q", 1);
    let attach_worker = |name: &str, runs_tasks: Option<bool>, options: &[(&str, &str)]| {
        let worker = TRegistration { subscriber: Some(name.into()), worker_i_d: Some("w".to_owned()), ..request(options) };
        assert_eq!(attach(&broker, TRegistration { runs_tasks, ..worker }).unwrap().1.warnings, None);
        broker.subscription("q", name).0.options.unwrap()["give-up-after"].clone()
    };
    assert_eq!(attach_worker("s", Some(false), &[]), "never");
    assert_eq!(attach_worker("tasks", None, &[]), "never");
    assert_eq!(attach_worker("jobs", Some(true), &[]), "ttl");
    broker.run(&["set_subscriber", "q", "jobs", "--give-up-after", "never"]).text();
    assert_eq!(attach_worker("jobs", Some(true), &[]), "never");
    broker.run(&["delete_subscriber", "q", "jobs", "--yes"]).text();
    assert_eq!(attach_worker("jobs", Some(true), &[("give-up-after", "3d")]), "3d");
}
