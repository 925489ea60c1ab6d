//! The first release ignores idempotency keys, delayed messages and the manifest.

use super::dedup::{is_duplicate, put};
use super::*;
use crate::conformance::batch;
use crate::dedup::Tag;
use crate::delayed::{NewPut, PutKey, Schedule};
use crate::disk::{create_dir_durably, write_file_atomically};

const DAY_MS: i64 = 86_400_000;
const KEY: Tag = Tag::key(1, 0, DAY_MS);

/// Leaves the directory as a release without the guard does.
fn unfence(rig: &Rig) {
    create_dir_durably(&*rig.disk, &rig.options.data).unwrap();
    write_file_atomically(&*rig.disk, &rig.options.data.join("broker-name"), b"one").unwrap();
}

fn first_release_starts(rig: &Rig) -> bool {
    String::from_utf8(rig.bytes(&rig.options.data.join("broker-name"))).is_ok()
}

/// Returns whether the put is a duplicate, and how many messages are pending.
async fn put_delayed(queue: &Queue) -> (bool, u64) {
    let mut schedule = Schedule::new(queue.store.delay_table().unwrap(), Arc::clone(&queue.store), 0);
    schedule.load().await.unwrap();
    let put = NewPut::new(START_MS + DAY_MS, batch("t", &["a"]), Some(PutKey::new(1, 1, START_MS + DAY_MS)));
    (schedule.put(vec![put], START_MS, |_| true).await.unwrap()[0].unwrap().duplicate, schedule.totals().messages)
}

#[tokio::test]
async fn the_first_release_is_locked_out_by_the_first_key_or_delayed_put() {
    for is_delayed in [false, true] {
        let rig = Rig::simulated();
        unfence(&rig);
        let store = rig.open();
        let queue = rig.queue(&store).await;
        queue.put(0, &["plain"]).await;
        put(&queue, Tag::producer(1, 1, false), 1).await.unwrap().unwrap();
        assert!(first_release_starts(&rig));
        assert!(!if is_delayed { put_delayed(&queue).await.0 } else { is_duplicate(&queue, KEY).await });
        assert!(!first_release_starts(&rig));
        store.close().await;

        unfence(&rig);
        let store = rig.open();
        rig.queue(&store).await.store.delay_table().unwrap().partitions().await.unwrap();
        assert!(!first_release_starts(&rig), "stored data counts too");
    }
}

#[tokio::test]
async fn keys_do_not_survive_a_truncation_that_left_their_files() {
    // A later expiry overwrites the cause of the trim. Without the first release, this is a truncation that was interrupted.
    for (by_first_release, expires) in [(true, false), (true, true), (false, false)] {
        let rig = Rig::simulated();
        let store = rig.open();
        let queue = rig.queue(&store).await;
        put(&queue, KEY, 40_000).await.unwrap().unwrap();
        queue.put(0, &[&"x".repeat(40_000)]).await;
        put_delayed(&queue).await;
        let receipts = rig.files(".receipts").remove(0);
        let (bytes, manifest) = (rig.bytes(&receipts), rig.options.data.join("manifest"));
        let entry = || {
            let names = rig.disk.list(&manifest).unwrap().into_iter().map(|entry| manifest.join(entry.name));
            names.into_iter().find(|path| path.extension().is_some_and(|name| name == "q")).unwrap()
        };
        let old_entry = entry();
        queue.store.truncate().await.unwrap();
        if expires {
            queue.put(0, &["later"]).await;
            rig.clock.advance(rig.spec.ttl_ms + 1);
            assert_eq!(queue.all(0).await.ids(), []);
        }
        store.close().await;
        write_file_atomically(&*rig.disk, &receipts, &bytes).unwrap();
        if by_first_release {
            rig.disk.rename(&entry(), &old_entry).unwrap();
            unfence(&rig);
        }

        let store = rig.open();
        let queue = rig.queue(&store).await;
        assert!(!is_duplicate(&queue, KEY).await);
        assert_eq!(put_delayed(&queue).await, if by_first_release { (false, 2) } else { (true, 1) });
    }
}
