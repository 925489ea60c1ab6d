//! Keeps delayed puts fast while an old snapshot is open, as during a backup.
//!
//! Every write to a partition's delay table replaces its state row. PostgreSQL keeps the versions of a row for as long as an older
//! snapshot exists, and each update visits all of them. While that is so, the state moves to a new key with every write:
//!
//! ```text
//! key                                        value
//! 00                                         ff, which is no valid state, so a broker that cannot follow it changes nothing
//! 00 "moved:" delay token (8) write (8)      the state
//! ```
//!
//! It moves back when the snapshot has ended, on a handover, and whenever the partition is acquired, which precedes every read of it.

use bytes::Bytes;
use hqueue_storage::delayed::{Change, Value};

const HOME: Bytes = Bytes::from_static(&[0]);
const MOVED: Bytes = Bytes::from_static(&[0xff]);
const PREFIX: &[u8] = b"\0moved:";
const WRITES_PER_CHECK: u64 = 128;

/// The next transaction id, and how many ids before it the oldest snapshot was taken. Autovacuum has no user and keeps no rows.
pub(super) const HORIZON: &str = "
    SELECT txid_snapshot_xmax(txid_current_snapshot()), greatest(0,
        (SELECT max(age(backend_xmin)) FROM pg_stat_activity WHERE usesysid IS NOT NULL AND (datname <> current_database()) IS NOT TRUE),
        (SELECT max(age(xmin)) FROM pg_replication_slots))::int8";

/// Moves the state back, if it has moved. The parameters are the queue, the partition, the owner, the token's bits and the token.
pub(super) const MOVE_BACK: &str = r"
    WITH ours AS MATERIALIZED (
        SELECT FROM owners WHERE queue = $1 AND partition = $2 AND owner = $3 AND (delay_token & $4::int8) = $5 FOR SHARE
    ), moved AS (
        DELETE FROM delayed WHERE queue = $1 AND partition = $2 AND key > E'\\000moved:' AND key < E'\\000moved;'
        AND EXISTS (SELECT FROM ours) RETURNING value
    ), restored AS (
        UPDATE delayed d SET value = moved.value FROM moved
        WHERE queue = $1 AND partition = $2 AND key = E'\\x00' AND d.value = E'\\xff'
    )
    SELECT FROM ours";

/// Where the state is. It is reset with each new delay token, and a failed write is always followed by a new token.
#[derive(Debug, Default)]
pub(super) struct StateRow {
    writes: u64,
    moved_to: Option<Bytes>,
    /// The next transaction id at the last check.
    checked_at: Option<i64>,
    has_old_snapshot: bool,
}

impl StateRow {
    pub(super) const fn has_moved(&self) -> bool {
        self.moved_to.is_some()
    }

    /// Redirects the state in `changes` if necessary. Returns whether it is time to query the [`HORIZON`].
    pub(super) fn place(&mut self, token: i64, changes: &mut Vec<Change>) -> bool {
        let Some(state) = changes.iter_mut().rfind(|change| change.key == HOME) else { return false };
        self.writes += 1;
        let former = self.moved_to.take();
        if self.has_old_snapshot && matches!(state.value, Value::Present(_)) {
            state.key = [PREFIX, &token.to_be_bytes(), &self.writes.to_be_bytes()].concat().into();
            self.moved_to = Some(state.key.clone());
            changes.extend(former.is_none().then(|| Change::put(HOME, MOVED)));
        }
        changes.extend(former.map(|key| Change::delete(key, 0)));
        self.writes.is_multiple_of(WRITES_PER_CHECK)
    }

    /// Takes the result of [`HORIZON`]. A snapshot is old if it keeps all versions since the previous check.
    pub(super) fn observe(&mut self, next_id: i64, age: i64) {
        self.has_old_snapshot = self.checked_at.replace(next_id).is_some_and(|previous| next_id - age <= previous);
    }
}
