//! `--connections auto` with every kind of server.

use std::time::{Duration, Instant};

use hqueue_tests::order::check_order;
use hqueue_tests::{Broker, wait};

use super::check_complete;
use crate::harness::{Language, Scripted, Server};

const PARTITIONS: i16 = 16;
const HANDLER: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(60);

/// Servers that can run calls in parallel get them, the others lose nothing, and a second broker is never starved.
pub(crate) fn auto_connections(language: &Language) {
    let mut servers = language.servers.clone();
    servers.dedup_by_key(|server| server.kind);
    std::thread::scope(|scope| {
        for server in servers {
            let check = if is_serial(language, server) { one_call_at_a_time } else { parallel_calls };
            let thread = std::thread::Builder::new().name(format!("{} {}", language.name, server.kind));
            thread.spawn_scoped(scope, move || check(language, server)).expect("a thread");
        }
    });
}

/// Go's "simple" server has a goroutine for each connection.
fn is_serial(language: &Language, server: Server) -> bool {
    matches!((language.name, server.kind), ("java" | "cpp", "nonblocking")) || (server.kind == "simple" && language.name != "go")
}

fn slow_consumer(language: &Language, server: Server) -> Scripted {
    Scripted::start(language, server, &format!("sleep:{},", HANDLER.as_millis()).repeat(10_000))
}

/// A broker that pushes `count` messages from each partition, one per call. A single failed attempt would dead-letter one.
fn pushing(consumer: &Scripted, value: &str, count: usize) -> Broker {
    let broker = Broker::start();
    broker.create("q", PARTITIONS.into());
    for partition in 0..PARTITIONS {
        broker.put("q", partition, &vec![value; count]);
    }
    let Server { transport, protocol, .. } = consumer.server;
    let options = [("transport", transport), ("protocol", protocol), ("batch-messages", "1"), ("max-attempts", "1")];
    broker.subscribe("q", "s", &consumer.address(), &options);
    broker
}

fn received(consumer: &Scripted, value: &str) -> Vec<hqueue_tests::Message> {
    consumer.accepted().into_iter().filter(|message| message.value == value.as_bytes()).collect()
}

fn expect_all(broker: &Broker, consumer: &Scripted, value: &str, count: usize) {
    wait(&format!("all {value} messages arrive"), TIMEOUT, || received(consumer, value).len() >= count * PARTITIONS as usize);
    broker.wait_for_no_lag("q", "s");
    check_complete(broker, "q", PARTITIONS, &received(consumer, value), value);
    assert_eq!(broker.subscription("q", "s").0.dead_lettered, Some(0));
}

fn expect_no_failure(broker: &Broker) {
    let status = broker.subscription("q", "s");
    assert_eq!(status.0.failed, Some(0), "{}", status.last_error());
}

fn one_call_at_a_time(language: &Language, server: Server) {
    let consumer = slow_consumer(language, server);
    let first = pushing(&consumer, "first", 3);
    expect_all(&first, &consumer, "first", 3);
    expect_no_failure(&first);
    expect_all(&pushing(&consumer, "second", 1), &consumer, "second", 1);
}

fn parallel_calls(language: &Language, server: Server) {
    let consumer = slow_consumer(language, server);
    let began = Instant::now();
    let first = pushing(&consumer, "first", 600);
    // By then the broker has also found the limit of a fixed pool.
    wait("more calls than fit one after the other", TIMEOUT, || {
        HANDLER * consumer.count() as u32 > began.elapsed() + HANDLER * 100
    });
    expect_all(&pushing(&consumer, "second", 1), &consumer, "second", 1);
    assert!(first.subscription("q", "s").lag() > 0, "the second broker was served while the first still had work");
    expect_no_failure(&first);
    assert_eq!(check_order(&received(&consumer, "first")), 0, "nothing came twice");
}
