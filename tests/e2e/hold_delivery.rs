//! A broker that is started with `--hold-delivery` contacts no subscriber, and lets nothing expire.

use std::io::ErrorKind;
use std::net::TcpListener;

use hqueue_tests::clock::LateClock;
use hqueue_tests::explained::{explained, state};
use hqueue_tests::letters::{failing_at, letters};
use hqueue_tests::{Answer, Broker, Consumer, Setup};

#[test]
fn nothing_is_pushed_until_a_start_without_the_flag() {
    let mut broker = Broker::start();
    let consumer = Consumer::answering(failing_at(|message| message.text() == "bad", Answer::Value(-3)));
    broker.create("q", 1);
    broker.subscribe("q", "s", &consumer.address(), &[]);
    broker.put("q", 0, &["bad"]);
    broker.wait_for_no_lag("q", "s");
    broker.stop();
    consumer.answer_all();
    broker.set_flags(vec!["--hold-delivery".to_owned()]);
    broker.restart();

    let id = broker.put("q", 0, &["held"])[0];
    broker.run(&["resume", "q", "s"]).text();
    broker.run(&["dlq", "redrive", "q", "s", "--yes"]).refused(1, &["--hold-delivery"]);
    assert_eq!(letters(&broker, "q", "s").len(), 1);
    assert_eq!(broker.subscription("q", "s").state(), "held");
    assert_eq!(state(&explained(&broker, "q", 0, id, "s")), "waiting held");
    for command in [&["status"][..], &["status", "q"], &["status", "--format", "json"]] {
        assert!(broker.run(command).text().contains("--hold-delivery"), "{command:?}");
    }
    broker.stop();
    assert!(consumer.values().is_empty());

    broker.set_flags(Vec::new());
    broker.restart();
    broker.wait_for_no_lag("q", "s");
    assert_eq!(consumer.values(), ["held"]);
}

#[test]
fn no_connection_is_opened_and_polls_still_work() {
    let (mut broker, endpoint) = (Broker::with_flags(&["--hold-delivery"]), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = endpoint.local_addr().unwrap();
    broker.create("q", 1);
    broker.subscribe("q", "thrift", &address.to_string(), &[]);
    broker.subscribe("q", "webhook", &format!("http://{address}/"), &[]);
    broker.run(&["add_subscriber", "q", "pulled"]).text();
    broker.put("q", 0, &["value"]);
    assert!(broker.run(&["poll", "q", "--name", "pulled"]).text().contains("value"));
    broker.stop();
    endpoint.set_nonblocking(true).unwrap();
    assert_eq!(endpoint.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
#[ignore = "needs faketime"]
fn a_longer_ttl_keeps_the_messages_and_dead_letters_that_would_have_expired() {
    let (clock, mut broker) = LateClock::start(Setup::default());
    let consumer = Consumer::answering(failing_at(|message| message.text() == "plain", Answer::Value(-3)));
    broker.subscribe("q", "s", &consumer.address(), &[]);
    broker.wait_for_no_lag("q", "s");
    broker.create("other", 1);
    broker.run(&["alter", "other", "--ttl", "1h", "--yes"]).text();
    broker.put("other", 0, &["old"]);
    broker.stop();
    clock.set("+0");
    broker.set_flags(vec!["--hold-delivery".to_owned()]);
    broker.restart();
    let stored = |broker: &Broker| {
        (broker.scan("q", 0)[0].text().to_owned(), letters(broker, "q", "s").len(), broker.scan("other", 0).len())
    };
    assert_eq!(stored(&broker), ("plain".to_owned(), 1, 1));
    let too_short = broker.run(&["alter", "q", "--ttl", "2h", "--dry-run"]).to_string();
    assert!(too_short.contains("that expire at the next start"), "{too_short}");
    broker.run(&["alter", "q", "--ttl", "1d", "--yes"]).text();
    broker.stop();

    broker.set_flags(Vec::new());
    broker.restart();
    assert_eq!(stored(&broker), ("plain".to_owned(), 1, 0));
}
