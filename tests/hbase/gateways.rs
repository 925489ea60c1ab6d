//! Gateways that are something else, that close idle connections, that die: cases H1 and H3.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hqueue_hbase::store::HBaseOptions;
use hqueue_storage::clock::SystemClock;
use hqueue_storage::store::StoreError;
use hqueue_tests::hbase::HBase;
use hqueue_tests::{PATIENCE, free_port};

use crate::support::{block_on, open, options, queue};

const THRIFT1: &[(&str, &str)] =
    &[("HBASE_GATEWAY_CLASS", "org.apache.hadoop.hbase.thrift.ThriftServer"), ("HBASE_GATEWAY_HEAP", "192m")];
const THRIFT2: &[(&str, &str)] = &[("HBASE_GATEWAY_HEAP", "192m")];
const HTTP: &[(&str, &str)] = &[("HBASE_GATEWAY_SITE", "hbase.regionserver.thrift.http=true"), ("HBASE_GATEWAY_HEAP", "192m")];
const HASTY: &[(&str, &str)] =
    &[("HBASE_GATEWAY_SITE", "hbase.thrift.server.socket.read.timeout=1000"), ("HBASE_GATEWAY_HEAP", "192m")];

async fn refusal(address: &str) -> (String, Duration) {
    let mut wrong: HBaseOptions = options();
    wrong.gateway.addresses = vec![address.to_owned()];
    let begin = Instant::now();
    let answer = open(wrong, Arc::new(SystemClock::default())).await.map(|_| ());
    let Err(StoreError::Remote { reason, .. }) = answer else { panic!("opened at {address}: {answer:?}") };
    (reason, begin.elapsed())
}

/// A way to run a gateway: its name, arguments, environment, and what is said of it.
type Kind = (&'static str, &'static [&'static str], &'static [(&'static str, &'static str)], &'static str);

/// The start says what it is that listens there, and does not try for ever.
#[test]
fn what_is_no_gateway_for_us_is_named() {
    let hbase = HBase::shared();
    let name = |kind: &str| format!("{kind}-{}", free_port());
    let kinds: [Kind; 4] = [
        ("thrift1", &[], THRIFT1, "a Thrift1 gateway"),
        ("framed", &["-f"], THRIFT2, "the framed transport: start it without -f"),
        ("compact", &["-c"], THRIFT2, "the compact protocol: start it without -c"),
        ("http", &[], HTTP, "HTTP mode"),
    ];
    for (kind, arguments, environment, says) in kinds {
        let name = name(kind);
        let address = hbase.script("gateway", &[&[name.as_str()], arguments].concat(), environment);
        let (reason, took) = block_on(refusal(&address));
        hbase.script("kill", &[&name], &[]);
        assert!(reason.contains(says), "{kind}: {reason}");
        assert!(took < PATIENCE, "{kind}: {took:?}");
    }
    let (reason, took) = block_on(refusal(&format!("127.0.0.1:{}", free_port())));
    assert!(reason.contains("unreachable"), "{reason}");
    assert!(took < PATIENCE, "{took:?}");
}

#[test]
fn a_dead_gateway_is_passed_over() {
    block_on(async {
        let mut two = options();
        two.gateway.addresses.insert(0, format!("127.0.0.1:{}", free_port()));
        let (_store, queue) = queue(two, 1).await;
        for n in 0..20 {
            queue.put(0, &[&n.to_string()]).await;
        }
        assert_eq!(queue.all(0).await.messages.len(), 20);
    });
}

/// A gateway that closes connections after a second, and is killed under load: every put is answered, each message is there once.
#[test]
fn nobody_notices_idle_closes_and_a_restart() {
    let hbase = HBase::shared();
    let name = format!("victim-{}", free_port());
    let address = hbase.script("gateway", &[&name], HASTY);
    block_on(async {
        let mut by_it = options();
        by_it.gateway.addresses = vec![address];
        by_it.gateway.call_timeout = Duration::from_secs(5);
        let (_store, queue) = queue(by_it, 2).await;
        let queue = Arc::new(queue);
        let mut ids = queue.put(0, &["before"]).await;
        // Longer than it keeps idle connections: that time passes is the point.
        tokio::time::sleep(Duration::from_millis(2500)).await;
        ids.extend(queue.put(0, &["behind the idle time"]).await);
        assert_eq!(queue.all(0).await.ids(), ids);

        let putting = {
            let queue = Arc::clone(&queue);
            tokio::spawn(async move {
                let mut ids = Vec::new();
                for n in 0..150 {
                    ids.extend(queue.put(1, &[&n.to_string(), "more"]).await);
                }
                ids
            })
        };
        queue.commits.more_than(1, 20).await;
        let (killed, again) = (name.clone(), name.clone());
        tokio::task::spawn_blocking(move || hbase.script("kill", &[&killed], &[])).await.unwrap();
        tokio::task::spawn_blocking(move || hbase.script("restart", &[&again], &[])).await.unwrap();
        let ids = putting.await.unwrap();
        assert_eq!(queue.all(1).await.ids(), ids);
    });
    hbase.script("kill", &[&name], &[]);
}

#[test]
fn a_thrift1_gateway_in_the_list_gets_no_calls() {
    let (hbase, name) = (HBase::shared(), format!("thrift1-{}", free_port()));
    let mut mixed = HBaseOptions { tail_bytes: 0, ..options() };
    mixed.gateway.addresses.push(hbase.script("gateway", &[&name], THRIFT1));
    mixed.gateway.rest = Duration::ZERO;
    block_on(async {
        let (_store, queue) = queue(mixed, 1).await;
        for n in 0..20 {
            queue.put(0, &[&n.to_string()]).await;
        }
        assert_eq!(queue.all(0).await.messages.len(), 20);
    });
    hbase.script("kill", &[&name], &[]);
}

/// A proxy renames one method, so that the real gateway answers it as a version without that method does.
#[test]
fn a_gateway_older_than_2_4_is_rejected() {
    for method in ["getThriftServerType", "getClusterId"] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut gateway = TcpStream::connect(HBase::shared().gateway()).unwrap();
        std::thread::spawn(move || {
            let mut broker = listener.accept().unwrap().0;
            let (mut from, mut to) = (gateway.try_clone().unwrap(), broker.try_clone().unwrap());
            std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            let mut call = [0; 256];
            while let Ok(length @ 1..) = broker.read(&mut call) {
                if call[8..].starts_with(method.as_bytes()) {
                    call[8] = b'x';
                }
                gateway.write_all(&call[..length]).unwrap();
            }
        });
        let (reason, _) = block_on(refusal(&address));
        assert!(reason.contains(&format!("no method {method}; HQueue needs HBase 2.4 or newer")), "{reason}");
    }
}
