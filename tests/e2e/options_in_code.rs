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

fn option(broker: &Broker, name: &str) -> String {
    broker.subscription("q", "s").0.options.unwrap()[name].clone()
}

/// Returns the warnings of a process that starts with these options.
fn deploy(broker: &Broker, options: &[(&str, &str)]) -> Vec<String> {
    attach(broker, request(options)).unwrap().1.warnings.unwrap_or_default()
}

#[test]
fn a_deployment_changes_the_options_but_a_reconnection_or_a_replacement_does_not() {
    let broker = Broker::start();
    broker.create("q", 1);
    let old = request(&[("ordering", "key"), ("concurrency-per-key", "4"), ("max-attempts", "5")]);
    let (_, first) = attach(&broker, old.clone()).unwrap();
    assert!(deploy(&broker, &[("concurrency-per-key", "1"), ("Max_Attempts", "7")]).is_empty());
    let reconnected = TRegistration { queue_i_d: first.queue_i_d, ..old.clone() };
    for process in [reconnected, TRegistration { is_replacement: Some(true), ..old }] {
        assert_eq!(attach(&broker, process).unwrap().1.warnings, None);
    }
    assert_eq!(["ordering", "concurrency-per-key", "max-attempts"].map(|name| option(&broker, name)), ["key", "1", "7"]);
}

#[test]
fn one_warning_has_the_command_that_applies_the_other_options() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--max-attempts", "5", "--retry-max", "2m"]).text();
    deploy(&broker, &[]);
    let options = [("Ordering", "KEY"), ("retry_max", "120s"), ("max-attempts", "7"), ("linger", "1s")];
    let (_stream, attached) = attach(&broker, request(&options)).unwrap();
    let warnings = attached.warnings.unwrap();
    let [warning] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(warning.contains("(max-attempts is 5, not 7; ordering is partition, not key)"), "{warning}");
    wait("status has it", PATIENCE, || status_warnings(&broker).contains(warning));
    let command: Vec<_> = warning.split('`').nth(1).unwrap().split(' ').skip(1).collect();
    broker.run(&command).text();
    assert_eq!(["ordering", "max-attempts", "linger"].map(|name| option(&broker, name)), ["key", "7", "1s"]);
    wait("status no longer has it", PATIENCE, || !status_warnings(&broker).contains("not in effect"));
}

#[test]
fn an_operator_hands_an_option_back_to_the_code() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--max-attempts", "16", "--batch-messages", "10"]).text();
    broker.kill();
    broker.restart();
    assert_eq!(deploy(&broker, &[("max-attempts", "7"), ("ordering", "none")]).len(), 1);
    assert_eq!(["max-attempts", "ordering"].map(|name| option(&broker, name)), ["16", "none"]);
    broker.run(&["set_subscriber", "q", "s", "--reset", "max-atempts"]).refused(2, &["unknown option"]);
    broker.run(&["set_subscriber", "q", "s", "--reset", "max-attempts,batch-messages"]).text();
    assert_eq!(["max-attempts", "batch-messages"].map(|name| option(&broker, name)), ["7", "1000"]);
    assert!(deploy(&broker, &[("max-attempts", "9")]).is_empty());
    assert_eq!(option(&broker, "max-attempts"), "9");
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
    assert_eq!(attach_worker("tasks", None, &[]), "ttl");
    assert_eq!(attach_worker("jobs", Some(true), &[]), "ttl");
    broker.run(&["set_subscriber", "q", "jobs", "--give-up-after", "never"]).text();
    assert_eq!(attach_worker("jobs", Some(true), &[]), "never");
    broker.run(&["delete_subscriber", "q", "jobs", "--yes"]).text();
    assert_eq!(attach_worker("jobs", Some(true), &[("give-up-after", "3d")]), "3d");
}
