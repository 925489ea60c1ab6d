//! Commits the small groups of many queues together, with one sync of the journal.
//!
//! One thread runs rounds: it writes the group of each waiting queue, commits the journal, and answers. Queues that become ready
//! meanwhile form the next round. The shared sync is used only while several queues commit at once, because it writes every byte twice.
//!
//! The journal is written with direct I/O. A queue that fails to sync its segment keeps its journal files until recovery has
//! written them back, and the other queues continue in new ones.

pub(super) mod journal;

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::journal::{SyncJournal, SyncRound};
use super::counters::Counters;
use super::thread_pool::ThreadPool;

/// A larger group is worth a sync of its own.
pub(super) const MAX_GROUP_BYTES: usize = 64 << 10;

/// This many concurrent commits, or queues in a round, keep the shared sync in use for `BUSY_FOR`.
const CROWD: usize = 4;
const BUSY_FOR: Duration = Duration::from_secs(1);

/// The journal is created after this many crowded commits between two sweeps, so that a coincidence does not create it.
const CROWDED_COMMITS: u32 = 64;

/// Finishes a group. It is told whether the journal has made the group durable.
pub(super) type Finish<'a> = Box<dyn FnOnce(bool) + 'a>;

/// A queue with a group to commit.
pub(super) trait Participant: Debug + Send + Sync {
    /// Writes the group without a sync and adds it to the round. Returns `None` if it needs more than that.
    fn stage(&self, round: &mut SyncRound) -> Option<Finish<'_>>;

    /// Commits on another thread, with a sync of its own.
    fn commit_alone(self: Arc<Self>);

    /// Schedules what has arrived during the round.
    fn resume(self: Arc<Self>);
}

#[derive(Debug)]
pub(super) struct SharedSync {
    journal: Arc<SyncJournal>,
    /// One thread for the rounds and one for the journal's upkeep.
    threads: Arc<ThreadPool>,
    counters: Arc<Counters>,
    state: Mutex<State>,
    has_upkeep: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// Each queue at most once.
    waiting: VecDeque<Arc<dyn Participant>>,
    is_running: bool,
    /// Kept between runs.
    round: Option<SyncRound>,
    busy_until: Option<Instant>,
    crowded_commits: u32,
}

impl SharedSync {
    pub(super) fn new(journal: Arc<SyncJournal>, threads: Arc<ThreadPool>, counters: Arc<Counters>) -> Self {
        Self { journal, threads, counters, state: Mutex::default(), has_upkeep: AtomicBool::new(false) }
    }

    /// Takes a queue with a small group, unless it is better off alone. `others` is the number of queues that are committing alone.
    pub(super) fn offer(self: &Arc<Self>, queue: Arc<dyn Participant>, others: usize) -> bool {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if others + 1 >= CROWD {
            state.busy_until = Some(now + BUSY_FOR);
            state.crowded_commits = state.crowded_commits.saturating_add(1);
        }
        if state.busy_until.is_none_or(|until| until <= now) {
            return false;
        }
        if !state.is_running {
            if !self.journal.has_room() {
                if state.crowded_commits >= CROWDED_COMMITS {
                    state.crowded_commits = 0;
                    self.start_upkeep(SyncJournal::prepare);
                }
                return false;
            }
            state.is_running = true;
            state.waiting.push_back(queue);
            drop(state);
            let shared_sync = Arc::clone(self);
            if !self.threads.submit(move || shared_sync.run()) {
                self.disperse();
            }
            return true;
        }
        state.waiting.push_back(queue);
        true
    }

    pub(super) fn sweep(self: &Arc<Self>) {
        let mut state = self.state.lock();
        (state.crowded_commits, state.round) = (0, None);
        self.start_upkeep(SyncJournal::sweep);
    }

    fn run(self: &Arc<Self>) {
        let _guard = PanicGuard(self);
        let mut round = self.state.lock().round.take().unwrap_or_else(|| self.journal.new_round());
        let mut queues = VecDeque::new();
        loop {
            let mut state = self.state.lock();
            // The queues that did not fit into the last round go first.
            queues.append(&mut state.waiting);
            if queues.is_empty() {
                (state.is_running, state.round) = (false, Some(round));
                return;
            }
            if queues.len() >= CROWD {
                state.busy_until = Some(Instant::now() + BUSY_FOR);
            }
            if !self.journal.has_room() {
                state.waiting = queues;
                drop(state);
                self.start_upkeep(SyncJournal::prepare);
                return self.disperse();
            }
            drop(state);
            self.commit(&mut queues, &mut round);
        }
    }

    /// Commits as many queues from the front as fit into a round.
    fn commit(self: &Arc<Self>, queues: &mut VecDeque<Arc<dyn Participant>>, round: &mut SyncRound) {
        let (mut staged, mut finishes) = (Vec::with_capacity(queues.len()), Vec::with_capacity(queues.len()));
        for queue in queues.iter() {
            if round.room() < MAX_GROUP_BYTES * 3 / 2 {
                break;
            }
            let finish = queue.stage(round);
            staged.push(finish.is_some());
            match finish {
                Some(finish) => finishes.push(finish),
                None => Arc::clone(queue).commit_alone(),
            }
        }
        let is_durable = round.is_empty() || self.sync(round);
        round.clear();
        finishes.into_iter().for_each(|finish| finish(is_durable));
        queues.drain(..staged.len()).zip(staged).filter(|(_, staged)| *staged).for_each(|(queue, _)| queue.resume());
    }

    fn sync(self: &Arc<Self>, round: &mut SyncRound) -> bool {
        let began = Instant::now();
        let Some(began_file) = self.journal.commit(round) else { return false };
        self.counters.synced(began.elapsed());
        if began_file {
            self.start_upkeep(SyncJournal::prepare);
        }
        true
    }

    /// Ends a run, and lets the waiting queues commit alone.
    fn disperse(&self) {
        let mut state = self.state.lock();
        state.is_running = false;
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        waiting.into_iter().for_each(Participant::commit_alone);
    }

    /// Runs one job at a time, so that the other thread stays free for rounds. A job that is left out is requested again later.
    fn start_upkeep(self: &Arc<Self>, job: fn(&SyncJournal)) {
        if !self.has_upkeep.swap(true, Relaxed) {
            let shared_sync = Arc::clone(self);
            self.threads.submit(move || {
                job(&shared_sync.journal);
                shared_sync.has_upkeep.store(false, Relaxed);
            });
        }
    }
}

/// Keeps a panic in one round from blocking the queues of later ones.
struct PanicGuard<'a>(&'a SharedSync);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.disperse();
        }
    }
}
