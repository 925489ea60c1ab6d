//! Replies to `consumeMessages`: the answer is the same whether it arrives at once or byte by byte.
#![no_main]

#[allow(dead_code)]
#[path = "../../protocol/src/endpoint/reply.rs"]
mod reply;

use hqueue_fuzz::{DIALECTS, seed, thrift_message};
use hqueue_protocol::rpc;
use hqueue_protocol::wire::{self, MessageType};

use crate::reply::ReplyReader;

libfuzzer_sys::fuzz_target!(init: add_seeds(), |bytes: &[u8]| check(bytes));

fn add_seeds() {
    let replies = |dialect| {
        [
            thrift_message(dialect, MessageType::Reply, "consumeMessages", b"\x08\0\0\0\0\0\x07\0"),
            thrift_message(dialect, MessageType::Exception, "consumeMessages", b"\x0b\0\x01\0\0\0\x02no\x08\0\x02\0\0\0\x06\0"),
        ]
    };
    seed("reply", DIALECTS.into_iter().flat_map(replies));
}

fn check(bytes: &[u8]) {
    for dialect in DIALECTS {
        let at_once = ReplyReader::new(dialect, 1).advance(bytes).transpose();
        let mut reader = ReplyReader::new(dialect, 1);
        let bytewise = (0..=bytes.len()).find_map(|end| reader.advance(&bytes[..end]).transpose());
        assert_eq!(at_once.and_then(Result::ok), bytewise.and_then(Result::ok));
    }
}
