//! `--ordering key`: keys of one partition are delivered in parallel, each in order.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::generated::TMessage;
use hqueue_tests::explained::{explained, state, text, wait_until};
use hqueue_tests::letters::{QUICK, failing_whole, letters, values};
use hqueue_tests::{Answer, Broker, Consumer, Id, Message, PATIENCE, gateway, wait};

/// Puts values of the form `key-n`. A value without a hyphen has no key.
fn put(broker: &Broker, values: &[&str]) -> Vec<Id> {
    let message = |value: &&str| {
        let headers = value.split_once('-').map(|(key, _)| BTreeMap::from([("hq-key".to_owned(), key.as_bytes().to_vec())]));
        TMessage::new(None, None, b"t".to_vec(), value.as_bytes().to_vec(), headers)
    };
    gateway::put_for_ids(&mut broker.gateway(), "q", 0, values.iter().map(message).collect()).unwrap().1
}

#[test]
fn a_blocked_key_is_named_and_stays_blocked_across_a_restart() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    let ids = put(&broker, &["a-0", "stuck-0", "keyless", "a-1", "stuck-1", "next", "a-2"]);
    let consumer =
        Consumer::answering(failing_whole(|m: &Message| ["stuck-0", "keyless"].contains(&m.text()), Answer::Value(-1)));
    broker.subscribe("q", "s", &consumer.address(), &[QUICK.as_slice(), &[("ordering", "key"), ("on-poison", "block")]].concat());
    for restart in [false, true] {
        if restart {
            broker.kill();
            broker.restart();
        }
        // If its progress was stored before the kill, it is not delivered again.
        wait("the healthy key is finished", PATIENCE, || {
            let told = state(&explained(&broker, "q", 0, ids[6], "s"));
            told == "delivered" || (restart && told == "below_checkpoint")
        });
        assert_eq!(wait_until(&broker, "q", 0, ids[5], "s", "waiting blocked")["behind"], ids[2].to_string());
        let told = wait_until(&broker, "q", 0, ids[4], "s", "waiting blocked");
        assert!(told["behind"] == ids[1].to_string() && text(&told).contains("key \"stuck\""), "{told}");
        assert_eq!(broker.subscription("q", "s").0.blocked_keys, Some(vec![b"stuck".to_vec(), Vec::new()]));
        assert!(consumer.values().iter().all(|value| value.starts_with("a-")));
    }
    assert!(broker.run(&["status", "q"]).text().contains("stuck"));
    broker.run(&["set_subscriber", "q", "s", "--on-poison", "dead-letter"]).text();
    broker.wait_for_no_lag("q", "s");
    assert!(consumer.has("stuck-1") && consumer.has("next"));
    assert_eq!(values(&letters(&broker, "q", "s")).len(), 2);
    wait("the dead letters are logged", PATIENCE, || broker.log().matches("dead-lettered: ").count() == 2);
}

#[test]
fn a_key_that_hangs_does_not_hold_the_only_connection() {
    let broker = Broker::start();
    broker.create("q", 1);
    let consumer = Consumer::answering(failing_whole(|m: &Message| m.text() == "slow-0", Answer::Hang));
    broker.subscribe("q", "s", &consumer.address(), &[("ordering", "key"), ("call-timeout", "1h")]);
    put(&broker, &["a-0"]);
    broker.wait_for_no_lag("q", "s");
    put(&broker, &["slow-0"]);
    wait("the call hangs", PATIENCE, || consumer.call_count() == 2);
    put(&broker, &["slow-1", "a-1"]);
    wait("the other key continues", PATIENCE, || consumer.has("a-1"));
    assert_eq!(consumer.values(), ["a-0", "a-1"]);
}

#[test]
fn a_slow_handler_gets_more_connections_while_there_is_work() {
    let broker = Broker::start();
    broker.create("q", 1);
    let mut sent: Vec<String> = (0..1500).map(|n| format!("{:02}-{n}", n % 50)).collect();
    put(&broker, &sent.iter().map(String::as_str).collect::<Vec<_>>());
    let consumer = Consumer::answering(|messages| Answer::Slow(Duration::from_millis(10) * messages.len() as u32, 0));
    broker.subscribe("q", "s", &consumer.address(), &[("ordering", "key")]);
    wait("connections are added", PATIENCE, || broker.subscription("q", "s").0.connections >= Some(4));
    broker.wait_for_no_lag("q", "s");
    let mut received = consumer.values();
    [&mut sent, &mut received].into_iter().for_each(|values| values.sort_by_key(|value| value[..2].to_owned()));
    assert_eq!(received, sent, "each key in order, each message once");
    wait("idle connections are closed", PATIENCE, || consumer.connections() == 1);
}

#[test]
fn a_busy_key_that_fails_stops_no_other_and_a_restart_repeats_nothing() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    let mut sent: Vec<String> = (0..12_000).map(|n| format!("{}-{n}", n % 3)).collect();
    sent.chunks(1000).for_each(|chunk| _ = put(&broker, &chunk.iter().map(String::as_str).collect::<Vec<_>>()));
    let consumer = Consumer::answering(failing_whole(|m: &Message| m.text() == "0-0", Answer::Value(-1)));
    broker.subscribe("q", "s", &consumer.address(), &[QUICK.as_slice(), &[("ordering", "key"), ("on-poison", "block")]].concat());
    wait("the other keys are finished", PATIENCE, || broker.subscription("q", "s").lag() == 4000);
    broker.stop();
    consumer.answer_all();
    broker.restart();
    broker.run(&["resume", "q", "s"]).text();
    broker.wait_for_no_lag("q", "s");
    let mut received = consumer.values();
    [&mut sent, &mut received].into_iter().for_each(|values| values.sort_by_key(|value| value[..1].to_owned()));
    assert!(received == sent, "each key in order, each message once");
}

#[test]
fn a_blocking_message_that_expires_releases_its_key() {
    let broker = Broker::start();
    broker.create_with_ttl("q", 1, 4);
    let consumer = Consumer::answering(failing_whole(|m: &Message| m.text() == "a-bad", Answer::Value(-1)));
    broker.subscribe("q", "s", &consumer.address(), &[QUICK.as_slice(), &[("ordering", "key"), ("on-poison", "block")]].concat());
    put(&broker, &["a-bad"]);
    wait("it blocks its key", PATIENCE, || broker.subscription("q", "s").state() == "blocked");
    wait("it expires", Duration::from_secs(20), || broker.subscription("q", "s").state() == "active");
    put(&broker, &["a-live"]);
    wait("the key is delivered", PATIENCE, || consumer.has("a-live"));
    assert_eq!(broker.subscription("q", "s").0.expired_messages, Some(1));
}
