//! Block headers that have a valid checksum but impossible contents, as the `log` fuzz target produces them.

use hqueue_protocol::id::MessageId;

use super::recovery::block_ends;
use super::{Rig, UID, numbers};
use crate::conformance::START_MS;
use crate::log::format::block::{BlockHeader, Decoded, Place};
use crate::store::{Cursor, MessageStore};

/// A closed log with two truncated messages, followed by a block of ten whose header `edit` has changed.
async fn log_with(edit: fn(&mut BlockHeader)) -> Rig {
    let rig = Rig::simulated();
    let store = rig.open();
    let queue = rig.queue(&store).await;
    queue.put(0, &["truncated"; 2]).await;
    queue.store.truncate().await.unwrap();
    queue.put(0, &["kept"; 10]).await;
    store.close().await;

    let (path, place) = (rig.files(".segment").pop().unwrap(), Place::new(UID, 2));
    let (bytes, offset) = (rig.bytes(&path), block_ends(&rig, &path)[0]);
    let (before, block) = bytes.split_at(offset as usize);
    let Decoded::Block(mut header) = place.decode(block, offset) else { panic!("no block at {offset}") };
    edit(&mut header);
    let mut edited = before.to_vec();
    place.encode(&header, offset, &mut edited);
    edited.extend(&block[header.header_len..]);
    rig.replace(&path, &edited);
    rig
}

#[tokio::test]
async fn a_body_with_more_messages_than_its_header_counts_is_read() {
    let rig = log_with(|header| (header.count, header.first) = (1, MessageId::new(1, 0))).await;
    let store = rig.open();
    let queue = rig.queue(&store).await;
    let read = queue.store.read(0, Cursor::at(MessageId::new(START_MS - 1, 0)), 1 << 20).await.unwrap();
    assert_eq!(read.blocks[0].parts[0].messages().count(), 10);
    store.close().await;
}

#[tokio::test]
async fn a_block_whose_counters_would_overflow_is_treated_as_damaged() {
    let edits: [fn(&mut BlockHeader); 3] =
        [|header| header.number = u64::MAX, |header| header.bytes_before = u64::MAX, |header| header.group = u64::MAX];
    for edit in edits {
        let rig = log_with(edit).await;
        let store = rig.open();
        let queue = rig.queue(&store).await;
        queue.put(0, &["next"]).await;
        assert_eq!(numbers(&queue, 0).await.0.len(), 1);
        store.close().await;
    }
}
