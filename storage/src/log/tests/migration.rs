//! Directories in the format versions 1 to 8 are migrated, through power cuts and on a full disk.

use super::dedup::{is_duplicate, put};
use super::*;
use crate::conformance::batch;
use crate::data_format::{self, VERSION};
use crate::dedup::Tag;
use crate::delayed::{NewPut, PutKey, Schedule};
use crate::disk::{create_dir_durably, list_if_exists, write_file_atomically};
use crate::log::verify;

const DAY_MS: i64 = 86_400_000;
const KEY: Tag = Tag::key(1, 0, DAY_MS);
const UNFENCED: &[u8] = b"one";
const FENCED: &[u8] = b"one\n\xff Keep this line: it stops releases that cannot read this directory.\n";
const JOURNAL: &str = "/data/queues/.journal";

/// Durably gives a closed store an old version, and this content of `broker-name`.
fn set_version(rig: &Rig, version: u32, name: &[u8]) {
    let data = &rig.options.data;
    if version == 1 {
        rig.disk.remove_file(&data.join("format")).unwrap();
    } else {
        write_file_atomically(&*rig.disk, &data.join("format"), format!("{version}\n").as_bytes()).unwrap();
    }
    rig.disk.sync_dir(&data.join("manifest")).unwrap();
    write_file_atomically(&*rig.disk, &data.join("broker-name"), name).unwrap();
}

/// A start that cannot replace the index's checkpoint deletes it, which would make room for the format file.
fn fill_disk(rig: &Rig) {
    let checkpoint = rig.options.data.join("checkpoint");
    if rig.disk.exists(&checkpoint).unwrap() {
        rig.disk.remove_file(&checkpoint).unwrap();
    }
    rig.simulated.set_free_bytes(Some(0));
}

fn version(rig: &Rig) -> u32 {
    data_format::check(&*rig.disk, &rig.options.data).unwrap()
}

fn manifest_files(rig: &Rig, ending: &str) -> Vec<PathBuf> {
    let dir = rig.options.data.join("manifest");
    list_if_exists(&*rig.disk, &dir).unwrap().iter().filter(|name| name.ends_with(ending)).map(|name| dir.join(name)).collect()
}

/// Returns whether the put is a duplicate, and how many messages are pending.
async fn put_delayed(queue: &Queue) -> Result<(bool, u64), StoreError> {
    let mut schedule = Schedule::new(queue.store.delay_table().unwrap(), Arc::clone(&queue.store), 0);
    schedule.load().await?;
    let put = NewPut::new(START_MS + DAY_MS, batch("t", &["a"]), Some(PutKey::new(1, 1, START_MS + DAY_MS)));
    Ok((schedule.put(vec![put], START_MS, |_| true).await?[0].unwrap().duplicate, schedule.totals().messages))
}

/// A closed store with one message.
async fn with_message() -> Rig {
    let rig = Rig::simulated();
    let store = rig.open();
    rig.queue(&store).await.put(0, &["stored"]).await;
    store.close().await;
    rig
}

/// A closed store whose truncation has left the file with `KEY`, and the key of a delayed put. The first release also leaves the manifest.
async fn truncated(by_first_release: bool, expires: bool) -> Rig {
    let rig = Rig::simulated();
    let store = rig.open();
    let queue = rig.queue(&store).await;
    put(&queue, KEY, 40_000).await.unwrap().unwrap();
    queue.put(0, &[&"x".repeat(40_000)]).await;
    put_delayed(&queue).await.unwrap();
    let receipts = rig.files(".receipts").remove(0);
    let (bytes, old_entry) = (rig.bytes(&receipts), manifest_files(&rig, ".q").remove(0));
    queue.store.truncate().await.unwrap();
    if expires {
        queue.put(0, &["later"]).await;
        rig.clock.advance(rig.spec.ttl_ms + 1);
        assert_eq!(queue.all(0).await.ids(), []);
    }
    store.close().await;
    write_file_atomically(&*rig.disk, &receipts, &bytes).unwrap();
    if by_first_release {
        rig.disk.rename(&manifest_files(&rig, ".q")[0], &old_entry).unwrap();
        set_version(&rig, 1, UNFENCED);
    }
    rig
}

/// Opens the store and the queue, and cuts the power after `operations` of their operations. Returns whether they had finished.
async fn start_until_power_cut(rig: &mut Rig, operations: u64, how: PowerCut) -> bool {
    let before = rig.simulated.operations();
    rig.simulated.cut_power_after(Some(operations));
    let store = SegmentStore::open(rig.options.clone(), Arc::clone(&rig.clock) as _, Arc::clone(&rig.disk));
    let is_open = match &store {
        Ok(store) => rig.try_queue(store).await.is_ok(),
        Err(_) => false,
    };
    let has_finished = is_open && rig.simulated.operations() - before <= operations;
    rig.cut_power(how);
    has_finished
}

fn power_cuts(seed: u64) -> [PowerCut; 3] {
    [PowerCut::LoseUnsynced, PowerCut::Random(seed), PowerCut::KeepAll]
}

#[tokio::test]
async fn every_version_is_raised_by_a_start_and_not_by_verify() {
    for old in 1..VERSION {
        let rig = with_message().await;
        assert_eq!(version(&rig), VERSION);
        set_version(&rig, old, FENCED);
        if old.is_multiple_of(2) {
            rig.disk.create_dir_all(Path::new(JOURNAL)).unwrap();
        }
        let operations = rig.simulated.operations();
        let report = verify(&rig.disk, &rig.options.data, &mut |_, _| {}).unwrap();
        assert_eq!((report.format_version, report.problems.len(), rig.simulated.operations()), (old, 0, operations));

        let store = rig.open();
        assert_eq!(version(&rig), VERSION);
        assert_eq!(rig.queue(&store).await.all(0).await.texts(), ["stored"]);
        assert!(!rig.disk.exists(Path::new(JOURNAL)).unwrap() && manifest_files(&rig, "journal").is_empty());
    }
}

#[tokio::test]
async fn a_missing_journal_is_noticed_after_any_power_cut() {
    for operations in 0..16 {
        for how in power_cuts(operations) {
            let mut rig = with_message().await;
            set_version(&rig, 6, FENCED);
            assert!(!start_until_power_cut(&mut rig, operations, how).await);
            let store = rig.open();
            let error = rig.try_queue(&store).await.err().unwrap().to_string();
            assert!(error.contains(".journal is missing"), "{operations}, {how:?}: {error}");
            assert_eq!(version(&rig), VERSION);
        }
    }
}

#[tokio::test]
async fn the_old_version_overrules_the_marker_of_an_interrupted_migration() {
    let rig = with_message().await;
    rig.disk.create(Path::new("/data/manifest/journal")).unwrap();
    set_version(&rig, 5, FENCED);
    let store = rig.open();
    assert_eq!(rig.queue(&store).await.all(0).await.texts(), ["stored"]);
}

#[tokio::test]
async fn keys_do_not_survive_a_truncation_that_left_their_files() {
    // A later expiry overwrites the cause of the trim. Without the first release, this is a truncation that was interrupted.
    for (by_first_release, expires) in [(true, false), (true, true), (false, false)] {
        let rig = truncated(by_first_release, expires).await;
        // A queue that is offline during the migration is checked when it opens.
        rig.open().close().await;
        assert_eq!(version(&rig), VERSION);

        let store = rig.open();
        let queue = rig.queue(&store).await;
        assert!(!is_duplicate(&queue, KEY).await);
        assert_eq!(put_delayed(&queue).await.unwrap(), if by_first_release { (false, 2) } else { (true, 1) });
    }
}

#[tokio::test]
async fn a_fenced_directory_keeps_the_keys_of_delayed_puts() {
    let rig = truncated(true, false).await;
    write_file_atomically(&*rig.disk, &rig.options.data.join("broker-name"), FENCED).unwrap();
    let store = rig.open();
    assert_eq!(put_delayed(&rig.queue(&store).await).await.unwrap(), (true, 1));
}

#[tokio::test]
async fn stale_keys_are_deleted_once_after_any_power_cut() {
    for operations in 0.. {
        let mut has_finished = true;
        for how in power_cuts(operations) {
            let mut rig = truncated(true, true).await;
            has_finished &= start_until_power_cut(&mut rig, operations, how).await;
            // The second round finds the keys that the first has stored.
            for is_known in [false, true] {
                let store = rig.open();
                let queue = rig.queue(&store).await;
                assert_eq!(is_duplicate(&queue, KEY).await, is_known, "{operations}, {how:?}");
                assert_eq!(put_delayed(&queue).await.unwrap(), (is_known, 2), "{operations}, {how:?}");
                assert_eq!((version(&rig), manifest_files(&rig, ".unchecked").len()), (VERSION, 0));
                rig.cut_power(PowerCut::LoseUnsynced);
            }
        }
        if has_finished {
            break;
        }
    }
}

#[tokio::test]
async fn a_full_disk_opens_with_the_old_version_until_a_sweep_finds_space() {
    for old in [1, 2] {
        let mut rig = with_message().await;
        set_version(&rig, old, UNFENCED);
        if old == 2 {
            create_dir_durably(&*rig.disk, Path::new(JOURNAL)).unwrap();
        }
        // The second start finds whatever the first has left.
        for is_last in [false, true] {
            fill_disk(&rig);
            let store = rig.open();
            let queue = rig.queue(&store).await;
            rig.simulated.set_free_bytes(Some(0));
            store.sweep();
            assert_eq!(queue.all(0).await.texts(), ["stored"]);
            assert!(matches!(put_delayed(&queue).await, Err(StoreError::NoSpace { .. })));
            assert_eq!(version(&rig), old);
            if is_last {
                rig.simulated.set_free_bytes(None);
                store.sweep();
            }
            rig.cut_power(PowerCut::LoseUnsynced);
        }
        assert_eq!((version(&rig), manifest_files(&rig, ".unchecked").len()), (VERSION, 0));
        let store = rig.open();
        assert_eq!(rig.queue(&store).await.all(0).await.texts(), ["stored"]);
    }
}

/// `queues/` can have space while the volume of the format file is full.
#[tokio::test]
async fn the_old_version_gets_no_compressed_block_or_delayed_put() {
    let mut rig = with_message().await;
    // Only the test sweeps.
    rig.options.sweep = std::time::Duration::from_secs(3600);
    set_version(&rig, 1, FENCED);
    fill_disk(&rig);
    let store = rig.open();
    let queue = rig.queue(&store).await;
    rig.simulated.set_free_bytes(None);
    queue.store.set_compressed(true);
    let is_stored_plain = async |letter: &str| {
        queue.put(0, &[&letter.repeat(10_000)]).await;
        rig.files(".segment").iter().any(|path| String::from_utf8_lossy(&rig.bytes(path)).contains(&letter.repeat(100)))
    };

    assert!(is_stored_plain("a").await);
    assert_eq!(version(&rig), 1);

    // A delayed put raises the version itself.
    put_delayed(&queue).await.unwrap();
    assert_eq!(version(&rig), VERSION);
    assert!(!is_stored_plain("b").await);
}
