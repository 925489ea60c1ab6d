//! Replies to `consumeMessages`: any bytes are read as an answer or refused, without a panic.
#![no_main]

#[allow(dead_code)]
#[path = "../../protocol/src/endpoint/reply.rs"]
mod reply;

use hqueue_fuzz::{DIALECTS, seed, thrift_message};
use hqueue_protocol::rpc;
use hqueue_protocol::wire::{self, MessageType, Protocol, Transport};

libfuzzer_sys::fuzz_target!(init: add_seeds(), |bytes: &[u8]| check(bytes));

fn add_seeds() {
    let replies = |dialect| {
        [
            thrift_message(dialect, MessageType::Reply, "consumeMessages", b"\x08\0\0\0\0\0\x07\0"),
            thrift_message(dialect, MessageType::Exception, "consumeMessages", b"\x0b\0\x01\0\0\0\x02no\x08\0\x02\0\0\0\x06\0"),
        ]
    };
    seed("reply", DIALECTS.into_iter().filter(|dialect| dialect.transport == Transport::Buffered).flat_map(replies));
}

fn check(bytes: &[u8]) {
    for protocol in [Protocol::Binary, Protocol::Compact] {
        let _ = reply::read(protocol, 1, bytes);
    }
}
