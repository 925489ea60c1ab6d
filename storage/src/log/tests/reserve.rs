//! A full disk can be freed, any number of times.

use super::dedup::put;
use super::*;
use crate::dedup::Tag;

#[tokio::test]
async fn truncation_and_expiry_free_a_full_disk() {
    // A single segment, and several that are large enough to be kept as spares.
    for (puts, truncates) in [(10, true), (10, false), (40, true), (40, false)] {
        let rig = Rig::simulated();
        let mut store = rig.open();
        let mut queue = rig.queue(&store).await;
        for round in 0..8 {
            rig.simulated.set_free_bytes(None);
            for n in 0..puts {
                put(&queue, Tag::key(n, 0, rig.spec.ttl_ms), 4000).await.unwrap().unwrap();
            }
            if round % 2 == 1 {
                rig.simulated.set_free_bytes(Some(0));
                store.close().await;
                store = rig.open();
                queue = rig.queue(&store).await;
            }
            rig.simulated.set_free_bytes(Some(0));
            if truncates {
                queue.store.truncate().await.unwrap();
            } else {
                rig.clock.advance(rig.spec.ttl_ms + 1);
                store.sweep();
            }
            let deadline = std::time::Instant::now() + std::time::Duration::from_secs(20);
            while queue.store.disk_bytes() != Some(4096) {
                assert!(std::time::Instant::now() < deadline, "round {round}: {:?} bytes are left", queue.store.disk_bytes());
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                store.sweep();
            }
            queue.put(0, &["space again"]).await;
        }
        store.close().await;
    }
}

#[tokio::test]
async fn the_space_is_free_when_a_truncation_returns() {
    let rig = Rig::real();
    let store = rig.open();
    let queue = rig.queue(&store).await;
    for round in 0..50 {
        queue.put(0, &["a"]).await;
        queue.store.truncate().await.unwrap();
        assert_eq!(rig.files(".segment").len(), 1, "round {round}");
    }
    store.close().await;
    assert!(!rig.options.data.join("index").exists(), "removed segments are not indexed");
}

#[tokio::test]
async fn a_queue_that_did_not_fit_leaves_no_directory() {
    let rig = Rig::simulated();
    let store = rig.open();
    rig.simulated.set_free_bytes(Some(0));
    assert!(matches!(rig.try_queue(&store).await, Err(StoreError::NoSpace { .. })));
    assert!(!rig.disk.exists(&rig.dir()).unwrap());
    rig.simulated.set_free_bytes(None);
    rig.queue(&store).await.put(0, &["space again"]).await;
}
