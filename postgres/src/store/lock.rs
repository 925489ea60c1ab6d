//! What a queue does while its table is locked, as by `VACUUM FULL`.
//!
//! Puts wait for the lock only while those of all locked queues fit one budget, and are refused otherwise. So any number of locked queues
//! leave the broker's memory to the others. A statement without messages finds out when the lock has ended.

use std::sync::{Arc, Weak};

use hqueue_budget::{Reservation, Tenant};
use hqueue_protocol::server::FREE_BYTES;
use hqueue_storage::store::StoreError;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::pool::{OnLock, RETRY_DELAY, Role, is_transient};
use super::shared::Shared;
use super::tables::Table;
use crate::error::Error;

#[derive(Debug, Default)]
pub(super) struct TableLock {
    locked: Mutex<Option<Locked>>,
    probed: Notify,
}

#[derive(Debug)]
struct Locked {
    error: Error,
    /// `None` if the store has no budgets.
    memory: Option<Reservation>,
    _probe: AbortOnDropHandle<()>,
}

impl TableLock {
    /// Records that a write to these partitions has met a lock.
    pub(super) fn begin(self: &Arc<Self>, shared: &Arc<Shared>, table: &Table, partitions: Vec<i16>, error: &Error) {
        self.locked.lock().get_or_insert_with(|| Locked {
            error: error.clone(),
            memory: shared.locked.get().map(|budget| budget.count(Tenant::BROKER, 0)),
            _probe: AbortOnDropHandle::new(tokio::spawn(probe(Arc::downgrade(self), Arc::clone(shared), table, partitions))),
        });
    }

    /// Sets how many bytes of the queue wait for the lock, if there is one. A few small puts always fit.
    pub(super) fn hold(&self, bytes: usize) -> Result<(), StoreError> {
        if let Some(Locked { memory: Some(memory), .. }) = &mut *self.locked.lock()
            && !memory.try_set(bytes.saturating_sub(FREE_BYTES))
        {
            let limit = memory.left_of(memory.budget().max()) + FREE_BYTES;
            return Err(StoreError::Busy { waiting_bytes: bytes as u64, limit_bytes: limit as u64 });
        }
        Ok(())
    }

    /// If the table is locked, waits for the next probe and returns the server's error.
    pub(super) async fn wait(&self) -> Option<Error> {
        let (probed, error) = self.locked.lock().as_ref().map(|locked| (self.probed.notified(), locked.error.clone()))?;
        probed.await;
        Some(error)
    }
}

/// Asks for the locks that an insert needs, until it gets them.
fn probe(lock: Weak<TableLock>, shared: Arc<Shared>, table: &Table, partitions: Vec<i16>) -> impl Future<Output = ()> + use<> {
    let sql = format!(
        "WITH no_rows AS (INSERT INTO {0} SELECT * FROM {0} WHERE false)
         SELECT FROM owners WHERE queue = $1 AND partition = ANY($2) ORDER BY partition FOR SHARE",
        table.name
    );
    let mut unreported = Some(table.name.clone());
    let uid = table.uid;
    let key = table.key.clone();
    async move {
        let client = shared.pool.for_queue(uid).on_lock(OnLock::Expect);
        while client.attempt(Role::Write, &sql, &[&key, &partitions]).await.is_err_and(|error| is_transient(&error)) {
            if let Some(table) = unreported.take() {
                tracing::warn!(table, "a queue's table is locked, so its puts wait or are refused");
            }
            if let Some(lock) = lock.upgrade() {
                lock.probed.notify_waiters();
            }
            sleep(RETRY_DELAY).await;
        }
        if let Some(lock) = lock.upgrade() {
            *lock.locked.lock() = None;
            lock.probed.notify_waiters();
        }
    }
}
