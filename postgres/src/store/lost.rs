//! Detects that a failover or a restore has lost messages that this broker acknowledged.
//!
//! The witness remembers the last id that this broker committed in each partition. It looks that id up again whenever the database
//! may have gone back in time: on another server, in another session, and at a takeover. It need not own the partition for that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::columns::Id;
use super::pool::{Pool, Role};
use super::tables::Table;
use crate::error::Error;

/// How long `status` shows a loss.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);
/// Keeps the warning short.
const MAX_NAMED_PARTITIONS: usize = 16;

/// An id for each of some partitions.
pub(super) type LastIds = Vec<(i16, MessageId)>;

#[derive(Debug)]
pub(super) struct Witness(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    committed: BTreeMap<i16, Commit>,
    /// The ids that have to be looked up.
    unverified: BTreeSet<(i16, MessageId)>,
    /// Set by a commit or a loss, and cleared by [`Witness::age`].
    has_changed: bool,
    lost: BTreeSet<i16>,
    lost_at: Option<Instant>,
}

#[derive(Debug)]
struct Commit {
    last: MessageId,
    /// The server that committed `last`, until that id is doubted.
    server: Option<i64>,
    /// What `last` was at the latest two calls of [`Witness::age`]. A restore can go unnoticed until the session's next renewal, and
    /// the puts in between replace `last`.
    earlier: [Option<MessageId>; 2],
    is_lost: bool,
}

impl Commit {
    const fn new(last: MessageId) -> Self {
        Self { last, server: None, earlier: [None; 2], is_lost: false }
    }

    /// Returns the ids to look up.
    fn doubt(&mut self, partition: i16) -> impl Iterator<Item = (i16, MessageId)> + use<> {
        self.server = None;
        let last = (!self.is_lost).then_some(self.last);
        std::mem::take(&mut self.earlier).into_iter().flatten().chain(last).map(move |id| (partition, id))
    }
}

impl Witness {
    /// `before_start` is what an earlier run of this broker has committed.
    pub(super) fn new(before_start: LastIds) -> Self {
        let committed = before_start.iter().map(|(partition, last)| (*partition, Commit::new(*last))).collect();
        Self(Mutex::new(State { committed, unverified: before_start.into_iter().collect(), ..State::default() }))
    }

    pub(super) fn committed(&self, partition: i16, last: MessageId, server: i64) {
        let State { committed, unverified, has_changed, .. } = &mut *self.0.lock();
        let commit = committed.entry(partition).or_insert(Commit::new(last));
        if commit.server.is_some_and(|former| former != server) {
            unverified.extend(commit.doubt(partition));
        }
        *commit = Commit { server: Some(server), earlier: commit.earlier, ..Commit::new(last) };
        *has_changed = true;
    }

    /// Doubts a partition before its new appends replace the evidence. Returns its last id, which new ids must exceed even if
    /// that message is lost.
    pub(super) fn taken_over(&self, partition: i16) -> Option<MessageId> {
        let State { committed, unverified, .. } = &mut *self.0.lock();
        let commit = committed.get_mut(&partition)?;
        unverified.extend(commit.doubt(partition));
        Some(commit.last)
    }

    pub(super) fn doubt_all(&self) {
        let State { committed, unverified, .. } = &mut *self.0.lock();
        unverified.extend(committed.iter_mut().flat_map(|(partition, commit)| commit.doubt(*partition)));
    }

    /// Sets the current ids aside as earlier evidence. Returns whether they have changed since the last call.
    pub(super) fn age(&self) -> bool {
        let mut state = self.0.lock();
        for commit in state.committed.values_mut().filter(|commit| commit.server.is_some()) {
            let [newer, _] = commit.earlier;
            commit.earlier = [Some(commit.last), newer];
        }
        std::mem::take(&mut state.has_changed)
    }

    /// What the next run of this broker should find. It leaves out what has been reported as lost.
    pub(super) fn last_ids(&self) -> LastIds {
        let state = self.0.lock();
        state
            .committed
            .iter()
            .filter(|(_, commit)| !commit.is_lost)
            .map(|(partition, commit)| (*partition, commit.last))
            .collect()
    }

    /// Looks up the ids that are in doubt. Costs no query if there are none.
    pub(super) async fn verify(&self, pool: &Pool, table: &Table, queue: &str) -> Result<(), Error> {
        let doubted = self.doubted(pool.server());
        if doubted.is_empty() {
            return Ok(());
        }
        let (partitions, ids): (Vec<i16>, Vec<Id>) = doubted.iter().map(|(partition, id)| (*partition, Id(*id))).unzip();
        let sql = format!(
            "SELECT partition, id FROM unnest($2::int2[], $3::bytea[]) AS w (partition, id)
             WHERE NOT EXISTS (SELECT FROM {} WHERE partition = w.partition AND last_id = w.id)
               AND NOT EXISTS (SELECT FROM owners WHERE queue = $1 AND partition = w.partition AND floor >= w.id)",
            table.name
        );
        let rows = pool.for_queue(table.uid).query(Role::Upkeep, &sql, &[&table.key, &partitions, &ids]).await?;
        let mut missing: BTreeMap<i16, MessageId> = BTreeMap::new();
        for row in rows {
            let Id(id) = row.get(1);
            missing.entry(row.get(0)).and_modify(|latest| *latest = id.max(*latest)).or_insert(id);
        }
        self.0.lock().unverified.retain(|entry| !doubted.contains(entry));
        missing.into_iter().for_each(|(partition, id)| self.lost(queue, partition, id));
        Ok(())
    }

    /// Also doubts what other servers than `current` have committed.
    fn doubted(&self, current: Option<i64>) -> BTreeSet<(i16, MessageId)> {
        let State { committed, unverified, .. } = &mut *self.0.lock();
        let replaced = committed.iter_mut().filter(|(_, commit)| commit.server.is_some() && commit.server != current);
        unverified.extend(replaced.flat_map(|(partition, commit)| commit.doubt(*partition)));
        unverified.clone()
    }

    pub(super) fn lost(&self, queue: &str, partition: i16, id: MessageId) {
        let mut state = self.0.lock();
        if state.lost_at.replace(Instant::now()).is_some_and(|at| at.elapsed() > REPORTED_FOR) {
            state.lost.clear();
        }
        state.lost.insert(partition);
        state.committed.entry(partition).and_modify(|commit| commit.is_lost |= commit.last == id);
        state.has_changed = true;
        tracing::warn!(queue, partition, %id, event = "postgres_messages_lost", "PostgreSQL has lost acknowledged messages");
    }

    pub(super) fn warning(&self, queue: &str) -> Option<String> {
        let state = self.0.lock();
        state.lost_at.filter(|at| at.elapsed() < REPORTED_FOR)?;
        let partitions: Vec<String> = state.lost.iter().take(MAX_NAMED_PARTITIONS).map(i16::to_string).collect();
        let more = if state.lost.len() > partitions.len() { " and others" } else { "" };
        Some(format!(
            "PostgreSQL has lost acknowledged messages of queue {queue} (partition {}{more}), as after a restore or a failover to an \
             asynchronous standby: put them again if you can",
            partitions.join(", ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVER: i64 = 1;

    fn id(ms: i64) -> MessageId {
        MessageId::new(ms, 0)
    }

    #[test]
    fn puts_that_follow_an_unnoticed_restore_do_not_replace_the_evidence() {
        let witness = Witness::new(Vec::new());
        witness.committed(0, id(1), SERVER);
        witness.age();
        witness.committed(0, id(2), SERVER);
        witness.age();
        witness.committed(0, id(3), SERVER);
        assert!(witness.doubted(Some(SERVER)).is_empty());
        witness.doubt_all();
        assert!(witness.doubted(Some(SERVER)).contains(&(0, id(1))));
    }

    #[test]
    fn a_loss_is_not_reported_again_but_keeps_new_ids_above_it() {
        let witness = Witness::new(vec![(0, id(1)), (1, id(2))]);
        witness.lost("q", 0, id(1));
        assert_eq!(witness.last_ids(), [(1, id(2))]);
        assert_eq!(witness.taken_over(0), Some(id(1)));
    }
}
