//! A wrong clock deletes no file and forgets no idempotency key.

use super::dedup::{is_duplicate, put};
use super::*;
use crate::clock::Clock;
use crate::dedup::Tag;
use crate::expiry::BELIEVED_AFTER_MS;
use crate::store::{SizeLimit, WhenFull};

const DAY_MS: i64 = 86_400_000;
const KEY: Tag = Tag::key(1, 0, 3_600_000);

/// Opens the store a day later, which is either a long downtime or a wrong clock.
async fn start_a_day_later(rig: &Rig) -> (SegmentStore, Queue) {
    rig.clock.set_wall(START_MS + DAY_MS);
    let store = rig.open();
    let queue = rig.queue(&store).await;
    (store, queue)
}

async fn messages_at_the_right_time(rig: &Rig, partition: i16) -> usize {
    rig.clock.set_wall(START_MS);
    let store = rig.open();
    let messages = numbers(&rig.queue(&store).await, partition).await.0.len();
    store.close().await;
    messages
}

#[tokio::test]
async fn segments_are_deleted_ten_minutes_after_a_start() {
    for (uptime_ms, left) in [(BELIEVED_AFTER_MS - 1, 60), (BELIEVED_AFTER_MS, 0)] {
        let rig = Rig::simulated();
        rig.three_segments().await;
        let (store, queue) = start_a_day_later(&rig).await;
        assert_eq!(queue.statistics(1).await.messages, 0);
        rig.clock.advance(uptime_ms);
        store.sweep();
        // The first put starts a segment, whose header must not record what is hidden.
        queue.put(0, &["v"]).await;
        assert_eq!(queue.all(1).await.ids(), []);
        store.close().await;
        assert_eq!(messages_at_the_right_time(&rig, 1).await, left);
    }
}

#[tokio::test]
async fn a_short_or_lowered_ttl_frees_space_right_after_a_start() {
    for is_lowered in [false, true] {
        let mut rig = Rig::simulated();
        rig.three_segments().await;
        rig.spec.ttl_ms = if is_lowered { rig.spec.ttl_ms } else { 1000 };
        let (store, queue) = start_a_day_later(&rig).await;
        let ttl_ms = if is_lowered { rig.spec.ttl_ms / 2 } else { 1000 };
        queue.store.reconfigure(QueueSpec { ttl_ms, ..rig.spec.clone() }, None).await.unwrap();
        rig.clock.advance(1000);
        // A segment that is still being indexed is deleted by a later sweep. The clock stands still meanwhile.
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
        while queue.store.disk_bytes() != Some(4096) {
            assert!(std::time::Instant::now() < deadline, "{:?} bytes are left", queue.store.disk_bytes());
            store.sweep();
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        store.close().await;
    }
}

#[tokio::test]
async fn hidden_messages_neither_count_towards_the_size_limit_nor_make_room() {
    let mut rig = Rig::simulated();
    rig.spec.limit = Some(SizeLimit { max_bytes: 155_000, when_full: WhenFull::Reject, keep_unread: false });
    rig.three_segments().await;
    let (store, queue) = start_a_day_later(&rig).await;
    let value = "x".repeat(2500);
    for _ in 0..60 {
        queue.put(0, &[&value]).await;
    }
    assert!(matches!(refused(&queue, 0, &[&value, &value]).await, StoreError::QueueFull { .. }));
    store.close().await;
    assert_eq!(messages_at_the_right_time(&rig, 1).await, 60);
}

#[tokio::test]
async fn a_put_under_a_clock_that_was_behind_does_not_take_the_backlog_with_it() {
    let rig = Rig::simulated();
    rig.three_segments().await;
    rig.clock.set_wall(START_MS - DAY_MS);
    let store = rig.open();
    rig.queue(&store).await.put(0, &["stamped a day ago"]).await;
    store.close().await;
    rig.clock.set_wall(START_MS);
    let store = rig.open();
    rig.queue(&store).await;
    rig.clock.advance(BELIEVED_AFTER_MS);
    store.sweep();
    store.close().await;
    assert_eq!(messages_at_the_right_time(&rig, 1).await, 60);
}

#[tokio::test]
async fn a_step_of_the_clock_forgets_no_key() {
    for step_ms in [DAY_MS, -DAY_MS] {
        let rig = Rig::simulated();
        let store = rig.open();
        let queue = rig.queue(&store).await;
        let during = Tag::key(2, 0, 3_600_000);
        put(&queue, KEY, 1).await.unwrap().unwrap();
        rig.clock.set_wall(START_MS + step_ms);
        put(&queue, during, 1).await.unwrap().unwrap();
        store.sweep();
        for _ in 0..2 {
            assert!(is_duplicate(&queue, KEY).await && is_duplicate(&queue, during).await, "at {}", rig.clock.now_ms());
            rig.clock.set_wall(START_MS);
        }
    }
}

#[tokio::test]
async fn a_start_with_the_clock_ahead_forgets_no_key() {
    for restarts in [true, false] {
        let rig = Rig::simulated();
        let tags = [KEY, Tag::producer(1, 1, false), Tag::key(2, 0, 3_600_000)];
        // In two sealed segments and the newest one.
        for tag in tags {
            let store = rig.open();
            put(&rig.queue(&store).await, tag, 1).await.unwrap().unwrap();
            store.close().await;
        }
        let (mut store, mut queue) = start_a_day_later(&rig).await;
        for _ in 0..3 {
            queue.put(1, &[&"x".repeat(50_000)]).await;
        }
        rig.clock.set_wall(START_MS);
        if restarts {
            store.close().await;
            store = rig.open();
            queue = rig.queue(&store).await;
        }
        for tag in tags {
            assert!(is_duplicate(&queue, tag).await, "{tag:?}");
        }
    }
}

#[tokio::test]
async fn a_key_from_a_clock_that_was_behind_keeps_exactly_its_window() {
    for ids_are_ahead in [false, true] {
        let rig = Rig::simulated();
        if ids_are_ahead {
            rig.three_segments().await;
        }
        rig.clock.set_wall(START_MS - DAY_MS);
        let store = rig.open();
        let queue = rig.queue(&store).await;
        put(&queue, KEY, 1).await.unwrap().unwrap();
        rig.clock.set_wall(START_MS);
        for (wait_ms, is_known) in [(0, true), (KEY.window_ms - 1, true), (1, false)] {
            rig.clock.advance(wait_ms);
            assert_eq!(is_duplicate(&queue, KEY).await, is_known);
        }
    }
}
