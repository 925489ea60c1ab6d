//! Many customers on one queue: floods, rates per key and deferred messages, through a webhook.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hqueue_protocol::generated::{TKeyStatus, TMessage};
use hqueue_tests::explained::wait_until;
use hqueue_tests::letters::letters;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Id, PATIENCE, gateway, wait};

/// Puts one message per key, whose value is the key.
fn put(broker: &Broker, keys: &[&str]) -> Vec<Id> {
    let message = |key: &&str| {
        let headers = BTreeMap::from([("hq-key".to_owned(), key.as_bytes().to_vec())]);
        TMessage::new(None, None, b"t".to_vec(), key.as_bytes().to_vec(), headers)
    };
    gateway::put_for_ids(&mut broker.gateway(), "q", 0, keys.iter().map(message).collect()).unwrap().1
}

fn broker_with_queue() -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    broker
}

fn standing(broker: &Broker, key: &str) -> Option<(i64, String)> {
    let is_key = |standing: &TKeyStatus| standing.key.as_deref() == Some(key.as_bytes()) && standing.backlog_exact == Some(true);
    let standing = broker.subscription("q", "s").0.keys?.into_iter().find(is_key)?;
    standing.backlog.zip(standing.held)
}

fn count(receiver: &Receiver, key: &str) -> usize {
    receiver.bodies().iter().filter(|body| *body == key).count()
}

#[test]
fn a_limited_flood_is_shown_and_holds_back_only_itself_across_a_restart() {
    let (mut broker, receiver) = (broker_with_queue(), Receiver::start(|_, _| status("200")));
    let ids: Vec<Id> = (0..8).flat_map(|_| put(&broker, &["a", "b"].repeat(500))).collect();
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "key"), ("rate-per-key", "1/h")]);
    put(&broker, &["before"]);
    wait("status names the key", PATIENCE, || standing(&broker, "a") == Some((3999, "rate".to_owned())));
    wait("only the flood is left", PATIENCE, || broker.subscription("q", "s").0.lag_messages == Some(7998));
    wait_until(&broker, "q", 0, ids[7000], "s", "waiting rate_limit");
    assert_eq!(broker.subscription("q", "s").0.state.as_deref(), Some("active"));

    broker.stop();
    broker.restart();
    put(&broker, &["after"]);
    wait("a new key passes", PATIENCE, || count(&receiver, "after") == 1);
    assert!(count(&receiver, "before") == 1 && count(&receiver, "a") <= 2);
    broker.run(&["set_subscriber", "q", "s", "--rate-per-key", "0", "--webhook-format", "json"]).text();
    broker.wait_for_no_lag("q", "s");
}

#[test]
fn a_deferred_message_holds_back_only_its_key() {
    for format in ["raw", "json"] {
        let deferral = "429\r\nretry-after: 3000\r\nwebhook-delivery: defer-message";
        let receiver = Receiver::start(move |_, request| status(if request.body.contains("limited") { deferral } else { "200" }));
        let broker = broker_with_queue();
        put(&broker, &["a", "limited", "b", "limited", "c", "d", "e"]);
        broker.subscribe("q", "s", &receiver.url(), &[("ordering", "key"), ("webhook-format", format), ("max-attempts", "1")]);
        wait("the key is deferred", PATIENCE, || standing(&broker, "limited") == Some((2, "deferred".to_owned())));
        put(&broker, &["later"]);
        wait("the others pass", PATIENCE, || broker.subscription("q", "s").0.lag_messages == Some(2));
        assert_eq!(broker.subscription("q", "s").state(), "active");
        assert!(letters(&broker, "q", "s").is_empty());
    }
}

#[test]
fn counts_behind_a_held_key_leave_out_finished_and_filtered_messages() {
    let (broker, receiver) = (broker_with_queue(), Receiver::start(|_, _| status("200")));
    put(&broker, &["held", "held", "b", "c"]);
    // This is more than one request may inspect.
    let unwanted = TMessage::new(None, None, b"other".to_vec(), b"x".to_vec(), None);
    for _ in 0..15 {
        gateway::put_for_ids(&mut broker.gateway(), "q", 0, vec![unwanted.clone(); 10_000]).unwrap();
    }
    let ids = put(&broker, &["held", "last"]);
    let options = "--from earliest --topic-prefix t --ordering key --rate-per-key 1/h";
    let command = format!("add_subscriber q s --address {} {options}", receiver.url());
    broker.run(&command.split(' ').collect::<Vec<_>>()).text();
    receiver.wait_for(4);
    let lag = broker.subscription("q", "s").lag();
    assert!((2..=6).contains(&lag), "only 6 messages match, but the lag is {lag}");
    wait("only the held key is left", PATIENCE, || broker.subscription("q", "s").lag() == 2);
    assert_eq!(wait_until(&broker, "q", 0, ids[0], "s", "waiting rate_limit")["ahead"], 1);
}

#[test]
fn a_subscriber_can_get_less_than_one_message_per_second() {
    let (broker, receiver) = (broker_with_queue(), Receiver::start(|_, _| status("200")));
    put(&broker, &["a", "b"]);
    let started = Instant::now();
    broker.subscribe("q", "s", &receiver.url(), &[("rate-messages", "30/m")]);
    assert!(receiver.wait_for(2)[1].at - started >= Duration::from_secs(2));
}

#[test]
fn a_quiet_key_passes_large_messages_that_do_not_fit_in_memory() {
    let receiver = Receiver::start(|_, _| {
        std::thread::sleep(Duration::from_millis(100));
        status("200")
    });
    let broker = Broker::with_flags(&["--memory-limit", "64MiB", "--durability", "async"]);
    broker.create("q", 1);
    let mut client = broker.gateway();
    for key in (b'a'..b'u').cycle().take(200) {
        let headers = BTreeMap::from([("hq-key".to_owned(), vec![key])]);
        let message = TMessage::new(None, None, b"t".to_vec(), vec![key; 200_000], headers);
        gateway::put_for_ids(&mut client, "q", 0, vec![message]).unwrap();
    }
    put(&broker, &["quiet"]);
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "key"), ("connections", "1")]);
    wait("the quiet key arrives", PATIENCE, || count(&receiver, "quiet") == 1);
    assert!(receiver.bodies().iter().position(|body| body == "quiet") < Some(80));
}
