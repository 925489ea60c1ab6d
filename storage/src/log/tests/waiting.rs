//! The files of the table of waiting messages.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;

use super::*;
use crate::backup::Snapshot;
use crate::delayed::{Change, DelayTable};
use crate::disk::{list_if_exists, write_file_atomically};
use crate::log::layout::table_kind::TableKind;
use crate::log::verify;

struct Opened {
    store: SegmentStore,
    queue: Queue,
    table: Arc<dyn DelayTable>,
}

impl Opened {
    async fn new(rig: &Rig) -> Self {
        let store = rig.open();
        let queue = rig.queue(&store).await;
        Self { table: queue.store.waiting_table().unwrap(), store, queue }
    }

    /// Acquires partition 0, and counts its rows.
    async fn count(&self) -> Result<usize, StoreError> {
        self.table.acquire(0).await?;
        Ok(self.table.scan(0, Bytes::new()..vec![0xff].into(), usize::MAX).await?.len())
    }

    async fn put(&self, key: u8, len: usize) -> Result<(), StoreError> {
        self.table.write(0, vec![Change::put(vec![key].into(), vec![key; len])]).await
    }

    /// A queue with a message and 30 rows, most of them in runs.
    async fn filled(rig: &Rig) -> Self {
        let opened = Self::new(rig).await;
        opened.queue.put(0, &["m"]).await;
        opened.count().await.unwrap();
        for key in 0..30 {
            opened.put(key, 5000).await.unwrap();
        }
        opened
    }
}

fn files(rig: &Rig, ending: &str) -> Vec<PathBuf> {
    let dir = TableKind::Waiting.dir(&rig.dir());
    list_if_exists(&*rig.disk, &dir).unwrap().iter().filter(|name| name.ends_with(ending)).map(|name| dir.join(name)).collect()
}

fn markers(rig: &Rig) -> usize {
    list_if_exists(&*rig.disk, &rig.options.data.join("manifest"))
        .unwrap()
        .iter()
        .filter(|name| name.ends_with(".waiting"))
        .count()
}

fn problems(rig: &Rig) -> usize {
    verify(&rig.disk, &rig.options.data, &mut |_, _| {}).unwrap().problems.len()
}

#[tokio::test]
async fn an_unused_table_has_no_files() {
    let rig = Rig::simulated();
    let opened = Opened::new(&rig).await;
    assert_eq!(opened.count().await.unwrap(), 0);
    assert!(opened.table.partitions().await.unwrap().is_empty());
    assert!(opened.queue.store.pin_waiting_files().await.unwrap().is_empty());
    assert!(rig.files("waiting").is_empty());
    assert_eq!(markers(&rig), 0);
}

#[tokio::test]
async fn damage_is_reported_until_the_table_is_cleared_and_the_queue_stays_online() {
    for (ending, harm) in
        [".run", "journal"].into_iter().flat_map(|ending| ["delete", "empty", "flip", "all"].map(|harm| (ending, harm)))
    {
        let rig = Rig::simulated();
        Opened::filled(&rig).await.store.close().await;
        assert_eq!(problems(&rig), 0);
        let path = &files(&rig, ending)[0];
        let good = rig.bytes(path);
        match harm {
            "delete" => rig.disk.remove_file(path).unwrap(),
            "empty" => rig.replace(path, &[]),
            "flip" => rig.replace(path, &[&good[..500], &[!good[500]], &good[501..]].concat()),
            _ => rig.disk.remove_dir_all(path.parent().unwrap()).unwrap(),
        }
        assert_eq!(problems(&rig), 1, "{harm} {ending}");
        let opened = Opened::new(&rig).await;
        assert!(matches!(opened.count().await, Err(StoreError::Damaged { .. })), "{harm} {ending}");
        opened.queue.put(0, &["m"]).await;
        opened.queue.store.pin_waiting_files().await.unwrap();
        opened.table.clear().await.unwrap();
        assert_eq!(opened.count().await.unwrap(), 0);
        opened.put(1, 1).await.unwrap();
        opened.store.close().await;
        assert_eq!(problems(&rig), 0);
    }
}

#[tokio::test]
async fn every_flipped_bit_and_every_cut_of_a_closed_journal_is_damage() {
    let rig = Rig::simulated();
    let opened = Opened::new(&rig).await;
    opened.count().await.unwrap();
    for key in 0..3 {
        opened.put(key, 10).await.unwrap();
    }
    opened.store.close().await;
    let journal = &files(&rig, "journal")[0];
    let good = rig.bytes(journal);
    let opened = Opened::new(&rig).await;
    for at in 0..good.len() {
        let mut flipped = good.clone();
        flipped[at] ^= 1 << (at % 8);
        for bad in [&flipped[..], &good[..at]] {
            rig.replace(journal, bad);
            assert!(matches!(opened.count().await, Err(StoreError::Damaged { .. })), "byte {at} of {}", bad.len());
        }
    }
    opened.table.clear().await.unwrap();
    assert_eq!(opened.count().await.unwrap(), 0);
}

#[tokio::test]
async fn damage_that_a_scan_has_met_fails_every_call_until_the_table_is_cleared() {
    let rig = Rig::simulated();
    let opened = Opened::filled(&rig).await;
    let run = &files(&rig, ".run")[0];
    let mut bytes = rig.bytes(run);
    bytes[500] ^= 1;
    rig.replace(run, &bytes);
    assert!(matches!(opened.count().await, Err(StoreError::Damaged { .. })));
    assert!(matches!(opened.put(1, 1).await, Err(StoreError::Damaged { .. })));
    assert!(matches!(opened.table.acquire(1).await, Err(StoreError::Damaged { .. })));
    opened.table.clear().await.unwrap();
    assert_eq!(opened.count().await.unwrap(), 0);
}

#[tokio::test]
async fn a_run_that_is_lost_while_the_table_is_open_is_damage() {
    let rig = Rig::simulated();
    let opened = Opened::filled(&rig).await;
    rig.disk.remove_file(&files(&rig, ".run")[0]).unwrap();
    assert!(matches!(opened.count().await, Err(StoreError::Damaged { .. })));
}

#[tokio::test]
async fn a_rewritten_journal_that_is_cut_off_is_damage() {
    let mut rig = Rig::simulated();
    rig.options.segment_bytes = 8 << 20;
    let opened = Opened::new(&rig).await;
    opened.count().await.unwrap();
    opened.table.write(0, (0..50).map(|key| Change::put(vec![key].into(), vec![key; 30_000])).collect()).await.unwrap();
    // The repair rewrites the journal, in two blocks.
    rig.simulated.fail_syncs(0, 1);
    opened.put(99, 1).await.unwrap_err();
    assert_eq!(opened.count().await.unwrap(), 50);
    opened.store.close().await;
    let journal = &files(&rig, "journal")[0];
    rig.replace(journal, &rig.bytes(journal)[..1_300_000]);
    assert!(matches!(Opened::new(&rig).await.count().await, Err(StoreError::Damaged { .. })));
}

#[tokio::test]
async fn it_stays_readable_on_a_full_disk() {
    // The disk fills up at each step of the table's creation, and later.
    for free in [0, 30, 70, 110, 150, 200, 4096, 8192, 100_000] {
        let rig = Rig::simulated();
        let opened = Opened::new(&rig).await;
        opened.count().await.unwrap();
        rig.simulated.set_free_bytes(Some(free));
        let mut stored = 0;
        let error = loop {
            match opened.put(stored, 5000).await {
                Ok(()) => stored += 1,
                Err(error) => break error,
            }
        };
        assert!(matches!(error, StoreError::NoSpace { .. }), "{free}: {error}");
        rig.simulated.set_free_bytes(Some(0));
        assert_eq!(opened.count().await.unwrap(), usize::from(stored), "{free}");
        rig.simulated.set_free_bytes(None);
        opened.put(stored, 1).await.unwrap();
    }
}

#[tokio::test]
async fn a_cancelled_write_is_decided_by_the_next_acquire() {
    let rig = Rig::simulated();
    let opened = Opened::filled(&rig).await;
    rig.simulated.hold_syncs(true);
    assert!(opened.put(99, 1).now_or_never().is_none());
    assert!(matches!(opened.put(98, 1).await, Err(StoreError::NotHeld { .. })));
    rig.simulated.hold_syncs(false);
    assert_eq!(opened.count().await.unwrap(), 31);
}

#[tokio::test]
async fn rows_that_are_overwritten_and_then_deleted_free_their_space() {
    let rig = Rig::simulated();
    let opened = Opened::filled(&rig).await;
    opened.table.write(0, (0..30).map(|key| Change::put(vec![key].into(), "new")).collect()).await.unwrap();
    opened.table.write(0, (0..30).map(|key| Change::delete(vec![key].into(), 5000)).collect()).await.unwrap();
    let len = |path: &PathBuf| rig.disk.open_read_only(path).and_then(|file| file.len()).unwrap_or(0);
    let deadline = Instant::now() + Duration::from_secs(60);
    while files(&rig, ".run").iter().map(len).sum::<u64>() > 0 {
        assert!(Instant::now() < deadline, "the runs are not merged");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn pinned_files_keep_their_rows() {
    let rig = Rig::simulated();
    let copy = Rig::simulated();
    let opened = Opened::filled(&rig).await;
    let mut pinned = opened.queue.store.pin_waiting_files().await.unwrap();
    opened.put(99, 1).await.unwrap();
    opened.table.clear().await.unwrap();
    pinned.extend(opened.queue.store.pin_files().await.unwrap());
    let mut snapshot = Snapshot::new(&rig.options.data, pinned, Vec::new()).unwrap();
    while let Some(part) = snapshot.read(usize::MAX).unwrap() {
        let path = copy.options.data.join(&part.path);
        copy.disk.create_dir_all(path.parent().unwrap()).unwrap();
        write_file_atomically(&*copy.disk, &path, &part.data).unwrap();
    }
    assert_eq!(problems(&copy), 0);
    assert_eq!(Opened::new(&copy).await.count().await.unwrap(), 30);
}

#[tokio::test]
async fn another_queue_of_its_name_never_sees_it() {
    for has_messages in [false, true] {
        let mut rig = Rig::simulated();
        let opened = Opened::new(&rig).await;
        opened.count().await.unwrap();
        opened.put(1, 1).await.unwrap();
        if has_messages {
            opened.queue.put(0, &["m"]).await;
        }
        opened.store.close().await;
        rig.spec.uid = Uuid::from_u128(2);
        let opened = Opened::new(&rig).await;
        assert_eq!(opened.count().await.unwrap(), 0);
        opened.store.remove_queue("q", rig.spec.uid).await.unwrap();
        opened.store.forget_waiting("q", UID).await.unwrap();
        opened.store.close().await;
        rig.spec.uid = UID;
        if has_messages {
            assert_eq!(Opened::new(&rig).await.count().await.unwrap(), 0, "it is adopted from the quarantine");
        }
    }
}

#[tokio::test]
async fn a_marker_that_is_left_of_a_dropped_queue_is_removed() {
    let rig = Rig::simulated();
    Opened::filled(&rig).await.store.close().await;
    rig.disk.create(&rig.options.data.join(format!("manifest/{}.waiting", Uuid::from_u128(2)))).unwrap();
    let store = rig.open();
    assert_eq!(markers(&rig), 1);
    store.remove_queue("q", UID).await.unwrap();
    assert_eq!(markers(&rig), 0);
}
