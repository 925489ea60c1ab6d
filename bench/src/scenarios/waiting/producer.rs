//! Puts the jobs that will wait, and the new messages that must not.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use hqueue::{HQueue, NewMessage, Producer, ProducerOptions, Target};

use super::failed;
use super::tally::{JOB, NEW};
use crate::driver::{Clock, Ticker, queue_name};
use crate::failure::{Doing, Outcome};
use crate::messages::{BareValues, PutShape, Stamp};
use crate::scenarios::flow::PATIENCE;

pub(super) const SHAPE: PutShape = PutShape { messages: 1, value_bytes: 100 };
/// New messages per second.
pub(super) const NEW_RATE: u32 = 1000;
const NEW_PERIOD: Duration = Duration::from_nanos(1_000_000_000 / NEW_RATE as u64);

pub(super) struct Puts {
    producer: Producer,
    values: BareValues,
    clock: Clock,
    /// The number of new messages so far.
    sent: u32,
}

impl Puts {
    pub(super) async fn connect(broker: SocketAddr, clock: Clock) -> Outcome<Self> {
        Ok(Self { producer: producer(broker).await?, values: BareValues::new(SHAPE), clock, sent: 0 })
    }

    /// Replaces the producer, so that its backoff does not count toward the time of a restart.
    pub(super) async fn reconnect(&mut self, broker: SocketAddr) -> Outcome<()> {
        self.producer = producer(broker).await?;
        Ok(())
    }

    /// The lanes take turns, so the messages of each are spread over the whole log.
    pub(super) async fn jobs(&mut self, lanes: u32, numbers: Range<u64>) -> Outcome<()> {
        for number in numbers {
            for lane in 0..lanes {
                self.send(Stamp { producer: lane, partition: JOB, number, sent_ns: 0 }).await?;
            }
        }
        self.producer.flush_checked(PATIENCE).await.map_err(failed)
    }

    /// Puts at least one new message, each with a key of its own, and returns their numbers once all are acknowledged.
    pub(super) async fn new_messages(&mut self, time: Duration) -> Outcome<Range<u32>> {
        let first = self.sent;
        let mut sent_ns = self.clock.now_ns();
        let ticker = Ticker::every(NEW_PERIOD, NEW_PERIOD).doing(|| "creating a timer".to_owned())?;
        for _ in 0..(time.as_nanos() / NEW_PERIOD.as_nanos()).max(1) {
            while self.clock.now_ns() < sent_ns {
                ticker.tick().await.doing(|| "waiting for a timer".to_owned())?;
            }
            self.send(Stamp { producer: self.sent, partition: NEW, number: 0, sent_ns }).await?;
            self.sent += 1;
            sent_ns += NEW_PERIOD.as_nanos() as u64;
        }
        self.producer.flush_checked(PATIENCE).await.map_err(failed)?;
        Ok(first..self.sent)
    }

    async fn send(&mut self, stamp: Stamp) -> Outcome<()> {
        for value in self.values.stamped_shared(stamp) {
            let key = Target::Key(format!("{}-{}", stamp.partition, stamp.producer).into());
            self.producer.enqueue(key, NewMessage::new("t", value)).await.map(drop).map_err(failed)?;
        }
        Ok(())
    }
}

async fn producer(broker: SocketAddr) -> Outcome<Producer> {
    let client = HQueue::connect(&format!("hqueue://{broker}")).await.map_err(failed)?;
    client.queue(&queue_name(0)).and_then(|queue| queue.producer(ProducerOptions::default())).map_err(failed)
}
