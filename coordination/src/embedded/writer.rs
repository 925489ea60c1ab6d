//! The one thread that changes the tree.
//!
//! It takes all the writes that wait, decides them in order, keeps them with one append to the journal, makes them visible, and
//! answers. What comes meanwhile waits for the next round: many concurrent writes cost one sync.

use std::collections::HashSet;
use std::sync::Arc;

use hqueue_storage::journal::{Journal, JournalError, RecordBatch};

use super::change::Change;
use super::emergency::{Emergency, Urgency};
use super::queue::{Call, Item};
use super::stage::{Stage, Write, Written};
use super::{Inner, Session};
use crate::CoordinationError;

/// What the writer answers its calls, in their order.
type Outcomes = Vec<Result<Written, CoordinationError>>;

/// What the reserve lends at a time to a compaction, which is the snapshot of some dozens of subscribers.
const COMPACTION_STEP_BYTES: u64 = 64 << 10;

#[derive(Debug)]
pub(super) struct Writer {
    inner: Arc<Inner>,
    journal: Journal,
    batch: RecordBatch,
    emergency: Option<Emergency>,
    /// An append has failed, and the journal has not recovered since.
    failing: bool,
    /// The journal's length after the last compaction on a full disk. Another one gains nothing until that has changed.
    compacted_len: u64,
}

impl Writer {
    pub(super) fn new(inner: Arc<Inner>, journal: Journal, emergency: Option<Emergency>) -> Self {
        Self { inner, journal, batch: RecordBatch::default(), emergency, failing: false, compacted_len: 0 }
    }

    /// Serves until the last session has ended.
    pub(super) fn run(mut self) {
        // However this thread ends, nobody waits for it in vain.
        let _end = EndQueue(Arc::clone(&self.inner));
        let unanswered = self.serve();
        if let Err(error) = self.journal.close() {
            tracing::warn!(%error, "cannot mark the end of the metadata journal; no acknowledged change is lost");
        }
        self.inner.queue.end();
        drop(unanswered);
    }

    /// Returns what is left when the last session has ended: calls of sessions that are over, and those who wait for the end.
    fn serve(&mut self) -> Vec<Item> {
        loop {
            let mut calls = Vec::new();
            let mut items = self.inner.queue.take().into_iter();
            while let Some(item) = items.next() {
                match item {
                    Item::Call(call) => calls.push(call),
                    Item::End { session, .. } => {
                        self.commit(std::mem::take(&mut calls));
                        if self.end_session(session) {
                            return [item].into_iter().chain(items).collect();
                        }
                    }
                }
            }
            self.commit(calls);
        }
    }

    fn commit(&mut self, calls: Vec<Call>) {
        let (mut outcomes, mut changes) = self.decide(&calls, |_| None);
        if let Err(error) = self.keep(&changes) {
            (outcomes, changes) =
                self.commit_from_reserve(&calls, &error).unwrap_or_else(|error| self.decide(&calls, |_| Some(&error)));
        }
        self.show(changes);
        for (call, outcome) in calls.into_iter().zip(outcomes) {
            // Who dropped the call does not want to know.
            let _ = call.answer.send(outcome);
        }
        if self.journal.wants_rewrite() {
            self.rewrite();
        }
    }

    /// After an append has failed with `error`, stores only the calls that may use the reserve.
    fn commit_from_reserve(
        &mut self,
        calls: &[Call],
        error: &CoordinationError,
    ) -> Result<(Outcomes, Vec<Change>), CoordinationError> {
        let emergency =
            self.emergency.clone().filter(|_| matches!(error, CoordinationError::NoSpace(_))).ok_or_else(|| error.clone())?;
        if !emergency.has_room_for_progress() {
            self.rewrite_from_reserve(&emergency);
        }
        let has_room = emergency.has_room_for_progress();
        let admits = |write: &Write| match emergency.urgency(write) {
            Urgency::None => false,
            Urgency::Progress => has_room,
            Urgency::Remedy => true,
        };
        let (outcomes, changes) = self.decide(calls, |write| (!admits(write)).then_some(error));
        if self.encode(&changes) {
            let stored = emergency.reserve.lend(self.batch.byte_len() as u64, is_no_space, || self.journal.append(&self.batch));
            emergency.reserve.refill();
            stored.map_err(error_of)?;
        }
        Ok((outcomes, changes))
    }

    /// Compacts the journal, so that the reserve gets back the space that it has lent.
    fn rewrite_from_reserve(&mut self, emergency: &Emergency) {
        if self.compacted_len == self.journal.byte_len() {
            return;
        }
        let tree = self.inner.tree();
        let rewrite = || self.journal.rewrite(&mut |snapshot| tree.snapshot(&mut |parts| snapshot.push(parts)));
        let rewritten = emergency.reserve.lend(COMPACTION_STEP_BYTES, is_no_space, rewrite);
        emergency.reserve.refill();
        self.compacted_len = self.journal.byte_len();
        if let Err(error) = rewritten {
            tracing::warn!(%error, "cannot compact the metadata journal on a full disk, so checkpoints are not stored");
        }
    }

    /// `unkept` says why a write cannot be stored, if so.
    fn decide<'a>(&self, calls: &[Call], unkept: impl Fn(&Write) -> Option<&'a CoordinationError>) -> (Outcomes, Vec<Change>) {
        let tree = self.inner.tree();
        let sessions = self.inner.sessions();
        let mut stage = Stage::new(&tree);
        let mut decide = |call: &Call| match sessions.live.contains_key(&call.session) {
            true => stage.write(call.session, &call.write, unkept(&call.write)),
            false => Err(CoordinationError::Closed),
        };
        let outcomes = calls.iter().map(&mut decide).collect();
        (outcomes, stage.into_changes())
    }

    /// Fills the batch, and returns whether there is anything to store.
    fn encode(&mut self, changes: &[Change]) -> bool {
        self.batch.clear();
        changes.iter().for_each(|change| change.keep(&mut |parts| self.batch.push(parts)));
        !self.batch.is_empty()
    }

    fn keep(&mut self, changes: &[Change]) -> Result<(), CoordinationError> {
        if !self.encode(changes) {
            return Ok(());
        }
        // If the disk still fails, the append reports the original error.
        let _ = self.journal.repair(&mut |snapshot| self.inner.tree().snapshot(&mut |parts| snapshot.push(parts)));
        let kept = self.journal.append(&self.batch);
        self.emergency.iter().filter(|_| kept.is_ok()).for_each(|emergency| emergency.reserve.refill());
        match &kept {
            // On a full disk, an append still succeeds if it fits into a page that the reserve has lent.
            Ok(()) if self.failing && self.emergency.as_ref().is_none_or(Emergency::is_replenished) => {
                tracing::info!("the metadata journal accepts writes again");
                self.failing = false;
            }
            Err(error) if !self.failing => {
                tracing::error!(%error, event = "metadata_write_failed", "cannot write the metadata journal");
                self.failing = true;
            }
            _ => {}
        }
        kept.map_err(error_of)
    }

    /// Makes changes visible, to readers first and then to watchers.
    fn show(&self, changes: Vec<Change>) {
        let moves = |change: &Change| matches!(change, Change::Create { .. } | Change::Delete { .. });
        let touched: Vec<(Arc<str>, bool)> = changes.iter().map(|change| (Arc::clone(change.path()), moves(change))).collect();
        let mut tree = self.inner.tree_mut();
        for change in changes {
            if let Err(why) = tree.apply(change) {
                tracing::error!(
                    why,
                    event = "metadata_apply_failed",
                    "an accepted metadata change cannot be applied: this is a bug in HQueue"
                );
            }
        }
        drop(tree);
        let nodes: HashSet<&str> = touched.iter().map(|(path, _)| &**path).collect();
        let moved: HashSet<&str> = touched.iter().filter(|(_, moves)| *moves).map(|(path, _)| &**path).collect();
        let sessions: Vec<Arc<Session>> = self.inner.sessions().live.values().cloned().collect();
        for session in sessions {
            session.watches.publish(&nodes, &moved, &self.inner.tree);
        }
    }

    /// Removes what a session holds. True if it was the last one.
    fn end_session(&self, id: i64) -> bool {
        let mut sessions = self.inner.sessions();
        if let Some(session) = sessions.live.remove(&id) {
            session.watches.end();
        }
        sessions.over = sessions.live.is_empty();
        let over = sessions.over;
        drop(sessions);
        let held = self.inner.tree().held_by(id);
        self.show(held.into_iter().map(|path| Change::Delete { path, kept: false }).collect());
        over
    }

    fn rewrite(&mut self) {
        let before = self.journal.byte_len();
        let tree = self.inner.tree();
        let nodes = tree.len();
        match self.journal.rewrite(&mut |snapshot| tree.snapshot(&mut |parts| snapshot.push(parts))) {
            Ok(()) => tracing::info!(before, after = self.journal.byte_len(), nodes, "compacted the metadata journal"),
            Err(error) => tracing::warn!(%error, "cannot compact the metadata journal; it keeps growing"),
        }
    }
}

/// Ends the queue when it is dropped.
#[derive(Debug)]
struct EndQueue(Arc<Inner>);

impl Drop for EndQueue {
    fn drop(&mut self) {
        self.0.queue.end();
    }
}

const fn is_no_space(error: &JournalError) -> bool {
    matches!(error, JournalError::NoSpace { .. })
}

fn error_of(error: JournalError) -> CoordinationError {
    match error {
        JournalError::NoSpace { .. } => CoordinationError::NoSpace(error.to_string()),
        _ => CoordinationError::Failed(error.to_string()),
    }
}
