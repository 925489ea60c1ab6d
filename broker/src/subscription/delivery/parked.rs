//! Keys whose later messages are not tracked one by one.
//!
//! The backlog of a busy, slow or failing key would fill the lookahead and stop the other keys. So such a key is parked. The parked
//! keys share a [`Pool`] of their own for their next messages, and the rest of each backlog is reduced to a [`Tail`], which is read
//! a second time when its turn comes.

use bytes::Bytes;
use hqueue_protocol::id::MessageId;

use super::event::{Chunk, Position};
use super::key_set::{KeyMap, KeySet, split_by_key};
use super::run::{MessageState, Run, pop_before};

/// Bounds the size of the checkpoint node.
const MAX_KEYS: usize = 512;
/// This many keys can be parked however little memory there is.
const MIN_KEYS: usize = 4;

/// How many runs, and how many bytes of their bodies, the parked keys aim to hold together.
#[derive(Clone, Copy, Debug)]
pub struct Pool {
    pub runs: usize,
    pub bytes: usize,
}

/// All messages of a key from `start` to `last`.
#[derive(Clone, Copy, Debug)]
pub struct Tail {
    pub start: Position,
    /// The number of messages read before `start`.
    pub offset: u64,
    pub last: MessageId,
    /// It includes messages that have expired, until `start` passes the milestone.
    pub count: u64,
    /// An earlier value of `last`, and how many messages up to there are still expected.
    milestone: (MessageId, u64),
}

impl Tail {
    pub const fn new(start: Position, offset: u64, last: MessageId, count: u64) -> Self {
        Self { start, offset, last, count, milestone: (last, count) }
    }

    /// Adds a run, which may come before or after the rest.
    pub fn with(tail: Option<Self>, run: &Run) -> Self {
        let mut tail = tail.unwrap_or(Self::new(run.start, run.offset, run.last, 0));
        if run.start.id < tail.start.id {
            (tail.start, tail.offset) = (run.start, run.offset);
        }
        (tail.last, tail.count) = (tail.last.max(run.last), tail.count + u64::from(run.count));
        tail.milestone.1 += if run.last <= tail.milestone.0 { run.count.into() } else { 0 };
        tail
    }

    fn remove_first(&mut self, run: &Run) {
        self.count = self.count.saturating_sub(run.count.into());
        if run.first <= self.milestone.0 {
            self.milestone.1 = self.milestone.1.saturating_sub(run.count.into());
        }
    }

    fn advance(&mut self, id: MessageId, offset: u64) {
        if id > self.start.id {
            (self.start, self.offset) = (Position { id, number: None }, offset);
        }
    }

    /// Returns how many messages were expected before `start`, and were not found.
    fn take_lost(&mut self) -> u64 {
        if self.start.id < self.milestone.0 {
            return 0;
        }
        let lost = if self.start.id >= self.last { self.count } else { self.milestone.1.min(self.count) };
        self.count -= lost;
        self.milestone = (self.last, self.count);
        lost
    }
}

#[derive(Debug, Default)]
pub struct ParkedKey {
    /// How many of the pending runs are its own.
    pub runs: usize,
    /// Its first message has failed or was deferred, so nothing more is read for it.
    is_blocked: bool,
    /// `None` while all its messages are in runs.
    pub tail: Option<Tail>,
    /// After a restart, it is unknown until one of its messages is read.
    pub name: Option<Box<[u8]>>,
}

impl ParkedKey {
    const fn add(&mut self, run: &Run) {
        self.runs += 1;
        self.is_blocked |= run.trouble.is_some();
    }

    const fn forget_runs(&mut self) {
        (self.runs, self.is_blocked) = (0, false);
    }
}

/// Divides the pool. Each key has a guaranteed share, and may have several times as much while there is room.
struct Admission {
    pool: Pool,
    used: Pool,
    share: usize,
}

impl Admission {
    const MAX_SHARES: usize = 6;

    /// Returns false if the key has no room. A body that does not fit is dropped, unless it `is_needed`.
    fn admit(&mut self, key: &mut ParkedKey, run: &mut Run, is_needed: bool) -> bool {
        let shares = if self.used.runs < self.pool.runs { Self::MAX_SHARES } else { 1 };
        if key.is_blocked || key.runs >= shares * self.share {
            return false;
        }
        run.body.take_if(|_| !is_needed && self.used.bytes >= self.pool.bytes);
        self.used = Pool { runs: self.used.runs + 1, bytes: self.used.bytes + run.loaded_bytes() };
        key.add(run);
        true
    }
}

/// By key hash.
#[derive(Debug, Default)]
pub struct ParkedKeys(KeyMap<ParkedKey>);

impl FromIterator<(u64, Tail)> for ParkedKeys {
    fn from_iter<I: IntoIterator<Item = (u64, Tail)>>(tails: I) -> Self {
        Self(tails.into_iter().map(|(key, tail)| (key, ParkedKey { tail: Some(tail), ..ParkedKey::default() })).collect())
    }
}

impl ParkedKeys {
    pub const fn keys(&self) -> &KeyMap<ParkedKey> {
        &self.0
    }

    pub fn tails(&self) -> impl Iterator<Item = &Tail> + Clone {
        self.0.values().filter_map(|key| key.tail.as_ref())
    }

    /// Leaves out the blocked keys.
    pub fn tails_with_fewer_runs(&self, runs: usize) -> impl Iterator<Item = &Tail> + Clone {
        self.0.values().filter(move |key| key.runs < runs && !key.is_blocked).filter_map(|key| key.tail.as_ref())
    }

    /// Where the oldest tail of a key that is not blocked starts.
    pub fn oldest_free(&self) -> Option<MessageId> {
        self.tails_with_fewer_runs(usize::MAX).map(|tail| tail.start.id).min()
    }

    /// The runs that each key may have, whatever the others hold.
    pub fn share(&self, pool: Pool) -> usize {
        pool.runs.div_ceil(2 * self.0.len().max(1))
    }

    /// Whether a message that has been read is waiting here. With an unknown key, whether it might be.
    pub fn holds(&self, id: MessageId, key: Option<u64>) -> bool {
        let covers = |tail: &Tail| id > tail.start.id && id <= tail.last;
        match key {
            Some(key) => self.0.get(&key).and_then(|key| key.tail.as_ref()).is_some_and(covers),
            None => self.tails().any(covers),
        }
    }

    /// Counts each key's runs again, and unparks the keys that have nothing left. Returns the runs of all keys, and their messages.
    pub fn recount(&mut self, runs: &mut [Run]) -> (usize, u64) {
        let mut total = (0, 0);
        if self.0.is_empty() {
            return total;
        }
        self.0.values_mut().for_each(ParkedKey::forget_runs);
        for run in runs {
            if let Some(key) = self.0.get_mut(&run.key) {
                key.add(run);
                (run.is_parked, total) = (true, (total.0 + 1, total.1 + u64::from(run.count)));
            }
        }
        self.0.retain(|_, key| key.runs > 0 || key.tail.is_some());
        self.0.shrink_to(2 * self.0.len());
        total
    }

    /// Moves those of the newly read runs that have no room into their keys' tails.
    pub fn absorb(&mut self, new: &mut Vec<Run>, runs: &[Run], pool: Pool) {
        if self.0.is_empty() {
            return;
        }
        let (mut admission, bytes) = (self.admission(runs, pool), new.iter().map(Run::loaded_bytes).sum());
        new.retain_mut(|run| {
            let Some(key) = self.0.get_mut(&run.key).filter(|_| run.state == MessageState::Ready) else { return true };
            key.name = key.name.take().or_else(|| run.name());
            let is_kept = key.tail.is_none() && admission.admit(key, run, false);
            if !is_kept {
                key.tail = Some(Tail::with(key.tail, run));
            }
            is_kept
        });
        unpin(new.iter_mut().collect(), bytes);
    }

    /// How many more keys can be parked.
    pub fn vacancies(&self, pool: Pool) -> usize {
        (pool.runs / 2).clamp(MIN_KEYS, MAX_KEYS).saturating_sub(self.0.len())
    }

    /// Parks the keys of these first runs, and divides the pool again, oldest runs first.
    pub fn park(&mut self, firsts: impl Iterator<Item = usize>, runs: &mut Vec<Run>, pool: Pool) {
        let parked = |run: &Run| (run.key, ParkedKey { name: run.name(), ..ParkedKey::default() });
        self.0.extend(firsts.filter_map(|index| runs.get(index)).map(parked));
        self.0.values_mut().for_each(ParkedKey::forget_runs);
        // A tail cannot remember a message's state, so it starts after the last run that has any.
        let has_state = |run: &&Run| run.trouble.is_some() || !run.is_waiting();
        let pinned: KeyMap<MessageId> = runs.iter().filter(has_state).map(|run| (run.key, run.last)).collect();
        let bytes = runs.iter().filter(|run| !run.is_parked).map(Run::loaded_bytes).sum();
        let mut admission = self.admission(&[], pool);
        runs.retain_mut(|run| {
            let Some(key) = self.0.get_mut(&run.key) else { return true };
            let is_kept = admission.admit(key, run, false) || pinned.get(&run.key).is_some_and(|last| run.last <= *last);
            if !is_kept {
                key.tail = Some(Tail::with(key.tail, run));
            }
            is_kept
        });
        unpin(runs.iter_mut().filter(|run| !run.is_parked).collect(), bytes);
    }

    /// Turns the messages of a scan into runs, for every tail that it reaches. Also returns how many messages no longer exist.
    ///
    /// Returns `None` unless the scan began, with the id `from`, at the start of a tail.
    pub fn release(&mut self, from: MessageId, chunk: Chunk, runs: &[Run], pool: Pool) -> Option<(Vec<Run>, u64)> {
        let &Tail { mut start, mut offset, .. } = self.tails().find(|tail| tail.start.id.successor() == from)?;
        let is_reached = |key: &ParkedKey| key.tail.is_some_and(|tail| tail.start.id >= start.id);
        let mut open: KeySet = self.0.iter().filter(|(_, key)| is_reached(key)).map(|(hash, _)| *hash).collect();
        let starved: KeySet = self.0.iter().filter(|(_, key)| key.runs == 0).map(|(hash, _)| *hash).collect();
        // These bodies are about to be sent, unlike those that fill the pool from the end of the partition.
        let mut admission = self.admission(runs, Pool { bytes: 2 * pool.bytes, ..pool });
        let (mut released, bytes) = (Vec::new(), chunk.bytes());
        for (hash, slice) in split_by_key(chunk.slices) {
            let (last, count) = (slice.last, slice.count);
            if let Some(key) = self.0.get_mut(&hash).filter(|_| open.contains(&hash))
                && let Some(mut tail) = key.tail.filter(|tail| last > tail.start.id)
            {
                tail.advance(start.id, offset);
                let mut run = Run::new(slice, hash, tail.start, offset);
                cut_to_start(&mut run);
                key.name = key.name.take().or_else(|| run.name());
                if admission.admit(key, &mut run, starved.contains(&hash)) {
                    tail.remove_first(&run);
                    released.push(run);
                } else {
                    open.remove(&hash);
                }
                key.tail = Some(tail);
            }
            (start.id, offset) = (last, offset + u64::from(count));
        }
        let mut lost = 0;
        for (hash, key) in &mut self.0 {
            key.tail.take_if(|tail| {
                if open.contains(hash) {
                    tail.advance(chunk.end.id, offset);
                }
                lost += tail.take_lost();
                tail.start.id >= tail.last
            });
        }
        unpin(released.iter_mut().collect(), bytes);
        Some((released, lost))
    }

    fn admission(&self, runs: &[Run], pool: Pool) -> Admission {
        let parked = || runs.iter().filter(|run| run.is_parked);
        let used = Pool { runs: parked().count(), bytes: parked().map(Run::loaded_bytes).sum() };
        Admission { pool, used, share: self.share(pool) }
    }
}

/// A tail can start in the middle of adjacent messages of its key.
fn cut_to_start(run: &mut Run) {
    if run.first <= run.start.id {
        let mut rest = Vec::from_iter(run.slice());
        if let Some((front, rest)) = pop_before(&mut rest, run.start.id.successor()).zip(rest.pop()) {
            *run = Run::new(rest, run.key, run.start, run.offset + u64::from(front.count));
        }
    }
}

/// A body keeps its whole block in memory, while only its own bytes are counted. So a small remainder of a read is copied.
pub fn unpin(kept: Vec<&mut Run>, bytes_read: usize) {
    if 4 * kept.iter().map(|run| run.loaded_bytes()).sum::<usize>() < bytes_read {
        kept.into_iter().flat_map(|run| &mut run.body).for_each(|body| *body = Bytes::copy_from_slice(body));
    }
}
