//! Messages that wait to be sent, gathered into batches by partition.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use tokio::time::Instant;

use super::args::{PUBLISH_OVERHEAD, PutArgs};
use super::failures::Caller;
use super::outcome::{Outcome, PendingPut};
use super::{Job, NewMessage, PlacedBatch};
use crate::error::Error;

/// A batch that fills, or is on its way.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) partition: i16,
    pub(super) created: Instant,
    pub(super) args: PutArgs,
    pub(super) outcome: Settler,
    /// What its messages hold of the producer's bound.
    pub(super) held_bytes: usize,
    /// Who has sent its messages, with the length of each run.
    pub(super) callers: Vec<(Caller, usize)>,
    /// Its messages, if they are jobs.
    pub(super) jobs: Vec<Job>,
}

/// Settles an outcome. If nothing is said before it is dropped: as closed, or as unknown if the batch has left.
#[derive(Debug, Default)]
pub(super) struct Settler {
    outcome: Arc<Outcome>,
    sent: bool,
}

impl Settler {
    /// From now on the broker may have it.
    pub(super) fn sent(&mut self) {
        self.sent = true;
    }

    pub(super) fn settle(&self, result: Result<PlacedBatch, Error>) {
        self.outcome.settle(result);
    }
}

impl Drop for Settler {
    fn drop(&mut self) {
        if self.outcome.is_settled() {
            return;
        }
        let unknown = || Error::Unknown("the producer ended before the reply came; the messages may have been put".to_owned());
        self.settle(Err(if self.sent { unknown() } else { Error::Closed }));
    }
}

/// Batches in the order in which they began. The last of a partition takes further messages until it is full.
#[derive(Debug)]
pub(super) struct Gathering {
    queue: Arc<str>,
    max_messages: u32,
    max_bytes: usize,
    waiting: BTreeMap<u64, Batch>,
    /// The number of the newest batch.
    started: u64,
    /// The number of the last batch of each partition that has one waiting.
    last: BTreeMap<i16, u64>,
}

impl Gathering {
    pub(super) fn new(queue: String, max_messages: u32, max_bytes: usize) -> Self {
        Self { queue: queue.into(), max_messages, max_bytes, waiting: BTreeMap::new(), started: 0, last: BTreeMap::new() }
    }

    /// Adds a message that holds `bytes` of the producer's bound.
    pub(super) fn push(&mut self, partition: i16, message: &NewMessage, bytes: usize) -> Result<PendingPut, Error> {
        let length = PutArgs::message_len(message);
        let (max_messages, max_bytes) = (self.max_messages, self.max_bytes);
        let has_room = |batch: &Batch| {
            batch.args.count() < max_messages && batch.args.byte_len() + length <= max_bytes && length <= batch.args.room()
        };
        let capacity = match self.last.get(&partition).and_then(|number| self.waiting.get_mut(number)) {
            Some(batch) if has_room(batch) => return batch.push(message, bytes),
            // After a full batch, the next one is likely to fill up too.
            Some(full) => full.args.byte_len().min(max_bytes),
            None => 0,
        };
        let args = PutArgs::new(Arc::clone(&self.queue), PUBLISH_OVERHEAD, capacity.max(length));
        let mut batch = Batch::new(partition, args);
        let pending = batch.push(message, bytes)?;
        self.add(batch);
        Ok(pending)
    }

    pub(super) fn add(&mut self, batch: Batch) {
        self.started += 1;
        self.last.insert(batch.partition, self.started);
        self.waiting.insert(self.started, batch);
    }

    /// Takes the oldest batch for a partition that `is_ready`.
    pub(super) fn pop(&mut self, is_ready: impl Fn(i16) -> bool) -> Option<Batch> {
        let number = *self.waiting.iter().find(|(_, batch)| is_ready(batch.partition))?.0;
        self.remove(number)
    }

    /// Takes the oldest batch of each partition that `is_ready`, up to `max_bytes` in total.
    pub(super) fn pop_each(&mut self, mut max_bytes: usize, is_ready: impl Fn(i16) -> bool) -> Vec<Batch> {
        let (mut numbers, mut seen) = (Vec::new(), HashSet::new());
        for (number, batch) in &self.waiting {
            if is_ready(batch.partition) && seen.insert(batch.partition) {
                let Some(left) = max_bytes.checked_sub(batch.args.byte_len()) else { break };
                max_bytes = left;
                numbers.push(*number);
            }
        }
        numbers.into_iter().filter_map(|number| self.remove(number)).collect()
    }

    fn remove(&mut self, number: u64) -> Option<Batch> {
        let batch = self.waiting.remove(&number)?;
        if self.last.get(&batch.partition) == Some(&number) {
            self.last.remove(&batch.partition);
        }
        Some(batch)
    }
}

impl Batch {
    pub(super) fn new(partition: i16, args: PutArgs) -> Self {
        let created = Instant::now();
        Self { partition, created, args, outcome: Settler::default(), held_bytes: 0, callers: Vec::new(), jobs: Vec::new() }
    }

    pub(super) fn split(self, count: u32) -> [Self; 2] {
        let mut callers = self.callers.iter().flat_map(|(caller, count)| std::iter::repeat_n((*caller, 1), *count));
        let [mut first, mut second] = self.args.split(count).map(|args| {
            let callers = callers.by_ref().take(args.count() as usize).collect();
            Self { created: self.created, callers, ..Self::new(self.partition, args) }
        });
        let mut jobs = self.jobs.into_iter();
        first.jobs = jobs.by_ref().take(first.args.count() as usize).collect();
        second.jobs = jobs.collect();
        first.outcome.sent = self.outcome.sent;
        second.outcome.sent = self.outcome.sent;
        first.held_bytes = first.args.byte_len().min(self.held_bytes);
        second.held_bytes = self.held_bytes - first.held_bytes;
        self.outcome.outcome.split(first.args.count() as usize, [&first, &second].map(|half| Arc::clone(&half.outcome.outcome)));
        [first, second]
    }

    fn push(&mut self, message: &NewMessage, bytes: usize) -> Result<PendingPut, Error> {
        self.args.push(message)?;
        self.held_bytes += bytes;
        let caller = Caller::current();
        match self.callers.last_mut() {
            Some((last, count)) if *last == caller => *count += 1,
            _ => self.callers.push((caller, 1)),
        }
        Ok(PendingPut::new(Arc::clone(&self.outcome.outcome), self.args.count() as usize - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(value_bytes: usize) -> NewMessage {
        NewMessage::new("t", vec![b'x'; value_bytes])
    }

    /// Partition and number of messages of the batches that wait.
    fn drain(gathering: &mut Gathering) -> Vec<(i16, u32)> {
        std::iter::from_fn(|| gathering.pop(|_| true)).map(|b| (b.partition, b.args.count())).collect()
    }

    #[test]
    fn messages_of_a_partition_share_a_batch_until_it_is_full() {
        let mut gathering = Gathering::new("q".to_owned(), 3, 1 << 20);
        for partition in [0, 1, 0, 0, 0, 1] {
            let _ = gathering.push(partition, &message(1), 1).unwrap();
        }
        assert_eq!(drain(&mut gathering), [(0, 3), (1, 2), (0, 1)]);
        assert!(gathering.pop(|_| true).is_none());
    }

    #[test]
    fn a_call_takes_the_oldest_batch_of_each_partition_while_they_fit() {
        let mut gathering = Gathering::new("q".to_owned(), 1, 1 << 20);
        for (partition, bytes) in [(0, 1), (1, 1), (0, 1), (2, 1), (3, 5000), (3, 1)] {
            let _ = gathering.push(partition, &message(bytes), 1).unwrap();
        }
        let taken = gathering.pop_each(1000, |partition| partition != 1);
        assert_eq!(taken.iter().map(|batch| batch.partition).collect::<Vec<_>>(), [0, 2]);
        assert_eq!(drain(&mut gathering), [(1, 1), (0, 1), (3, 1), (3, 1)]);
    }

    #[test]
    fn a_batch_that_has_left_takes_no_more() {
        let mut gathering = Gathering::new("q".to_owned(), 10, 1 << 20);
        let _ = gathering.push(0, &message(1), 1).unwrap();
        let _ = gathering.push(1, &message(1), 1).unwrap();
        assert_eq!(gathering.pop(|_| true).map(|b| (b.partition, b.args.count())), Some((0, 1)));
        for partition in [0, 1] {
            let _ = gathering.push(partition, &message(1), 1).unwrap();
        }
        assert_eq!(drain(&mut gathering), [(1, 2), (0, 1)]);
    }

    #[test]
    fn batches_are_bounded_in_bytes_but_hold_one_message_of_any_size() {
        let mut gathering = Gathering::new("q".to_owned(), 1000, 1000);
        for bytes in [400, 400, 400, 5000, 1] {
            let _ = gathering.push(0, &message(bytes), bytes).unwrap();
        }
        assert_eq!(drain(&mut gathering), [(0, 2), (0, 1), (0, 1), (0, 1)]);
        assert!(gathering.push(0, &message(17 << 20), 1).is_err());
        assert!(gathering.pop(|_| true).is_none(), "what was refused leaves nothing behind");
    }

    #[tokio::test]
    async fn what_is_dropped_is_settled_as_closed() {
        let mut gathering = Gathering::new("q".to_owned(), 10, 1000);
        let pending = gathering.push(0, &message(1), 1).unwrap();
        assert!(!pending.is_settled());
        drop(gathering);
        assert_eq!(pending.placed().await, Err(Error::Closed));
        let mut gathering = Gathering::new("q".to_owned(), 10, 1000);
        let pending = gathering.push(0, &message(1), 1).unwrap();
        let mut batch = gathering.pop(|_| true).unwrap();
        batch.outcome.sent();
        drop(batch);
        assert!(pending.placed().await.unwrap_err().may_have_been_carried_out());
    }
}
