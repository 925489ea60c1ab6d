//! Held messages outlast the TTL.

use hqueue_protocol::id::MessageId;
use uuid::Uuid;

use super::ttl::expect;
use super::{Queue, START_MS, World};
use crate::store::QueueSpec;

const TTL_MS: i64 = 1000;
const HOUR_MS: i64 = 3_600_000;

async fn held_queue(world: &World, partitions: i16) -> Queue {
    let (name, hold_ms) = ("orders".to_owned(), Some(10_000 * HOUR_MS));
    world.open(QueueSpec { name, uid: Uuid::new_v4(), partitions, ttl_ms: TTL_MS, hold_ms, limit: None }).await
}

/// Puts one block each millisecond, and returns their ids.
async fn put_blocks(world: &World, queue: &Queue, count: usize) -> Vec<MessageId> {
    let mut ids = Vec::new();
    for _ in 0..count {
        ids.extend(queue.put(0, &["v"]).await);
        world.clock.advance(1);
    }
    ids
}

pub(super) async fn messages_expire_only_below_the_hold(world: &mut World) {
    let mut queue = held_queue(world, 2).await;
    let ids = put_blocks(world, &queue, 4).await;
    queue.put(1, &["finished"]).await;
    world.clock.advance(HOUR_MS);
    expect(&queue, &ids).await;
    queue = world.reopened(queue).await;
    world.clock.advance(HOUR_MS);
    expect(&queue, &ids).await;
    queue.store.holds().set(1, MessageId::MAX);
    assert_eq!(queue.statistics(1).await.messages, 0);
    for first in 0..4 {
        queue.store.holds().set(0, ids[first]);
        expect(&queue, &ids[first..]).await;
    }
    queue.store.holds().set(0, ids[3].successor());
    expect(&queue, &[]).await;
}

pub(super) async fn a_hold_removes_nothing_within_the_ttl(world: &mut World) {
    let queue = held_queue(world, 1).await;
    put_blocks(world, &queue, 2).await;
    world.clock.advance(HOUR_MS);
    let young = put_blocks(world, &queue, 3).await;
    queue.store.holds().set(0, young[2]);
    expect(&queue, &young).await;
}

pub(super) async fn a_lower_hold_revives_nothing(world: &mut World) {
    let queue = held_queue(world, 1).await;
    let ids = put_blocks(world, &queue, 3).await;
    queue.store.holds().set(0, ids[2]);
    world.clock.advance(HOUR_MS);
    queue.statistics(0).await;
    queue.store.holds().set(0, MessageId::MIN);
    expect(&queue, &ids[2..]).await;
    expect(&world.reopened(queue).await, &ids[2..]).await;
}

pub(super) async fn a_hold_goes_by_id_and_not_by_arrival(world: &mut World) {
    let queue = held_queue(world, 1).await;
    queue.store.raise_ids(0, MessageId::new(START_MS + 1000 * HOUR_MS, 0)).unwrap();
    let ids = put_blocks(world, &queue, 3).await;
    queue.store.holds().set(0, ids[1]);
    world.clock.advance(HOUR_MS);
    expect(&queue, &ids[1..]).await;
}

pub(super) async fn disabled_holds_keep_nothing(world: &mut World) {
    let queue = held_queue(world, 1).await;
    put_blocks(world, &queue, 2).await;
    queue.store.holds().set_enabled(false);
    world.clock.advance(HOUR_MS);
    expect(&queue, &[]).await;
}
