//! Puts and pushes of messages with a `traceparent` header are logged on request.

use std::collections::BTreeMap;

use hqueue_protocol::generated::TMessage;
use hqueue_tests::{Broker, Consumer, PATIENCE, Setup, gateway, wait};

#[test]
fn messages_are_traced_for_those_who_ask() {
    let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let setup = Setup { before: Some("export HQUEUE_LOG=info,hqueue_broker::trace=debug".to_owned()), ..Setup::default() };
    let broker = Broker::with(setup);
    broker.create("q", 1);
    let consumer = Consumer::start();
    broker.subscribe("q", "s", &consumer.address(), &[]);
    let headers = BTreeMap::from([("traceparent".to_owned(), parent.as_bytes().to_vec())]);
    let traced = TMessage::new(None, None, b"t".to_vec(), b"a".to_vec(), headers);
    let (_, ids) = gateway::put_for_ids(&mut broker.gateway(), "q", 0, vec![traced]).unwrap();
    broker.put("q", 0, &["not traced"]);
    wait("both are pushed", PATIENCE, || consumer.count() == 2);
    wait("both steps are traced", PATIENCE, || ["pushed", "put{"].iter().all(|step| broker.log().contains(step)));
    let log = broker.log();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("pushed")).collect();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains(parent) && lines[0].contains(&ids[0].to_string()), "{lines:?}");
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("put{")).collect();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains(parent) && lines[0].contains(&ids[0].to_string()), "{lines:?}");
}
