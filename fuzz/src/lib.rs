//! Seeds and helpers that the fuzz targets share.

use std::fs;
use std::path::Path;

use hqueue_protocol::wire::binary::Binary;
use hqueue_protocol::wire::compact::Compact;
use hqueue_protocol::wire::{Dialect, Kind, MessageHeader, MessageType, Protocol, Transport, copy, header};

pub const DIALECTS: [Dialect; 4] = [
    Dialect { transport: Transport::Buffered, protocol: Protocol::Binary },
    Dialect { transport: Transport::Buffered, protocol: Protocol::Compact },
    Dialect { transport: Transport::Framed, protocol: Protocol::Binary },
    Dialect { transport: Transport::Framed, protocol: Protocol::Compact },
];

/// Adds valid inputs to a target's corpus. Call it from `init`, which runs before libFuzzer reads the corpus.
pub fn seed(target: &str, inputs: impl IntoIterator<Item = impl AsRef<[u8]>>) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    fs::create_dir_all(&dir).unwrap();
    for (number, input) in inputs.into_iter().enumerate() {
        fs::write(dir.join(format!("seed-{number}")), input).unwrap();
    }
}

/// The arguments of each put method and of `publish`, in the binary protocol.
pub fn put_arguments() -> [Vec<u8>; 5] {
    let queue: &[u8] = b"\x0b\0\x01\0\0\0\x01q";
    let partition: &[u8] = b"\x06\0\x02\0\x01";
    // A topic, a value, one header and an unknown field.
    let message: &[u8] =
        b"\x0b\0\x03\0\0\0\x01t\x0b\0\x04\0\0\0\x01v\x0d\0\x05\x0b\x0b\0\0\0\x01\0\0\0\x06hq-key\0\0\0\x01k\x02\0\x09\x01\0";
    let list = [b"\x0c\0\0\0\x02", message, message].concat();
    // A key, an idempotency key and a delay.
    let options: &[u8] = b"\x0b\0\x03\0\0\0\x01k\x0b\0\x04\0\0\0\x01i\x0a\0\x06\0\0\0\0\0\0\0\x09";
    [
        [queue, b"\x0c\0\x02", message, b"\0"].concat(),
        [queue, b"\x0f\0\x02", &list, b"\0"].concat(),
        [queue, partition, b"\x0c\0\x03", message, b"\0"].concat(),
        [queue, partition, b"\x0f\0\x03", &list, b"\0"].concat(),
        [queue, b"\x0c\0\x02\x0f\0\x01", &list, options, b"\0\0"].concat(),
    ]
}

/// Converts a struct from the binary protocol.
pub fn transcode(protocol: Protocol, binary: &[u8]) -> Vec<u8> {
    if protocol == Protocol::Binary {
        return binary.to_vec();
    }
    let mut compact = Vec::new();
    copy::<Binary, Compact>(binary, &mut 0, Kind::Struct, 0, &mut compact, usize::MAX).unwrap();
    compact
}

/// A whole Thrift message with sequence id 1. `body` is in the binary protocol.
pub fn thrift_message(dialect: Dialect, message_type: MessageType, method: &str, body: &[u8]) -> Vec<u8> {
    let mut message = Vec::new();
    header::write(&mut message, dialect.protocol, &MessageHeader { method: method.as_bytes(), message_type, sequence: 1 });
    message.extend(transcode(dialect.protocol, body));
    if dialect.transport == Transport::Framed {
        message.splice(..0, (message.len() as u32).to_be_bytes());
    }
    message
}

/// Reads a big-endian length field.
pub fn length(field: &[u8]) -> usize {
    field.iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
}
