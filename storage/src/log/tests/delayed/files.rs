//! Space, the index, and missing files.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::try_join_all;
use uuid::Uuid;

use super::*;
use crate::delayed::Change;
use crate::disk::list_if_exists;
use crate::log::verify;
use crate::store::MessageStore;

pub(super) fn files(rig: &Rig, ending: &str) -> Vec<PathBuf> {
    let dir = rig.dir().join("delayed");
    list_if_exists(&*rig.disk, &dir).unwrap().iter().filter(|name| name.ends_with(ending)).map(|name| dir.join(name)).collect()
}

/// Stores 30 puts, most of them in runs, and closes the store.
pub(super) async fn fill(rig: &Rig) {
    let mut owner = Owner::start(rig).await;
    for _ in 0..30 {
        owner.put(0, &[&"x".repeat(5000)]).await.unwrap();
    }
    owner.store.close().await;
    rig.clock.advance(1);
}

pub(super) fn problems(rig: &Rig) -> usize {
    verify(&rig.disk, &rig.options.data, &mut |_, _| {}).unwrap().problems.len()
}

#[tokio::test]
async fn an_unused_table_has_no_files() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    assert!(owner.ready().await.unwrap().list(None, 1).await.unwrap().is_empty());
    assert!(owner.queue.store.delay_table().unwrap().partitions().await.unwrap().is_empty());
    assert!(rig.files("delayed").is_empty());
}

#[tokio::test]
async fn writes_of_many_partitions_share_a_sync() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    owner.put(0, &["a"]).await.unwrap();
    let (table, before) = (owner.queue.store.delay_table().unwrap(), rig.simulated.operations());
    rig.simulated.hold_syncs(true);
    let writes: Vec<_> = (0..100).map(|partition| table.write(partition, vec![Change::put(Bytes::from("z"), "v")])).collect();
    rig.simulated.hold_syncs(false);
    try_join_all(writes).await.unwrap();
    assert!(rig.simulated.operations() - before <= 4);
    assert_eq!(table.partitions().await.unwrap(), (0..100).collect::<Vec<i16>>());
}

#[tokio::test]
async fn the_journals_of_all_queues_share_a_memory_limit() {
    let mut rig = Rig::simulated();
    (rig.options.segment_bytes, rig.options.window_cache_bytes) = (4 << 20, 4 << 20);
    let (store, mut tables) = (rig.open(), Vec::new());
    let row = (Bytes::from("z"), Bytes::from(vec![7; 500_000]));
    for n in 0..10 {
        (rig.spec.name, rig.spec.uid) = (format!("q{n}"), Uuid::from_u128(n + 1));
        let table = rig.queue(&store).await.store.delay_table().unwrap();
        table.write(0, vec![Change::put(row.0.clone(), row.1.clone())]).await.unwrap();
        tables.push(table);
    }
    let journal = |n| rig.bytes(&rig.options.data.join(format!("queues/q{n}/delayed/journal"))).len();
    let deadline = Instant::now() + Duration::from_secs(30);
    while (0..10).map(journal).sum::<usize>() > 2 << 20 {
        assert!(Instant::now() < deadline, "the journals stay in memory");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    for table in tables {
        assert!(table.scan(0, Bytes::from("a")..Bytes::from("zz"), 2).await.unwrap() == std::slice::from_ref(&row));
    }
}

#[tokio::test]
async fn far_off_messages_do_not_pin_space() {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    for _ in 0..100 {
        owner.put(0, &[&"x".repeat(30_000)]).await.unwrap();
        owner.put(1 << 34, &["far"]).await.unwrap();
    }
    rig.clock.advance(1);
    owner.release_due().await.unwrap();
    let size = || files(&rig, "").iter().map(|path| rig.disk.open(path)?.len()).sum::<std::io::Result<u64>>();
    let deadline = Instant::now() + Duration::from_secs(30);
    while !size().is_ok_and(|bytes| bytes < 200_000) {
        assert!(Instant::now() < deadline, "{:?} bytes remain", size());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(owner.schedule.list(None, 1000).await.unwrap().len(), 100);
}

#[tokio::test]
async fn the_index_is_rebuilt_and_then_spares_reading_the_runs() {
    let rig = Rig::real();
    fill(&rig).await;
    std::fs::remove_dir_all(rig.options.data.join("index")).unwrap();
    let mut owner = Owner::start(&rig).await;
    assert_eq!(owner.ready().await.unwrap().list(None, 100).await.unwrap().len(), 30);
    owner.store.close().await;

    let run = &files(&rig, ".run")[0];
    let mut bytes = rig.bytes(run);
    bytes[40_000] ^= 1;
    rig.replace(run, &bytes);
    let mut owner = Owner::start(&rig).await;
    assert_eq!(owner.ready().await.unwrap().totals().messages, 30);
    assert!(matches!(owner.release_due().await, Err(StoreError::Damaged { .. })));
}

#[tokio::test]
async fn missing_and_short_files_are_errors_until_they_are_restored() {
    for (ending, harm) in ["journal", ".run"].into_iter().flat_map(|ending| ["delete", "empty", "cut"].map(|harm| (ending, harm)))
    {
        let rig = Rig::simulated();
        fill(&rig).await;
        assert_eq!(problems(&rig), 0);
        let path = &files(&rig, ending)[0];
        let good = rig.bytes(path);
        match harm {
            "delete" => rig.disk.remove_file(path).unwrap(),
            "empty" => rig.replace(path, &[]),
            _ => rig.replace(path, &good[..500]),
        }
        assert_eq!(problems(&rig), 1, "{harm} {ending}");
        let mut owner = Owner::start(&rig).await;
        assert!(matches!(owner.put(0, &["new"]).await, Err(StoreError::Damaged { .. })), "{harm} {ending}");
        crate::disk::write_file_atomically(&*rig.disk, path, &good).unwrap();
        owner.release_due().await.unwrap();
        assert_eq!(owner.texts().await.len(), 30, "{harm} {ending}");
    }
}

#[tokio::test]
async fn a_missing_directory_is_an_error_until_the_table_is_cleared() {
    let rig = Rig::simulated();
    fill(&rig).await;
    rig.disk.remove_dir_all(&rig.dir().join("delayed")).unwrap();
    assert_eq!(problems(&rig), 1);
    let mut owner = Owner::start(&rig).await;
    assert!(matches!(owner.ready().await, Err(StoreError::Damaged { .. })));
    owner.queue.store.delay_table().unwrap().clear().await.unwrap();
    owner.put(0, &["new"]).await.unwrap();
    owner.store.remove_queue("q", rig.spec.uid).await.unwrap();
    assert_eq!(rig.disk.list(&rig.options.data.join("manifest")).unwrap(), []);
}

#[tokio::test]
async fn delayed_messages_alone_are_quarantined_and_can_be_adopted() {
    let mut rig = Rig::simulated();
    fill(&rig).await;
    rig.spec.uid = Uuid::from_u128(2);
    let mut other = Owner::start(&rig).await;
    assert_eq!(other.ready().await.unwrap().totals().messages, 0);
    other.store.remove_queue("q", rig.spec.uid).await.unwrap();
    let leftover = other.store.leftover("q").await.unwrap().unwrap();
    assert_eq!((leftover.messages, leftover.min_partitions), (30, 2));
    other.store.close().await;
    rig.spec.uid = leftover.stored.uid;
    assert_eq!(Owner::start(&rig).await.ready().await.unwrap().totals().messages, 30);
}
