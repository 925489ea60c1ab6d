//! `--memory-limit` bounds the resident memory, and clients wait for memory instead of failing.

use std::io::Write;
use std::thread;
use std::time::Duration;

use hqueue_protocol::client::{ClientOptions, RpcClient};
use hqueue_protocol::generated::{HQueueServiceSyncClient, TFetch, THQueueServiceSyncClient, TPublishRequest};
use hqueue_protocol::rpc::{Fetch, FetchArgs, Method};
use hqueue_protocol::wire::Protocol;
use hqueue_tests::consumer::Answer;
use hqueue_tests::delayed::{now_ms, put_at};
use hqueue_tests::gateway::{everything, put_for_ids, refusal, registration};
use hqueue_tests::http::Http;
use hqueue_tests::message::to_put;
use hqueue_tests::raw::{connect, framed};
use hqueue_tests::silent::NeverReads;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Consumer, Message, PATIENCE, run, wait};
use thrift::protocol::{TBinaryInputProtocol, TBinaryOutputProtocol};
use thrift::transport::{TFramedReadTransport, TFramedWriteTransport};

use crate::isolation::{long_poll, paused_upload, unread_fetches};

const LIMIT_MIB: u64 = 256;
const LARGE: usize = 4_000_000;

fn limited_broker(partitions: i32) -> Broker {
    let broker = Broker::with_flags(&["--memory-limit", "256MiB", "--durability", "async"]);
    broker.create("q", partitions);
    broker
}

fn put_large(broker: &Broker, partition: i16) {
    put_for_ids(&mut broker.gateway(), "q", partition, vec![to_put("t", vec![partition as u8; LARGE])]).unwrap();
}

#[track_caller]
fn assert_within_limit(broker: &Broker, phase: &str) {
    let peak = broker.figures().peak_rss_bytes >> 20;
    println!("{phase}: peak of {peak} MiB");
    assert!(peak < LIMIT_MIB, "{phase}: {peak} MiB");
}

/// An unoptimized broker maps about 50 MiB of code. Returns what exceeds an allowance for an optimized one.
pub(crate) fn debug_code_mib(broker: &Broker) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.pid())).unwrap();
    let mapped_kib: u64 = status.split_whitespace().skip_while(|word| *word != "RssFile:").nth(1).unwrap().parse().unwrap();
    (mapped_kib >> 10).saturating_sub(16)
}

fn used(broker: &Broker, pool: &str) -> f64 {
    broker.metrics().sum("hqueue_memory_used_bytes", &[&format!("pool=\"{pool}\"")])
}

/// Attaches a consumer that only sends heartbeats, until its stream ends. Returns `None` if the broker has no memory for it.
fn attach_idle(broker: &Broker, queue: &str, number: u32) -> Option<thread::JoinHandle<()>> {
    let mut socket = connect(broker.port(), PATIENCE);
    let input = TBinaryInputProtocol::new(TFramedReadTransport::new(&socket), true);
    let output = TBinaryOutputProtocol::new(TFramedWriteTransport::new(&socket), true);
    let attached = HQueueServiceSyncClient::new(input, output).attach(queue.into(), registration("s", ""), format!("c{number}"));
    if attached.is_err() {
        assert!(refusal(attached).message.contains("the memory for registered consumers"));
        return None;
    }
    Some(thread::spawn(move || {
        while socket.write_all(&framed(&[0])).is_ok() {
            thread::sleep(Duration::from_millis(500));
        }
    }))
}

#[test]
fn stalled_subscribers_neither_exceed_the_limit_nor_stop_a_healthy_one() {
    let broker = limited_broker(8);
    // Far more than the caches hold, so that every subscriber reads its own copy.
    (0..32).for_each(|n| put_large(&broker, n % 8));
    let healthy = Consumer::start();
    broker.subscribe("q", "healthy", &healthy.address(), &[]);
    wait("the backlog is delivered", 4 * PATIENCE, || healthy.count() == 32);
    healthy.forget();

    let stalled: Vec<_> = (0..100).map(|_| NeverReads::listen()).collect();
    let options = [("transport", "buffered"), ("protocol", "binary"), ("call-timeout", "10m")];
    for (n, endpoint) in stalled.iter().enumerate() {
        broker.subscribe("q", &format!("stalled{n}"), &endpoint.address(), &options);
    }
    wait("stalled calls hold memory", PATIENCE, || used(&broker, "deliveries") >= (2 * LARGE) as f64);
    (0..32).for_each(|n| put_large(&broker, n % 8));
    wait("the healthy subscriber gets the new messages", 4 * PATIENCE, || healthy.count() == 32);
    assert_within_limit(&broker, "100 stalled subscribers");
}

#[test]
fn endpoints_that_do_not_read_give_up_their_memory_to_another_queue() {
    // More than the buffers of a socket take.
    const BYTES: usize = 8_000_000;
    let broker = Broker::with_flags(&["--memory-limit", "256MiB", "--max-message-bytes", "8MiB"]);
    let put = |queue| put_for_ids(&mut broker.gateway(), queue, 0, vec![to_put("t", vec![0; BYTES])]).unwrap();
    broker.create("stalled", 1);
    broker.create("healthy", 1);
    let healthy = Consumer::start();
    broker.subscribe("healthy", "s", &healthy.address(), &[]);
    let stalled: Vec<_> = (0..10).map(|_| NeverReads::listen()).collect();
    let options = [("transport", "buffered"), ("protocol", "binary"), ("call-timeout", "10m")];
    for (n, endpoint) in stalled.iter().enumerate() {
        broker.subscribe("stalled", &format!("s{n}"), &endpoint.address(), &options);
    }
    put("stalled");
    wait("stalled calls hold memory", PATIENCE, || used(&broker, "deliveries") >= (2 * BYTES) as f64);
    for count in 1..=5 {
        put("healthy");
        wait("the healthy subscriber gets its message", PATIENCE, || healthy.count() == count);
    }
}

#[test]
fn all_kinds_of_load_at_once_stay_within_128_mib() {
    let broker = &Broker::with_flags(&["--memory-limit", "128MiB", "--durability", "async"]);
    broker.create("q", 8);
    // Queues, subscribers and consumers take most of the shared memory.
    let healthy = Consumer::start();
    broker.create("wide", 2000);
    broker.subscribe("wide", "idle", &healthy.address(), &[]);
    broker.create("team", 256);
    let consumers: Vec<_> = (0..64).map_while(|n| attach_idle(broker, "team", n)).collect();
    assert!((16..64).contains(&consumers.len()), "{} consumers", consumers.len());
    let (http, value) = (&Http::new(broker), &"x".repeat(1_000_000));
    let slow_webhook = Receiver::start(|_, _| {
        thread::sleep(Duration::from_millis(1500));
        status("200")
    });
    let (slow_consumer, stalled) = (Consumer::answering(|_| Answer::Slow(Duration::from_secs(1), 0)), NeverReads::listen());
    for n in 0..4 {
        broker.subscribe("q", &format!("webhook{n}"), &slow_webhook.url(), &[]);
        broker.subscribe("q", &format!("slow{n}"), &slow_consumer.address(), &[]);
        broker.subscribe("q", &format!("stalled{n}"), &stalled.address(), &[("transport", "buffered"), ("protocol", "binary")]);
    }
    let rejecting = Consumer::answering(|_| Answer::Value(-3));
    broker.subscribe("q", "rejecting", &rejecting.address(), &[]);
    broker.create("small", 1);
    http.post("queues/small/subscribers", r#"{"name":"pull"}"#);
    broker.subscribe("small", "healthy", &healthy.address(), &[]);
    // The traffic starts last, because new subscribers are rejected while it fills the shared memory.
    (0..16).for_each(|n| put_large(broker, n % 8));
    let mut held: Vec<_> = (0..300).map(|_| long_poll(broker, "small")).collect();
    held.extend((0..20).map(|_| unread_fetches(broker, "q")));
    held.extend((0..2).map(|_| paused_upload(broker, "wide", 100_000)));
    let due_ms = now_ms() + 3000;
    thread::scope(|scope| {
        for partition in 0..8 {
            scope.spawn(move || (0..2).for_each(|_| put_large(broker, partition)));
            scope.spawn(move || (0..4).for_each(|_| drop(put_at(&mut broker.gateway(), partition, due_ms, value).unwrap())));
            let body = format!(r#"{{"messages":[{{"topic":"t","value":"{value}"}}]}}"#);
            let is_stored = move || http.send("POST", "queues/q/messages", &body).status < 300;
            scope.spawn(move || wait("the HTTP put is admitted", 4 * PATIENCE, is_stored));
        }
        for first in (0..1000).step_by(500) {
            let request = |key: i32| TPublishRequest {
                messages: Some(vec![to_put("t", "v")]),
                idempotency_key: Some(key.to_string().into_bytes()),
                ..TPublishRequest::default()
            };
            broker.gateway().publish_many(b"small".to_vec(), (first..first + 500).map(request).collect()).unwrap();
        }
    });
    wait("the healthy subscriber has everything", 4 * PATIENCE, || healthy.count() >= 1000);
    wait("the delayed puts are released", 4 * PATIENCE, || broker.status("q").delayed_messages.unwrap_or(0) == 0);
    assert!(consumers.iter().all(|heartbeats| !heartbeats.is_finished()), "a consumer was detached");
    let peak = (broker.figures().peak_rss_bytes >> 20) - debug_code_mib(broker);
    println!("all loads: peak of {peak} MiB");
    assert!(peak < 128, "{peak} MiB");
}

#[test]
fn concurrent_large_puts_and_fetches_all_succeed() {
    let broker = &limited_broker(80);
    thread::scope(|scope| (0..80).for_each(|partition| drop(scope.spawn(move || put_large(broker, partition)))));
    assert_within_limit(broker, "80 puts");
    let fetch = |partition: i16| {
        let what = TFetch { position: Some("earliest".into()), max_messages: Some(1), ..TFetch::default() };
        let messages = broker.gateway().fetch(b"q".to_vec(), partition, what).unwrap().messages.unwrap();
        assert!(messages[0].value == Some(vec![partition as u8; LARGE]));
    };
    thread::scope(|scope| (0..80).for_each(|partition| drop(scope.spawn(move || fetch(partition)))));
    assert_within_limit(broker, "80 fetches");
    wait("all memory is returned", PATIENCE, || used(broker, "requests") + used(broker, "replies") == 0.0);
    assert_eq!(broker.metrics().sum("hqueue_memory_limit_bytes", &[]), (LIMIT_MIB << 20) as f64);
}

#[test]
fn the_text_of_a_json_value_does_not_change_the_memory_that_it_takes() {
    const MESSAGES: usize = 9;
    const FILLER_BYTES: usize = 1_500_000;
    let peak_of = |value: &str, more_fields: &str| {
        let broker = limited_broker(1);
        let message = format!(r#"{{"topic":"t","value":[{value},"{}"]}}"#, "a".repeat(FILLER_BYTES));
        let body = format!(r#"{{"messages":[{}]{more_fields}}}"#, vec![message; MESSAGES].join(","));
        let status = Http::new(&broker).send("POST", "queues/q/messages", &body).status;
        assert_eq!(status < 300, more_fields.is_empty(), "status {status}");
        broker.figures().peak_rss_bytes
    };
    for more_fields in ["", r#","colour":1"#] {
        let ordinary = peak_of(r#"{"key":1}"#, more_fields);
        let reserved = peak_of(r#"{"$serde_json::private::RawValue":1}"#, more_fields);
        // Half a body is less than one copy, and more than two brokers differ by chance.
        let allowance = (MESSAGES * FILLER_BYTES / 2) as u64;
        assert!(reserved < ordinary + allowance, "{reserved} bytes instead of {ordinary}");
    }
}

#[test]
fn large_dead_letters_are_stored_and_redriven_within_the_limit() {
    let broker = &limited_broker(2);
    (0..2).for_each(|partition| put_large(broker, partition));
    let consumers: Vec<_> = (0..20).map(|n| (format!("s{n}"), Consumer::answering(|_| Answer::Value(-3)))).collect();
    for (name, consumer) in &consumers {
        broker.subscribe("q", name, &consumer.address(), &[("transport", "buffered"), ("protocol", "binary")]);
    }
    for (name, consumer) in &consumers {
        broker.wait_for_no_lag("q", name);
        consumer.forget();
        consumer.answer_all();
    }
    assert_within_limit(broker, "40 dead letters");
    thread::scope(|scope| {
        for (name, consumer) in &consumers {
            scope.spawn(move || {
                let done = broker.run(&["dlq", "redrive", "q", name, "--yes"]);
                assert_eq!(done.code, Some(0), "{done}");
                assert_eq!(consumer.count(), 2);
                consumer.forget();
            });
        }
    });
    assert_within_limit(broker, "20 redrives");
}

#[tokio::test]
async fn a_waiting_fetch_gives_way_to_later_replies_that_hold_the_memory() {
    let broker = limited_broker(12);
    (1..12).for_each(|partition| put_large(&broker, partition));
    let client = RpcClient::new(ClientOptions::new(vec![broker.address()]));
    let mut calls = Vec::new();
    // The broker finds all requests at once.
    broker.freeze();
    for partition in std::iter::once(0).chain((1..12).rev()) {
        let what =
            TFetch { position: Some("earliest".into()), max_messages: Some(1), wait_ms: Some(20_000), ..TFetch::default() };
        let args = Fetch::encode_args(Protocol::Binary, &FetchArgs { queue_name: "q".into(), partition, what });
        calls.push(client.start(Fetch::NAME, args.into()).await.unwrap());
    }
    tokio::task::yield_now().await;
    broker.thaw();
    let mut received = 0;
    for call in calls {
        received +=
            Fetch::decode_result(Protocol::Binary, &call.reply().await.unwrap()).unwrap().unwrap().messages.unwrap().len();
    }
    assert_eq!(received, 11);
}

#[test]
#[ignore = "slow"]
fn small_batches_of_slow_webhooks_do_not_pin_their_blocks() {
    let broker = limited_broker(8);
    for n in 0..32 {
        put_for_ids(&mut broker.gateway(), "q", n % 8, vec![to_put("t", vec![b'x'; 1000]); 3000]).unwrap();
    }
    let hook = Receiver::start(|_, _| {
        thread::sleep(Duration::from_millis(1500));
        status("200")
    });
    (0..25).for_each(|n| broker.subscribe("q", &format!("s{n}"), &hook.url(), &[]));
    wait("the webhooks are busy", 4 * PATIENCE, || hook.requests().len() >= 500);
    assert_within_limit(&broker, "25 slow webhooks");
}

#[test]
fn a_rare_topic_does_not_pin_the_blocks_around_it() {
    let broker = limited_broker(1);
    for _ in 0..80 {
        put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("rare", "v"), to_put("t", vec![1; LARGE])]).unwrap();
    }
    assert_eq!(broker.run(&["scan", "q", "--topic", "rare"]).text().lines().count(), 80);
    assert_within_limit(&broker, "a filtered scan");
}

#[test]
fn idle_scanners_give_up_their_read_ahead_and_skip_nothing() {
    let broker = limited_broker(1);
    let mut gateway = broker.gateway();
    let batch = vec![to_put("t", "first"), to_put("t", "second"), to_put("t", vec![0; LARGE])];
    let (_, ids) = put_for_ids(&mut gateway, "q", 0, batch).unwrap();
    // Evicts that batch from the tail cache.
    (0..10).for_each(|_| put_large(&broker, 0));
    let scanners: Vec<_> = (0..80).map(|_| gateway.message_scanner_open(b"q".to_vec(), 0, everything()).unwrap()).collect();
    for id in &ids[..2] {
        for scanner in &scanners {
            assert_eq!(Message::from(gateway.message_scanner_get(*scanner).unwrap()).id, *id);
        }
    }
    assert_within_limit(&broker, "80 scanners");
}

#[test]
fn limits_that_cannot_work_are_usage_errors() {
    let data = tempfile::tempdir().unwrap();
    let start = ["standalone", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", data.path().to_str().unwrap()];
    run(start.into_iter().chain(["--memory-limit", "256"]), b"").refused(2, &["67108864", "MiB"]);
    run(start.into_iter().chain(["--memory-limit", "256MiB", "--tail-cache-bytes", "1GiB"]), b"").refused(2, &["half", "128MiB"]);
}

#[test]
#[cfg(target_env = "gnu")]
fn a_small_limit_caps_the_malloc_arenas_unless_the_operator_has() {
    for (before, expected) in
        [("unset MALLOC_ARENA_MAX", "MALLOC_ARENA_MAX=2"), ("export MALLOC_ARENA_MAX=5", "MALLOC_ARENA_MAX=5")]
    {
        let flags = vec!["--memory-limit=256MiB".to_owned()];
        let broker = Broker::with(hqueue_tests::Setup { flags, before: Some(before.to_owned()), ..Default::default() });
        let environment = std::fs::read(format!("/proc/{}/environ", broker.pid())).unwrap();
        assert!(environment.split(|byte| *byte == 0).any(|variable| variable == expected.as_bytes()), "{expected}");
    }
}
