//! The run times of a subscriber's tasks, by which a broker that has just started can tell that jobs hang.
//!
//! A row has the figures of all tasks, and only the newest row is read. Every broker uses partition 0 for it. The value is a list in the
//! wire format of `postcard`. Each item has the hash of a task's name, the number of its runs, and the longest one in milliseconds.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_delivery::TopicId;
use hqueue_storage::HistoryRow;
use hqueue_storage::store::StoreError;
use uuid::Uuid;

use super::journal::Journal;
use super::keys::{Place, SubscriberId, run_times_number};
use crate::problem::trend::RunTimes;
use crate::subscription::report::task_table::MAX_TASK_ROWS;
use crate::time::Moment;

const PARTITION: i16 = 0;

pub struct StoredRunTimes {
    pub tasks: BTreeMap<TopicId, RunTimes>,
    subscriber: SubscriberId,
    number: u64,
}

impl StoredRunTimes {
    /// There are no tasks if the row is missing or cannot be decoded.
    pub async fn read(journal: &Journal, subscriber: SubscriberId) -> Result<Self, StoreError> {
        let keys = Place::RunTimes(u64::MAX).through(Place::RunTimes(0), subscriber);
        let (key, value) = journal.table.scan(PARTITION, keys, 1).await?.pop().unwrap_or_default();
        Ok(Self { tasks: decode(&value), subscriber, number: run_times_number(&key).unwrap_or(0) })
    }

    /// Stores these figures, and as many of the other tasks' as fit. Their workers may only be absent for a while.
    pub async fn update(self, journal: &Journal, mut tasks: BTreeMap<TopicId, RunTimes>) -> Result<(), StoreError> {
        for (task, times) in self.tasks {
            if tasks.len() < MAX_TASK_ROWS {
                tasks.entry(task).or_insert(times);
            }
        }
        let key = Place::RunTimes(self.number.saturating_add(1)).key(self.subscriber, Uuid::new_v4().as_u64_pair().1);
        journal.table.append(vec![HistoryRow::new(PARTITION, key, encode(&tasks).into(), Moment::now().0)]).await
    }
}

fn encode(tasks: &BTreeMap<TopicId, RunTimes>) -> Vec<u8> {
    let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let items: Vec<_> = tasks.iter().map(|(task, times)| (task.0, times.runs, milliseconds(times.longest))).collect();
    // Only a sequence of unknown length can fail to be encoded.
    postcard::to_vec(&items).unwrap_or_default()
}

fn decode(value: &[u8]) -> BTreeMap<TopicId, RunTimes> {
    let items: Vec<(u64, u64, u64)> = postcard::from_bytes(value).unwrap_or_default();
    items.into_iter().map(|(task, runs, ms)| (TopicId(task), RunTimes { runs, longest: Duration::from_millis(ms) })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_fixed_and_a_damaged_row_has_no_tasks() {
        let tasks = [(TopicId(7), RunTimes { runs: 5, longest: Duration::from_millis(300) })].into();
        let stored = [1, 7, 5, 0xac, 2];
        assert_eq!(encode(&tasks), stored);
        assert_eq!(decode(&stored), tasks);
        assert!((0..stored.len()).all(|length| decode(&stored[..length]).is_empty()));
    }
}
