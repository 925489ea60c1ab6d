//! A process that subscribes keeps what the operator has set, and is told what it skips.

use hqueue_protocol::generated::{TErrorCode, TFetch, THQueueServiceSyncClient, TRegistered, TRegistration};
use hqueue_tests::gateway::registration;
use hqueue_tests::{Broker, Consumer, refusal};

fn run(broker: &Broker, line: &str) {
    broker.run(&line.split(' ').collect::<Vec<_>>()).text();
}

/// Subscribes, consumes the backlog and leaves. Returns the values and the broker's reply.
fn consume(broker: &Broker, change: impl FnOnce(&mut TRegistration)) -> (Vec<String>, TRegistered) {
    let consumer = Consumer::start();
    let mut request = registration("s", &consumer.address());
    change(&mut request);
    let reply = broker.gateway().subscribe("q".into(), request).unwrap();
    broker.wait_for_no_lag("q", "s");
    broker.gateway().unsubscribe(reply.registration_i_d.unwrap()).unwrap();
    (consumer.values(), reply)
}

fn only(topic: &str) -> impl FnOnce(&mut TRegistration) {
    move |request| request.topics = Some(vec![topic.into()])
}

fn warnings(broker: &Broker) -> Vec<String> {
    broker.subscription("q", "s").0.warnings.unwrap()
}

#[test]
fn a_process_that_names_nothing_gets_the_operators_topics_and_partitions() {
    let mut broker = Broker::start();
    broker.create("q", 2);
    run(&broker, "add_subscriber q s --topic paid --partition 0");
    assert_eq!(consume(&broker, only("refund")).1.warnings, None, "nothing was waiting");
    broker.stop();
    broker.restart();
    for line in ["--topic paid --partition 1 a", "--topic other --partition 0 b", "--topic paid --partition 0 c"] {
        run(&broker, &format!("put q {line}"));
    }
    assert_eq!(consume(&broker, |_| {}).0, ["c"]);
}

#[test]
fn a_filter_that_a_process_set_is_replaced_until_the_operator_confirms_it() {
    let broker = Broker::start();
    broker.create("q", 1);
    consume(&broker, only("paid"));
    run(&broker, "put q --topic other a");
    assert_eq!(consume(&broker, |_| {}).0, ["a"]);
    consume(&broker, only("paid"));
    run(&broker, "set_subscriber q s --topic paid");
    run(&broker, "put q --topic other b");
    run(&broker, "put q --topic paid c");
    assert_eq!(consume(&broker, |_| {}).0, ["c"]);
}

#[test]
fn skipped_messages_are_reported_to_the_process_and_in_status() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    run(&broker, "add_subscriber q s");
    run(&broker, "put q --topic paid a b");
    run(&broker, "put q --topic refund c");
    let (values, reply) = consume(&broker, only("refund"));
    let told = reply.warnings.unwrap();
    assert!(values == ["c"] && told[0].contains("skips 2 waiting messages"), "{values:?} {told:?}");
    broker.stop();
    broker.restart();
    assert_eq!(warnings(&broker), told);
    run(&broker, "set_subscriber q s --topic refund");
    hqueue_tests::wait("the warning is cleared", hqueue_tests::PATIENCE, || warnings(&broker).is_empty());
}

#[test]
fn a_queue_that_was_created_again_is_consumed_from_its_start_with_the_same_options() {
    let broker = Broker::start();
    broker.create("q", 1);
    let queue_id = consume(&broker, |_| {}).1.queue_i_d;
    let again = |request: &mut TRegistration| {
        (request.start_position, request.queue_i_d) = (None, queue_id.clone());
        request.options = Some([("ordering".to_owned(), "key".to_owned())].into());
    };
    run(&broker, "delete_subscriber q s --yes");
    broker.put("q", 0, &["old"]);
    assert!(consume(&broker, again).0.is_empty(), "the same queue is not replayed");
    run(&broker, "disable q");
    run(&broker, "drop q --yes");
    broker.create("q", 1);
    broker.put("q", 0, &["first"]);
    assert_eq!(consume(&broker, again).0, ["first"]);
    assert_eq!(broker.subscription("q", "s").0.options.unwrap()["ordering"], "key");
}

#[test]
fn a_pull_of_fewer_topics_is_refused() {
    let broker = Broker::start();
    broker.create("q", 1);
    run(&broker, "add_subscriber q s");
    run(&broker, "put q --topic paid a");
    let fetch = |topics: &[&str]| {
        let topics = Some(topics.iter().map(|topic| (*topic).into()).collect());
        let what = TFetch { subscriber: Some("s".into()), max_messages: Some(1), topics, ..TFetch::default() };
        broker.gateway().fetch("q".into(), 0, what).map(|fetched| fetched.messages.unwrap().len())
    };
    let refused = refusal(fetch(&["paid"]));
    assert_eq!(refused.code, TErrorCode::WRONG_STATE);
    assert!(refused.message.contains("hqueue set_subscriber q s --topic"), "{}", refused.message);
    run(&broker, "set_subscriber q s --topic paid --topic refunded");
    assert_eq!(refusal(fetch(&["paid"])).code, TErrorCode::WRONG_STATE);
    assert_eq!([fetch(&[]).unwrap(), fetch(&["refunded", "paid"]).unwrap()], [1, 1]);
}
