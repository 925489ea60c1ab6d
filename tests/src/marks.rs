//! A fetch with a mark reports removed messages exactly if the consumer has not read them.

use hqueue_protocol::generated::{TFetch, TFetched, THQueueAdminServiceSyncClient, THQueueServiceSyncClient};

use crate::gateway::put_for_ids;
use crate::message::to_put;
use crate::{Broker, Id, PATIENCE, wait};

fn start(position: &str, messages: i32, topics: &[&str]) -> TFetch {
    let topics = Some(topics.iter().map(|topic| Vec::from(*topic)).collect());
    TFetch {
        position: Some(position.into()),
        max_messages: Some(messages),
        topics,
        wait_ms: Some(20),
        mark: Some(1),
        ..TFetch::default()
    }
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

fn check_removal(broker: &Broker, remove: impl Fn()) {
    let mut before_restore = TFetch { mark: Some(1_000_000), ..start("latest", 1, &[]) };
    advance(broker, &mut before_restore);
    put(broker, &["a", "b", "a", "b"]);
    let mut readers = [
        (start("earliest", 1, &[]), true),
        (start("earliest", 1, &["a"]), true),
        (start("earliest", 4, &[]), false),
        (start("earliest", 2, &["a"]), false),
        (start("earliest", 1, &["c"]), false),
        (start("latest", 1, &[]), false),
    ];
    for (what, _) in &mut readers {
        assert_eq!(advance(broker, what).gaps, None);
    }
    remove();
    for _ in 0..2 {
        for (mut what, has_unread) in
            readers.iter().cloned().chain([(start("earliest", 1, &[]), false), (before_restore.clone(), true)])
        {
            assert_eq!(advance(broker, &mut what).gaps.is_some(), has_unread, "{what:?}");
            assert_eq!(advance(broker, &mut what).gaps, None, "a gap is reported once: {what:?}");
        }
        // The second round finds messages after the gap.
        put(broker, &["a", "a"]);
    }
}

fn truncate(broker: &Broker) {
    broker.admin().truncate_queue("q".into()).unwrap();
    wait("the partition is online", PATIENCE, || broker.gateway().fetch("q".into(), 0, start("latest", 1, &[])).is_ok());
}

fn expire(broker: &Broker) {
    broker.run(&["alter", "q", "--yes", "--ttl", "1s"]).text();
    wait("the messages expire", PATIENCE, || advance(broker, &mut start("earliest", 1, &[])).messages == Some(Vec::new()));
    broker.run(&["alter", "q", "--yes", "--ttl", "1h"]).text();
}

/// Uses partition 0 of the queue `q`, and leaves it empty.
pub fn check_gaps(broker: &Broker) {
    check_progress(broker);
    for remove in [truncate, expire] {
        truncate(broker);
        check_removal(broker, || remove(broker));
    }
    truncate(broker);
}

/// A reader learns how much remains, and may change its filter.
fn check_progress(broker: &Broker) {
    put(broker, &["a", "b", "a", "b"]);
    let first = advance(broker, &mut TFetch { max_bytes: Some(1), ..start("earliest", 10, &[]) });
    assert_eq!((first.remaining, first.caught_up_ms), (Some(3), None));
    let mut what = start("earliest", 1, &["a"]);
    advance(broker, &mut what);
    let rest = advance(broker, &mut TFetch { topics: Some(vec!["b".into()]), max_messages: Some(10), ..what });
    assert_eq!((rest.messages.unwrap().len(), rest.gaps, rest.remaining), (1, None, Some(0)));
    assert!(rest.caught_up_ms.is_some());
}
