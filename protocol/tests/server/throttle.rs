//! Requests that wait for memory.

use std::thread::sleep;
use std::time::Duration;

use hqueue_protocol::server::{RequestThrottle, ServerOptions};

use crate::support::{TestServer, bytes_struct, call, eventually, pattern, reply};

#[test]
fn waiting_for_a_slow_client_is_not_a_stall() {
    let options = ServerOptions { request_stall: Duration::from_secs(2), ..ServerOptions::default() };
    let server = TestServer::with_throttle(options, 0, RequestThrottle::new(1000));
    let body = bytes_struct(&pattern(1_000_000));
    let (request, expected) = (call("echo", 1, &body), reply("echo", 1, &body));
    let (mut slow, mut waiting) = (server.connect(), server.connect());
    let (most, rest) = request.split_at(request.len() - 30 * 32_000);
    slow.send(most);
    eventually("the slow client is over the limit", || server.counters.bytes_in() == most.len() as u64);
    waiting.send(most);
    for part in rest.chunks(32_000) {
        sleep(Duration::from_millis(100));
        assert_eq!(server.counters.requests(), 0);
        slow.send(part);
    }
    assert!(slow.exact(expected.len()) == expected);
    waiting.send(rest);
    assert!(waiting.exact(expected.len()) == expected);
}
