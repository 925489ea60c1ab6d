//! A queue's history as one broker reaches it, with delays, and appends that fail, arrive late or arrive in part.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_storage::delayed::Row;
use hqueue_storage::store::StoreError;
use hqueue_storage::{HistoryRow, HistoryTable};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::database::{Link, WRITE_TIMEOUT, failure};
use super::host::millis;
use super::table::Faults;

#[derive(Debug)]
pub(super) struct RemoteHistory {
    pub(super) rows: Arc<dyn HistoryTable>,
    pub(super) link: Link,
    pub(super) faults: Arc<Mutex<Faults>>,
}

impl RemoteHistory {
    /// The rows arrive after `delay`, even if nobody waits for them any more.
    fn send(&self, rows: Vec<HistoryRow>, delay: Duration) -> JoinHandle<Result<(), StoreError>> {
        let table = Arc::clone(&self.rows);
        let link = self.link.clone();
        tokio::spawn(async move {
            sleep(delay).await;
            link.run(table.append(rows)).await
        })
    }
}

impl HistoryTable for RemoteHistory {
    fn append(&self, mut rows: Vec<HistoryRow>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let planned = self.faults.lock().failure.take();
            let Some(error) = planned else {
                let answer = timeout(WRITE_TIMEOUT, self.send(rows, Duration::ZERO)).await;
                return answer.map_or_else(|_| Err(failure(true)), Result::unwrap);
            };
            // None, some or all of the rows arrive.
            match fastrand::u8(0..3) {
                0 => rows.clear(),
                1 => rows.retain(|_| fastrand::bool()),
                _ => {}
            }
            drop(self.send(rows, millis(0..3000)));
            self.link.travel().await;
            Err(error)
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(self.link.run(self.rows.scan(partition, keys, limit)))
    }
}
