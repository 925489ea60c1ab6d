//! Tagged appends across restarts, power cuts and rejections.

use futures_util::future::join_all;

use super::*;
use crate::conformance::batch;
use crate::dedup::{Skipped, Tag, TaggedAppend};
use crate::store::{SizeLimit, WhenFull};

pub(super) fn put(queue: &Queue, tag: Tag, bytes: usize) -> TaggedAppend {
    let append = queue.store.append_tagged(0, batch("t", &["x".repeat(bytes).as_str()]), tag);
    append.unwrap_or_else(|error| Box::pin(std::future::ready(Err(error))))
}

fn key(n: u128) -> Tag {
    Tag::key(n, 0, 60_000)
}

pub(super) async fn is_duplicate(queue: &Queue, tag: Tag) -> bool {
    matches!(put(queue, tag, 1).await.unwrap(), Err(Skipped::Duplicate(_)))
}

#[tokio::test]
async fn concurrent_repeats_store_one_copy() {
    let rig = Rig::simulated();
    for stored in [500, 0] {
        let store = rig.open();
        let queue = rig.queue(&store).await;
        let results = join_all((0..1500).map(|n| put(&queue, key(n % 500), 1))).await;
        assert_eq!(results.into_iter().filter(|result| result.as_ref().unwrap().is_ok()).count(), stored);
        assert!(matches!(put(&queue, Tag::key(7, 1, 60_000), 1).await, Ok(Err(Skipped::Conflict(_)))));
        assert_eq!(numbers(&queue, 0).await.0.len(), 500);
        store.close().await;
    }
}

#[tokio::test]
async fn a_key_survives_a_power_cut_exactly_if_its_message_does() {
    for cut in 0..70 {
        let mut rig = Rig::simulated();
        let store = rig.open();
        let queue = rig.queue(&store).await;
        rig.simulated.cut_power_after(Some(cut));
        let mut first_try = Vec::new();
        for n in 0..8 {
            first_try.push(put(&queue, key(n), 20_000).await);
        }
        rig.cut_power(PowerCut::Random(cut));
        store.close().await;
        let store = rig.open();
        let queue = rig.queue(&store).await;
        for (n, first) in (0..).zip(first_try) {
            let again = put(&queue, key(n), 20_000).await.unwrap();
            if let Ok(Ok(ids)) = first {
                assert!(matches!(again, Err(Skipped::Duplicate(receipt)) if receipt.ids() == ids), "cut {cut}, key {n}");
            }
        }
        assert_eq!(numbers(&queue, 0).await.0.len(), 8, "cut {cut}");
        store.close().await;
    }
}

#[tokio::test]
async fn keys_outlive_dropped_segments_but_not_a_truncation() {
    let mut rig = Rig::simulated();
    rig.spec.limit = Some(SizeLimit { max_bytes: 100_000, when_full: WhenFull::DropOldest, keep_unread: false });
    let store = rig.open();
    let queue = rig.queue(&store).await;
    put(&queue, key(1), 1).await.unwrap().unwrap();
    for n in 1..=60 {
        put(&queue, Tag::producer(1, n, n > 1), 20_000).await.unwrap().unwrap();
    }
    assert!(rig.files(".receipts").len() <= 4, "superseded files are deleted");
    store.close().await;
    for remembered in [true, false] {
        let store = rig.open();
        let queue = rig.queue(&store).await;
        assert_eq!(is_duplicate(&queue, key(1)).await, remembered);
        assert_eq!(is_duplicate(&queue, Tag::producer(1, 56, false)).await, remembered);
        queue.store.truncate().await.unwrap();
        store.close().await;
    }
}

#[tokio::test]
async fn a_rejected_put_leaves_no_key_and_is_not_overtaken() {
    let mut rig = Rig::simulated();
    rig.spec.limit = Some(SizeLimit { max_bytes: 50_000, when_full: WhenFull::Reject, keep_unread: false });
    let store = rig.open();
    let queue = rig.queue(&store).await;
    let puts = [(key(1), 49_700), (key(2), 400), (Tag::producer(1, 1, false), 400), (Tag::producer(1, 2, true), 1)];
    let results = join_all(puts.map(|(tag, bytes)| put(&queue, tag, bytes))).await;
    assert!(matches!(results[..], [Ok(Ok(_)), Err(_), Err(_), Ok(Err(Skipped::OutOfOrder))]), "{results:?}");
    assert!(matches!(put(&queue, key(1), 49_700).await, Ok(Err(Skipped::Duplicate(_)))), "a full queue answers repeats");
    for tag in [key(2), Tag::producer(1, 1, false), Tag::producer(1, 2, true)] {
        put(&queue, tag, 1).await.unwrap().unwrap();
    }
    store.close().await;
}
