//! The history goes with its messages, and its faults cost nothing else.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::FutureExt;
use hqueue_storage::backup::{Destination, Snapshot, check_before_start};
use hqueue_storage::clock::Clock;
use hqueue_storage::conformance::{Queue, START_MS};
use hqueue_storage::delayed::Change;
use hqueue_storage::disk::{Disk, PowerCut, SimulatedDisk, read_file, write_all_at};
use hqueue_storage::log::{SegmentStore, verify};
use hqueue_storage::store::{MessageStore, QueueSpec, SizeLimit, StoreError, WhenFull};
use hqueue_storage::{HistoryRow, HistoryTable};

use crate::support::{Lab, run};

const DATA: &str = "/data";
const DIR: &str = "/data/queues/orders/history";
const TTL_MS: i64 = 100_000;

/// A store that sweeps only when the test says so.
struct Rig {
    store: SegmentStore,
    queue: Queue,
    table: Arc<dyn HistoryTable>,
}

fn key(n: u32) -> Bytes {
    n.to_be_bytes().to_vec().into()
}

/// About 65 such rows make a run.
fn value(n: u32) -> Bytes {
    key(n).repeat(250).into()
}

impl Rig {
    async fn open(lab: &Lab, disk: &SimulatedDisk) -> Self {
        let mut options = lab.options.clone();
        options.sweep = Duration::from_secs(3600);
        let store = SegmentStore::open(options, Arc::clone(&lab.clock) as _, Arc::new(disk.clone())).unwrap();
        let queue = Queue::open(&store, lab.spec.clone()).await.unwrap();
        Self { table: queue.store.history_table().unwrap(), store, queue }
    }

    async fn append(&self, numbers: Range<u32>, message_ms: i64) -> Result<(), StoreError> {
        self.table.append(numbers.map(|n| HistoryRow::new(0, key(n), value(n), message_ms)).collect()).await
    }

    /// Puts a message, and appends rows about it in batches of ten.
    async fn record(&self, numbers: Range<u32>) {
        let id = self.queue.put(0, &[&"m".repeat(1000)]).await[0];
        for first in numbers.step_by(10) {
            self.append(first..first + 10, id.timestamp).await.unwrap();
        }
    }

    /// Checks the value of every row.
    async fn numbers(&self) -> BTreeSet<u32> {
        let rows = self.table.scan(0, key(0)..key(u32::MAX), usize::MAX).await.unwrap();
        assert!(rows.is_sorted_by(|a, b| a.0 < b.0));
        assert!(rows.iter().all(|(key, stored)| *stored == value(key.clone().get_u32())));
        rows.into_iter().map(|(mut key, _)| key.get_u32()).collect()
    }

    async fn count_after_sweep(&self) -> usize {
        self.store.sweep();
        self.numbers().await.len()
    }
}

fn files(disk: &SimulatedDisk, extension: &str) -> Vec<PathBuf> {
    let paths = disk.list(DIR.as_ref()).unwrap().into_iter().map(|entry| Path::new(DIR).join(entry.name));
    paths.filter(|path| path.to_str().unwrap().ends_with(extension)).collect()
}

fn flip(disk: &SimulatedDisk, path: &Path, offset: u64) {
    let byte = read_file(disk, path, u64::MAX).unwrap()[offset as usize];
    write_all_at(&*disk.open(path).unwrap(), &mut [IoSlice::new(&[!byte])], offset).unwrap();
}

/// Waits for the merges in the background.
async fn eventually(condition: impl AsyncFn() -> bool) {
    let poll = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), poll).await.unwrap();
}

fn copy(lab: &Lab, mut snapshot: Snapshot) -> SimulatedDisk {
    let disk = lab.disk();
    let mut destination = Destination::create(Arc::new(disk.clone()), DATA.as_ref(), snapshot.files()).unwrap();
    while let Some(part) = snapshot.read(30_000).unwrap() {
        destination.write(&part).unwrap();
    }
    disk
}

#[test]
fn only_a_row_creates_anything() {
    run(async {
        let lab = Lab::new(1);
        let disk = lab.disk();
        let rig = Rig::open(&lab, &disk).await;
        rig.append(0..0, START_MS).await.unwrap();
        assert_eq!(rig.count_after_sweep().await, 0);
        rig.queue.store.pin_files().await.unwrap();
        assert!(!disk.exists(DIR.as_ref()).unwrap());
    });
}

#[test]
fn merged_runs_and_deep_indexes_find_every_row() {
    run(async {
        let lab = Lab::new(1);
        let disk = lab.disk();
        let rig = Rig::open(&lab, &disk).await;
        rig.append(0..4000, START_MS).await.unwrap();
        // Runs of the same age are ordered by when their merges ended, and then the number that remains is random.
        for first in (3900..6000).step_by(10) {
            lab.clock.advance(1);
            rig.record(first..first + 10).await;
        }
        eventually(async || files(&disk, ".run").len() <= 10).await;
        rig.store.close().await;
        let rig = Rig::open(&lab, &disk).await;
        assert!(rig.numbers().await.into_iter().eq(0..6000));
        for n in (0..6000).step_by(13) {
            assert_eq!(rig.table.scan(0, key(n)..key(n + 1), 9).await.unwrap(), [(key(n), value(n))]);
        }
    });
}

#[test]
fn acknowledged_rows_survive_a_power_cut_at_any_step() {
    run(async {
        let lab = Lab::new(1);
        for cut in 0..40 {
            let disk = lab.disk();
            let rig = Rig::open(&lab, &disk).await;
            disk.cut_power_after(Some(cut));
            let mut acknowledged = 0;
            while rig.append(acknowledged..acknowledged + 30, START_MS).await.is_ok() {
                acknowledged += 30;
            }
            drop(rig);
            let rig = Rig::open(&lab, &disk.power_cut(PowerCut::Random(cut))).await;
            rig.append(9000..9001, START_MS).await.unwrap();
            assert!(rig.numbers().await.is_superset(&(0..acknowledged).chain([9000]).collect()), "cut {cut}");
        }
    });
}

#[test]
fn a_failed_or_stalled_append_affects_nothing_else() {
    run(async {
        let lab = Lab::new(1);
        let disk = lab.disk();
        let rig = Rig::open(&lab, &disk).await;
        rig.record(0..10).await;
        disk.fail_syncs(0, 1);
        rig.append(900..910, START_MS).await.unwrap_err();
        rig.record(10..20).await;
        disk.hold_syncs(true);
        let mut stalled = Box::pin(rig.append(20..30, START_MS));
        assert!((&mut stalled).now_or_never().is_none());
        eventually(async || rig.numbers().await.contains(&20)).await;
        disk.hold_syncs(false);
        stalled.await.unwrap();
        let rebooted = disk.power_cut(PowerCut::LoseUnsynced);
        drop(rig);
        assert!(Rig::open(&lab, &rebooted).await.numbers().await.is_superset(&(0..30).collect()));
    });
}

#[test]
fn it_stops_growing_at_the_ttl_or_the_size_limit_and_an_idle_queue_has_none() {
    let limit = SizeLimit { max_bytes: 11_000, when_full: WhenFull::DropOldest, keep_unread: false };
    for (ttl_ms, limit, rows) in [(TTL_MS, None, 10), (TTL_MS, None, 150), (100 * TTL_MS, Some(limit), 30)] {
        run(async {
            let mut lab = Lab::with_ttl(2, ttl_ms);
            lab.spec.limit = limit;
            let disk = lab.disk();
            let rig = Rig::open(&lab, &disk).await;
            for round in 1..=30 {
                rig.record((round - 1) * rows..round * rows).await;
                lab.clock.advance(TTL_MS / 10);
                assert!(rig.count_after_sweep().await <= 20 * rows as usize, "round {round}");
                let live = round.saturating_sub(9) * rows..round * rows;
                assert!(rig.numbers().await.is_superset(&live.collect()), "round {round}");
            }
            rig.store.close().await;
            let rig = Rig::open(&lab, &disk).await;
            lab.clock.advance(ttl_ms);
            eventually(async || rig.count_after_sweep().await == 0 && files(&disk, "").is_empty()).await;
            assert_eq!(rig.table.last_loss(), None);
        });
    }
}

#[test]
fn rows_about_the_future_outlast_their_files_and_keep_no_other_row() {
    run(async {
        let lab = Lab::with_ttl(2, TTL_MS);
        let disk = lab.disk();
        let mut rig = Rig::open(&lab, &disk).await;
        let due_ms = START_MS + 5 * TTL_MS;
        for round in 0..20 {
            rig.append(10_000 + round..10_001 + round, due_ms).await.unwrap();
            rig.record(round * 50..(round + 1) * 50).await;
        }
        let future: BTreeSet<u32> = (10_000..10_020).collect();
        lab.clock.advance(TTL_MS);
        assert_eq!(rig.count_after_sweep().await, 1020);
        lab.clock.advance(1);
        for _ in 0..4 {
            eventually(async || rig.count_after_sweep().await == future.len()).await;
            rig.store.close().await;
            rig = Rig::open(&lab, &disk).await;
            assert_eq!(rig.numbers().await, future);
            lab.clock.advance(TTL_MS + 1);
        }
        lab.clock.advance(due_ms + TTL_MS - lab.clock.now_ms());
        assert_eq!(rig.count_after_sweep().await, future.len());
        lab.clock.advance(1);
        eventually(async || rig.count_after_sweep().await == 0 && files(&disk, "").is_empty()).await;
        assert_eq!(rig.table.last_loss(), None);
    });
}

#[test]
fn a_row_about_the_future_keeps_no_other_row_of_its_journal() {
    run(async {
        let lab = Lab::with_ttl(1, TTL_MS);
        let rig = Rig::open(&lab, &lab.disk()).await;
        rig.append(100..101, START_MS + 100 * TTL_MS).await.unwrap();
        rig.record(0..10).await;
        lab.clock.advance(TTL_MS + 1);
        rig.store.sweep();
        lab.clock.advance(TTL_MS + 1);
        eventually(async || rig.count_after_sweep().await == 1).await;
    });
}

#[test]
fn it_follows_the_guarded_clock_and_an_altered_ttl() {
    run(async {
        let lab = Lab::with_ttl(1, TTL_MS);
        let rig = Rig::open(&lab, &lab.disk()).await;
        lab.clock.advance(TTL_MS);
        let now_ms = lab.clock.now_ms();
        // The message gets an id that looks expired.
        lab.clock.set_wall(now_ms - 100 * TTL_MS);
        rig.record(0..100).await;
        for wall_ms in [now_ms, now_ms + 100 * TTL_MS, now_ms] {
            lab.clock.set_wall(wall_ms);
            assert_eq!(rig.count_after_sweep().await, 100);
        }
        let alter = |ttl_ms| rig.queue.store.reconfigure(QueueSpec { ttl_ms, ..lab.spec.clone() }, None);
        alter(3 * TTL_MS).await.unwrap();
        lab.clock.advance(2 * TTL_MS);
        assert_eq!(rig.count_after_sweep().await, 100);
        alter(TTL_MS).await.unwrap();
        assert_eq!(rig.count_after_sweep().await, 0);
    });
}

#[test]
fn it_gives_its_space_to_the_puts_of_any_queue() {
    run(async {
        let lab = Lab::new(1);
        let disk = lab.disk();
        let rig = Rig::open(&lab, &disk).await;
        let spec = QueueSpec { name: "other".to_owned(), uid: uuid::Uuid::new_v4(), ..lab.spec.clone() };
        let other = Queue::open(&rig.store, spec).await.unwrap();
        for first in (0..1000).step_by(100) {
            rig.record(first..first + 100).await;
            lab.clock.advance(1);
        }
        disk.set_free_bytes(Some(100_000));
        assert!(matches!(rig.append(0..1, START_MS).await, Err(StoreError::NoSpace { .. })));
        other.put(0, &[&"x".repeat(200_000)]).await;
        other.store.delay_table().unwrap().write_growing(0, vec![Change::put("k".into(), "v")]).await.unwrap();
        let left = rig.numbers().await;
        assert!(!left.contains(&0) && left.is_superset(&(700..1000).collect()), "{left:?}");
        assert!(rig.table.last_loss().unwrap().1.contains("the disk is full"));
        while other.try_put(0, &[&"x".repeat(20_000)]).await.is_ok() {}
        assert!(files(&disk, "").is_empty());
        disk.set_free_bytes(None);
        rig.record(0..10).await;
        assert!(rig.numbers().await.into_iter().eq(0..10));
    });
}

#[test]
fn damage_loses_only_the_rows_that_it_touches() {
    // The places are a leaf, the root, the footer and an append. A negative one counts from the end.
    for (extension, place, most_lost) in [(".run", 20_000, 8), (".run", -100, 70), (".run", -1, 70), (".journal", 100, 10)] {
        run(async {
            let lab = Lab::new(1);
            let disk = lab.disk();
            let rig = Rig::open(&lab, &disk).await;
            rig.record(0..170).await;
            rig.store.close().await;
            let path = &files(&disk, extension)[0];
            let len = disk.open(path).unwrap().len().unwrap();
            flip(&disk, path, len.saturating_add_signed(place) % len);
            let report = verify(&(Arc::new(disk.clone()) as _), DATA.as_ref(), &mut |_, _| {}).unwrap();
            assert_eq!((report.problems.len(), report.notes.len()), (0, 1), "{report:?}");
            let rig = Rig::open(&lab, &disk).await;
            rig.record(170..180).await;
            assert!((1..=most_lost).contains(&(180 - rig.numbers().await.len())), "{extension} {place}");
            assert!(rig.table.last_loss().unwrap().1.contains(path.to_str().unwrap()));
        });
    }
}

#[test]
fn the_files_of_another_queue_are_deleted() {
    run(async {
        let mut lab = Lab::new(1);
        let disk = lab.disk();
        let rig = Rig::open(&lab, &disk).await;
        rig.append(0..70, START_MS).await.unwrap();
        rig.append(70..80, START_MS).await.unwrap();
        rig.store.close().await;
        lab.spec.uid = uuid::Uuid::new_v4();
        assert_eq!(Rig::open(&lab, &disk).await.count_after_sweep().await, 0);
        assert!(files(&disk, "").is_empty());
    });
}

#[test]
fn a_backup_has_the_rows_of_its_moment_and_does_without_lost_files() {
    run(async {
        let lab = Lab::new(1);
        let disk = lab.disk();
        let rig = Rig::open(&lab, &disk).await;
        let pin = async || Snapshot::new(DATA.as_ref(), rig.queue.store.pin_files().await.unwrap(), Vec::new()).unwrap();
        rig.record(0..100).await;
        let snapshot = pin().await;
        rig.record(100..200).await;
        rig.queue.store.truncate().await.unwrap();
        assert!(Rig::open(&lab, &copy(&lab, snapshot)).await.numbers().await.into_iter().eq(0..100));
        assert!(files(&disk, "").is_empty());

        rig.record(0..100).await;
        disk.remove_file(&files(&disk, ".run")[0]).unwrap();
        assert!(rig.numbers().await.into_iter().eq(70..100));
        let restored = copy(&lab, pin().await);
        flip(&restored, &files(&restored, ".journal")[0], 100);
        check_before_start(&restored, DATA.as_ref()).unwrap();
        assert!(Rig::open(&lab, &restored).await.numbers().await.into_iter().eq(80..100));
    });
}
