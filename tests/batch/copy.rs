//! From one queue into another.

use std::collections::BTreeMap;

use hqueue_protocol::generated::THQueueServiceSyncClient;
use hqueue_tests::message::to_put;
use hqueue_tests::{Broker, Message};

use crate::program::Program;
use crate::queues::{PARTITIONS, fill};

pub(crate) fn all(broker: &Broker, queue: &str) -> Vec<Message> {
    (0..PARTITIONS).flat_map(|partition| broker.scan(queue, partition)).collect()
}

/// Partition, topic, value and headers; ids apart.
pub(crate) fn content(message: &Message) -> String {
    let message = Message { id: hqueue_tests::Id { timestamp: 0, sequence: 0 }, ..message.clone() };
    format!("{message:?}")
}

/// With partitions kept, everything but the ids is the same, in the same order; without, the messages are the same.
#[test]
fn a_copy_is_equal() {
    let broker = Broker::start();
    fill(&broker, 12);
    let headers = BTreeMap::from([("name".to_owned(), vec![0, 255])]);
    let odd = hqueue_protocol::generated::TMessage { headers: Some(headers), ..to_put(vec![255, 0], vec![0, 200, 10]) };
    broker.gateway().put_message_with_pid("q".into(), 1, odd).unwrap();
    let from = all(&broker, "q");
    for (to, partition) in [("same", "same"), ("any", "random")] {
        broker.create(to, PARTITIONS.into());
        let settings = [format!("hqueue.output.partition={partition}"), "hqueue.output.batch.messages=77".to_owned()];
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        let done = Program::job(&broker.address(), &settings, &["copy", "q", to]).end().succeeded();
        assert_eq!(done.counter("MESSAGES_PUT"), from.len() as u64);
        assert_eq!(done.counter("MESSAGES_PUT_AGAIN"), 0);
    }
    let same: Vec<String> = all(&broker, "same").iter().map(content).collect();
    assert!(same == from.iter().map(content).collect::<Vec<_>>(), "partitions and order are kept");
    let values = |messages: &[Message]| {
        let mut values: Vec<(Vec<u8>, Vec<u8>)> = messages.iter().map(|m| (m.topic.clone(), m.value.clone())).collect();
        values.sort();
        values
    };
    assert!(values(&all(&broker, "any")) == values(&from), "all of them are there, once");
}

/// The queues have the same name, and the headers together exceed the largest request.
#[test]
fn a_copy_reaches_another_cluster_with_large_headers() {
    let (source, target) = (Broker::start(), Broker::start());
    source.create("q", 1);
    target.create("q", 1);
    let headers = Some(BTreeMap::from([("trace".to_owned(), vec![7; 30_000])]));
    let message = hqueue_protocol::generated::TMessage { headers, ..to_put("t", "v") };
    for _ in 0..6 {
        source.gateway().put_messages("q".into(), vec![message.clone(); 100]).unwrap();
    }
    let settings = [&format!("hqueue.output.connect={}", target.address())[..], "hqueue.patience=10s"];
    Program::job(&source.address(), &settings, &["copy", "q", "q"]).end().succeeded();
    let (from, to) = (source.scan("q", 0), target.scan("q", 0));
    assert_eq!((from.len(), to.len()), (600, 600));
    assert!(content(&from[599]) == content(&to[599]));
}

#[test]
fn keyed_output_uses_the_header_and_partitions_of_the_sdk() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.create("keyed", 3);
    broker.put("q", 0, &(0..50).map(|n| format!("clé {n}")).collect::<Vec<_>>());
    let settings = ["test.keyed=true", "hqueue.output.partition=key", "hqueue.output.topic=t"];
    Program::job(&broker.address(), &settings, &["copy", "q", "keyed"]).end().succeeded();
    let copied: Vec<Message> = (0..3).flat_map(|partition| broker.scan("keyed", partition)).collect();
    assert_eq!(copied.len(), 50);
    for message in copied {
        assert_eq!(message.partition, hqueue::partition_of_key(&message.value, 3));
        assert_eq!(message.headers[hqueue::KEY_HEADER], message.value);
    }
}
