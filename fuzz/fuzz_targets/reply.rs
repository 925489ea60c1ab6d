//! Replies to `consumeMessages`: any bytes are read or refused without a panic, and end at the same place however they arrive.
#![no_main]

#[allow(dead_code)]
#[path = "../../protocol/src/endpoint/reply.rs"]
mod reply;

use hqueue_fuzz::{DIALECTS, seed, thrift_message};
use hqueue_protocol::rpc;
use hqueue_protocol::wire::{self, Delimiter, MessageType, Progress, Protocol, Transport, frame};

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
    const MAX_BYTES: usize = 64 << 10;
    assert!(frame::read_length(bytes, MAX_BYTES).ok().flatten().is_none_or(|length| length <= MAX_BYTES));
    let ended = |progress: Result<Progress, _>| (!matches!(progress, Ok(Progress::NeedMore { .. }))).then(|| progress.ok());
    for protocol in [Protocol::Binary, Protocol::Compact] {
        let _ = reply::read(protocol, 1, bytes);
        let at_once = ended(Delimiter::new(protocol, MAX_BYTES).advance(bytes));
        let mut delimiter = Delimiter::new(protocol, MAX_BYTES);
        let bytewise = (0..=bytes.len()).find_map(|end| ended(delimiter.advance(&bytes[..end])));
        assert_eq!(at_once.flatten(), bytewise.flatten());
    }
}
