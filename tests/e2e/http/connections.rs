//! Idle and waiting connections.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use hqueue_tests::Broker;

use super::start;

fn connect(broker: &Broker, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", broker.http_port())).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(25))).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

#[test]
#[ignore = "slow"]
fn idle_connections_make_room_and_unfinished_headers_time_out() {
    let broker = Broker::with_flags(&["--memory-limit", "128MiB"]);
    let http = hqueue_tests::http::Http::new(&broker);
    let served = |mut stream: TcpStream| {
        stream.write_all(b"GET /healthz HTTP/1.1\r\n\r\n").unwrap();
        assert!(stream.peek(&mut [0]).unwrap() > 0);
        stream
    };
    let idle: Vec<_> = (0..768).map(|_| served(connect(&broker, ""))).collect();
    let newcomer = connect(&broker, "");
    assert_eq!(http.send("GET", "/healthz", "").status, 200);
    served(newcomer);
    assert!(std::io::read_to_string(&idle[0]).unwrap().ends_with("ok\n"), "the oldest is closed");
    drop(idle);
    assert_eq!(connect(&broker, "GET /healthz HTTP/1.1\r\nHost: loc").read(&mut [0]).unwrap(), 0);
}

#[test]
fn a_long_poll_ends_with_a_message_or_at_shutdown() {
    let (mut broker, http) = start(2);
    http.post("queues/q/subscribers", r#"{"name":"s"}"#);
    let polls = [0, 1].map(|p| {
        connect(&broker, &format!("GET /api/v1/queues/q/subscribers/s/messages?partition={p}&wait=30s HTTP/1.0\r\n\r\n"))
    });
    http.get("session");
    broker.put("q", 0, &["awaited"]);
    assert!(std::io::read_to_string(&polls[0]).unwrap().contains("awaited"));
    broker.stop();
    assert!(std::io::read_to_string(&polls[1]).unwrap().contains("the broker is stopping"));
}
