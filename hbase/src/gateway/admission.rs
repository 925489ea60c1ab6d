//! Limits concurrent calls so that a table whose regions hang does not hold up the others.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// A call that takes longer than this counts only against its own table.
const SLOW_CALL: Duration = Duration::from_millis(500);
/// Bounds the connections of hanging tables: beyond one call each, they share this multiple of the limit.
const EXTRA_FACTOR: usize = 8;

#[derive(Debug)]
pub(super) struct Admission {
    limit: usize,
    /// For calls that are not slow yet.
    active: Semaphore,
    /// For every call but the first of its table.
    extra: Semaphore,
    /// The tables that have calls running or waiting.
    tables: Mutex<HashMap<Vec<u8>, Arc<Permits>>>,
}

#[derive(Debug)]
struct Permits {
    first: Semaphore,
    more: Semaphore,
}

/// Removes a table's entry with its last call.
struct Entry<'a> {
    admission: &'a Admission,
    table: &'a [u8],
    permits: Option<Arc<Permits>>,
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        let mut tables = self.admission.tables.lock();
        if self.permits.take().is_some_and(|permits| Arc::strong_count(&permits) == 2) {
            tables.remove(self.table);
        }
    }
}

impl Admission {
    pub(super) fn new(limit: usize) -> Self {
        let limit = limit.clamp(1, Semaphore::MAX_PERMITS / EXTRA_FACTOR);
        Self { limit, active: Semaphore::new(limit), extra: Semaphore::new(limit * EXTRA_FACTOR), tables: Mutex::default() }
    }

    /// Runs `call` once there is room for it. Cancel safe.
    pub(super) async fn run<T>(&self, table: &[u8], call: impl Future<Output = T>) -> T {
        let mut entry = Entry { admission: self, table, permits: None };
        let permits = entry.permits.insert(self.permits(table));
        // The semaphores are never closed, so every result is a permit.
        let _of_table = tokio::select! {
            biased;
            first = permits.first.acquire() => (first, None),
            more = async { (permits.more.acquire().await, Some(self.extra.acquire().await)) } => more,
        };
        let (active, mut call) = (self.active.acquire().await, pin!(call));
        if let Ok(result) = timeout(SLOW_CALL, &mut call).await {
            return result;
        }
        drop(active);
        call.await
    }

    fn permits(&self, table: &[u8]) -> Arc<Permits> {
        let new = || Arc::new(Permits { first: Semaphore::new(1), more: Semaphore::new(self.limit - 1) });
        Arc::clone(self.tables.lock().entry(table.to_vec()).or_insert_with(new))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn hanging_tables_are_limited_and_hold_up_no_other() {
        let (admission, started) = (Admission::new(2), AtomicUsize::new(0));
        let hang = async |table: &[u8]| {
            let call = async {
                started.fetch_add(1, Relaxed);
                std::future::pending::<()>().await;
            };
            admission.run(table, call).await;
        };
        tokio::select! {
            biased;
            _ = join_all([b"a", b"a", b"a", b"b", b"b", b"b"].map(|table| hang(table))) => unreachable!(),
            () = admission.run(b"healthy", async {}) => {}
        }
        assert_eq!(started.load(Relaxed), 4);
        assert!(admission.tables.lock().is_empty());
    }
}
