//! Detects that a failover or a restore has lost messages that this broker acknowledged.

use std::collections::{BTreeSet, HashMap};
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

#[derive(Debug, Default)]
pub(super) struct Witness(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The last id that was committed in each partition, with the server that said so unless that has been replaced.
    committed: HashMap<i16, (MessageId, Option<i64>)>,
    /// Those of former servers that the current one has not shown yet.
    unverified: Vec<(i16, MessageId)>,
    lost: BTreeSet<i16>,
    lost_at: Option<Instant>,
}

impl Witness {
    pub(super) fn committed(&self, partition: i16, last: MessageId, server: i64) {
        let mut state = self.0.lock();
        if let Some((earlier, Some(former))) = state.committed.insert(partition, (last, Some(server)))
            && former != server
        {
            state.unverified.push((partition, earlier));
        }
    }

    /// New ids must be above it even if its message is lost.
    pub(super) fn last(&self, partition: i16) -> Option<MessageId> {
        self.0.lock().committed.get(&partition).map(|(last, _)| *last)
    }

    /// Looks up what former servers have committed. Costs no query unless the server has changed.
    pub(super) async fn verify(&self, pool: &Pool, table: &Table, queue: &str) -> Result<(), Error> {
        let (partitions, ids): (Vec<i16>, Vec<Id>) = {
            let (State { committed, unverified, .. }, current) = (&mut *self.0.lock(), pool.server());
            for (partition, (last, server)) in committed {
                unverified.extend(server.take_if(|server| Some(*server) != current).map(|_| (*partition, *last)));
            }
            unverified.iter().map(|(partition, last)| (*partition, Id(*last))).unzip()
        };
        if partitions.is_empty() {
            return Ok(());
        }
        let sql = format!(
            "SELECT partition FROM unnest($2::int2[], $3::bytea[]) AS w (partition, id)
             WHERE NOT EXISTS (SELECT FROM {} WHERE partition = w.partition AND last_id = w.id)
               AND NOT EXISTS (SELECT FROM owners WHERE queue = $1 AND partition = w.partition AND floor >= w.id)",
            table.name
        );
        let lost = pool.for_queue(table.uid).query(Role::Upkeep, &sql, &[&table.key, &partitions, &ids]).await?;
        self.0.lock().unverified.drain(..partitions.len());
        lost.iter().for_each(|row| self.lost(queue, row.get(0)));
        Ok(())
    }

    pub(super) fn lost(&self, queue: &str, partition: i16) {
        let mut state = self.0.lock();
        if state.lost_at.replace(Instant::now()).is_some_and(|at| at.elapsed() > REPORTED_FOR) {
            state.lost.clear();
        }
        state.lost.insert(partition);
        tracing::warn!(queue, partition, event = "postgres_messages_lost", "PostgreSQL has lost acknowledged messages");
    }

    pub(super) fn warning(&self, queue: &str) -> Option<String> {
        let state = self.0.lock();
        state.lost_at.filter(|at| at.elapsed() < REPORTED_FOR)?;
        let partitions: Vec<String> = state.lost.iter().take(16).map(i16::to_string).collect();
        let more = if state.lost.len() > partitions.len() { " and others" } else { "" };
        Some(format!(
            "PostgreSQL has lost acknowledged messages of queue {queue} (partition {}{more}), as after a failover to an \
             asynchronous standby: use a synchronous standby",
            partitions.join(", ")
        ))
    }
}
