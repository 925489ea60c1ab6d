//! ZooKeeper connections that fail at a chosen request.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use hqueue_tests::cluster::{SESSION, fresh_root, shared_zookeeper};
use hqueue_tests::zookeeper::ZooKeeper;
use hqueue_tests::{Broker, Consumer, Meeting, PATIENCE, Setup, free_port, wait};

const QUOTA_EXCEEDED: [u8; 4] = (-125_i32).to_be_bytes();

/// A broker behind a proxy. Where `intercept` returns bytes for a request, the client gets those and is disconnected, while the server
/// still receives the request. A quota error only takes the place of the server's reply.
fn broker_behind(intercept: impl Fn(&[u8]) -> Option<Vec<u8>> + Clone + Send + 'static) -> Broker {
    let (listener, target) = (TcpListener::bind("127.0.0.1:0").unwrap(), shared_zookeeper().address());
    let zookeeper = format!("{}{}", listener.local_addr().unwrap(), fresh_root());
    let relay = move |mut client: TcpStream| -> io::Result<()> {
        let mut server = TcpStream::connect(target)?;
        let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        loop {
            let mut length = [0; 4];
            client.read_exact(&mut length)?;
            let mut request = vec![0; u32::from_be_bytes(length) as usize];
            client.read_exact(&mut request)?;
            if let Some(reply) = intercept(&request) {
                client.write_all(&reply)?;
                if reply.ends_with(&QUOTA_EXCEEDED) {
                    continue;
                }
                client.shutdown(Shutdown::Both)?;
            }
            server.write_all(&[&length[..], &request].concat())?;
        }
    };
    thread::spawn(move || {
        for (client, relay) in listener.incoming().flatten().zip(std::iter::repeat(relay)) {
            thread::spawn(move || relay(client));
        }
    });
    Broker::prepared(Setup { meeting: Some(Meeting { zookeeper, session_timeout: SESSION.to_owned() }), ..Setup::default() })
}

fn is_create2(request: &[u8]) -> bool {
    request[4..8] == 15_i32.to_be_bytes()
}

/// Loses the reply to the first creation of each path.
fn losing(paths: &[&'static str]) -> (Broker, Arc<Mutex<Vec<&'static str>>>) {
    let pending = Arc::new(Mutex::new(paths.to_vec()));
    let shared = Arc::clone(&pending);
    let mut broker = broker_behind(move |request| {
        let mut pending = shared.lock().unwrap();
        let index = pending.iter().position(|path| is_create2(request) && String::from_utf8_lossy(request).contains(path))?;
        pending.remove(index);
        Some(Vec::new())
    });
    broker.restart();
    (broker, pending)
}

#[test]
fn startup_retries_each_step() {
    let (broker, pending) = losing(&["/brokers", "/store", "/queues"]);
    assert!(pending.lock().unwrap().is_empty());
    broker.create("q", 1);
}

#[test]
fn add_subscriber_completes_when_repeated() {
    let ((broker, _), consumer) = (losing(&["/queues/q/2/s"]), Consumer::start());
    broker.create("q", 4);
    (0..4).for_each(|p| drop(broker.put("q", p, &["unread"])));
    let add = || broker.run(&["add_subscriber", "q", "s", "--address", &consumer.address(), "--from", "earliest"]).code;
    assert_eq!(add(), Some(1));
    wait("the repeated command succeeds", PATIENCE, || add() == Some(0));
    wait("all partitions are delivered", PATIENCE, || consumer.count() == 4);
}

/// The client library reports this error as `Unimplemented`.
#[test]
fn required_authentication_is_named_as_the_cause() {
    let mut server = ZooKeeper::configured(free_port(), "enforce.auth.enabled=true\nenforce.auth.schemes=digest");
    server.launch();
    server.wait_until_it_serves();
    let meeting = Meeting { zookeeper: format!("{}/root", server.host()), session_timeout: SESSION.to_owned() };
    let mut broker = Broker::prepared(Setup { meeting: Some(meeting), ..Setup::default() });
    broker.launch();
    wait("the cause is logged", PATIENCE, || broker.log().contains("requires authentication"));
}

/// So is this one, which both `create` (1) and `create2` get.
#[test]
fn an_exceeded_quota_is_named_as_the_cause() {
    let exceeded = |request: &[u8]| [&16_i32.to_be_bytes(), &request[..4], &[0; 8], &QUOTA_EXCEEDED].concat();
    let is_create = |request: &[u8]| is_create2(request) || request[4..8] == 1_i32.to_be_bytes();
    let mut broker = broker_behind(move |request| is_create(request).then(|| exceeded(request)));
    broker.launch();
    wait("the cause is logged", PATIENCE, || broker.log().contains("quota is exceeded"));
}

/// ZooKeeper 3.4 answers `create2` with `Unimplemented` (-6) and disconnects.
#[test]
fn zookeeper_3_4_is_named_as_the_cause() {
    let unimplemented = |request: &[u8]| [&16_i32.to_be_bytes(), &request[..4], &[0; 8], &(-6_i32).to_be_bytes()].concat();
    let mut broker = broker_behind(move |request| is_create2(request).then(|| unimplemented(request)));
    broker.launch();
    wait("the cause is logged", PATIENCE, || broker.log().contains("ZooKeeper 3.5 or later"));
}
