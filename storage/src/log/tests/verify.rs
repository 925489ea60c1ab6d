//! Offline verification.

use super::Rig;
use super::recovery::block_ends;
use crate::log::{Finding, Report, verify};
use crate::store::MessageStore;

fn run(rig: &Rig) -> Report {
    let (before, mut progress) = (rig.simulated.operations(), Vec::new());
    let report = verify(&rig.disk, &rig.options.data, &mut |done, total| progress.push((done, total))).unwrap();
    assert_eq!(rig.simulated.operations(), before, "nothing is written");
    assert!(progress.is_sorted() && progress.last().is_none_or(|(done, total)| done == total));
    report
}

#[tokio::test]
async fn damage_anywhere_is_found() {
    let rig = Rig::simulated();
    for path in rig.three_segments().await {
        let report = run(&rig);
        assert_eq!((report.problems.len(), report.notes.len(), report.queues[0].messages), (0, 0, Some(60)));
        let (good, end) = (rig.bytes(&path), *block_ends(&rig, &path).last().unwrap() as usize);
        let flipped = [20, 4096, 4120, 5000, end - 10].map(|at| [&good[..at], &[!good[at]], &good[at + 1..]].concat());
        for bytes in flipped.into_iter().chain([good[..end - 100].to_vec(), Vec::new()]) {
            rig.replace(&path, &bytes);
            let report = run(&rig);
            let name = path.file_name().unwrap().to_str().unwrap();
            let names_it = |problem: &Finding| problem.path == path || problem.description.contains(name);
            assert!(!report.queues[0].intact && report.problems.iter().all(names_it), "{report:?}");
        }
        rig.replace(&path, &good);
    }
}

#[tokio::test]
async fn missing_files_are_found() {
    let rig = Rig::simulated();
    for path in rig.three_segments().await {
        rig.disk.remove_file(&path).unwrap();
        assert!(run(&rig).problems[0].description.contains("missing"));
    }
}

#[tokio::test]
async fn a_torn_write_is_only_a_note_unless_a_stop_recorded_a_later_end() {
    for (is_put_since, findings) in [(true, (0, 1)), (false, (1, 0))] {
        let rig = Rig::simulated();
        rig.three_segments().await;
        let store = rig.open();
        if is_put_since {
            rig.queue(&store).await.put(0, &[&"x".repeat(5000)]).await;
        }
        drop(store);
        let path = &rig.files(".segment").pop().unwrap();
        rig.replace(path, &[&rig.bytes(path)[..8000], &[0; 60_000]].concat());
        let report = run(&rig);
        assert_eq!((report.problems.len().min(1), report.notes.len()), findings, "{report:?}");
    }
}

#[tokio::test]
async fn blocks_restored_after_they_were_given_up_are_noted() {
    let rig = Rig::simulated();
    let path = &rig.three_segments().await[2];
    let good = rig.bytes(path);
    rig.replace(path, &[]);
    let store = rig.open();
    rig.queue(&store).await.put(0, &["later"]).await;
    drop(store);
    rig.replace(path, &good);
    assert!(run(&rig).notes[0].description.contains("not part of the log"));
}

/// A stored segment may still end with them.
#[tokio::test]
async fn the_remains_of_a_put_that_did_not_fit_are_only_a_note() {
    let large = "x".repeat(30_000);
    let [rig, with_space] = [Some(0), None].map(|free_bytes| (Rig::simulated(), free_bytes));
    for (rig, free_bytes) in [&rig, &with_space] {
        let store = rig.open();
        let queue = rig.queue(&store).await;
        queue.put(0, &["fits"]).await;
        rig.simulated.set_free_bytes(*free_bytes);
        assert_eq!(queue.try_put(0, &[&large]).await.is_ok(), free_bytes.is_none());
        store.close().await;
    }
    let rig = rig.0;
    assert!(run(&rig).notes.is_empty());
    let path = &rig.files(".segment")[0];
    rig.replace(path, &with_space.0.bytes(path)[..rig.bytes(path).len()]);
    for _ in 0..2 {
        let report = run(&rig);
        assert_eq!((report.problems.len(), report.notes.len(), report.queues[0].messages), (0, 1, Some(1)), "{report:?}");
        let store = rig.open();
        rig.queue(&store).await;
        store.close().await;
    }
}
