//! The messages of a partition that have been read but are not finished.
//!
//! Only ids and states are essential. Bodies are a cache: they can be evicted at any time and are reloaded from the store.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::event::{Chunk, Position};
use super::key_set::KeyMap;
use super::parked::{ParkedKeys, Pool, unpin};
use super::run::{MessageState, Run, pop_before};

/// From this many runs on, a failing key takes less space in a checkpoint than the gaps around its messages.
const SCATTERED_RUNS: u32 = 4;

/// The unfinished messages up to `end`. All others up to there are finished.
#[derive(Debug)]
pub struct Pending {
    /// In id order.
    runs: Vec<Run>,
    /// The number of messages in `runs`.
    messages: u64,
    /// How many of the runs belong to parked keys, and their messages.
    pooled: (usize, u64),
    /// The average in the last chunk. Small puts, keys and a filter all make runs short.
    messages_per_run: u32,
    parked: ParkedKeys,
    /// Single messages that hold back only the checkpoint, until their dead letters are stored.
    aside: Vec<Run>,
    end: Position,
    end_offset: u64,
    is_filtered: bool,
}

impl Pending {
    pub fn new(start: Position) -> Self {
        Self::with_tails(ParkedKeys::default(), start, 0)
    }

    /// Of the `end_offset` messages before `end`, only those in these tails are unfinished.
    pub fn with_tails(parked: ParkedKeys, end: Position, end_offset: u64) -> Self {
        let (runs, aside) = (Vec::new(), Vec::new());
        Self { runs, messages: 0, pooled: (0, 0), messages_per_run: 1, parked, aside, end, end_offset, is_filtered: false }
    }

    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    pub fn runs_mut(&mut self) -> &mut [Run] {
        &mut self.runs
    }

    pub const fn messages(&self) -> u64 {
        self.messages
    }

    pub const fn unparked_messages(&self) -> u64 {
        self.messages - self.pooled.1
    }

    /// Without those in tails.
    pub const fn parked_messages(&self) -> u64 {
        self.pooled.1
    }

    /// The memory of the parked keys, where each key counts as a run too.
    pub fn parked_runs(&self) -> usize {
        self.pooled.0 + self.parked.keys().len()
    }

    pub fn parked_bytes(&self) -> usize {
        self.runs.iter().filter(|run| run.is_parked).map(Run::loaded_bytes).sum()
    }

    pub const fn messages_per_run(&self) -> u32 {
        self.messages_per_run
    }

    /// How many runs the allocated memory holds.
    pub fn allocated_runs(&self) -> usize {
        self.runs.capacity() + self.aside.capacity() + self.parked.keys().len()
    }

    /// Frees the memory of finished runs once they are the majority.
    pub fn shrink(&mut self) {
        for runs in [&mut self.runs, &mut self.aside] {
            if runs.capacity() > 2 * runs.len() + 1 {
                runs.shrink_to(runs.len().max(1));
            }
        }
    }

    pub const fn parked(&self) -> &ParkedKeys {
        &self.parked
    }

    pub fn aside(&self) -> &[Run] {
        &self.aside
    }

    pub fn run_of(&self, id: MessageId) -> Option<&Run> {
        self.runs.get(self.runs.partition_point(|run| run.last < id)).filter(|run| run.first <= id)
    }

    /// Where reading continues.
    pub const fn end(&self) -> Position {
        self.end
    }

    /// Messages from the oldest unfinished one to the last one read.
    pub fn span(&self) -> u64 {
        self.oldest().map_or(0, |(_, offset)| self.end_offset.saturating_sub(offset))
    }

    pub fn unfinished(&self) -> u64 {
        self.messages + self.aside.len() as u64 + self.parked.tails().map(|tail| tail.count).sum::<u64>()
    }

    /// The number of finished messages after the checkpoint.
    pub fn finished(&self) -> u64 {
        self.span().saturating_sub(self.unfinished())
    }

    /// The keys that are parked, or have failed and have many runs. All of a key's messages after its id are unfinished.
    pub fn waiting_keys(&self) -> BTreeMap<u64, MessageId> {
        let parked = self.parked.keys().iter().map(|(hash, key)| (*hash, key.tail.map_or(self.end.id, |tail| tail.start.id)));
        let mut keys: BTreeMap<_, _> = parked.map(|(key, after)| (key, (after, SCATTERED_RUNS))).collect();
        for run in &self.runs {
            if run.is_first_of_key && run.trouble.is_some() {
                keys.entry(run.key).or_insert((run.start.id, 0));
            }
            keys.entry(run.key).and_modify(|(after, runs)| (*after, *runs) = (run.start.id.min(*after), *runs + 1));
        }
        keys.into_iter().filter(|(_, (_, runs))| *runs >= SCATTERED_RUNS).map(|(key, (after, _))| (key, after)).collect()
    }

    /// The ids after the checkpoint that no run covers, ignoring the runs of these keys. The other messages there are finished.
    pub fn gaps(&self, except: &BTreeMap<u64, MessageId>) -> Vec<RangeInclusive<MessageId>> {
        let runs = self.runs.iter().filter(|run| !except.contains_key(&run.key)).chain(&self.aside);
        let mut covered: Vec<_> = runs.map(|run| (run.start.id, run.last)).collect();
        covered.sort_unstable();
        let (mut gaps, mut after) = (Vec::new(), self.checkpoint().id);
        for (start, last) in covered.into_iter().chain([(self.end.id, self.end.id)]) {
            gaps.extend((start > after).then(|| after.successor()..=start));
            after = last;
        }
        gaps
    }

    pub fn checkpoint(&self) -> Position {
        let Some((start, _)) = self.oldest() else { return self.end };
        // The number is used to count expired messages, and must not include any that were finished out of order.
        Position { number: start.number.filter(|_| self.finished() == 0), ..start }
    }

    fn oldest(&self) -> Option<(Position, u64)> {
        let runs = self.runs.first().into_iter().chain(&self.aside).map(|run| (run.start, run.offset));
        runs.chain(self.parked.tails().map(|tail| (tail.start, tail.offset))).min_by_key(|(start, _)| start.id)
    }

    pub fn set_checkpoint_number(&mut self, number: Option<u64>) {
        self.runs.first_mut().map_or(&mut self.end, |run| &mut run.start).number = number;
    }

    /// Adds a chunk, whose slices were taken out and split into `pieces` by key. `admit` returns false for a run that is already finished.
    pub fn append(
        &mut self,
        chunk: &Chunk,
        messages: u32,
        pieces: impl Iterator<Item = (u64, StoredSlice)>,
        pool: Pool,
        mut admit: impl FnMut(&mut Run) -> bool,
    ) {
        self.is_filtered = chunk.is_filtered;
        let (known, runs) = (self.runs.len(), pieces.size_hint().0);
        if let Ok(runs @ 1..) = u32::try_from(runs) {
            self.messages_per_run = (messages / runs).max(1);
        }
        self.end.number = if chunk.is_filtered {
            chunk.expired_to.or(self.end.number)
        } else {
            chunk.end.number.and_then(|end| end.checked_sub(messages.into()))
        };
        let mut unsorted = Vec::new();
        let new = if self.parked.keys().is_empty() { &mut self.runs } else { &mut unsorted };
        new.reserve_exact(runs);
        for (key, slice) in pieces {
            let (last, count) = (slice.last, u64::from(slice.count));
            let mut run = Run::new(slice, key, self.end, self.end_offset);
            new.extend(admit(&mut run).then_some(run));
            self.end_offset += count;
            self.end = Position { id: last, number: self.end.number.filter(|_| !chunk.is_filtered).map(|n| n + count) };
        }
        self.end = Position { id: chunk.end.id.max(self.end.id), ..chunk.end };
        let is_changed = self.runs.len() + unsorted.len() > known;
        self.parked.absorb(&mut unsorted, &self.runs, pool);
        self.runs.reserve_exact(unsorted.len());
        self.runs.append(&mut unsorted);
        if is_changed {
            self.reindex();
        }
    }

    /// Finds the first run and the backlog of each key.
    fn reindex(&mut self) {
        let mut firsts = KeyMap::default();
        self.messages = 0;
        for index in 0..self.runs.len() {
            let Some(run) = self.runs.get_mut(index) else { break };
            let (key, count) = (run.key, u64::from(run.count));
            self.messages += count;
            if key != 0 {
                let first = *firsts.entry(key).or_insert(index);
                (run.is_first_of_key, run.backlog) = (first == index, 0);
                self.runs.get_mut(first).into_iter().for_each(|first| first.backlog += count);
            }
        }
        for (hash, key) in self.parked.keys() {
            if let Some((first, tail)) = firsts.get(hash).and_then(|first| self.runs.get_mut(*first)).zip(key.tail) {
                first.backlog += tail.count;
            }
        }
        self.pooled = self.parked.recount(&mut self.runs);
    }

    /// Removes the runs that are finished. Returns how many messages they had.
    pub fn finish(&mut self, mut is_finished: impl FnMut(&Run) -> bool) -> u64 {
        // The backlog and the name of each key whose first run has gone.
        let (mut released, mut messages, mut has_parked) = (KeyMap::default(), 0, false);
        self.runs.retain_mut(|run| {
            if !run.is_first_of_key
                && !released.is_empty()
                && let Some((backlog, name)) = released.remove(&run.key)
            {
                (run.is_first_of_key, run.backlog, run.key_name) = (true, backlog, name);
            }
            if !is_finished(run) {
                return true;
            }
            (messages, has_parked) = (messages + u64::from(run.count), has_parked || run.is_parked);
            if run.is_first_of_key {
                released.insert(run.key, (run.backlog.saturating_sub(run.count.into()), run.key_name.take()));
            }
            false
        });
        self.messages -= messages;
        if has_parked {
            self.pooled = self.parked.recount(&mut self.runs);
        }
        messages
    }

    pub fn finish_dead_letter(&mut self, id: MessageId) {
        self.aside.retain(|run| run.first != id);
        self.finish(|run| run.first == id && run.state == MessageState::DeadLettering);
    }

    /// Lets later messages overtake those that are being dead-lettered.
    pub fn set_aside(&mut self) {
        let letters = self.runs.extract_if(.., |run| run.state == MessageState::DeadLettering);
        self.aside.extend(letters.map(|run| Run { body: None, ..run }));
        self.reindex();
    }

    /// Parks the keys with a backlog if they hold half of the lookahead. `is_held` tells whether a key's first run has to wait.
    pub fn park(&mut self, min_backlog: u64, pool: Pool, is_held: impl Fn(&Run) -> bool) {
        let vacancies = self.parked.vacancies(pool);
        let has_backlog = |run: &Run| run.backlog >= min_backlog || (run.backlog > 1 && is_held(run));
        let firsts = self.runs.iter().enumerate().filter(|(_, run)| run.is_first_of_key && !run.is_parked && has_backlog(run));
        let backlogs = firsts.map(|(index, run)| (run.backlog, index));
        if vacancies == 0 || 2 * backlogs.clone().map(|(backlog, _)| backlog).sum::<u64>() < self.unparked_messages().max(1) {
            return;
        }
        let mut backlogs: Vec<_> = backlogs.collect();
        backlogs.sort_unstable();
        self.parked.park(backlogs.into_iter().rev().take(vacancies).map(|(_, index)| index), &mut self.runs, pool);
        self.reindex();
    }

    /// Takes the next messages of parked keys from a scan that started at `from`. Returns how many, and how many no longer exist.
    pub fn unpark(&mut self, from: MessageId, chunk: Chunk, pool: Pool) -> Option<(u64, u64)> {
        let ((released, lost), before) = (self.parked.release(from, chunk, &self.runs, pool)?, self.messages);
        self.runs.reserve_exact(released.len());
        self.runs.extend(released);
        self.runs.sort_by_key(|run| run.first);
        self.reindex();
        Some((self.messages - before, lost))
    }

    /// Splits a loaded run so that it fits the limits. It keeps at least one message.
    pub fn split_to_fit(&mut self, index: usize, messages: u32, bytes: usize) {
        let oversized = self.runs.get(index).filter(|run| run.count > messages || run.loaded_bytes() > bytes);
        if let Some(Ok((front, Some(rest)))) = oversized.and_then(Run::slice).map(|slice| slice.split_front(messages, bytes)) {
            self.split(index, front.count, front.last, rest.first, front.bytes.len());
        }
    }

    /// Ends a run after the first `count` messages of a call with these `ids`, and returns its index.
    pub fn split_call(&mut self, ids: &[MessageId], count: u32) -> Option<usize> {
        let (front, rest) = ids.split_at_checked(count as usize)?;
        let last = *front.last()?;
        let index = self.runs.partition_point(|run| run.last < last);
        let run = self.runs.get(index)?;
        if run.last > last {
            let kept = front.len() - front.partition_point(|id| *id < run.first);
            self.split(index, u32::try_from(kept).ok()?, last, *rest.first()?, 0);
        }
        Some(index)
    }

    /// Gives the first message of a call a run of its own.
    pub fn isolate_first(&mut self, ids: &[MessageId]) -> Option<&mut Run> {
        let index = self.split_call(ids, 1)?;
        self.runs.get_mut(index)
    }

    fn split(&mut self, index: usize, count: u32, last: MessageId, next: MessageId, bytes: usize) {
        let Some(front) = self.runs.get_mut(index) else { return };
        let mut rest = Run { is_first_of_key: false, key_name: None, ..front.clone() };
        rest.advance(count, last, next);
        rest.start.number.take_if(|_| self.is_filtered);
        rest.body = front.body.as_mut().map(|body| body.split_off(bytes));
        (front.count, front.last) = (count, last);
        self.runs.reserve_exact(1);
        self.runs.insert(index + 1, rest);
    }

    /// Restores evicted bodies from a scan that started at `from`. Returns how many messages no longer exist.
    pub fn reload(&mut self, from: MessageId, chunk: &Chunk) -> u64 {
        let is_wanted = |run: &Run| run.body.is_none() && run.is_waiting() && (from..=chunk.end.id).contains(&run.first);
        if !self.runs.iter().any(is_wanted) {
            return 0;
        }
        let mut slices = chunk.slices.clone();
        slices.reverse();
        let mut lost = 0;
        let reloaded = Vec::with_capacity(self.runs.len());
        for mut run in std::mem::replace(&mut self.runs, reloaded) {
            if !is_wanted(&run) {
                self.runs.push(run);
                continue;
            }
            while pop_before(&mut slices, run.first).is_some() {}
            // The store may slice the messages differently than it did the first time.
            while let Some(StoredSlice { bytes, count, first, last }) = pop_before(&mut slices, run.last.successor()) {
                self.runs.push(Run { first, last, count, body: Some(bytes), ..run.clone() });
                run.advance(count, last, last.successor());
                run.start.number = None;
            }
            if run.last > chunk.end.id {
                self.runs.push(Run { first: chunk.end.id.successor(), ..run });
            } else {
                lost += u64::from(run.count);
            }
        }
        let is_loaded = |run: &&mut Run| run.key != 0 && (from..=chunk.end.id).contains(&run.first);
        unpin(self.runs.iter_mut().filter(is_loaded).collect(), chunk.bytes());
        self.reindex();
        lost
    }
}
