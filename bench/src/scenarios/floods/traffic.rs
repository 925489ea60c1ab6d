//! Puts messages to a set of keys in turn, on a fixed schedule.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use hqueue::partition_of_key;

use super::case::{Case, SECOND_NS};
use crate::driver::{Clock, Ticker};
use crate::failure::{Doing, Outcome};
use crate::messages::{BareValues, PutShape, Stamp};

/// A faster schedule is sent in bursts. Their period does not divide that of the quiet keys, so the two are not in step.
const SHORTEST_TICK: Duration = Duration::from_millis(3);

/// A producer with its own connection.
pub(super) trait Sender: Send + Sync + 'static {
    /// Waits only while the producer's buffer is full.
    fn send(&self, key: &Key, value: Bytes) -> impl Future<Output = Outcome<()>> + Send;

    /// Waits until everything is acknowledged.
    fn flush(&self) -> impl Future<Output = Outcome<()>> + Send;
}

/// The quiet keys have their own producer, so that they never wait behind the flood in a client's buffer.
pub(super) struct Senders<S> {
    pub(super) quiet: S,
    pub(super) flood: S,
}

pub(super) struct Key {
    number: u16,
    pub(super) name: Bytes,
    pub(super) partition: u16,
}

impl Key {
    /// Keys are spread evenly over the partitions. If two of a few flooded keys shared one, Kafka would use fewer handlers.
    fn new(number: u16, partitions: u16) -> Option<Self> {
        let candidate = |suffix| Self { number, name: format!("key-{number}-{suffix}").into(), partition: number % partitions };
        (0..u32::MAX).map(candidate).find(|key| partition_of_key(&key.name, partitions).cast_unsigned() == key.partition)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    pub(super) start_ns: u64,
    pub(super) per_second: u64,
    pub(super) messages: u64,
}

impl Schedule {
    /// The time at which each message is due.
    pub(super) fn times(self) -> impl Iterator<Item = u64> {
        (0..self.messages).map(move |index| self.start_ns + index * SECOND_NS / self.per_second)
    }
}

pub(super) struct Traffic<S> {
    pub(super) sender: S,
    keys: Vec<Key>,
    shape: PutShape,
    sent: usize,
}

impl<S: Sender> Traffic<S> {
    pub(super) fn new(sender: S, keys: Range<u16>, case: Case) -> Self {
        Self { sender, keys: keys.filter_map(|number| Key::new(number, case.partitions)).collect(), shape: case.shape(), sent: 0 }
    }

    /// Returns when all messages are acknowledged. A stamp has the scheduled time, and the key's number in place of a partition.
    pub(super) async fn put(&mut self, clock: Clock, schedule: Schedule) -> Outcome<()> {
        let period = Duration::from_nanos(SECOND_NS / schedule.per_second).max(SHORTEST_TICK);
        let first = Duration::from_nanos(schedule.start_ns.saturating_sub(clock.now_ns()));
        let ticker = Ticker::every(first, period).doing(|| "creating a timer".to_owned())?;
        let mut values = BareValues::new(self.shape);
        for (sent_ns, key) in schedule.times().zip(self.keys.iter().cycle().skip(self.sent)) {
            while clock.now_ns() < sent_ns {
                ticker.tick().await.doing(|| "waiting for a timer".to_owned())?;
            }
            let stamp = Stamp { producer: 0, partition: key.number, number: (self.sent / self.keys.len()) as u64, sent_ns };
            for value in values.stamped_shared(stamp) {
                self.sender.send(key, value).await?;
            }
            self.sent += 1;
        }
        self.sender.flush().await
    }
}
