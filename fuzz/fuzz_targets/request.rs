//! Dialect detection and framing: a stream yields the same requests however it is split into reads.
#![no_main]

#[allow(dead_code)]
#[path = "../../protocol/src/server/request.rs"]
mod request;

use bytes::Bytes;
use hqueue_fuzz::{DIALECTS, put_arguments, seed, thrift_message};
use hqueue_protocol::wire::{self, MessageType};

use crate::request::{Cut, Input};

libfuzzer_sys::fuzz_target!(init: add_seeds(), |stream: &[u8]| {
    assert_eq!(requests(stream, usize::MAX), requests(stream, 1));
});

fn add_seeds() {
    let calls = |dialect| put_arguments().map(|args| thrift_message(dialect, MessageType::Call, "putMessage", &args).repeat(2));
    seed("request", DIALECTS.into_iter().flat_map(calls));
}

fn requests(stream: &[u8], read_size: usize) -> Vec<(Bytes, i32, Bytes)> {
    let mut input = Input::new(512);
    let mut requests = Vec::new();
    for read in stream.chunks(read_size) {
        input.buffer.extend_from_slice(read);
        loop {
            match input.cut() {
                Cut::Request(request) => requests.push((request.head.method, request.head.sequence, request.args)),
                Cut::NeedMore => break,
                Cut::Foreign(_) | Cut::Refused { .. } => return requests,
            }
        }
    }
    requests
}
