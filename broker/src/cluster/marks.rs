//! The marks of brokers that share a store, kept in coordination: a node for each broker, which outlives it.
//!
//! That a mark was written *in* a session is certain if that session was ours before and behind the write: one that has ended never comes
//! back. And whoever claims a partition after its owner's session has ended sees every mark that was written in it.

use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use hqueue_coordination::{BoxFuture, SharedCoordinator};
use hqueue_metadata::{MarkRecord, MetadataError, MetadataStore, Record, paths};
use hqueue_storage::marks::{Mark, MarkError, Marks};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::lease::Lease;
use super::members::hex;

/// So many marks are read at once.
const CONCURRENT_READS: usize = 24;

/// Our own mark, and how to read the others.
#[derive(Debug)]
pub struct BrokerMarks {
    store: MetadataStore,
    lease: Lease,
    broker: String,
    current: Mutex<Option<Mark>>,
    /// Held while the mark is moved.
    moving: tokio::sync::Mutex<()>,
    /// Looks at all marks that have begun.
    looks: AtomicU64,
    highest: tokio::sync::Mutex<Highest>,
}

/// The last look at all marks. Whoever asked before it began may take what it found.
#[derive(Debug, Default)]
struct Highest {
    /// Its number.
    look: u64,
    /// The highest mark, and the highest unconfirmed one.
    found_ms: (i64, i64),
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct StoredMark {
    #[serde(flatten)]
    mark: MarkRecord,
    /// Equals the mark's session if its broker confirms. A stored mark may lack it, or have that of an earlier session.
    #[serde(default)]
    confirms_in: Option<String>,
}

impl Record for StoredMark {}

impl BrokerMarks {
    #[must_use]
    pub fn new(coordinator: SharedCoordinator, broker: String) -> Self {
        let lease = Lease::new(&*coordinator);
        Self {
            store: MetadataStore::new(coordinator),
            lease,
            broker,
            current: Mutex::default(),
            moving: tokio::sync::Mutex::default(),
            looks: AtomicU64::new(0),
            highest: tokio::sync::Mutex::default(),
        }
    }

    /// What was reserved in this session.
    fn known(&self, session: i64) -> Mark {
        let known = *self.current.lock();
        let session = session.cast_unsigned();
        known.filter(|mark| mark.session == session).unwrap_or(Mark { session, below_ms: 0 })
    }

    async fn move_up(&self, below_ms: i64) -> Result<Mark, MarkError> {
        let _one = self.moving.lock().await;
        let Some(session) = self.lease.session() else { return Err(failed("no confirmed ZooKeeper session")) };
        let known = self.known(session);
        if known.below_ms >= below_ms {
            return Ok(known);
        }
        let below_ms = self.write(below_ms, session).await.map_err(failed)?;
        if self.lease.last_session() != Some(session) {
            return Err(failed("the ZooKeeper session ended during the reservation"));
        }
        let mark = Mark { session: session.cast_unsigned(), below_ms };
        *self.current.lock() = Some(mark);
        Ok(mark)
    }

    /// Moves the node up; returns where it is then.
    async fn write(&self, below_ms: i64, session: i64) -> Result<i64, MetadataError> {
        let path = paths::mark(&self.broker);
        let raise = |stored: &mut StoredMark| {
            let mark = MarkRecord { below: stored.mark.below.max(below_ms), session: hex(session) };
            *stored = StoredMark { mark, confirms_in: Some(hex(session)) };
            Ok::<_, MetadataError>(())
        };
        loop {
            match self.store.update(&path, raise).await? {
                Some(stored) => return Ok(stored.record.mark.below),
                None => self.store.create(&path, &MarkRecord::default()).await?,
            };
        }
    }

    async fn look(&self) -> Result<(i64, i64), MetadataError> {
        let names = self.store.coordinator().children(paths::MARKS).await?.unwrap_or_default();
        let marks = stream::iter(names).map(|name| async move {
            let stored = self.store.get::<StoredMark>(&paths::mark(&name)).await?;
            let StoredMark { mark, confirms_in } = stored.map(|stored| stored.record).unwrap_or_default();
            Ok((mark.below, if confirms_in == Some(mark.session) { 0 } else { mark.below }))
        });
        let max = |a: (i64, i64), b: (i64, i64)| async move { Ok((a.0.max(b.0), a.1.max(b.1))) };
        marks.buffer_unordered(CONCURRENT_READS).try_fold((0, 0), max).await
    }
}

fn failed(reason: impl ToString) -> MarkError {
    MarkError { reason: reason.to_string() }
}

impl Marks for BrokerMarks {
    fn current(&self) -> Option<Mark> {
        self.lease.session().map(|session| self.known(session))
    }

    fn reserve(&self, below_ms: i64) -> BoxFuture<'_, Result<Mark, MarkError>> {
        Box::pin(self.move_up(below_ms))
    }

    fn highest_and_unconfirmed(&self) -> BoxFuture<'_, Result<(i64, i64), MarkError>> {
        Box::pin(async move {
            // A look that is under way may have passed what we have to see; the one behind it serves all who wait by then.
            let before = self.looks.load(Ordering::SeqCst);
            let mut highest = self.highest.lock().await;
            if highest.look <= before {
                let look = self.looks.fetch_add(1, Ordering::SeqCst) + 1;
                let found_ms = self.look().await.map_err(failed)?;
                *highest = Highest { look, found_ms };
            }
            Ok(highest.found_ms)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hqueue_coordination::Coordinator;
    use hqueue_coordination::embedded::EmbeddedCoordinator;
    use hqueue_storage::disk::RealDisk;

    use super::*;

    fn of(coordinator: &Arc<EmbeddedCoordinator>, broker: &str) -> BrokerMarks {
        BrokerMarks::new(Arc::clone(coordinator) as SharedCoordinator, broker.to_owned())
    }

    #[tokio::test]
    async fn a_mark_only_goes_up_and_belongs_to_its_session() {
        let folder = tempfile::tempdir().unwrap();
        let first = Arc::new(EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap());
        let marks = of(&first, "a");
        assert_eq!(marks.current().unwrap().below_ms, 0, "nothing is reserved");
        let reserved = marks.reserve(1_000).await.unwrap();
        assert_eq!((reserved.below_ms, marks.current()), (1_000, Some(reserved)));
        assert_eq!(marks.reserve(500).await.unwrap(), reserved, "it is there already");
        let second = Arc::new(first.open_session().unwrap());
        let later = of(&second, "a");
        assert_ne!(later.current().unwrap().session, reserved.session);
        assert_eq!(later.current().unwrap().below_ms, 0, "a new session reserves anew");
        assert_eq!(later.reserve(10).await.unwrap().below_ms, 1_000, "never below what was given before");
        second.close().await;
        assert!(later.current().is_none() && later.reserve(2_000).await.is_err());
    }

    #[tokio::test]
    async fn the_highest_is_that_of_all_brokers_the_dead_included() {
        let folder = tempfile::tempdir().unwrap();
        let first = Arc::new(EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap());
        let second = Arc::new(first.open_session().unwrap());
        let marks = of(&first, "a");
        assert_eq!(marks.highest_and_unconfirmed().await, Ok((0, 0)));
        of(&second, "b").reserve(7_000).await.unwrap();
        second.close().await;
        marks.reserve(5_000).await.unwrap();
        assert_eq!(marks.highest_and_unconfirmed().await, Ok((7_000, 0)));
        for unconfirmed in [r#"{"below": 4000, "session": "0x2"}"#, r#"{"below": 4000, "session": "0x2", "confirms_in": "0x1"}"#]
        {
            first.set(&paths::mark("b"), unconfirmed.as_bytes(), None).await.unwrap();
            assert_eq!(marks.highest_and_unconfirmed().await, Ok((5_000, 4_000)));
        }
        first.set(&paths::mark("b"), b"{", None).await.unwrap();
        assert!(
            marks.highest_and_unconfirmed().await.unwrap_err().reason.contains("/marks/b"),
            "a damaged one stops whoever has to know it"
        );
    }

    #[tokio::test]
    async fn many_who_ask_at_once_share_a_look() {
        let folder = tempfile::tempdir().unwrap();
        let coordinator = Arc::new(EmbeddedCoordinator::open(Arc::new(RealDisk), folder.path()).unwrap());
        let marks = of(&coordinator, "a");
        marks.reserve(9).await.unwrap();
        let under_way = marks.highest.lock().await;
        let all = futures_util::future::join_all((0..50).map(|_| marks.highest_and_unconfirmed()));
        let (all, ()) = tokio::join!(all, async { drop(under_way) });
        assert!(all.iter().all(|found| *found == Ok((9, 0))));
        assert_eq!(marks.looks.load(Ordering::SeqCst), 1);
    }
}
