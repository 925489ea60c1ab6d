//! No client can take what the others need, and every input has a limit.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use hqueue_protocol::generated::{
    TErrorCode, TFetch, THQueueServiceSyncClient, TMessage, TMessageScan, TPublishRequest, TRegistration,
};
use hqueue_protocol::rpc::{Authenticate, AuthenticateArgs, Fetch, FetchArgs, Method, PublishMany, PublishManyArgs};
use hqueue_protocol::wire::Protocol;
use hqueue_tests::gateway::{everything, put_for_ids, refusal};
use hqueue_tests::http::Http;
use hqueue_tests::message::to_put;
use hqueue_tests::raw::{binary_call, connect, framed};
use hqueue_tests::security::Security;
use hqueue_tests::{Broker, Consumer, PATIENCE, wait};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::registered::registration;

const LARGE: usize = 4_000_000;

fn limited_broker(queues: &[&str]) -> Broker {
    let broker = Broker::with_flags(&["--memory-limit", "128MiB", "--durability", "async"]);
    queues.iter().for_each(|queue| broker.create(queue, 1));
    broker
}

fn rejections(broker: &Broker, limit: &str) -> f64 {
    broker.metrics().sum("hqueue_limit_rejections_total", &[&format!("limit=\"{limit}\"")])
}

fn used(broker: &Broker, pool: &str) -> f64 {
    broker.metrics().sum("hqueue_memory_used_bytes", &[&format!("pool=\"{pool}\"")])
}

fn first_message() -> TFetch {
    TFetch { position: Some("earliest".into()), max_messages: Some(1), ..TFetch::default() }
}

pub(crate) fn send(port: u16, bytes: &[u8]) -> TcpStream {
    let mut stream = connect(port, PATIENCE);
    stream.write_all(bytes).unwrap();
    stream
}

/// Sends more fetches than a socket buffers the replies of, and reads none.
pub(crate) fn unread_fetches(broker: &Broker, queue: &str) -> TcpStream {
    let args = Fetch::encode_args(Protocol::Binary, &FetchArgs { queue_name: queue.into(), partition: 0, what: first_message() });
    send(broker.port(), &framed(&binary_call(Fetch::NAME, &args)).repeat(16))
}

pub(crate) fn paused_upload(broker: &Broker, queue: &str, bytes: usize) -> TcpStream {
    let head = format!("POST /api/v1/queues/{queue}/messages HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{bytes:x}\r\n");
    send(broker.http_port(), (head + &" ".repeat(bytes)).as_bytes())
}

pub(crate) fn long_poll(broker: &Broker, queue: &str) -> TcpStream {
    let request = format!("GET /api/v1/queues/{queue}/subscribers/pull/messages?partition=0&wait=30s HTTP/1.1\r\n\r\n");
    send(broker.http_port(), request.as_bytes())
}

#[test]
fn stalled_readers_leave_memory_for_other_clients_replies() {
    let queues = ["a", "b", "c", "d", "healthy"];
    let broker = limited_broker(&queues);
    for queue in queues {
        put_for_ids(&mut broker.gateway(), queue, 0, vec![to_put("t", vec![7; LARGE])]).unwrap();
    }
    let fetch = || broker.gateway().fetch(b"healthy".to_vec(), 0, first_message());
    let _one_client: Vec<_> = (0..10).map(|_| unread_fetches(&broker, "a")).collect();
    wait("its replies hold memory", PATIENCE, || used(&broker, "replies") >= LARGE as f64);
    assert_eq!(fetch().unwrap().messages.unwrap().len(), 1);
    assert_eq!(broker.metrics().sum("hqueue_connections_expired_total", &[]), 0.0);

    // Socket buffers take some of the replies, so it is not known how many stalled clients fill the memory.
    let mut more_clients = Vec::new();
    wait("a stalled connection is closed", 4 * PATIENCE, || {
        more_clients.extend(["a", "b", "c", "d"].map(|queue| unread_fetches(&broker, queue)));
        fetch().is_ok() && broker.log().contains("does not read its replies, and others need")
    });
}

#[test]
fn stalled_uploads_give_way_to_other_puts() {
    let broker = limited_broker(&["q"]);
    let long_name = [&[11, 0, 1][..], &12_000_000_u32.to_be_bytes(), &vec![b'q'; 9_000_000]].concat();
    let _thrift = send(broker.port(), &binary_call("publish", &long_name));
    wait("the upload holds the memory", PATIENCE, || used(&broker, "requests") >= 8_900_000.0);
    put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("t", vec![7; LARGE])]).unwrap();
    wait("the stalled upload is closed", PATIENCE, || broker.log().contains("its request has stalled, and others need"));

    let _http = [0, 1].map(|_| paused_upload(&broker, "q", 20_000));
    let body = format!(r#"{{"messages":[{{"topic":"t","value":"{}"}}]}}"#, "x".repeat(100_000));
    Http::new(&broker).post("queues/q/messages", body);
    assert_eq!(rejections(&broker, "http_bodies"), 0.0);
}

#[test]
fn a_stalled_upload_on_the_bypass_gives_way_too() {
    let broker = limited_broker(&["q"]);
    let long_name = [&[11, 0, 1][..], &12_000_000_u32.to_be_bytes(), &vec![b'q'; 9_000_000]].concat();
    let _thrift = send(broker.port(), &binary_call("publish", &long_name));
    wait("the upload holds the memory", PATIENCE, || used(&broker, "requests") >= 8_900_000.0);
    let _bypassing = send(broker.port(), &binary_call("publish", &long_name[..100_000]));
    wait("another one holds the bypass", PATIENCE, || used(&broker, "bypassing_requests") > 0.0);
    put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("t", vec![7; LARGE])]).unwrap();
}

#[test]
fn stalled_uploads_of_one_principal_do_not_hold_up_another() {
    let security = Security::init();
    let token = security.add("stalled", &["produce:*"]);
    let broker = security.broker(&["--memory-limit", "128MiB", "--durability", "async"]);
    let other = security.client(&broker, "admin");
    other.create("q", 1);
    let login = binary_call(Authenticate::NAME, &Authenticate::encode_args(Protocol::Binary, &AuthenticateArgs { token }));
    let upload = binary_call("publish", &[&[11, 0, 1][..], &15_000_000_u32.to_be_bytes(), &vec![b'q'; LARGE]].concat());
    let (runtime, (sent, has_sent)) = (tokio::runtime::Runtime::new().unwrap(), std::sync::mpsc::channel());
    // Waiting until each of these has been closed in turn would take longer than the put's timeout.
    for _ in 0..24 {
        let (tls, address, login, upload, sent) =
            (security.connector(None), broker.address(), login.clone(), upload.clone(), sent.clone());
        runtime.spawn(async move {
            let mut stream = tls.connect(&address, tokio::net::TcpStream::connect(&address).await?).await?;
            stream.write_all(&login).await?;
            stream.flush().await?;
            stream.read_u8().await?;
            let (start, rest) = upload.split_at(50_000);
            stream.write_all(start).await?;
            sent.send(()).unwrap();
            stream.write_all(rest).await?;
            stream.read_to_end(&mut Vec::new()).await
        });
    }
    (0..24).for_each(|_| has_sent.recv_timeout(PATIENCE).unwrap());
    (0..3).for_each(|_| other.put("q", 0, &"x".repeat(LARGE)).unwrap());
    assert!(runtime.metrics().num_alive_tasks() > 0, "the puts waited until all uploads were closed");
}

#[test]
fn long_polls_leave_room_for_others_and_end_with_their_clients() {
    let broker = limited_broker(&["q", "other"]);
    let http = Http::new(&broker);
    http.post("queues/q/subscribers", r#"{"name":"pull"}"#);
    let before = broker.figures().descriptors;
    let polls: Vec<_> = (0..600).map(|_| long_poll(&broker, "q")).collect();
    wait("the client is at its share", PATIENCE, || rejections(&broker, "http_requests") > 0.0);
    wait("the rejection is logged", PATIENCE, || broker.log().contains("rejected at a limit: too many HTTP requests"));
    assert_eq!(http.send("GET", "/healthz", "").status, 200);
    http.get("queues/other");
    drop(polls);
    // An idle connection would stay for 75 s after its poll.
    wait("the connections are closed", PATIENCE, || broker.figures().descriptors < before + 50);

    let mut half_closed = send(broker.http_port(), b"GET /healthz HTTP/1.1\r\n\r\n");
    half_closed.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    half_closed.read_to_string(&mut response).unwrap();
    assert!(response.ends_with("ok\n"), "{response}");
}

#[test]
fn one_clients_waiting_fetches_leave_room_for_another() {
    let broker = limited_broker(&["q", "other"]);
    let what = |wait_ms| TFetch { wait_ms: Some(wait_ms), ..first_message() };
    let args = Fetch::encode_args(Protocol::Binary, &FetchArgs { queue_name: "q".into(), partition: 0, what: what(30_000) });
    let _polls: Vec<_> = (0..52).map(|_| send(broker.port(), &framed(&binary_call(Fetch::NAME, &args)).repeat(60))).collect();
    wait("the client is at its share", PATIENCE, || rejections(&broker, "polls") > 0.0);
    assert_eq!(broker.gateway().fetch(b"other".to_vec(), 0, what(50)).unwrap().messages, Some(Vec::new()));
}

#[test]
fn oversized_lists_are_rejected_and_counted() {
    let broker = limited_broker(&["q", "other"]);
    let mut gateway = broker.gateway();
    let topics = |count: usize, size: usize| Some((0..count).map(|n| format!("{n:0size$}").into_bytes()).collect());
    let with_headers = |count: usize| {
        let headers: BTreeMap<_, _> = (0..count).map(|n| (n.to_string(), Vec::new())).collect();
        vec![TMessage { headers: Some(headers), ..to_put("t", "v") }]
    };
    put_for_ids(&mut gateway, "q", 0, with_headers(1000)).unwrap();
    let fetch = |topics| broker.gateway().fetch(b"q".to_vec(), 0, TFetch { topics, ..first_message() });
    let refusals = [
        ("headers", refusal(put_for_ids(&mut gateway, "q", 0, with_headers(1001))), "the limit is 1000"),
        ("topics", refusal(fetch(topics(10_001, 1))), "the limit is 10000"),
        ("request_size", refusal(fetch(topics(5000, 255))), "the limit is 1048576"),
    ];
    for (limit, refused, message) in refusals {
        assert!(refused.code == TErrorCode::TOO_LARGE && refused.message.ends_with(message), "{refused:?}");
        assert_eq!(rejections(&broker, limit), 1.0);
    }
    assert_eq!(broker.scan("q", 0).len(), 1);

    let scan = TMessageScan { topics: topics(3000, 255), ..everything() };
    let opened = (0..20).take_while(|_| gateway.message_scanner_open(b"q".to_vec(), 0, scan.clone()).is_ok()).count();
    assert_eq!((opened, rejections(&broker, "scanners")), (5, 1.0));
    gateway.message_scanner_open(b"other".to_vec(), 0, scan).unwrap();
}

#[test]
fn the_idempotency_keys_of_one_queue_leave_memory_for_the_next() {
    let broker = Broker::with_flags(&["--memory-limit", "64MiB", "--durability", "async"]);
    ["q", "other"].iter().for_each(|queue| broker.create(queue, 1));
    broker.run(&["alter", "q", "--dedup-window", "1h"]).text();
    let request = |key: usize| TPublishRequest {
        messages: Some(vec![to_put("t", "v")]),
        idempotency_key: Some(key.to_string().into_bytes()),
        ..TPublishRequest::default()
    };
    let mut gateway = broker.gateway();
    for first in (0..21_000).step_by(1000) {
        gateway.publish_many(b"q".to_vec(), (first..first + 1000).map(request).collect()).unwrap();
    }
    assert_eq!(refusal(gateway.publish(b"q".to_vec(), request(99_999))).code, TErrorCode::BUSY);
    assert_eq!(gateway.publish(b"q".to_vec(), request(0)).unwrap().duplicate, Some(true));
    gateway.publish(b"other".to_vec(), request(0)).unwrap();
    assert!(used(&broker, "deduplication") < f64::from(4 << 20));
}

#[test]
fn the_idempotency_keys_of_one_principal_leave_memory_for_the_next() {
    let security = Security::init();
    for name in ["greedy", "modest"] {
        security.add(name, &["produce:*"]);
    }
    let broker = security.broker(&["--memory-limit", "64MiB", "--durability", "async"]);
    ["a", "b", "c"].iter().for_each(|queue| security.client(&broker, "admin").create(queue, 1));
    for queue in ["a", "b"] {
        security.run(&broker, "admin", &["alter", queue, "--dedup-window", "1h"]).text();
    }
    // Returns how many of the puts were accepted.
    let put = |principal, queue: &str, keys: std::ops::Range<usize>| {
        let request = |key: usize| TPublishRequest {
            messages: Some(vec![to_put("t", "v")]),
            idempotency_key: Some(key.to_string().into_bytes()),
            ..TPublishRequest::default()
        };
        let args = PublishManyArgs { queue_name: queue.into(), requests: keys.map(request).collect() };
        let outcomes = security.client(&broker, principal).call::<PublishMany>(args).unwrap();
        outcomes.iter().filter(|outcome| outcome.error.is_none()).count()
    };
    // 4 MiB hold 26,214 keys.
    let mut accepted = 0;
    for queue in ["a", "b"] {
        accepted += (0..11).map(|n| put("greedy", queue, n * 1000..(n + 1) * 1000)).sum::<usize>();
    }
    assert_eq!(accepted, 19_661);
    assert_eq!((put("greedy", "c", 0..1), put("greedy", "a", 0..1)), (0, 1), "only a repeat needs no memory");
    assert_eq!(put("modest", "c", 0..1000), 1000);
}

#[test]
fn the_registrations_of_one_client_leave_memory_for_the_next() {
    let broker = Broker::with_flags(&["--memory-limit", "64MiB", "--durability", "async"]);
    ["q", "other"].iter().for_each(|queue| broker.create(queue, 128));
    let consumer = Consumer::start();
    // Each takes 4.6 MiB of a client's 16 MiB.
    let register = |queue: &str, name: &str| {
        let request = TRegistration {
            topics: Some((0..1100).map(|n| format!("{n:07}").into_bytes()).collect()),
            ..registration(name, &consumer.address())
        };
        broker.gateway().subscribe(queue.into(), request)
    };
    // On a busy machine, registering takes so long that the earlier registrations would expire.
    let renew = |ids: &[i64]| ids.iter().for_each(|id| broker.gateway().renew(*id).unwrap());
    let mut ids = Vec::new();
    for name in ["a", "b", "c"] {
        ids.push(register("q", name).unwrap().registration_i_d.unwrap());
        renew(&ids);
    }
    let refused = refusal(register("q", "d"));
    assert!(refused.code == TErrorCode::TOO_LARGE && refused.message.contains("registered consumers"), "{refused:?}");
    assert_eq!(rejections(&broker, "registrations"), 1.0);
    renew(&ids);
    register("other", "a").unwrap();
    broker.gateway().unsubscribe(ids[0]).unwrap();
    wait("the memory is returned", PATIENCE, || register("q", "d").is_ok());
}
