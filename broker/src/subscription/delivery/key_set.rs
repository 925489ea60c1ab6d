//! Ordering keys and their hashes.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};

use hqueue_protocol::key::{KEY_HEADER, key_hash};
use hqueue_protocol::stored::{StoredMessage, StoredSlice};

pub type KeySet = HashSet<u64, BuildHasherDefault<Prehashed>>;
pub type KeyMap<V> = HashMap<u64, V, BuildHasherDefault<Prehashed>>;

/// Keys are hashed once, when they are read.
#[derive(Default)]
pub struct Prehashed(u64);

impl Hasher for Prehashed {
    fn finish(&self) -> u64 {
        // Hash tables use the top bits, which FNV barely changes for keys that differ in their last byte.
        self.0.wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.first_chunk().copied().map_or(0, u64::from_ne_bytes);
    }
}

/// Messages without the header share the empty key.
pub fn key_name<'a>(message: &StoredMessage<'a>) -> &'a [u8] {
    message.header(KEY_HEADER).unwrap_or_default()
}

/// The hash of a message's key, never 0. A collision only makes two keys wait for each other.
pub fn key_of(message: &StoredMessage<'_>) -> u64 {
    key_hash(key_name(message)).max(1)
}

pub fn first_message(slice: &StoredSlice) -> Option<StoredMessage<'_>> {
    slice.messages().flatten().next()
}

/// Splits slices wherever the key changes, and returns each piece with the hash of its key.
pub fn split_by_key(slices: Vec<StoredSlice>) -> Vec<(u64, StoredSlice)> {
    let mut pieces = Vec::new();
    for slice in slices {
        let mut messages = slice.messages().flatten().map(|message| (key_of(&message), message.id, message.raw.len())).peekable();
        let (mut start, mut left) = (0, slice.count);
        let (mut key, mut first) = (messages.peek().map_or(1, |message| message.0), slice.first);
        loop {
            let (mut end, mut count, mut last) = (start, 0, first);
            while let Some((_, id, bytes)) = messages.next_if(|message| message.0 == key) {
                (end, count, last) = (end + bytes, count + 1, id);
            }
            let Some(next) = messages.peek() else { break };
            pieces.push((key, StoredSlice { bytes: slice.bytes.slice(start..end), count, first, last }));
            (key, first, start, left) = (next.0, next.1, end, left.saturating_sub(count));
        }
        pieces.push((key, StoredSlice { bytes: slice.bytes.slice(start..), count: left, first, last: slice.last }));
    }
    pieces
}

/// Splits slices between adjacent messages that do not belong together.
pub fn split_where(
    slices: Vec<StoredSlice>,
    are_alike: impl Fn(&StoredMessage<'_>, &StoredMessage<'_>) -> bool,
) -> Vec<StoredSlice> {
    let mut pieces = Vec::new();
    for mut rest in slices.into_iter().map(Some) {
        while let Some(slice) = rest {
            let mut messages = slice.messages().flatten();
            let are_alike = &are_alike;
            let alike = messages.next().map_or(0, move |first| messages.take_while(|other| are_alike(&first, other)).count());
            let split = slice.clone().split_front(u32::try_from(alike + 1).unwrap_or(u32::MAX), usize::MAX);
            let piece;
            (piece, rest) = split.unwrap_or((slice, None));
            pieces.push(piece);
        }
    }
    pieces
}
