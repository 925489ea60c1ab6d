//! The store's table of waiting messages, with faults, and the check of what each write calls finished.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use hqueue_coordination::BoxFuture;
use hqueue_delivery::{Token, finished_ids, head_key, token_of};
use hqueue_storage::delayed::{Change, DelayTable, Row, Value};
use hqueue_storage::store::{IdRuns, StoreError};
use tokio::time::sleep;

use super::world::{Incarnation, State, StoreTrouble};

/// A check reads the whole record. Without random faults, a larger one is checked only when a broker starts.
const MAX_CHECKED_ROWS: usize = 300;

#[derive(Debug)]
pub(super) struct FaultyTable {
    pub(super) inner: Arc<dyn DelayTable>,
    pub(super) broker: Incarnation,
}

impl FaultyTable {
    /// Takes its time. Returns whether the call fails.
    async fn delay(&self) -> bool {
        let (wait, fails) = {
            let mut state = self.broker.world.lock();
            let table = &mut state.table;
            (table.latency.mul_f64(0.5 + table.random.f64() / 2.0), table.trouble.fails(&mut table.random))
        };
        if !wait.is_zero() {
            sleep(wait).await;
        }
        self.broker.wait_while(|state| state.table.trouble == StoreTrouble::Hangs).await;
        fails
    }

    fn falsify(&self, changes: &mut [Change]) {
        let Some((field, amount)) = self.broker.world.lock().table.falsify else { return };
        for change in changes.iter_mut().filter(|change| change.key == head_key(token_of(&change.key).unwrap())) {
            if let Value::Present(value) = &mut change.value {
                let mut head: serde_json::Value = serde_json::from_slice(value).unwrap();
                head[field] = (head[field].as_u64().unwrap() + amount).into();
                *value = serde_json::to_vec(&head).unwrap().into();
            }
        }
    }

    fn note_write(&self, partition: i16, changes: Vec<Change>) {
        let mut state = self.broker.world.lock();
        let mut tokens: Vec<Token> = changes.iter().map(|change| token_of(&change.key).unwrap()).collect();
        tokens.dedup();
        let rows = state.table.rows.entry(partition).or_default();
        for change in changes {
            match change.value {
                Value::Present(value) => rows.insert(change.key, value),
                Value::Deleted { .. } => rows.remove(&change.key),
            };
        }
        if rows.len() <= MAX_CHECKED_ROWS || !self.broker.world.calm {
            for token in tokens {
                check_record(&mut state, partition, token);
            }
        }
    }
}

fn no_answer() -> StoreError {
    StoreError::Remote { what: "using the table", reason: "no answer".to_owned(), retryable: true }
}

impl DelayTable for FaultyTable {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        Box::pin(async move { if self.delay().await { Err(no_answer()) } else { self.inner.partitions().await } })
    }

    fn acquire(&self, partition: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move { if self.delay().await { Err(no_answer()) } else { self.inner.acquire(partition).await } })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(async move {
            // The rows are read first, so that they can be outdated when they arrive.
            let rows = self.inner.scan(partition, keys, limit).await;
            if self.delay().await { Err(no_answer()) } else { rows }
        })
    }

    fn write(&self, partition: i16, mut changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            if self.delay().await || self.broker.world.lock().table.trouble == StoreTrouble::Full {
                return Err(no_answer());
            }
            self.falsify(&mut changes);
            self.inner.write(partition, changes.clone()).await?;
            self.note_write(partition, changes);
            // The write has been applied, but its answer can still be lost.
            if self.delay().await { Err(no_answer()) } else { Ok(()) }
        })
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        unreachable!("the table is never damaged")
    }

    fn retract<'a>(&'a self, _: i16, _: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        unreachable!("no append depends on this table")
    }
}

/// A record is whole, and calls nothing finished that is not. This must hold even if no checkpoint names it yet.
pub(super) fn check_record(state: &mut State, partition: i16, token: Token) {
    let ranges = match finished_ids(token, &state.table.rows[&partition]) {
        Ok(ranges) => ranges,
        Err(damaged) => return state.note(format!("the record of partition {partition} is damaged: {damaged}")),
    };
    let Some(first) = state.first_unfinished(partition) else { return };
    let ranges = ranges.iter().filter(|range| *range.end() >= first);
    let stored = ranges.flat_map(|range| state.fates.range((partition, first.max(*range.start()))..=(partition, *range.end())));
    let wrong = stored.map(|(place, _)| *place).find(|place| !state.is_finished(place));
    if let Some(place) = wrong {
        state.note(format!("{place:?} is stored as finished, and is not"));
    }
}
