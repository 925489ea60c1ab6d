//! Data that is missing or in an unknown format keeps the queue closed, and is served again once it is back.

use std::path::Path;

use super::recovery::block_ends;
use super::{Rig, UID, numbers};
use crate::conformance::try_scan;
use crate::disk::PowerCut;
use crate::log::format::block::Place;
use crate::store::{Cursor, MessageStore};

/// Opening fails with an error that contains `text`, and writes nothing.
async fn assert_rejected(rig: &Rig, text: &str) {
    let store = rig.open();
    let before = rig.simulated.operations();
    let error = rig.try_queue(&store).await.unwrap_err().to_string();
    assert!(error.contains(text), "{error}");
    assert_eq!(rig.simulated.operations(), before, "{error}");
    store.close().await;
}

async fn messages(rig: &Rig) -> usize {
    let store = rig.open();
    let found = numbers(&rig.queue(&store).await, 1).await.0.len();
    store.close().await;
    found
}

#[tokio::test]
async fn an_unmounted_volume_is_not_an_empty_queue() {
    for has_manifest in [true, false] {
        let rig = Rig::simulated();
        rig.three_segments().await;
        if !has_manifest {
            rig.disk.remove_dir_all(Path::new("/data/manifest")).unwrap();
        }
        let (queues, volume) = (Path::new("/data/queues"), Path::new("/data/volume"));
        rig.disk.rename(queues, volume).unwrap();
        assert_rejected(&rig, "directory is missing").await;
        assert_rejected(&rig, "directory is missing").await;
        rig.disk.rename(volume, queues).unwrap();
        assert_eq!(messages(&rig).await, 60);
    }
}

#[tokio::test]
async fn a_directory_lost_after_a_kill_is_noticed_and_can_be_given_up() {
    let mut rig = Rig::simulated();
    let store = rig.open();
    rig.queue(&store).await.put(1, &["one"]).await;
    rig.cut_power(PowerCut::KeepAll);
    rig.disk.remove_dir_all(&rig.dir()).unwrap();
    assert_rejected(&rig, "with an empty file 0000000000000001.segment").await;
    rig.disk.create_dir_all(&rig.dir()).unwrap();
    assert_rejected(&rig, "missing: 0000000000000001.segment").await;
    rig.disk.create(&rig.dir().join("0000000000000001.segment")).unwrap();
    let store = rig.open();
    rig.queue(&store).await.put(1, &["two", "three"]).await;
    store.close().await;
    assert_eq!(messages(&rig).await, 2);
}

#[tokio::test]
async fn any_missing_segment_is_named() {
    let rig = Rig::simulated();
    for path in rig.three_segments().await {
        let aside = path.with_extension("aside");
        rig.disk.rename(&path, &aside).unwrap();
        assert_rejected(&rig, path.file_name().unwrap().to_str().unwrap()).await;
        rig.disk.rename(&aside, &path).unwrap();
        assert_eq!(messages(&rig).await, 60);
    }
}

#[tokio::test]
async fn an_unknown_format_is_named() {
    let rig = Rig::simulated();
    let segments = rig.three_segments().await;
    for (epoch, block) in [(1, 0), (3, 0), (3, 5), (3, block_ends(&rig, &segments[2]).len() - 2)] {
        let path = &segments[epoch - 1];
        let (good, at) = (rig.bytes(path), block_ends(&rig, path)[block] as usize);
        for (offset, byte, text) in
            [(6, b'3', "segment version 3"), (at + 3, b'9', "HQB9"), (at + 16, 7, "kind 7"), (at + 17, 5, "flags 0x05")]
        {
            let mut bytes = good.clone();
            bytes[offset] = byte;
            let crc = Place::new(UID, epoch as u64).crc(at as u64, &bytes[at + 8..at + usize::from(bytes[at + 19])]);
            bytes[at + 4..at + 8].copy_from_slice(&crc.to_be_bytes());
            rig.replace(path, &bytes);
            assert_rejected(&rig, text).await;
        }
        rig.replace(path, &good);
        assert_eq!(messages(&rig).await, 60);
    }
}

#[tokio::test]
async fn a_reader_does_not_skip_an_unknown_block_in_a_sealed_segment() {
    let rig = Rig::simulated();
    let path = &rig.three_segments().await[0];
    let mut bytes = rig.bytes(path);
    bytes[block_ends(&rig, path)[5] as usize + 3] = b'9';
    rig.replace(path, &bytes);
    let store = rig.open();
    let from = Cursor::at(hqueue_protocol::id::MessageId::MIN);
    let error = try_scan(&*rig.queue(&store).await.store, 1, from, 1).await.unwrap_err();
    assert!(error.to_string().contains("HQB9"), "{error}");
}

#[tokio::test]
async fn an_unreadable_tail_is_not_the_end_of_the_log() {
    let rig = Rig::simulated();
    let path = &rig.three_segments().await[2];
    rig.simulated.make_unreadable(path, 12_000..1 << 20).unwrap();
    assert_rejected(&rig, "cannot read").await;
}

#[tokio::test]
async fn a_partition_beyond_the_queue_is_not_ignored() {
    let mut rig = Rig::simulated();
    rig.three_segments().await;
    rig.spec.partitions = 1;
    assert_rejected(&rig, "at least 2 partitions").await;
}

#[tokio::test]
async fn intact_blocks_with_any_other_magic_are_not_a_torn_tail() {
    let rig = Rig::simulated();
    let path = &rig.three_segments().await[2];
    let mut bytes = rig.bytes(path);
    for start in block_ends(&rig, path).into_iter().rev().skip(1) {
        bytes[start as usize..][..4].copy_from_slice(b"NEXT");
        rig.replace(path, &bytes);
        assert_rejected(&rig, "block magic NEXT").await;
    }
}

#[tokio::test]
async fn a_partly_copied_segment_is_not_a_shorter_log() {
    let rig = Rig::simulated();
    for path in rig.three_segments().await {
        let good = rig.bytes(&path);
        for len in [50, 10_000, block_ends(&rig, &path)[3] as usize] {
            rig.replace(&path, &good[..len]);
            assert_rejected(&rig, &format!("has {len} of")).await;
        }
        rig.replace(&path, &good);
        assert_eq!(messages(&rig).await, 60);
    }
}

/// After a kill, the length of the newest segment is not recorded.
#[tokio::test]
async fn retries_wait_until_a_restore_has_finished() {
    let mut rig = Rig::simulated();
    let store = rig.open();
    let ids = rig.queue(&store).await.put(1, &[&"x".repeat(20_000)]).await;
    rig.cut_power(PowerCut::KeepAll);
    let path = &rig.files(".segment")[0];
    let good = rig.bytes(path);
    rig.disk.remove_file(path).unwrap();
    let store = rig.open();
    rig.try_queue(&store).await.unwrap_err();
    rig.disk.create(path).unwrap();
    for len in [0, 10_000, good.len()] {
        rig.replace(path, &good[..len]);
        for _ in 0..2 {
            assert!(rig.try_queue(&store).await.unwrap_err().to_string().contains("being restored"));
            rig.clock.advance(1500);
        }
    }
    assert_eq!(rig.queue(&store).await.all(1).await.ids(), ids);
}
