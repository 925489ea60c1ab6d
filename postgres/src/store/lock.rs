//! What a queue does while its table is locked, as by `VACUUM FULL`.
//!
//! Puts wait for a short lock, and for a long one while there is memory to spare. Otherwise they are refused, so any number of locked queues
//! leave the broker's memory to the others. A statement without messages finds out when the lock has ended.

use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_protocol::server::FREE_BYTES;
use hqueue_storage::store::StoreError;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::owner::Owned;
use super::pool::{OnLock, RETRY_DELAY, Role, is_transient};
use super::shared::Shared;
use super::tables::Table;
use crate::error::Error;

/// No put is refused until there have been locks for this long. An upload that stalls may keep others waiting just as long.
const GRACE: Duration = Duration::from_secs(4);
/// The same for each further queue, so that many of them do not hold up the others for long. It still covers a short transaction.
const FURTHER_GRACE: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct TableLock {
    locked: Mutex<Option<Locked>>,
}

#[derive(Debug)]
struct Locked {
    error: Error,
    since: Instant,
    any_since: Arc<Instant>,
    _probe: AbortOnDropHandle<()>,
}

impl TableLock {
    /// Records that a write to these partitions has met a lock.
    pub(super) fn begin(self: &Arc<Self>, shared: &Arc<Shared>, table: &Table, partitions: Vec<i16>, error: &Error) {
        self.locked.lock().get_or_insert_with(|| Locked {
            error: error.clone(),
            since: Instant::now(),
            any_since: any_locked_since(shared),
            _probe: AbortOnDropHandle::new(tokio::spawn(probe(Arc::downgrade(self), Arc::clone(shared), table, partitions))),
        });
    }

    /// Checks that the queue's appends, and `further_bytes`, may wait for the lock, if there is one. A few small puts always may.
    pub(super) fn admit(&self, shared: &Shared, owned: &Owned, further_bytes: usize) -> Result<(), StoreError> {
        let is_long = |locked: &Locked| locked.since.elapsed() >= FURTHER_GRACE && locked.any_since.elapsed() >= GRACE;
        let bytes = owned.waiting_bytes() + further_bytes;
        if bytes > FREE_BYTES && self.locked.lock().as_ref().is_some_and(is_long) && is_memory_short(shared, owned) {
            return Err(StoreError::Busy { waiting_bytes: bytes as u64, limit_bytes: FREE_BYTES as u64 });
        }
        Ok(())
    }

    /// The server's error, if the table is locked.
    pub(super) fn error(&self) -> Option<Error> {
        self.locked.lock().as_ref().map(|locked| locked.error.clone())
    }
}

fn any_locked_since(shared: &Shared) -> Arc<Instant> {
    let mut known = shared.any_locked_since.lock();
    let since = known.upgrade().unwrap_or_else(|| Arc::new(Instant::now()));
    *known = Arc::downgrade(&since);
    since
}

/// Half of each budget is left to the queues that are not locked.
fn is_memory_short(shared: &Shared, owned: &Owned) -> bool {
    owned.is_store_crowded() || shared.put_budgets.get().into_iter().flatten().any(|budget| budget.used() > budget.max() / 2)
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
            sleep(RETRY_DELAY).await;
        }
        if let Some(lock) = lock.upgrade() {
            *lock.locked.lock() = None;
        }
    }
}
