//! A fetch with a mark reports removed messages exactly if the consumer has not read them.

use hqueue_protocol::generated::{TFetch, TFetched, THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::gateway::put_for_ids;
use hqueue_tests::message::to_put;
use hqueue_tests::{Broker, Id, PATIENCE, wait};

fn start(position: &str, messages: i32, topics: &[&str]) -> TFetch {
    let topics = Some(topics.iter().map(|topic| Vec::from(*topic)).collect());
    TFetch { position: Some(position.into()), max_messages: Some(messages), topics, mark: Some(1), ..TFetch::default() }
}

/// Fetches, and moves the request past the reply.
fn advance(broker: &Broker, what: &mut TFetch) -> TFetched {
    let fetched = broker.gateway().fetch("q".into(), 0, what.clone()).unwrap();
    (what.position, what.mark) = (Some(Id::from(fetched.next_i_d.as_ref().unwrap()).to_string()), fetched.mark);
    fetched
}

fn put(broker: &Broker, topics: &[&str]) {
    put_for_ids(&mut broker.gateway(), "q", 0, topics.iter().map(|topic| to_put(*topic, "value")).collect()).unwrap();
}

fn check_removal(remove: impl Fn(&Broker)) {
    let broker = Broker::start();
    broker.create("q", 1);
    put(&broker, &["a", "b", "a", "b"]);
    let mut readers = [
        (start("earliest", 1, &[]), true),
        (start("earliest", 1, &["a"]), true),
        (start("earliest", 4, &[]), false),
        (start("earliest", 2, &["a"]), false),
        (start("earliest", 1, &["c"]), false),
        (start("latest", 1, &[]), false),
    ];
    for (what, _) in &mut readers {
        assert_eq!(advance(&broker, what).gaps, None);
    }
    remove(&broker);
    for _ in 0..2 {
        for (mut what, has_unread) in readers.iter().cloned().chain([(start("earliest", 1, &[]), false)]) {
            assert_eq!(advance(&broker, &mut what).gaps.is_some(), has_unread, "{what:?}");
            assert_eq!(advance(&broker, &mut what).gaps, None, "a gap is reported once: {what:?}");
        }
        // The second round finds messages after the gap.
        put(&broker, &["a", "a"]);
    }
}

#[test]
fn truncation_is_a_gap() {
    check_removal(|broker| broker.admin().truncate_queue("q".into()).unwrap());
}

#[test]
fn expiry_is_a_gap() {
    check_removal(|broker| {
        let set_ttl = |ttl| _ = broker.run(&["alter", "q", "--yes", "--ttl", ttl]).text();
        set_ttl("1s");
        wait("the messages expire", PATIENCE, || advance(broker, &mut start("earliest", 1, &[])).messages == Some(Vec::new()));
        set_ttl("1h");
    });
}

#[test]
fn a_reader_learns_how_much_remains_and_may_change_its_filter() {
    let broker = Broker::start();
    broker.create("q", 1);
    put(&broker, &["a", "b", "a", "b"]);
    let first = advance(&broker, &mut TFetch { max_bytes: Some(1), ..start("earliest", 10, &[]) });
    assert_eq!((first.remaining, first.caught_up_ms), (Some(3), None));
    let mut what = start("earliest", 1, &["a"]);
    advance(&broker, &mut what);
    let rest = advance(&broker, &mut TFetch { topics: Some(vec!["b".into()]), max_messages: Some(10), ..what });
    assert_eq!((rest.messages.unwrap().len(), rest.gaps, rest.remaining), (1, None, Some(0)));
    assert!(rest.caught_up_ms.is_some());
}
