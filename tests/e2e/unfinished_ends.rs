//! An unfinished message becomes a dead letter or is counted, and a damaged record repeats nothing by itself.

use std::fs;

use hqueue_tests::letters::letters;
use hqueue_tests::waiting::Waits;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait, wait_for};

const DEFER: &str = "429\r\nretry-after: 3600\r\nwebhook-delivery: defer-message";

fn deferring() -> Receiver {
    Receiver::start(|_, request| status(if request.body == "later" { DEFER } else { "200" }))
}

fn warning(broker: &Broker, part: &str) -> String {
    wait_for(part, PATIENCE, || broker.subscription("q", "s").0.warnings?.into_iter().find(|warning| warning.contains(part)))
}

#[test]
fn old_messages_become_dead_letters_whether_tried_or_not() {
    let broker = Broker::start();
    let receiver = deferring();
    broker.create("q", 1);
    for ordering in ["partition", "key", "none"] {
        broker.subscribe("q", ordering, &receiver.url(), &[("ordering", ordering), ("give-up-after", "2s")]);
    }
    broker.subscribe("q", "paused", &receiver.url(), &[("give-up-after", "2s")]);
    broker.run(&["pause", "q", "paused"]).text();
    broker.run(&["add_subscriber", "q", "absent", "--give-up-after", "2s"]).text();
    broker.put("q", 0, &["later"; 50]);
    for name in ["partition", "key", "none", "paused", "absent"] {
        broker.wait_for_no_lag("q", name);
        let letters = letters(&broker, "q", name);
        assert_eq!(letters.len(), 50, "{name}");
        assert!(letters[0].to_string().contains("--give-up-after"), "{}", letters[0]);
    }
}

#[test]
fn a_replayed_message_is_not_given_up_for_its_id() {
    let broker = Broker::start();
    let receiver = deferring();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[("give-up-after", "10s")]);
    broker.put("q", 0, &["first", "later"]);
    wait("both are too old", PATIENCE, || letters(&broker, "q", "s").len() == 1);
    broker.run(&["pause", "q", "s"]).text();
    broker.run(&["seek", "q", "s", "earliest"]).text();
    broker.run(&["resume", "q", "s"]).text();
    wait("both are sent again", PATIENCE, || receiver.bodies() == ["first", "later", "first", "later"]);
}

#[test]
fn expired_messages_fail_the_check_across_a_restart() {
    let mut broker = Broker::start();
    let receiver = deferring();
    broker.create_with_ttl("q", 1, 3);
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "none")]);
    broker.put("q", 0, &["later"; 20]);
    let before = warning(&broker, "unfinished: 20 in all");
    broker.stop();
    broker.restart();
    assert_eq!(warning(&broker, "unfinished"), before);
    assert_ne!(broker.run(&["status", "--check"]).code, Some(0));
}

/// A stopped broker whose subscriber has finished 30 messages behind one that waits.
fn with_record() -> (Broker, Receiver) {
    let mut broker = Broker::start();
    let receiver = deferring();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "none")]);
    broker.put("q", 0, &["later"]);
    wait("it is deferred", PATIENCE, || receiver.requests().len() == 1);
    broker.put("q", 0, &["done"; 30]);
    wait("the others are finished", PATIENCE, || broker.subscription("q", "s").lag() == 1);
    broker.stop();
    (broker, receiver)
}

#[test]
fn a_damaged_or_missing_table_stops_the_partition_until_a_seek() {
    for is_missing in [false, true] {
        let (mut broker, receiver) = with_record();
        let table = broker.data().join("queues/q/waiting");
        if is_missing {
            fs::remove_dir_all(table).unwrap();
        } else {
            let mut journal = fs::read(table.join("journal")).unwrap();
            let in_head = journal.windows(10).position(|bytes| bytes == b"subscriber").unwrap();
            journal[in_head] ^= 1;
            fs::write(table.join("journal"), journal).unwrap();
        }
        broker.restart();
        warning(&broker, "is stopped");
        wait("the damage is logged", PATIENCE, || broker.log().contains(r#"event="record_damaged""#));
        broker.stop();
        assert!(!broker.log().contains("record_lost"), "{}", broker.log());
        broker.restart();
        let advice = warning(&broker, "up to 31 finished");
        assert_eq!((broker.subscription("q", "s").state(), receiver.requests().len()), ("broken", 31));
        broker.run(&advice.split('`').nth(1).unwrap().split(' ').collect::<Vec<_>>()).text();
        wait("everything is repeated", PATIENCE, || receiver.requests().len() == 62);

        // The table works again.
        broker.run(&["delete_subscriber", "q", "s", "--yes"]).text();
        broker.run(&["truncate_queue", "q", "--yes"]).text();
        let waits = Waits::begin(&broker);
        broker.kill();
        broker.restart();
        waits.check_survived(&broker);
    }
}

#[test]
fn a_poll_without_the_table_says_how_many_messages_it_repeats() {
    let (mut broker, _receiver) = with_record();
    fs::remove_dir_all(broker.data().join("queues/q/waiting")).unwrap();
    broker.restart();
    broker.run(&["set_subscriber", "q", "s", "--no-address"]).text();
    warning(&broker, "up to 31 finished");
    let polled = broker.run(&["poll", "q", "--name", "s"]);
    assert_eq!(polled.text().lines().count(), 31);
    assert!(polled.err.contains("up to 31 finished"), "{polled:?}");
}

#[test]
fn deleting_the_table_with_its_marker_repeats_messages_and_says_so() {
    let (mut broker, receiver) = with_record();
    let uid = fs::read_to_string(broker.data().join("queues/q/uid")).unwrap();
    fs::remove_dir_all(broker.data().join("queues/q/waiting")).unwrap();
    fs::remove_file(broker.data().join(format!("manifest/{}.waiting", uid.trim()))).unwrap();
    broker.restart();
    warning(&broker, "lost its record of waiting messages");
    wait("everything is repeated", PATIENCE, || receiver.requests().len() == 62);
}

#[test]
fn a_seek_does_not_forget_what_has_just_expired() {
    let broker = Broker::start();
    broker.create_with_ttl("q", 1, 2);
    let seeks = [("a", &["earliest"][..]), ("b", &["latest"]), ("c", &["latest", "--keep-waiting"])];
    for (name, _) in seeks {
        broker.run(&["add_subscriber", "q", name]).text();
    }
    broker.put("q", 0, &["job"; 40]);
    wait("they expire", PATIENCE, || broker.scan("q", 0).is_empty());
    for (name, words) in seeks {
        broker.run(&[&["seek", "q", name], words].concat()).text();
    }
    for (name, _) in seeks {
        assert_eq!(broker.subscription("q", name).0.total_expired, Some(40), "{name}");
    }
}
