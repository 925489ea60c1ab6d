//! Reads cost what they return, and skipping blocks changes no result.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::PutBatch;

use super::Rig;
use crate::admin::StoreAdmin;
use crate::conformance::Queue;
use crate::store::{Backlog, Cursor, MessageStore};

fn rare() -> Arc<[Vec<u8>]> {
    Arc::new([b"rare".to_vec()])
}

async fn backlog(queue: &Queue, partition: i16, from: MessageId) -> Backlog {
    queue.store.backlog(partition, from, rare()).await.unwrap().unwrap()
}

/// The ids of the rare messages. Checks that every running number is accounted for.
async fn read_rare(queue: &Queue, partition: i16, from: MessageId) -> Vec<MessageId> {
    let (mut cursor, mut ids, mut next) = (Cursor::at(from), Vec::new(), None);
    loop {
        let read = queue.store.read_topics(partition, cursor, 10_000, rare()).await.unwrap();
        assert_eq!(read.missing, []);
        for block in &read.blocks {
            assert!(next.replace(block.number + u64::from(block.count)).is_none_or(|next| next == block.number));
            let messages = block.parts.iter().flat_map(|part| part.messages()).map(Result::unwrap);
            ids.extend(messages.filter(|message| message.topic == b"rare" && message.id >= from).map(|message| message.id));
        }
        if read.at_end {
            assert_eq!(next, Some(queue.committed(partition).next_number));
            return ids;
        }
        cursor = read.next;
    }
}

#[tokio::test]
async fn unwanted_bodies_are_not_read() {
    const SIZE: u64 = 20_000;
    const BACKLOG: u64 = 32 * 20 * SIZE;
    let mut rig = Rig::simulated().without_tail();
    (rig.spec.partitions, rig.options.segment_bytes, rig.options.window_cache_bytes) = (32, 4 << 20, 4 << 20);
    rig.options.durability = crate::store::Durability::Async;
    let store = rig.open();
    let queue = rig.queue(&store).await;
    for n in 0..32 * 21 {
        let (topic, len) = if n < 32 * 20 { ("common", SIZE) } else { ("rare", 1) };
        queue.put_as(n % 32, topic, &[&"x".repeat(len as usize)]).await;
    }
    store.close().await;
    for (reader, limit) in [("lag", BACKLOG / 20), ("rare", BACKLOG / 20), ("all", BACKLOG + BACKLOG / 10)] {
        let store = rig.open();
        let queue = rig.queue(&store).await;
        for partition in 0..32 {
            assert_eq!(queue.statistics(partition).await.messages, 21);
            match reader {
                "lag" => assert_eq!(backlog(&queue, partition, MessageId::MIN).await.count.messages, 1),
                "rare" => assert_eq!(read_rare(&queue, partition, MessageId::MIN).await.len(), 1),
                _ => assert_eq!(queue.all(partition).await.messages.len(), 21),
            }
        }
        let read = store.counters().disk_read_bytes;
        assert!(read <= limit, "{reader}: read {read} of {BACKLOG} bytes");
        store.close().await;
    }
}

#[tokio::test]
async fn the_block_at_a_checkpoint_is_read_at_most_once() {
    let rig = Rig::simulated().without_tail();
    let store = rig.open();
    let queue = rig.queue(&store).await;
    let mut batch = PutBatch::default();
    for topic in ["rare", "common", "rare"] {
        batch.push(topic.as_bytes(), &[0; 10_000], &[]);
    }
    let ids = queue.put_batch(0, batch).await;
    assert_eq!(queue.count(0, ids[1], &[], 0).await, (2, true));
    assert!(store.counters().disk_read_bytes < 1000);
    for _ in 0..5 {
        assert_eq!(backlog(&queue, 0, ids[1]).await.count.messages, 1);
    }
    assert!(store.counters().disk_read_bytes < 40_000);
}

#[tokio::test]
async fn a_block_is_cached_by_its_second_read() {
    let mut rig = Rig::simulated().without_tail();
    rig.options.segment_bytes = 4 << 20;
    let store = rig.open();
    let queue = rig.queue(&store).await;
    queue.put_as(0, "t", &[&"x".repeat(500_000)]).await;
    for reads in [1, 2, 2, 2] {
        assert_eq!(queue.all(0).await.texts()[0].len(), 500_000);
        assert_eq!(store.counters().disk_read_bytes / 500_000, reads);
    }
}

#[tokio::test]
async fn a_queue_is_described_by_name() {
    let rig = Rig::simulated();
    let store = rig.open();
    rig.queue(&store).await.put_as(0, "t", &["v"]).await;
    let all = store.stored_queues().await.unwrap();
    assert_eq!((all.len(), store.stored_queues_named("q").await.unwrap()), (1, all));
    for other in ["other", "../queues/q", ""] {
        assert_eq!(store.stored_queues_named(other).await.unwrap(), []);
    }
}

/// The log grows between reads, so directories are extended and entered at any point.
#[tokio::test]
async fn filtered_reads_and_backlogs_match_a_model() {
    for seed in 0..6 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut rig = Rig::simulated();
        rig.spec.partitions = [1, 3, 9][seed as usize % 3];
        (rig.options.segment_bytes, rig.options.tail_cache_bytes) = (2500 << 10, 50_000);
        rig.options.durability = crate::store::Durability::Async;
        let store = rig.open();
        let queue = rig.queue(&store).await;
        let mut model = vec![Vec::new(); 9];
        for round in 0..500 {
            let partition = random.i16(0..rig.spec.partitions);
            let count = if seed >= 3 && round % 50 == 0 { 30 } else { random.usize(1..4) };
            let are_rare: Vec<_> = (0..count).map(|_| random.u8(..20) == 0).collect();
            let mut batch = PutBatch::default();
            for (n, is_rare) in are_rare.iter().enumerate() {
                let topic = if *is_rare { "rare".to_owned() } else { n.to_string() };
                batch.push(topic.as_bytes(), &vec![0; random.usize(..[50, 15_000][round / 100 % 2])], &[]);
            }
            let messages = &mut model[partition as usize];
            messages.extend(queue.put_batch(partition, batch).await.into_iter().zip(are_rare));
            rig.clock.advance(random.i64(0..2));
            if round % 7 == 0 {
                let rest = &messages[random.usize(..messages.len())..];
                let wanted: Vec<_> = rest.iter().filter(|(_, is_rare)| *is_rare).map(|(id, _)| *id).collect();
                assert_eq!(read_rare(&queue, partition, rest[0].0).await, wanted, "seed {seed}");
                let Backlog { count, oldest } = backlog(&queue, partition, rest[0].0).await;
                if count.exact {
                    assert_eq!(count.messages, wanted.len() as u64, "seed {seed}");
                    assert_eq!(oldest.map(|id| id.timestamp), wanted.first().map(|id| id.timestamp), "seed {seed}");
                } else {
                    assert!(seed >= 3 && (wanted.len()..=rest.len()).contains(&(count.messages as usize)), "seed {seed}");
                }
            }
        }
    }
}
