//! The table in which subscribers record what became of their messages. It is optional.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::try_join_all;
use uuid::Uuid;

use super::{START_MS, World};
use crate::delayed::Row;
use crate::store::{QueueSpec, StoreError};
use crate::{HistoryRow, HistoryTable};

pub(super) fn entry(partition: i16, key: &'static str, message_ms: i64) -> Vec<HistoryRow> {
    vec![HistoryRow::new(partition, key.into(), "v".into(), message_ms)]
}

async fn rows(table: &dyn HistoryTable, partition: i16) -> Result<Vec<Row>, StoreError> {
    table.scan(partition, Bytes::new()..vec![0xff; 65].into(), usize::MAX).await
}

pub(super) async fn keys(table: &dyn HistoryTable, partition: i16) -> Vec<Bytes> {
    rows(table, partition).await.unwrap().into_iter().map(|(key, _)| key).collect()
}

pub(super) async fn scans_show_each_row_once_across_reopenings(world: &mut World) {
    let mut queue = world.queue(3).await;
    let Some(mut table) = queue.store.history_table() else { return };
    assert_eq!(rows(&*table, 0).await.unwrap(), []);
    let key = |n: usize| Bytes::from(format!("{n:03}"));
    let row = |n: usize| HistoryRow::new(i16::from(n % 3 == 1), key(n), key(n).repeat(n).into(), START_MS);
    let mut model = BTreeMap::new();
    for round in 0..12 {
        let added: Vec<_> = (0..60).chain([59]).map(|n| row((round * 53 + n * 37) % 500)).collect();
        model.extend(added.iter().map(|row| ((row.partition, row.key.clone()), row.value.clone())));
        try_join_all(added.chunks(25).map(|rows| table.append(rows.to_vec()))).await.unwrap();
        if round % 6 == 3 {
            queue = world.reopened(queue).await;
            table = queue.store.history_table().unwrap();
        }
        let scans =
            [(0, 0, 999, 999), (1, 0, 999, 7), (1, 90, 120, 999), (2, 0, 999, 9), (0, 9, 9, 9), (0, 90, 9, 9), (0, 0, 99, 0)];
        for (partition, start, end, limit) in scans {
            let keys = key(start)..key(end);
            let matching = model.iter().filter(|((p, key), _)| *p == partition && keys.contains(key));
            let expected: Vec<Row> = matching.take(limit).map(|((_, key), value)| (key.clone(), value.clone())).collect();
            assert!(table.scan(partition, keys.clone(), limit).await.unwrap() == expected, "round {round}, {keys:?}");
        }
    }
}

pub(super) async fn the_largest_append_is_kept_and_is_no_message(world: &mut World) {
    let queue = world.queue(1).await;
    let Some(table) = queue.store.history_table() else { return };
    let ids = queue.put(0, &["m"]).await;
    let before = queue.statistics(0).await;
    let mut expected: Vec<Row> = vec![(vec![0].into(), Bytes::new())];
    expected.extend((1..=3_u8).map(|n| (Bytes::from(vec![n]), Bytes::from(vec![n; 1 << 20]))));
    expected.extend((0..2500_u16).map(|n| ([&[0xfe][..], &n.to_be_bytes()].concat().into(), vec![7; 400].into())));
    expected.push((vec![0xff; 64].into(), "last".into()));
    let added = expected.iter().map(|(key, value)| HistoryRow::new(0, key.clone(), value.clone(), START_MS));
    table.append(added.collect()).await.unwrap();
    table.append(Vec::new()).await.unwrap();
    let queue = world.reopened(queue).await;
    let table = queue.store.history_table().unwrap();
    assert!(rows(&*table, 0).await.unwrap() == expected);
    assert_eq!(table.last_loss(), None);
    assert_eq!(queue.statistics(0).await, before);
    assert_eq!(queue.all(0).await.ids(), ids);
}

pub(super) async fn it_goes_away_with_a_truncation_and_with_its_queue(world: &mut World) {
    let queue = world.queue(1).await;
    let Some(table) = queue.store.history_table() else { return };
    let old = queue.put(0, &["old"]).await[0];
    table.append(entry(0, "old", old.timestamp)).await.unwrap();
    world.clock.advance(10);
    queue.put(0, &["later"]).await;
    queue.store.truncate().await.unwrap();
    let new = queue.put(0, &["new"]).await[0];
    table.append(entry(0, "new", new.timestamp)).await.unwrap();
    assert_eq!(keys(&*table, 0).await, ["new"]);

    world.store.remove_queue(&queue.spec.name, queue.spec.uid).await.unwrap();
    assert!(matches!(rows(&*table, 0).await, Err(StoreError::Closed)));
    assert!(matches!(table.append(entry(0, "late", new.timestamp)).await, Err(StoreError::Closed)));
    let next = world.open(QueueSpec { uid: Uuid::new_v4(), ..queue.spec }).await;
    assert_eq!(rows(&*next.store.history_table().unwrap(), 0).await.unwrap(), []);
}
