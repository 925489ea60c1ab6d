//! Damage costs only the puts that it touches, repeats no release, and is reported.

use std::collections::BTreeSet;
use std::path::Path;

use super::files::{files, fill, problems};
use super::names::name;
use super::*;
use crate::delayed::{PutKey, Recurrence, Start};
use crate::disk::{PowerCut, write_file_atomically};
use crate::store::MessageStore;

fn flip(rig: &Rig, path: &Path, at: usize) {
    let mut bytes = rig.bytes(path);
    bytes[at] ^= 1 << (at % 8);
    rig.replace(path, &bytes);
}

/// Another disk with the same contents, and another clock with the same time.
fn copy_of(rig: &Rig) -> Rig {
    let copy = Rig::simulated();
    copy.clock.advance(rig.clock.now_ms() - START_MS);
    let mut dirs = vec![rig.options.data.clone()];
    while let Some(dir) = dirs.pop() {
        crate::disk::create_dir_durably(&*copy.disk, &dir).unwrap();
        for entry in rig.disk.list(&dir).unwrap() {
            let path = dir.join(entry.name);
            if entry.is_dir {
                dirs.push(path);
            } else {
                write_file_atomically(&*copy.disk, &path, &rig.bytes(&path)).unwrap();
            }
        }
    }
    copy
}

impl Owner {
    async fn check_counts_and_indexes(&mut self) {
        let schedule = self.ready().await.unwrap();
        let mut puts = schedule.list(None, 10_000).await.unwrap();
        let totals = schedule.totals();
        assert_eq!(totals.messages, puts.iter().map(|put| u64::from(put.messages)).sum::<u64>());
        assert_eq!(totals.bytes, puts.iter().map(|put| u64::from(put.bytes)).sum::<u64>());
        puts.retain(|put| put.name().is_some());
        assert_eq!(totals.named, puts.len() as u64);
        for put in &puts {
            assert_eq!(schedule.find(put.name().unwrap()).await.unwrap().as_ref(), Some(put));
        }
        puts.retain(|put| put.recurrence().is_some());
        assert_eq!(totals.schedules, puts.len() as u64);
        assert_eq!(schedule.list_recurring(None, 10_000).await.unwrap(), puts);
    }

    /// Releases everything, and returns the values in the partition, none of which may be there twice.
    async fn drain(&mut self) -> BTreeSet<String> {
        self.check_counts_and_indexes().await;
        self.clock.advance(100_000);
        self.release_due().await.unwrap();
        assert_eq!(self.schedule.totals().messages, 0);
        let texts = self.texts().await;
        let distinct: BTreeSet<_> = texts.iter().map(|text| text.trim().to_owned()).collect();
        assert_eq!(distinct.len(), texts.len(), "a put was released twice");
        distinct
    }
}

/// Stores puts with idempotency keys, half of them named. Releases a third of them along the way, and closes the store.
async fn with_history(puts: u32, len: usize) -> Rig {
    let rig = Rig::simulated();
    let mut owner = Owner::start(&rig).await;
    for n in 0..puts {
        let key = PutKey::new(n.into(), 0, START_MS + 50_000);
        let mut put = NewPut::new(START_MS + 3 * i64::from(n), batch("t", &[&format!("{n:len$}")]), Some(key));
        if n % 2 == 0 {
            put = put.named(name("", &n.to_string()));
        }
        owner.put_all(vec![put]).await.unwrap();
        rig.clock.advance(1);
        owner.release_due().await.unwrap();
    }
    owner.store.close().await;
    rig
}

#[tokio::test]
async fn a_flipped_bit_in_the_journal_costs_at_most_one_write() {
    let good = with_history(7, 1).await;
    let journal = &files(&good, "journal")[0];
    // The smallest block has 36 bytes, so each one is hit.
    for at in (0..good.bytes(journal).len()).step_by(35) {
        println!("byte {at}");
        let rig = copy_of(&good);
        flip(&rig, journal, at);
        assert_eq!(problems(&rig), 1);
        let mut owner = Owner::start(&rig).await;
        assert!(owner.drain().await.len() >= 6);
        assert!(owner.queue.store.damage().is_some());
        owner.store.close().await;
        assert_eq!(problems(&rig), 1);
        rig.disk.remove_file(&files(&rig, "damage")[0]).unwrap();
        assert_eq!(problems(&rig), 0);
    }
}

#[tokio::test]
async fn a_flipped_bit_in_a_run_costs_only_the_bodies_in_its_block() {
    let good = with_history(100, 2000).await;
    assert!(files(&good, ".run").len() > 1);
    for run in files(&good, ".run") {
        let bytes = good.bytes(&run);
        let mut start = 0;
        while start < bytes.len() {
            let len = u32::from_be_bytes(*bytes[start..].first_chunk().unwrap()) as usize;
            let changes = crate::delayed::Change::decode_all(bytes[start + 8..][..len].to_vec().into()).unwrap();
            let bodies = changes.iter().filter(|change| change.encoded_len() > 2000).count();
            let rig = copy_of(&good);
            // Without its length, the next block has to be searched for.
            flip(&rig, &run, start + 3);
            let mut owner = Owner::start(&rig).await;
            if bodies == 0 {
                assert_eq!(owner.ready().await.unwrap().totals().named, 33, "byte {start}");
            }
            assert!(owner.drain().await.len() >= 100 - bodies, "byte {start}");
            assert!(owner.queue.store.damage().is_some());
            start += 8 + len;
        }
    }
}

#[tokio::test]
async fn the_runs_are_found_without_their_list() {
    let good = with_history(100, 2000).await;
    let journal = &files(&good, "journal")[0];
    for (zeroed, left) in [(100, 100), (good.bytes(journal).len(), 70)] {
        let rig = copy_of(&good);
        let mut bytes = rig.bytes(journal);
        bytes[..zeroed].fill(0);
        rig.replace(journal, &bytes);
        assert!(Owner::start(&rig).await.drain().await.len() >= left);
    }
}

#[tokio::test]
async fn a_schedule_goes_on_whichever_of_its_writes_is_lost() {
    let good = Rig::simulated();
    let mut owner = Owner::start(&good).await;
    let now = owner.queue.store.now();
    let put = NewPut::recurring(name("", "n"), Recurrence::Every { ms: 1000 }, Start::After(500), &now, batch("t", &["tick"]));
    owner.put_all(vec![put.unwrap()]).await.unwrap();
    for _ in 0..2 {
        good.clock.advance(1000);
        owner.release_due().await.unwrap();
    }
    owner.put(1 << 30, &["far"]).await.unwrap();
    owner.store.close().await;
    let journal = &files(&good, "journal")[0];
    for at in (0..good.bytes(journal).len()).step_by(100) {
        let rig = copy_of(&good);
        flip(&rig, journal, at);
        let mut owner = Owner::start(&rig).await;
        for ticks in 2..5 {
            owner.check_counts_and_indexes().await;
            owner.release_due().await.unwrap();
            assert_eq!(owner.texts().await.len(), ticks, "byte {at}");
            rig.clock.advance(1000);
        }
    }
}

#[tokio::test]
async fn damage_under_an_open_table_fails_one_call() {
    let rig = Rig::simulated();
    fill(&rig).await;
    let mut owner = Owner::start(&rig).await;
    owner.ready().await.unwrap();
    flip(&rig, &files(&rig, ".run")[0], 40_000);
    assert!(matches!(owner.release_due().await, Err(StoreError::Damaged { .. })));
    assert!(owner.schedule.list(None, 1).await.is_err(), "the rows are not used before they are rebuilt");
    owner.check_counts_and_indexes().await;
    owner.release_due().await.unwrap();
    assert_eq!(owner.texts().await.len(), 24, "a block has six puts");
}

#[tokio::test]
async fn a_power_cut_during_the_repair_costs_nothing_more() {
    let good = with_history(7, 1).await;
    let journal = &files(&good, "journal")[0];
    // The last write, which ends a release.
    flip(&good, journal, good.bytes(journal).len() - 50);
    for cut in 0.. {
        let mut rig = copy_of(&good);
        let mut owner = Owner::start(&rig).await;
        rig.simulated.cut_power_after(Some(cut));
        let is_finished = owner.ready().await.is_ok();
        rig.cut_power(PowerCut::Random(cut));
        drop(owner);
        let mut owner = Owner::start(&rig).await;
        assert_eq!(owner.drain().await.len(), 7, "after {cut} operations");
        assert!(owner.queue.store.damage().is_some(), "after {cut} operations");
        if is_finished {
            break;
        }
    }
}
