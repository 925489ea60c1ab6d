//! Holds a queue's new entries until they are stored. Its task runs only while there are any, and makes one write at a time.

use std::sync::Arc;
use std::time::Duration;

use hqueue_storage::store::StoreError;
use hqueue_storage::{HistoryRow, HistoryTable};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::rows::{Noted, rows_of};
use crate::memory::Reservation;
use crate::tasks::TaskScope;
use crate::time::Moment;

/// Entries are written at least this often, which is also the pace of the checkpoints that wait for them.
const INTERVAL: Duration = Duration::from_secs(1);
/// Entries that take this much memory are written at once. Encoding them takes about a millisecond.
const BATCH_BYTES: usize = 512 << 10;
/// With one more row, a write stays below the table's limit of 4 MiB.
const WRITE_BYTES: usize = 2 << 20;
/// The reservation grows in steps of this size, so that most entries need no lock of the budget.
const MEMORY_STEP: usize = 4 << 10;
/// Progress waits this long for a write. A working store takes milliseconds.
const PATIENCE: Duration = Duration::from_millis(500);
/// A shutdown has 8 s in all, and the checkpoints still have to be written.
const STOP_PATIENCE: Duration = Duration::from_secs(2);
/// Outlasts a restart or a failover of the database. After that, other queues may need the memory.
const RETRY_TIME: Duration = Duration::from_secs(600);
/// A write that fails or hangs for less than this is not worth a notice.
const NOTICE_AFTER: Duration = Duration::from_secs(3);
/// How long `status` mentions a loss. Any monitor polls more often than this.
const NOTICE_MS: i64 = 3_600_000;

#[derive(Debug)]
pub struct Journal {
    pub(super) table: Arc<dyn HistoryTable>,
    state: Mutex<State>,
    progress: watch::Sender<Progress>,
    /// Ends the writer's wait for more entries.
    is_due: Notify,
    scope: TaskScope,
}

#[derive(Debug)]
struct State {
    new: Vec<Noted>,
    new_bytes: usize,
    write: Option<Write>,
    memory: Reservation,
    is_running: bool,
    /// When entries were last dropped, and why.
    loss: Option<(Moment, String)>,
}

/// The entries that are being written, which readers still have to see.
#[derive(Debug)]
struct Write {
    entries: Arc<[Noted]>,
    bytes: usize,
    began: Instant,
    error: Option<String>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The entries up to this order are stored or dropped.
    settled_to: i64,
    /// The latest write has failed or was slow, so nothing waits for the next one.
    is_struggling: bool,
}

/// Entries that should be stored before the progress that they explain.
#[derive(Debug)]
pub struct Unstored {
    journal: Arc<Journal>,
    order: i64,
}

impl Unstored {
    /// Has the entries written now, and waits for that unless the store is slow or failing.
    pub async fn store(self) {
        let Self { journal, order } = self;
        if journal.state.lock().new.first().is_some_and(|noted| noted.entry.order <= order) {
            journal.is_due.notify_one();
        }
        let mut progress = journal.progress.subscribe();
        // The sender lives as long as `journal`.
        let _ = progress.wait_for(|progress| progress.settled_to >= order || progress.is_struggling).await;
    }
}

impl Journal {
    pub fn new(table: Arc<dyn HistoryTable>, memory: Reservation, scope: TaskScope) -> Self {
        let state = State { new: Vec::new(), new_bytes: 0, write: None, memory, is_running: false, loss: None };
        Self { table, state: Mutex::new(state), progress: watch::Sender::default(), is_due: Notify::new(), scope }
    }

    /// Entries have to be added in their order. Returns false if this one was dropped for lack of memory.
    pub fn add(self: &Arc<Self>, noted: Noted) -> bool {
        let mut state = self.state.lock();
        let new_bytes = state.new_bytes + size_of::<Noted>() + noted.entry.what.heap_bytes();
        let total = new_bytes + state.write.as_ref().map_or(0, |write| write.bytes);
        if total > state.memory.size() && !state.memory.try_set(total.next_multiple_of(MEMORY_STEP)) {
            state.note_loss();
            return false;
        }
        if state.new_bytes < BATCH_BYTES && new_bytes >= BATCH_BYTES {
            self.is_due.notify_one();
        }
        state.new.push(noted);
        state.new_bytes = new_bytes;
        if !std::mem::replace(&mut state.is_running, true) {
            self.scope.spawn(Arc::clone(self).run());
        }
        true
    }

    /// Returns `None` if the entry with this order needs no write.
    pub fn unstored(self: &Arc<Self>, order: i64) -> Option<Unstored> {
        (self.progress.borrow().settled_to < order).then(|| Unstored { journal: Arc::clone(self), order })
    }

    /// Visits the entries that the table may not have. A reader that does this first and then scans the table misses none.
    pub(super) fn visit_unstored(&self, mut visit: impl FnMut(&Noted)) {
        let state = self.state.lock();
        let writing = state.write.as_ref().map(|write| Arc::clone(&write.entries));
        state.new.iter().for_each(&mut visit);
        drop(state);
        writing.as_deref().unwrap_or_default().iter().for_each(visit);
    }

    /// Says that the history is incomplete, as the end of a sentence about it.
    pub fn notice(&self) -> Option<String> {
        let in_store = self.table.last_loss().map(|(ms, why)| (Moment(ms), why));
        let state = self.state.lock();
        if let Some((at, why)) = in_store.max(state.loss.clone()).filter(|(at, _)| Moment::now().0 - at.0 < NOTICE_MS) {
            return Some(format!("lost entries at {at}, so some jobs have the state unknown: {why}"));
        }
        let is_stuck = state.write.as_ref().is_some_and(|write| write.began.elapsed() >= NOTICE_AFTER);
        is_stuck.then(|| format!("cannot be stored, so some jobs may get the state unknown: {}", state.obstacle()))
    }

    async fn run(self: Arc<Self>) {
        let stop = &self.scope.stop;
        loop {
            stop.run_until_cancelled(timeout(INTERVAL, self.is_due.notified())).await;
            let entries = self.state.lock().begin_write();
            let cut_off = async {
                stop.cancelled().await;
                sleep(STOP_PATIENCE).await;
            };
            let is_stored = tokio::select! {
                biased;
                is_stored = self.write_with_retries(&entries) => is_stored,
                () = cut_off => false,
            };
            if let Some(last) = entries.last() {
                self.progress.send_modify(|progress| progress.settled_to = last.entry.order);
            }
            if !self.state.lock().end_write(is_stored) {
                return;
            }
        }
    }

    async fn write_with_retries(self: &Arc<Self>, entries: &[Noted]) -> bool {
        let began = Instant::now();
        let rows = rows_of(entries, Uuid::new_v4().as_u64_pair().1);
        loop {
            let mut write = Box::pin(self.write(&rows));
            let prompt = timeout(PATIENCE, &mut write).await;
            self.progress.send_modify(|progress| progress.is_struggling = !matches!(prompt, Ok(Ok(()))));
            let result = match prompt {
                Ok(result) => result,
                Err(_) => write.await,
            };
            let Err(error) = result else { return true };
            if let Some(write) = &mut self.state.lock().write {
                write.error = Some(error.to_string());
            }
            let is_closed = matches!(error, StoreError::Closed) || Arc::strong_count(self) == 1;
            if is_closed || self.scope.stop.is_cancelled() || began.elapsed() >= RETRY_TIME {
                return false;
            }
            self.scope.stop.run_until_cancelled(sleep(INTERVAL)).await;
        }
    }

    pub(super) async fn write(&self, rows: &[HistoryRow]) -> Result<(), StoreError> {
        let mut rows = rows.iter().peekable();
        while rows.peek().is_some() {
            let mut part = Vec::new();
            let mut bytes = 0;
            while let Some(row) = rows.next_if(|_| bytes < WRITE_BYTES) {
                bytes += row.key.len() + row.value.len();
                part.push(row.clone());
            }
            self.table.append(part).await?;
        }
        Ok(())
    }
}

impl State {
    fn begin_write(&mut self) -> Arc<[Noted]> {
        let entries: Arc<[Noted]> = std::mem::take(&mut self.new).into();
        let bytes = std::mem::take(&mut self.new_bytes);
        self.write = Some(Write { entries: Arc::clone(&entries), bytes, began: Instant::now(), error: None });
        entries
    }

    /// Returns whether the task has to go on.
    fn end_write(&mut self, is_stored: bool) -> bool {
        if !is_stored {
            self.note_loss();
        }
        self.write = None;
        self.memory.shrink_to(self.new_bytes);
        self.is_running = !self.new.is_empty();
        self.is_running
    }

    fn note_loss(&mut self) {
        self.loss = Some((Moment::now(), self.obstacle().to_owned()));
    }

    fn obstacle(&self) -> &str {
        match &self.write {
            Some(Write { error: Some(error), .. }) => error,
            Some(_) => "the store is too slow",
            None => "there is not enough memory (--memory-limit)",
        }
    }
}
