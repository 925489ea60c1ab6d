//! A filter that is widened after the subscriber has passed messages that it now selects.

use hqueue_protocol::generated::THQueueServiceSyncClient;
use hqueue_tests::gateway::registration;
use hqueue_tests::letters::failing_at;
use hqueue_tests::{Answer, Broker, Consumer, Message, PATIENCE, wait, wait_for};

fn run(broker: &Broker, line: &str) {
    broker.run(&line.split(' ').collect::<Vec<_>>()).text();
}

fn warnings(broker: &Broker) -> Vec<String> {
    broker.subscription("q", "s").0.warnings.unwrap()
}

/// Waits for the warning, and returns the command that it names.
fn advice(broker: &Broker) -> String {
    let warning = wait_for("a warning", PATIENCE, || warnings(broker).into_iter().find(|warning| warning.contains("widened")));
    warning.split('`').nth(1).unwrap().strip_prefix("hqueue ").unwrap().to_owned()
}

/// Registers a process, which leaves after it has consumed what `puts` store. Returns the warnings for its log.
fn deploy(broker: &Broker, consumer: &Consumer, topics: &[&str], puts: &[&str]) -> Vec<String> {
    let mut request = registration("s", &consumer.address());
    request.topics = Some(topics.iter().map(|&topic| topic.into()).collect());
    let reply = broker.gateway().subscribe("q".into(), request).unwrap();
    puts.iter().for_each(|put| run(broker, &format!("put q {put}")));
    broker.wait_for_no_lag("q", "s");
    broker.gateway().unsubscribe(reply.registration_i_d.unwrap()).unwrap();
    reply.warnings.unwrap_or_default()
}

#[test]
fn the_process_and_status_name_the_seek_that_delivers_the_messages() {
    let mut broker = Broker::start();
    let consumer = Consumer::start();
    broker.create("q", 2);
    let puts = ["--partition 0 --topic email a", "--partition 1 --topic sms b", "--partition 1 --topic email c"];
    deploy(&broker, &consumer, &["email"], &puts);
    assert_eq!(deploy(&broker, &consumer, &["email", "push"], &[]), [""; 0], "no such message was put");
    let told = deploy(&broker, &consumer, &["email", "push", "sms"], &[]);
    let seek = advice(&broker);
    assert!(seek.ends_with("--partition 1") && told == warnings(&broker), "{told:?} {seek}");
    broker.stop();
    broker.restart();
    assert_eq!(advice(&broker), seek);
    run(&broker, &seek);
    consumer.forget();
    assert_eq!(deploy(&broker, &consumer, &["email", "push", "sms"], &[]), [""; 0]);
    assert_eq!(consumer.values(), ["b", "c"]);
    wait("the warning has ended", PATIENCE, || warnings(&broker).is_empty());
}

#[test]
fn messages_before_the_start_and_those_that_were_delivered_are_not_reported() {
    let broker = Broker::start();
    let consumer = Consumer::start();
    broker.create("q", 1);
    run(&broker, "put q --topic push old");
    run(&broker, &format!("add_subscriber q s --from latest --topic email --topic sms --address {}", consumer.address()));
    run(&broker, "put q --topic sms delivered");
    broker.wait_for_no_lag("q", "s");
    run(&broker, "set_subscriber q s --topic email");
    let missed = broker.put("q", 0, &["missed"])[0];
    run(&broker, "put q --topic email last");
    broker.wait_for_no_lag("q", "s");
    run(&broker, "set_subscriber q s --all-topics");
    assert_eq!(advice(&broker), format!("seek q s {missed} --partition 0"));
    assert_eq!(broker.run(&["status", "--check"]).code, Some(1));
    run(&broker, "set_subscriber q s --all-topics");
    wait("naming the filter again ends the warning", PATIENCE, || warnings(&broker).is_empty());
}

#[test]
fn the_seek_skips_no_message_that_is_still_waiting() {
    let broker = Broker::start();
    let consumer = Consumer::answering(failing_at(|message: &Message| message.text() == "held", Answer::Value(-1)));
    broker.create("q", 1);
    let options = "--ordering key --retry-min 1h --retry-max 1h --batch-messages 1";
    run(&broker, &format!("add_subscriber q s --topic-prefix order. {options} --address {}", consumer.address()));
    for put in ["--key a --topic order.paid held", "--key b --topic refund missed", "--key c --topic order.paid done"] {
        run(&broker, &format!("put q {put}"));
    }
    wait("the other key is delivered", PATIENCE, || broker.subscription("q", "s").delivered() == 1);
    run(&broker, "set_subscriber q s --topic-prefix order. --topic refund");
    let seek = advice(&broker);
    consumer.answer_all();
    run(&broker, &seek);
    wait("both arrive", PATIENCE, || consumer.has("held") && consumer.has("missed"));
}
