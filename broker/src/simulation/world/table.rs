//! A queue's table of delayed or waiting messages as one broker reaches it, with delays, and writes that fail or arrive late.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::{Change, DelayTable, Row};
use hqueue_storage::store::{IdRuns, StoreError};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::database::{Link, WRITE_TIMEOUT, failure};
use super::host::millis;

/// A broken promise of the database, which a scenario plants to show that its checks find the consequence.
#[derive(Clone, Copy, Debug)]
pub enum Planted {
    /// The next write of a single row, which begins a release, is acknowledged and lost. The write that ends the release then fails.
    LostIntent,
    /// The next write of several rows, which ends a release, is acknowledged and lost.
    LostRenewal,
}

/// What happens to the next writes to one table.
#[derive(Debug, Default)]
pub(super) struct Faults {
    pub(super) failure: Option<StoreError>,
    pub(super) planted: Option<Planted>,
    /// The next write fails without being sent.
    is_refusing: bool,
}

impl Faults {
    /// The answer to a write that does not reach the table.
    fn intercept(&mut self, changes: &[Change]) -> Option<Result<(), StoreError>> {
        if std::mem::take(&mut self.is_refusing) {
            return Some(Err(failure(true)));
        }
        let planted = self.planted.take_if(|planted| matches!(planted, Planted::LostIntent) == (changes.len() == 1))?;
        self.is_refusing = matches!(planted, Planted::LostIntent);
        Some(Ok(()))
    }
}

#[derive(Debug)]
pub(super) struct RemoteTable {
    pub(super) rows: Arc<dyn DelayTable>,
    pub(super) link: Link,
    pub(super) faults: Arc<Mutex<Faults>>,
}

impl RemoteTable {
    /// The write arrives after `delay`, even if nobody waits for it any more.
    fn send(&self, partition: i16, changes: Vec<Change>, delay: Duration) -> tokio::task::JoinHandle<Result<(), StoreError>> {
        let rows = Arc::clone(&self.rows);
        let link = self.link.clone();
        tokio::spawn(async move {
            let write = rows.write(partition, changes);
            sleep(delay).await;
            link.run(write).await
        })
    }
}

impl DelayTable for RemoteTable {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        Box::pin(self.link.run(self.rows.partitions()))
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.link.run(self.rows.acquire(partition)))
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(self.link.run(self.rows.scan(partition, keys, limit)))
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            if let Some(answer) = self.faults.lock().intercept(&changes) {
                return answer;
            }
            let planned = self.faults.lock().failure.take();
            let Some(error) = planned else {
                let answer = timeout(WRITE_TIMEOUT, self.send(partition, changes, Duration::ZERO)).await;
                return answer.map_or_else(|_| Err(failure(true)), Result::unwrap);
            };
            // The request is lost, its reply is lost, or it arrives late.
            match fastrand::u8(0..3) {
                0 => {}
                1 => drop(self.send(partition, changes, Duration::ZERO).await),
                _ => drop(self.send(partition, changes, millis(0..3000))),
            }
            self.link.travel().await;
            Err(error)
        })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.link.run(self.rows.clear()))
    }

    fn retract<'a>(&'a self, partition: i16, ids: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        self.rows.retract(partition, ids)
    }
}
