//! The table in which subscribers record their waiting messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;

use super::{Queue, World};
use crate::delayed::{Change, DelayTable, Row};
use crate::store::{QueueSpec, StoreError};

/// The waiting table of a queue, with partition 0 acquired.
pub(super) async fn acquired(queue: &Queue) -> Arc<dyn DelayTable> {
    let table = queue.store.waiting_table().unwrap();
    table.acquire(0).await.unwrap();
    table
}

pub(super) async fn rows(table: &dyn DelayTable, partition: i16) -> Result<Vec<Row>, StoreError> {
    table.scan(partition, Bytes::new()..vec![0xff; 65].into(), usize::MAX).await
}

pub(super) fn set(value: &'static str) -> Vec<Change> {
    vec![Change::put("k".into(), value)]
}

pub(super) fn row(value: &'static str) -> Vec<Row> {
    vec![("k".into(), value.into())]
}

pub(super) async fn scans_show_every_write_across_reopenings(world: &mut World) {
    let mut queue = world.queue(2).await;
    let mut table = acquired(&queue).await;
    let mut model = BTreeMap::<Bytes, Bytes>::new();
    let key = |n: usize| Bytes::from(format!("{n:03}"));
    for round in 0..24 {
        // Deletes from the front, and writes all over the range.
        let front = model.iter().take(25).map(|(key, value)| (key.clone(), Change::delete(key.clone(), value.len())));
        let mut changes: BTreeMap<_, _> = front.collect();
        model.retain(|key, _| !changes.contains_key(key));
        for n in (0..20).map(|n| (round * 53 + n * 37) % 200).filter(|n| round % 4 == 0 || *n > 60) {
            let value = Bytes::from(round.to_string().repeat(n * 10));
            model.insert(key(n), value.clone());
            changes.insert(key(n), Change::put(key(n), value));
        }
        table.write(0, changes.into_values().collect()).await.unwrap();
        if round % 12 == 11 {
            queue = world.reopened(queue).await;
            table = acquired(&queue).await;
        }
        let lookup = key(round * 8)..[&key(round * 8)[..], &[0]].concat().into();
        for (keys, limit) in [(key(0)..key(50), 3), (key(0)..key(999), 999), (key(90)..key(120), 5), (lookup, 1)] {
            let expected: Vec<Row> = model.range(keys.clone()).take(limit).map(|(k, v)| (k.clone(), v.clone())).collect();
            assert!(table.scan(0, keys.clone(), limit).await.unwrap() == expected, "round {round}, {keys:?}");
        }
        let keys: Vec<Bytes> = (round * 8..round * 8 + 12).chain([999, 70, 70]).map(key).collect();
        let expected: Vec<_> = keys.iter().map(|key| model.get(key).cloned()).collect();
        assert!(table.get_many(0, keys).await.unwrap() == expected, "round {round}");
    }
    assert_eq!(table.partitions().await.unwrap(), [0]);
    table.acquire(1).await.unwrap();
    assert_eq!(rows(&*table, 1).await.unwrap(), []);
}

pub(super) async fn the_largest_write_and_the_outermost_keys_are_kept(world: &mut World) {
    let queue = world.queue(1).await;
    let table = acquired(&queue).await;
    let mut expected: Vec<Row> = vec![(vec![0].into(), Bytes::new())];
    expected.extend((1..=222_u8).map(|n| (Bytes::from(vec![n]), Bytes::from(vec![n; 32 << 10]))));
    expected.extend((0..2500_u16).map(|n| ([&[0xfe][..], &n.to_be_bytes()].concat().into(), Bytes::new())));
    expected.push((vec![0xff; 64].into(), "last".into()));
    table.write(0, expected.iter().map(|(key, value)| Change::put(key.clone(), value.clone())).collect()).await.unwrap();
    table.write(0, Vec::new()).await.unwrap();
    let queue = world.reopened(queue).await;
    assert!(rows(&*acquired(&queue).await, 0).await.unwrap() == expected);
}

pub(super) async fn it_is_independent_of_messages_and_delayed_puts(world: &mut World) {
    let queue = world.queue(1).await;
    let waiting = acquired(&queue).await;
    let delayed = queue.store.delay_table();
    waiting.write(0, set("waiting")).await.unwrap();
    assert_eq!(queue.bytes().await, 0);
    if let Some(delayed) = delayed {
        assert!(delayed.partitions().await.unwrap().is_empty());
        delayed.acquire(0).await.unwrap();
        waiting.write(0, set("waiting")).await.unwrap();
        waiting.acquire(0).await.unwrap();
        delayed.write(0, set("delayed")).await.unwrap();
        waiting.clear().await.unwrap();
        assert_eq!(rows(&*delayed, 0).await.unwrap(), row("delayed"));
        waiting.acquire(0).await.unwrap();
        waiting.write(0, set("waiting")).await.unwrap();
        delayed.clear().await.unwrap();
    }
    queue.put(0, &["m"]).await;
    queue.store.truncate().await.unwrap();
    assert_eq!(rows(&*waiting, 0).await.unwrap(), row("waiting"));
}

pub(super) async fn it_must_be_acquired_at_first_and_after_a_clear(world: &mut World) {
    let queue = world.queue(1).await;
    let table = queue.store.waiting_table().unwrap();
    assert!(table.partitions().await.unwrap().is_empty());
    for _ in 0..2 {
        assert!(matches!(rows(&*table, 0).await, Err(StoreError::NotHeld { .. })));
        assert!(matches!(table.get_many(0, vec!["k".into()]).await, Err(StoreError::NotHeld { .. })));
        assert!(matches!(table.write(0, set("early")).await, Err(StoreError::NotHeld { .. })));
        table.acquire(0).await.unwrap();
        assert_eq!(rows(&*table, 0).await.unwrap(), []);
        table.write(0, set("v")).await.unwrap();
        assert_eq!(rows(&*table, 0).await.unwrap(), row("v"));
        table.clear().await.unwrap();
    }
}

pub(super) async fn it_goes_away_with_its_queue(world: &mut World) {
    let queue = world.queue(1).await;
    let table = acquired(&queue).await;
    table.write(0, set("v")).await.unwrap();
    world.store.remove_queue(&queue.spec.name, queue.spec.uid).await.unwrap();
    assert!(matches!(rows(&*table, 0).await, Err(StoreError::Closed)));
    let next = world.open(QueueSpec { uid: Uuid::new_v4(), ..queue.spec }).await;
    assert_eq!(rows(&*acquired(&next).await, 0).await.unwrap(), []);
}

pub(super) async fn it_is_forgotten_for_an_adoption_unless_the_queue_is_open(world: &mut World) {
    let queue = world.queue(1).await;
    let table = acquired(&queue).await;
    let spec = &queue.spec;
    queue.put(0, &["m"]).await;
    table.write(0, set("v")).await.unwrap();
    world.store.forget_waiting(&spec.name, spec.uid).await.unwrap();
    assert_eq!(rows(&*table, 0).await.unwrap(), row("v"));
    world.reopen().await;
    // Not every store has leftovers.
    if world.store.leftover(&spec.name).await.unwrap().is_some() {
        world.store.forget_waiting(&spec.name, spec.uid).await.unwrap();
        let adopted = world.open(spec.clone()).await;
        assert_eq!(rows(&*acquired(&adopted).await, 0).await.unwrap(), []);
        assert_eq!(adopted.all(0).await.texts(), ["m"]);
    }
}
