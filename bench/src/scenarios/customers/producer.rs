//! Puts a message for each customer in turn, on a fixed schedule.

use std::net::SocketAddr;
use std::time::Duration;

use hqueue::{HQueue, NewMessage, Producer, ProducerOptions, Target};

use super::{CUSTOMERS, failed};
use crate::driver::{Clock, Ticker, queue_name};
use crate::failure::{Doing, Outcome};
use crate::messages::Stamp;
use crate::scenarios::flow::PATIENCE;

/// Messages per second for all customers together. It needs only a few connections, so any delay is due to the hanging customers.
pub(super) const RATE: u64 = 500;
/// This many messages are put together. Messages that came one by one would never share a call with a hanging one.
pub(super) const BURST: u64 = 50;
const PERIOD_NS: u64 = BURST * 1_000_000_000 / RATE;

pub(super) struct Puts {
    producer: Producer,
    clock: Clock,
    /// The number of messages so far.
    sent: u64,
}

impl Puts {
    pub(super) async fn connect(broker: SocketAddr, clock: Clock) -> Outcome<Self> {
        Ok(Self { producer: producer(broker).await?, clock, sent: 0 })
    }

    /// Replaces the producer, so that its backoff does not hide the first moments after a restart.
    pub(super) async fn reconnect(&mut self, broker: SocketAddr) -> Outcome<()> {
        self.producer = producer(broker).await?;
        Ok(())
    }

    /// Returns the stamps of the messages, which have their scheduled times, once all are acknowledged.
    pub(super) async fn put(&mut self, messages: u64) -> Outcome<Vec<Stamp>> {
        let start_ns = self.clock.now_ns();
        let period = Duration::from_nanos(PERIOD_NS);
        let ticker = Ticker::every(period, period).doing(|| "creating a timer".to_owned())?;
        let mut stamps = Vec::new();
        for index in 0..messages {
            let stamp = Stamp { producer: 0, partition: 0, number: self.sent, sent_ns: start_ns + index / BURST * PERIOD_NS };
            while self.clock.now_ns() < stamp.sent_ns {
                ticker.tick().await.doing(|| "waiting for a timer".to_owned())?;
            }
            let key = Target::Key(format!("customer-{}", stamp.number % CUSTOMERS).into());
            self.producer.enqueue(key, NewMessage::new("t", stamp.to_bytes().to_vec())).await.map(drop).map_err(failed)?;
            self.sent += 1;
            stamps.push(stamp);
        }
        self.producer.flush_checked(PATIENCE).await.map_err(failed)?;
        Ok(stamps)
    }
}

async fn producer(broker: SocketAddr) -> Outcome<Producer> {
    let client = HQueue::connect(&format!("hqueue://{broker}")).await.map_err(failed)?;
    client.queue(&queue_name(0)).and_then(|queue| queue.producer(ProducerOptions::default())).map_err(failed)
}
