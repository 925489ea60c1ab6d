//! A worker as the tasks that carry out its actions see it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::{Mutex, Notify};

use super::cell::StateGuard;
use super::context::WorkerContext;
use super::state::WorkerState;
use crate::partition::Guide;
use crate::subscription::endpoint::Source;
use crate::subscription::records::RecordHandle;

/// What a worker's tasks wait for.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// Locked while the record is read or written.
    pub(super) record: Mutex<Option<Box<RecordHandle>>>,
    /// Locked while dead letters are removed. The letter of a later failure waits for that, or it could be removed too.
    pub(super) removing: Mutex<()>,
    /// Wakes the task that keeps the record.
    pub(super) has_upkeep: Notify,
    /// Wakes the commands that wait for redriven messages or for dead letters.
    pub(super) has_results: Notify,
    /// Wakes those who wait in [`until`].
    changed: Notify,
    /// Set if there are any, so that other changes cost no notification. The lock of the state orders its accesses.
    is_watched: AtomicBool,
}

impl Waits {
    #[inline]
    pub(super) fn note_change(&self) {
        if self.is_watched.load(Relaxed) {
            self.is_watched.store(false, Relaxed);
            self.changed.notify_waiters();
        }
    }
}

pub(super) trait Host: Source + 'static {
    fn context(&self) -> &WorkerContext;

    fn waits(&self) -> &Waits;

    /// Lets a scanner skip what the subscriber does not want.
    fn guide(&self) -> Guide;

    /// Locks the state, to read it or to take work from it.
    fn lock(&self) -> StateGuard<'_>;

    /// Applies a change, then starts whatever the new state calls for. Since that depends on the state alone, no wakeup can be lost.
    fn update<T>(self: &Arc<Self>, change: impl FnOnce(&mut WorkerState) -> T) -> T;
}

/// Waits until the state meets a condition, which is checked after each update. This is cancel safe.
pub(super) async fn until(worker: &Arc<impl Host>, is_met: impl Fn(&WorkerState) -> bool) {
    let waits = worker.waits();
    loop {
        let changed = waits.changed.notified();
        {
            let state = worker.lock();
            if is_met(&state) {
                return;
            }
            waits.is_watched.store(true, Relaxed);
        }
        changed.await;
    }
}
