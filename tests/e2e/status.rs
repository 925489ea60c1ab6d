//! `status` and `explain` agree with what happened.

use hqueue_protocol::generated::{
    TErrorCode, THQueueAdminServiceSyncClient, THQueueServiceSyncClient, TRegistration, TSubscriberSpec,
};
use hqueue_tests::explained::{explained, state};
use hqueue_tests::gateway::registration;
use hqueue_tests::letters::{failing_at, letters};
use hqueue_tests::{Answer, Broker, Consumer, PATIENCE, refusal, wait, wait_for};

fn warnings(broker: &Broker, subscriber: &str) -> String {
    broker.subscription("q", subscriber).0.warnings.unwrap_or_default().concat()
}

#[test]
fn a_filter_that_looks_like_a_list_or_a_pattern_has_a_warning() {
    let broker = Broker::start();
    broker.create("q", 1);
    for (name, topic) in [
        ("list", "paid, created"),
        ("star", "*"),
        ("pattern", "order.*"),
        ("amqp", "order.#"),
        ("space", "paid "),
        ("plain", "a b"),
    ] {
        broker.run(&["add_subscriber", "q", name, "--topic", topic]).text();
        assert_eq!(warnings(&broker, name).contains(&format!("the topic filter {topic:?}")), name != "plain", "{name}");
    }
    broker.run(&["put", "q", "--topic", "*", "literal"]).text();
    broker.run(&["poll", "q", "--name", "star"]).text();
    assert_eq!(warnings(&broker, "star"), "");
}

#[test]
fn a_partition_that_no_consumer_asks_for_is_waiting() {
    let (broker, consumer) = (Broker::start(), Consumer::start());
    broker.create("q", 3);
    broker.run(&["add_subscriber", "q", "s"]).text();
    let mut gateway = broker.gateway();
    let request = TRegistration { partitions: Some(vec![0]), ..registration("s", &consumer.address()) };
    let id = gateway.subscribe("q".into(), request).unwrap().registration_i_d.unwrap();
    let status = wait_for("the endpoint is known", PATIENCE, || {
        gateway.renew(id).unwrap();
        Some(broker.subscription("q", "s")).filter(|status| !status.endpoints().is_empty())
    });
    assert_eq!(status.state(), "waiting");
    assert!(status.0.warnings.unwrap().concat().starts_with("partition 1 (and 1 more) has no endpoint"));
}

#[test]
fn a_pull_consumer_is_active_and_its_commits_count_as_delivered() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--topic", "t"]).text();
    assert_eq!(broker.subscription("q", "s").state(), "waiting");
    for round in 1..3 {
        broker.put("q", 0, &["a", "b"]);
        broker.run(&["put", "q", "--topic", "other", "c"]).text();
        broker.run(&["poll", "q", "--name", "s"]).text();
        assert_eq!(broker.subscription("q", "s").delivered(), 2 * round);
    }
    broker.put("q", 0, &["unread"]);
    assert_eq!(broker.subscription("q", "s").state(), "active");
    broker.run(&["seek", "q", "s", "latest"]).text();
    assert_eq!(broker.subscription("q", "s").delivered(), 4);
}

#[test]
fn expiry_is_counted_once_while_nothing_reads() {
    let (broker, consumer) = (Broker::start(), Consumer::start());
    broker.create_with_ttl("q", 1, 1);
    broker.run(&["add_subscriber", "q", "pulled"]).text();
    for name in ["resumed", "moved"] {
        broker.subscribe("q", name, &consumer.address(), &[]);
    }
    for round in [10, 20] {
        broker.run(&["pause", "q", "resumed"]).text();
        broker.run(&["pause", "q", "moved"]).text();
        broker.put("q", 0, &["lost"; 10]);
        let total = || broker.metrics().sum("hqueue_expired_unread_messages_total", &[]);
        wait("the metric counts them", PATIENCE, || total() >= f64::from(3 * round));
        broker.run(&["poll", "q", "--name", "pulled"]).text();
        broker.run(&["seek", "q", "moved", "latest"]).text();
        let lines = || broker.log().lines().filter(|line| line.contains("expired unread") && line.contains("resumed")).count();
        broker.run(&["resume", "q", "resumed"]).text();
        wait("the worker finds the gap", PATIENCE, || lines() >= round as usize / 10);
        assert_eq!(["pulled", "resumed", "moved"].map(|name| broker.subscription("q", name).expired()), [i64::from(round); 3]);
    }
}

#[test]
fn a_restart_does_not_count_an_old_loss_again() {
    let mut broker = Broker::start();
    broker.create_with_ttl("q", 1, 1);
    broker.run(&["add_subscriber", "q", "idle"]).text();
    broker.put("q", 0, &["lost"; 10]);
    wait("they are counted", PATIENCE, || broker.subscription("q", "idle").expired() == 10);
    assert!(broker.run(&["status", "q"]).text().contains("nothing delivered, and 10 expired unread"));
    broker.stop();
    broker.restart();
    assert_eq!(broker.subscription("q", "idle").expired(), 0);
}

#[test]
fn a_redrive_does_not_claim_the_messages_between_its_letters() {
    let broker = Broker::start();
    let consumer = Consumer::answering(failing_at(|message| message.text() == "bad", Answer::Value(-3)));
    broker.create("q", 1);
    broker.subscribe("q", "s", &consumer.address(), &[]);
    let ids = broker.put("q", 0, &["bad", "good", "bad", "bad"]);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(letters(&broker, "q", "s").len(), 3);
    broker.run(&["dlq", "drop", "q", "s", &ids[2].to_string(), "--yes"]).text();
    consumer.answer_all();
    broker.run(&["dlq", "redrive", "q", "s", "--yes"]).text();
    let states: Vec<_> = ids.iter().map(|id| state(&explained(&broker, "q", 0, *id, "s"))).collect();
    assert_eq!(states, ["redriven", "delivered", "letter_gone", "redriven"]);
}

#[test]
fn a_rejected_subscriber_is_not_left_behind() {
    let broker = Broker::start();
    broker.create("q", 2);
    let topics = Some((0..5000).map(|n| format!("customer-{n:06}").into_bytes()).collect::<Vec<_>>());
    let spec = TSubscriberSpec { name: Some("s".into()), topics: topics.clone(), start_position: None, ..Default::default() };
    let added = broker.admin().add_subscriber("q".into(), spec);
    let subscribed = broker.gateway().subscribe("q".into(), TRegistration { topics, ..registration("s", "127.0.0.1:1") });
    assert_eq!([refusal(added).code, refusal(subscribed).code], [TErrorCode::TOO_LARGE; 2]);
    broker.run(&["delete_subscriber", "q", "s", "--yes"]).refused(1, &["no subscriber"]);
}

/// The workers of a new subscriber start one by one, before the record that names its partitions arrives.
#[test]
fn a_subscriber_that_is_being_added_never_looks_caught_up() {
    const PARTITIONS: i16 = 32;
    let broker = Broker::start();
    broker.create("q", PARTITIONS.into());
    broker.put("q", PARTITIONS - 1, &["waiting"]);
    let mut admin = broker.admin();
    for number in 0..20 {
        let name = format!("s{number}");
        std::thread::scope(|scope| {
            let adding = scope.spawn(|| broker.run(&["add_subscriber", "q", &name, "--from", "earliest"]).text().to_owned());
            while !adding.is_finished() {
                let listed = admin.list_subscribers("q".into()).unwrap();
                if let Some(status) = listed.iter().find(|status| status.name.as_deref() == Some(name.as_bytes())) {
                    assert!(status.lag_messages == Some(1) || status.lag_partial == Some(true), "{status:?}");
                }
            }
        });
        admin.delete_subscriber("q".into(), name.into()).unwrap();
    }
}
