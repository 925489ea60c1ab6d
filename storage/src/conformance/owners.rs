//! Two brokers that share a store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_protocol::id::MessageId;
use uuid::Uuid;

use super::history::{entry, keys};
use super::scan::open_block;
use super::waiting::{acquired, row, rows, set};
use super::{Queue, START_MS, World, batch};
use crate::dedup::{Skipped, Tag};
use crate::marks::{Mark, MarkError, Marks};
use crate::store::{Cursor, IdRuns, MessageStore, QueueSpec, StoreError};

/// A broker's session. Once it has expired it reserves nothing, but the broker does not notice.
#[derive(Debug)]
struct Session {
    highest_ms: Arc<AtomicI64>,
    below_ms: AtomicI64,
    is_expired: AtomicBool,
}

impl Marks for Session {
    fn current(&self) -> Option<Mark> {
        Some(Mark { session: 1, below_ms: self.below_ms.load(SeqCst) })
    }

    fn reserve(&self, below_ms: i64) -> BoxFuture<'_, Result<Mark, MarkError>> {
        Box::pin(async move {
            if self.is_expired.load(SeqCst) {
                return Err(MarkError { reason: "the session has expired".to_owned() });
            }
            self.highest_ms.fetch_max(below_ms, SeqCst);
            Ok(Mark { session: 1, below_ms: self.below_ms.fetch_max(below_ms, SeqCst).max(below_ms) })
        })
    }

    fn highest_and_unconfirmed(&self) -> BoxFuture<'_, Result<(i64, i64), MarkError>> {
        Box::pin(async { Ok((self.highest_ms.load(SeqCst), 0)) })
    }
}

struct Broker {
    queue: Queue,
    session: Arc<Session>,
    _store: Arc<dyn MessageStore>,
}

impl Broker {
    async fn acquire(&self, partition: i16) {
        self.queue.store.acquire(partition).await.unwrap();
    }

    async fn release(&self, partition: i16) {
        self.queue.store.release(partition).await.unwrap();
    }

    async fn take_over_from(&self, former: &Self) {
        former.session.is_expired.store(true, SeqCst);
        self.acquire(0).await;
    }

    async fn ready(&self, partition: i16) -> &Queue {
        if let Some(ready) = self.queue.store.ready(partition, 10) {
            ready.await.unwrap();
        }
        &self.queue
    }

    async fn put(&self, partition: i16, value: &str) -> MessageId {
        self.ready(partition).await.put(partition, &[value]).await[0]
    }

    async fn put_tagged(&self, tag: Tag) -> Result<IdRuns, Skipped> {
        self.ready(0).await.store.append_tagged(0, batch("t", &["a", "b"]), tag).unwrap().await.unwrap()
    }

    async fn expect_not_owned(&self, partition: i16) {
        for (method, answer) in self.queue.answers(partition).await {
            assert!(matches!(answer, Some(StoreError::NotHeld { .. })), "{method} answers {answer:?}");
        }
    }
}

/// Brokers with the same queue of two partitions. The first owns partition 0.
async fn brokers<const N: usize>(world: &World) -> [Broker; N] {
    let spec = QueueSpec {
        name: "orders".to_owned(),
        uid: Uuid::new_v4(),
        partitions: 2,
        ttl_ms: 3_600_000,
        hold_ms: None,
        limit: None,
    };
    let (highest_ms, mut brokers) = (Arc::default(), Vec::new());
    for _ in 0..N {
        let session = Arc::new(Session { highest_ms: Arc::clone(&highest_ms), below_ms: 0.into(), is_expired: false.into() });
        let store = world.join(Arc::clone(&session) as _).await;
        brokers.push(Broker { queue: Queue::open(&*store, spec.clone()).await.unwrap(), session, _store: store });
    }
    brokers[0].acquire(0).await;
    brokers.try_into().ok().unwrap()
}

pub(super) async fn only_an_acquired_partition_is_served(world: &mut World) {
    let [broker] = brokers(world).await;
    broker.expect_not_owned(1).await;
    let queue = broker.ready(0).await;
    let in_flight = queue.store.append(0, batch("t", &["v"])).unwrap();
    // A slow store may give up waiting for the append.
    let released = queue.store.release(0).await;
    assert!(in_flight.done.await.unwrap().is_ok() || released.is_err(), "a release waits for appends");
    broker.expect_not_owned(0).await;
    broker.release(0).await;
}

pub(super) async fn ids_and_numbers_continue_after_a_release(world: &mut World) {
    let brokers: [Broker; 2] = brokers(world).await;
    let mut ids = Vec::new();
    for round in 0..4 {
        let (owner, next) = (&brokers[round % 2], &brokers[(round + 1) % 2]);
        ids.push(owner.put(0, "v").await);
        let committed = owner.queue.committed(0);
        // After a timeout, the next owner recovers as from a crash.
        let is_graceful = owner.queue.store.release(0).await.is_ok();
        next.acquire(0).await;
        assert_eq!(next.queue.committed(0), committed);
        ids.push(next.put(0, "v").await);
        if is_graceful {
            assert_eq!(ids[ids.len() - 1], ids[ids.len() - 2].successor(), "a graceful handover skips no ids");
        }
    }
    assert_eq!(ids[0].timestamp, START_MS);
    let found = brokers[0].queue.all(0).await;
    assert_eq!(found.ids(), ids);
    assert!(found.messages.iter().map(|message| message.number).eq(0..8));
}

pub(super) async fn a_former_owner_overwrites_nothing(world: &mut World) {
    let [former, owner, third] = brokers(world).await;
    let before = former.put(0, "before").await;
    owner.take_over_from(&former).await;
    assert_eq!(owner.queue.all(0).await.ids(), [before]);
    let after = owner.put(0, "after").await;
    // A store may refuse it, or store it below the new owner's ids. Either way, the broker does not acknowledge it.
    let late = former.queue.try_put(0, &["late"]).await;
    assert!(late.iter().flatten().all(|id| *id < after), "the former owner was given {late:?}, and the new one {after}");
    third.take_over_from(&owner).await;
    for (id, value) in [(before, "before"), (after, "after")] {
        // Not a scan, which rejects the running number that a late message may repeat.
        let found = open_block(&third.queue.read(0, Cursor::at(id), 1).await.blocks[0]);
        assert_eq!((found[0].id, &found[0].value[..]), (id, value.as_bytes()));
    }
    assert!(third.put(0, "last").await > after);
}

pub(super) async fn the_next_owner_knows_tags_until_a_truncation(world: &mut World) {
    let [former, owner] = brokers(world).await;
    let tags = [Tag::key(1, 1, 600_000), Tag::producer(2, 1, false)];
    let ids = [former.put_tagged(tags[0]).await.unwrap(), former.put_tagged(tags[1]).await.unwrap()];
    owner.take_over_from(&former).await;
    for (tag, ids) in tags.into_iter().zip(ids) {
        let repeated = owner.put_tagged(tag).await;
        assert!(matches!(repeated, Err(Skipped::Duplicate(receipt)) if receipt.ids() == ids), "{repeated:?}");
    }
    assert!(matches!(owner.put_tagged(Tag::key(1, 2, 600_000)).await, Err(Skipped::Conflict(_))));
    assert_eq!(owner.put_tagged(Tag::producer(2, 3, true)).await, Err(Skipped::OutOfOrder));
    owner.put_tagged(Tag::producer(2, 2, true)).await.unwrap();
    assert_eq!(owner.queue.all(0).await.messages.len(), 6);
    owner.queue.store.truncate().await.unwrap();
    owner.put_tagged(tags[0]).await.unwrap();
}

pub(super) async fn a_former_owner_cannot_change_delayed_rows(world: &mut World) {
    let [former, owner] = brokers(world).await;
    // Delayed messages are optional.
    let Some((old, new)) = former.queue.store.delay_table().zip(owner.queue.store.delay_table()) else { return };
    old.acquire(0).await.unwrap();
    old.write(0, set("before")).await.unwrap();
    owner.take_over_from(&former).await;
    new.acquire(0).await.unwrap();
    assert!(old.write(0, set("late")).await.is_err(), "the former owner is fenced");
    assert_eq!(new.partitions().await.unwrap(), [0]);
    assert_eq!(new.scan(0, "a".into().."z".into(), 10).await.unwrap(), [(Bytes::from("k"), Bytes::from("before"))]);
}

pub(super) async fn only_the_owner_changes_waiting_rows(world: &mut World) {
    let [former, owner] = brokers(world).await;
    let old = acquired(&former.queue).await;
    old.write(0, set("before")).await.unwrap();
    owner.take_over_from(&former).await;
    let new = acquired(&owner.queue).await;
    assert!(old.write(0, set("late")).await.is_err(), "the former owner is fenced");
    drop(former.queue.store.release(0).await);
    assert!(matches!(old.acquire(0).await, Err(StoreError::NotHeld { .. })));
    old.clear().await.unwrap();
    assert_eq!(rows(&*new, 0).await.unwrap(), row("before"));
    new.write(0, set("after")).await.unwrap();
}

pub(super) async fn every_broker_appends_and_scans_history(world: &mut World) {
    let all: [Broker; 3] = brokers(world).await;
    let [Some(owner), Some(other), Some(reader)] = all.each_ref().map(|broker| broker.queue.store.history_table()) else {
        return;
    };
    assert!(keys(&*reader, 0).await.is_empty());
    // Both find that the history does not exist yet.
    tokio::try_join!(owner.append(entry(0, "a", START_MS)), other.append(entry(0, "b", START_MS))).unwrap();
    for table in [owner, other, reader] {
        assert_eq!(keys(&*table, 0).await, ["a", "b"]);
    }
}

pub(super) async fn added_partitions_and_a_new_ttl_apply_to_every_owner(world: &mut World) {
    let [first, second] = brokers(world).await;
    first.put(0, "old").await;
    world.clock.advance(2000);
    let spec = QueueSpec { partitions: 3, ttl_ms: 1000, ..first.queue.spec.clone() };
    for broker in [&first, &second] {
        broker.queue.store.reconfigure(spec.clone(), None).await.unwrap();
        broker.expect_not_owned(2).await;
    }
    assert_eq!(first.queue.all(0).await.ids(), []);
    first.acquire(2).await;
    let added = first.put(2, "new").await;
    first.session.is_expired.store(true, SeqCst);
    second.acquire(2).await;
    assert_eq!(second.queue.all(2).await.ids(), [added]);
}
