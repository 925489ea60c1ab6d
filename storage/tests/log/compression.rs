//! Compressed blocks take less space, and everything else sees the original messages.

use std::path::Path;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::disk::read_file;
use hqueue_storage::log::verify;
use hqueue_storage::store::{Cursor, MissingReason, SizeLimit, WhenFull};

use crate::support::{Lab, Ledger, edit, run, segments, used};

/// Begins each zstd frame.
const FRAME_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

#[test]
fn a_log_holds_both_kinds_of_block() {
    run(async {
        let lab = Lab::new(2).compressed();
        let (disk, mut ledger) = (lab.disk(), Ledger::new(&lab));
        let opened = lab.open(disk.clone()).await;
        ledger.put(&opened.queue, 0, 1, 0).await.unwrap();
        let first = read_file(&disk, &segments(&disk)[0], u64::MAX).unwrap();
        assert!(!first.windows(4).any(|window| window == FRAME_MAGIC), "a small block is not compressed");
        for round in 0..8 {
            opened.queue.store.set_compressed(round != 3);
            for put in [1, 40, 3, 1, 1, 20].map(|count| ledger.append(&opened.queue, round % 2, count, 50).unwrap()) {
                ledger.settle(put).await.unwrap();
            }
        }
        let bytes = opened.queue.bytes().await;
        opened.store.close().await;
        assert!(segments(&disk).iter().map(|path| used(&disk, path) as u64).sum::<u64>() < bytes / 3);
        let opened = lab.open(disk).await;
        // The third read comes from the block cache.
        for _ in 0..3 {
            ledger.check(&opened.queue).await.unwrap();
        }
        assert_eq!(opened.queue.bytes().await, bytes);
    });
}

#[test]
fn reads_and_size_limits_count_original_bytes() {
    run(async {
        let mut lab = Lab::new(1).compressed();
        lab.spec.limit = Some(SizeLimit { max_bytes: 1_050_000, when_full: WhenFull::DropOldest, keep_unread: false });
        lab.options.tail_cache_bytes = 0;
        let disk = lab.disk();
        for _ in 0..2 {
            let opened = lab.open(disk.clone()).await;
            for _ in 0..15 {
                opened.queue.put(0, &[&"x".repeat(100_000)]).await;
            }
            assert_eq!(opened.queue.all(0).await.messages.len(), 10);
            assert_eq!(opened.queue.read(0, Cursor::at(MessageId::MIN), 250_000).await.blocks.len(), 2);
            opened.store.close().await;
        }
    });
}

#[test]
fn a_damaged_block_is_skipped_and_reported() {
    run(async {
        let lab = Lab::new(1).compressed();
        let disk = lab.disk();
        let opened = lab.open(disk.clone()).await;
        for letter in ["a", "b"] {
            opened.queue.put(0, &[&letter.repeat(5000)]).await;
        }
        opened.store.close().await;
        let problems = || verify(&(Arc::new(disk.clone()) as _), Path::new("/data"), &mut |_, _| {}).unwrap().problems.len();
        assert_eq!(problems(), 0);
        edit(&disk, &segments(&disk)[0], |bytes| {
            let frame = bytes.windows(4).position(|window| window == FRAME_MAGIC).unwrap();
            bytes[frame + 20] ^= 1;
        });
        assert_eq!(problems(), 1);
        let opened = lab.open(disk).await;
        let found = opened.queue.all(0).await;
        assert_eq!(found.texts(), ["b".repeat(5000)]);
        assert_eq!((found.missing_because(MissingReason::Damaged), opened.store.counters().damaged_blocks), (1, 1));
    });
}
