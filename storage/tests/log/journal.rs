//! Queues that share syncs through the journal lose nothing, and the failure of one stays its own.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hqueue_storage::conformance::{Queue, batch};
use hqueue_storage::dedup::Tag;
use hqueue_storage::disk::{Disk, PowerCut, RealDisk, SimulatedDisk};
use hqueue_storage::log::{SegmentStore, StoreOptions, verify};
use hqueue_storage::store::{MessageStore, QueueSpec, StoreError};
use uuid::Uuid;

use crate::support::{Lab, Ledger, has_power, run, with_seeds};

const QUEUES: usize = 12;
const JOURNAL: &str = "/data/queues/.journal";

/// Many queues on one disk, and what was put into each.
struct Crowd {
    lab: Lab,
    disk: SimulatedDisk,
    ledgers: Vec<Ledger>,
    store: SegmentStore,
    queues: Vec<Queue>,
}

impl Crowd {
    /// Returns once the journal is in use.
    async fn start() -> Self {
        let mut lab = Lab::new(2);
        // Tests sweep by hand.
        lab.options.sweep = Duration::from_secs(3600);
        let (disk, ledgers) = (SimulatedDisk::new(), vec![Ledger::new(&lab); QUEUES]);
        let mut crowd = Self { store: open_store(&lab, &disk), lab, disk, ledgers, queues: Vec::new() };
        crowd.open_and_check(0..QUEUES).await;
        crowd.share().await;
        crowd
    }

    fn spec(&self, number: usize) -> QueueSpec {
        QueueSpec { name: format!("q{number}"), uid: Uuid::from_u128(number as u128 + 1), ..self.lab.spec.clone() }
    }

    async fn open_and_check(&mut self, numbers: impl Iterator<Item = usize>) {
        for number in numbers {
            let queue = Queue::open(&self.store, self.spec(number)).await.unwrap();
            self.ledgers[number].check(&queue).await.unwrap_or_else(|what| panic!("q{number}: {what}"));
            self.queues.push(queue);
        }
    }

    /// Puts to every queue while no sync can end. Returns how many puts failed.
    async fn burst(&mut self, filler: usize) -> usize {
        self.disk.hold_syncs(true);
        let puts: Vec<_> =
            self.ledgers.iter_mut().zip(&self.queues).map(|(ledger, queue)| ledger.append(queue, 1, 2, filler)).collect();
        self.disk.hold_syncs(false);
        let mut failed = 0;
        for (ledger, put) in self.ledgers.iter_mut().zip(puts) {
            failed += usize::from(async { ledger.settle(put?).await }.await.is_err());
        }
        failed
    }

    /// Bursts until one needs only two syncs: that of the round that was held, and one for all other queues.
    async fn share(&mut self) {
        loop {
            let before = self.store.counters().syncs;
            assert_eq!(self.burst(10).await, 0);
            if self.store.counters().syncs - before <= 2 {
                return;
            }
        }
    }

    fn end(&mut self, how: PowerCut) {
        self.queues.clear();
        self.disk = self.disk.power_cut(how);
    }

    async fn restart(&mut self) {
        self.store = open_store(&self.lab, &self.disk);
        self.open_and_check(0..QUEUES).await;
    }

    fn expects_journal(&self) -> bool {
        self.disk.exists(Path::new("/data/manifest/journal")).unwrap()
    }

    fn has_journal(&self) -> bool {
        self.disk.exists(Path::new(JOURNAL)).unwrap()
    }

    fn failed_queues(&self) -> usize {
        self.queues.iter().filter(|queue| queue.store.write_failure().is_some()).count()
    }

    async fn sweep_until(&self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !is_done(self) {
            assert!(Instant::now() < deadline, "{what}");
            self.store.sweep();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

fn open_store(lab: &Lab, disk: &SimulatedDisk) -> SegmentStore {
    SegmentStore::open(lab.options.clone(), Arc::clone(&lab.clock) as _, Arc::new(disk.clone())).unwrap()
}

#[test]
fn a_start_completes_the_segments_and_verify_says_so() {
    run(async {
        let mut crowd = Crowd::start().await;
        crowd.end(PowerCut::LoseUnsynced);
        let report = verify(&(Arc::new(crowd.disk.clone()) as _), Path::new("/data"), &mut |_, _| {}).unwrap();
        assert!(crowd.expects_journal() && report.problems.is_empty(), "{report:?}");
        assert!(report.notes.iter().any(|note| note.description.contains("from the journal")), "{report:?}");
        crowd.restart().await;
        assert!(!crowd.expects_journal() && !crowd.has_journal());
    });
}

#[test]
fn the_journal_is_deleted_by_a_stop_by_idleness_and_by_a_full_disk() {
    run(async {
        let mut crowd = Crowd::start().await;
        crowd.sweep_until("an idle journal stays", |crowd| !crowd.has_journal()).await;
        assert!(!crowd.expects_journal());

        crowd.share().await;
        crowd.disk.set_free_bytes(Some(1 << 20));
        crowd.sweep_until("the journal keeps its space", |crowd| !crowd.has_journal()).await;
        assert_eq!(crowd.burst(0).await, 0);

        crowd.disk.set_free_bytes(None);
        crowd.share().await;
        assert!(crowd.expects_journal());
        crowd.store.close().await;
        crowd.end(PowerCut::LoseUnsynced);
        assert!(!crowd.expects_journal());
        crowd.restart().await;
    });
}

#[test]
fn no_journal_is_created_until_the_format_version_is_raised() {
    run(async {
        let mut crowd = Crowd::start().await;
        crowd.store.close().await;
        crowd.end(PowerCut::KeepAll);
        let format = Path::new("/data/format");
        crowd.disk.remove_file(format).unwrap();
        // The start would delete this, and so make room for the format file.
        crowd.disk.remove_file(Path::new("/data/checkpoint")).unwrap();
        crowd.disk.set_free_bytes(Some(0));
        crowd.restart().await;
        crowd.disk.set_free_bytes(None);
        // Far more concurrent commits than it takes to create the journal.
        for _ in 0..100 {
            assert_eq!(crowd.burst(10).await, 0);
        }
        assert!(!crowd.has_journal() && !crowd.disk.exists(format).unwrap());
        crowd.store.sweep();
        crowd.share().await;
        assert!(crowd.expects_journal() && crowd.disk.exists(format).unwrap());
    });
}

#[test]
fn records_wait_for_a_queue_whose_directory_is_missing() {
    run(async {
        let mut crowd = Crowd::start().await;
        // The manifest is not synced by itself.
        ["/data/manifest", "/data"].into_iter().for_each(|dir| crowd.disk.sync_dir(Path::new(dir)).unwrap());
        crowd.end(PowerCut::LoseUnsynced);
        let (last, here, away) = (QUEUES - 1, format!("/data/queues/q{}", QUEUES - 1), Path::new("/data/queues/.away"));
        crowd.disk.rename(Path::new(&here), away).unwrap();
        for _ in 0..2 {
            crowd.store.close().await;
            crowd.store = open_store(&crowd.lab, &crowd.disk);
            crowd.open_and_check(0..last).await;
            assert!(Queue::open(&crowd.store, crowd.spec(last)).await.is_err());
            assert!(crowd.expects_journal());
        }
        crowd.disk.rename(away, Path::new(&here)).unwrap();
        // Restored files have to stay unchanged for a while.
        assert!(Queue::open(&crowd.store, crowd.spec(last)).await.is_err());
        crowd.lab.clock.advance(3000);
        crowd.open_and_check(last..QUEUES).await;
        crowd.sweep_until("the file stays", |crowd| !crowd.has_journal()).await;
    });
}

#[test]
fn no_queue_opens_without_the_journal_until_it_is_restored_or_given_up() {
    for restores in [true, false] {
        run(async {
            let mut crowd = Crowd::start().await;
            crowd.end(PowerCut::LoseUnsynced);
            let (here, away) = (Path::new(JOURNAL), Path::new("/data/away"));
            crowd.disk.rename(here, away).unwrap();
            let report = verify(&(Arc::new(crowd.disk.clone()) as _), Path::new("/data"), &mut |_, _| {}).unwrap();
            assert!(report.problems.iter().any(|problem| problem.description.contains("is missing")), "{report:?}");
            crowd.store = open_store(&crowd.lab, &crowd.disk);
            assert!(Queue::open(&crowd.store, crowd.spec(0)).await.is_err());
            if restores { crowd.disk.rename(away, here) } else { crowd.disk.create_dir_all(here) }.unwrap();
            for number in 0..2 {
                assert!(Queue::open(&crowd.store, crowd.spec(number)).await.is_err(), "a copy may still be in progress");
            }
            crowd.lab.clock.advance(3000);
            if restores {
                crowd.open_and_check(0..QUEUES).await;
            } else {
                Queue::open(&crowd.store, crowd.spec(0)).await.unwrap();
            }
            crowd.store.close().await;
            assert!(!crowd.expects_journal());
        });
    }
}

#[test]
fn a_copy_is_completed_from_its_journal_before_its_messages_are_counted() {
    run(async {
        let mut crowd = Crowd::start().await;
        let name = crowd.spec(QUEUES - 1).name;
        let stored = crowd.queues[QUEUES - 1].all(1).await.messages.len() as u64;
        crowd.end(PowerCut::LoseUnsynced);
        crowd.lab.options.data = "/rescue".into();
        crowd.store = open_store(&crowd.lab, &crowd.disk);
        for (from, to) in [(".journal", ".journal"), (&name, "renamed")] {
            crowd.disk.rename(&Path::new("/data/queues").join(from), &Path::new("/rescue/queues").join(to)).unwrap();
        }
        assert_eq!(crowd.store.leftover("renamed").await.unwrap().unwrap().messages, stored);
        let queue = Queue::open(&crowd.store, QueueSpec { name: "renamed".into(), ..crowd.spec(QUEUES - 1) }).await.unwrap();
        crowd.ledgers[QUEUES - 1].check(&queue).await.unwrap();
    });
}

#[test]
fn records_do_not_hide_that_a_sealed_segment_is_short() {
    run(async {
        let mut crowd = Crowd::start().await;
        let last = QUEUES - 1;
        let path = |epoch: u64| format!("/data/queues/q{last}/{epoch:016x}.segment");
        while !crowd.disk.exists(Path::new(&path(2))).unwrap() {
            crowd.share().await;
        }
        crowd.end(PowerCut::LoseUnsynced);
        let file = crowd.disk.open(Path::new(&path(1))).unwrap();
        file.set_len(4097).unwrap();
        crowd.store = open_store(&crowd.lab, &crowd.disk);
        assert!(Queue::open(&crowd.store, crowd.spec(last)).await.is_err());
        assert_eq!(file.len().unwrap(), 4097);
    });
}

#[test]
fn records_do_not_reach_a_truncated_or_recreated_queue() {
    run(async {
        let mut crowd = Crowd::start().await;
        let (truncated, dropped) = (QUEUES - 2, crowd.spec(QUEUES - 1));
        crowd.queues[truncated].store.truncate().await.unwrap();
        crowd.ledgers[truncated].all_gone();
        crowd.store.remove_queue(&dropped.name, dropped.uid).await.unwrap();
        // With the same uid, as `create --adopt` does it.
        crowd.lab.clock.advance(1);
        let adopted = Queue::open(&crowd.store, dropped.clone()).await.unwrap();
        // Too large for the journal, so nothing would write it again.
        let ids = adopted.put(1, &[&"x".repeat(200_000)]).await;
        crowd.end(PowerCut::LoseUnsynced);
        crowd.store = open_store(&crowd.lab, &crowd.disk);
        crowd.open_and_check(0..QUEUES - 1).await;
        let found = Queue::open(&crowd.store, dropped).await.unwrap().all(1).await;
        assert_eq!((found.ids(), found.missing.len()), (ids, 0));
        crowd.sweep_until("a file stays", |crowd| !crowd.has_journal()).await;
    });
}

#[test]
fn a_failed_sync_of_a_segment_stops_one_queue_and_loses_nothing() {
    for heals in [false, true] {
        run(async {
            let mut crowd = Crowd::start().await;
            // A truncation begins by syncing the segment. The fault may hit the creation of a journal file instead.
            loop {
                crowd.disk.fail_syncs(0, 1);
                match crowd.queues[QUEUES - 1].store.truncate().await {
                    Ok(()) => crowd.ledgers[QUEUES - 1].all_gone(),
                    Err(StoreError::Poisoned { .. }) => break,
                    Err(_) => {}
                }
                crowd.share().await;
            }
            for _ in 0..3 {
                assert_eq!(crowd.burst(10).await, 1);
            }
            if heals {
                crowd.sweep_until("the queue stays closed", |crowd| crowd.failed_queues() == 0).await;
                crowd.share().await;
                crowd.sweep_until("a file stays", |crowd| !crowd.has_journal()).await;
            }
            crowd.end(PowerCut::LoseUnsynced);
            crowd.restart().await;
        });
    }
}

/// Unlike the simulated disk, this one has direct I/O and its rules for alignment.
#[test]
fn the_journal_works_on_a_real_disk() {
    run(async {
        let (lab, dir) = (Lab::new(1), tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        let options = StoreOptions { segment_bytes: 4 << 20, sweep: Duration::from_secs(3600), ..StoreOptions::new(dir.path()) };
        let open = || SegmentStore::open(options.clone(), Arc::clone(&lab.clock) as _, Arc::new(RealDisk)).unwrap();
        let spec = |n: u128| QueueSpec { name: format!("q{n}"), uid: Uuid::from_u128(n + 1), ..lab.spec.clone() };
        let (store, mut queues) = (open(), Vec::new());
        for number in 0..32 {
            queues.push((Queue::open(&store, spec(number)).await.unwrap(), Ledger::new(&lab)));
        }
        let has_record_of_every_queue = || {
            let files = std::fs::read_dir(dir.path().join("queues/.journal")).into_iter().flatten();
            let bytes: Vec<u8> = files.flat_map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
            let text = String::from_utf8_lossy(&bytes);
            (0..32).all(|number| text.contains(&format!("q{number}")))
        };
        while !has_record_of_every_queue() {
            let puts: Vec<_> = queues.iter_mut().map(|(queue, ledger)| ledger.append(queue, 0, 1, 10).unwrap()).collect();
            for ((_, ledger), put) in queues.iter_mut().zip(puts) {
                ledger.settle(put).await.unwrap();
            }
        }
        store.close().await;
        assert!(!dir.path().join("manifest/journal").exists());
        let store = open();
        for (number, (_, ledger)) in (0..).zip(&mut queues) {
            ledger.check(&Queue::open(&store, spec(number)).await.unwrap()).await.unwrap();
        }
        store.close().await;
    });
}

#[test]
fn repeats_in_one_round_are_stored_once() {
    run(async {
        let crowd = Crowd::start().await;
        crowd.disk.hold_syncs(true);
        let put = |queue: &Queue| queue.store.append_tagged(0, batch("t", &["v"]), Tag::key(1, 2, 60_000)).unwrap();
        let puts: Vec<_> = crowd.queues.iter().map(|queue| [put(queue), put(queue), put(queue)]).collect();
        crowd.disk.hold_syncs(false);
        for (queue, puts) in crowd.queues.iter().zip(puts) {
            let mut stored = Vec::new();
            for put in puts {
                stored.push(put.await.unwrap().is_ok());
            }
            assert_eq!((stored, queue.all(0).await.messages.len()), (vec![true, false, false], 1));
        }
    });
}

#[test]
fn what_was_acknowledged_survives_random_faults_and_power_cuts() {
    with_seeds(12, |seed| {
        run(async {
            let (mut random, mut crowd) = (fastrand::Rng::with_seed(seed), Crowd::start().await);
            for _ in 0..3 {
                crowd.disk.cut_power_after(Some(random.u64(..2500)));
                for _ in 0..100 {
                    match random.u8(..40) {
                        0 => crowd.disk.fail_syncs(random.u64(..5), random.u64(1..3)),
                        1 => crowd.disk.fail_writes(random.u64(..20), 1),
                        2..6 => crowd.store.sweep(),
                        _ => drop(crowd.burst(random.usize(..1500)).await),
                    }
                    if !has_power(&crowd.disk) {
                        break;
                    }
                }
                crowd.end(PowerCut::Random(random.u64(..)));
                // The power also fails while the journal is written back.
                crowd.disk.cut_power_after(Some(random.u64(..300)));
                drop(SegmentStore::open(
                    crowd.lab.options.clone(),
                    Arc::clone(&crowd.lab.clock) as _,
                    Arc::new(crowd.disk.clone()),
                ));
                crowd.end(PowerCut::Random(random.u64(..)));
                crowd.restart().await;
                crowd.share().await;
            }
        });
    });
}
