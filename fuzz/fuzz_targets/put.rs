//! Puts: every accepted batch can be read back, and pushed as well-formed Thrift in both protocols.
#![no_main]

use hqueue_fuzz::{put_arguments, seed, transcode};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{PutBatch, PutShape, StoredSlice, consume_call, queue_of_put, read_publish, read_put};
use hqueue_protocol::wire::{Delimiter, Dialect, Progress, Protocol, Transport};

const PROTOCOLS: [Protocol; 2] = [Protocol::Binary, Protocol::Compact];
const MAX_VALUE_BYTES: usize = 128;

libfuzzer_sys::fuzz_target!(init: add_seeds(), |args: &[u8]| check(args));

fn add_seeds() {
    seed("put", put_arguments().iter().flat_map(|args| PROTOCOLS.map(|protocol| transcode(protocol, args))));
}

fn check(args: &[u8]) {
    for protocol in PROTOCOLS {
        let shapes = [PutShape::Message, PutShape::List, PutShape::PartitionAndMessage, PutShape::PartitionAndList];
        let puts = shapes.map(|shape| read_put(protocol, args, shape, MAX_VALUE_BYTES));
        let publish = read_publish(protocol, args, MAX_VALUE_BYTES).map(|(put, _)| put);
        for put in puts.into_iter().chain([publish]).flatten() {
            assert!(queue_of_put(protocol, args).is_none_or(|queue| queue == put.queue), "the parsers disagree on the queue");
            check_batch(put.batch);
        }
    }
}

fn check_batch(batch: PutBatch) {
    let (count, id) = (batch.count(), MessageId::new(7, 3));
    let Some(slice) = batch.seal(5, || id) else { return assert_eq!(count, 0) };
    assert_eq!(StoredSlice::from_stored(slice.bytes.clone()).unwrap().unwrap().count as usize, count);
    for message in slice.messages().map(Result::unwrap) {
        assert_eq!((message.partition, message.id), (5, id));
        assert!((1..=255).contains(&message.topic.len()) && message.value.len() <= MAX_VALUE_BYTES);
        let _ = message.header("hq-key");
        message.unknown_fields().unwrap();
    }
    for protocol in PROTOCOLS {
        let dialect = Dialect { transport: Transport::Buffered, protocol };
        let call = consume_call(dialect, 1, std::slice::from_ref(&slice)).unwrap().concat();
        assert_eq!(Delimiter::new(protocol, 16 << 20).advance(&call), Ok(Progress::Complete(call.len())));
    }
}
