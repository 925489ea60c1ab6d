//! A log reports a failed write, and recovers behind the same handle when the disk works again.

use std::time::Duration;

use hqueue_protocol::id::MessageId;

use super::{Rig, refused};
use crate::conformance::START_MS;
use crate::disk::{PowerCut, SimulatedDisk};
use crate::store::Durability;

#[tokio::test]
async fn a_failed_log_reopens_when_the_disk_works_again() {
    for fail in [SimulatedDisk::fail_writes, SimulatedDisk::fail_syncs] {
        let mut rig = Rig::simulated();
        let store = rig.open();
        let queue = rig.queue(&store).await;
        queue.put(0, &["before"]).await;
        let floor = MessageId::new(START_MS + 5000, 0);
        queue.store.raise_ids(1, floor).unwrap();
        fail(&rig.simulated, 0, 1000);
        refused(&queue, 0, &["uncertain"]).await;
        store.sweep();
        assert!(queue.store.write_failure().unwrap().contains(".segment"));
        refused(&queue, 0, &["rejected"]).await;
        assert_eq!(queue.all(0).await.texts(), ["before"]);

        fail(&rig.simulated, 0, 0);
        store.sweep();
        assert_eq!(queue.store.write_failure(), None);
        let commits = queue.commits.commits(0);
        queue.put(0, &["after"]).await;
        assert_eq!(queue.commits.commits(0), commits + 1);
        assert!(queue.put(1, &["other"]).await[0] > floor);
        let texts = queue.all(0).await.texts();
        assert!(texts == ["before", "after"] || texts == ["before", "uncertain", "after"], "{texts:?}");

        rig.cut_power(PowerCut::LoseUnsynced);
        let store = rig.open();
        assert_eq!(rig.queue(&store).await.all(0).await.texts(), texts);
    }
}

#[tokio::test]
async fn acknowledged_groups_of_a_failed_deferred_sync_are_rewritten() {
    let mut rig = Rig::simulated();
    (rig.options.durability, rig.options.async_sync) = (Durability::Async, Duration::from_secs(3600));
    let store = rig.open();
    let queue = rig.queue(&store).await;
    let mut ids = Vec::new();
    for _ in 0..10 {
        ids.extend(queue.put(0, &[&"x".repeat(5000)]).await);
    }
    rig.simulated.fail_syncs(0, 1);
    // Does not fit, so the segment is synced.
    refused(&queue, 0, &[&"x".repeat(50_000)]).await;
    store.sweep();
    assert_eq!(queue.store.write_failure(), None);
    rig.cut_power(PowerCut::LoseUnsynced);
    let store = rig.open();
    assert_eq!(rig.queue(&store).await.all(0).await.ids(), ids);
}

#[tokio::test]
async fn a_full_disk_is_reported_until_there_is_space() {
    let rig = Rig::simulated();
    let store = rig.open();
    let queue = rig.queue(&store).await;
    rig.simulated.set_free_bytes(Some(0));
    refused(&queue, 0, &["v"]).await;
    store.sweep();
    assert!(queue.store.write_failure().unwrap().contains("no space"));
    rig.simulated.set_free_bytes(None);
    store.sweep();
    assert_eq!(queue.store.write_failure(), None);
}
