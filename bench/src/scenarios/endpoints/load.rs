//! Puts a message for each endpoint in turn, on a fixed schedule.

use std::net::SocketAddr;
use std::time::Duration;

use hqueue::{HQueue, NewMessage, PendingPut, Producer, ProducerOptions, Target};

use super::{failed, fleet};
use crate::driver::{Clock, Ticker, queue_name};
use crate::failure::{Doing, Failure, Outcome};
use crate::messages::Stamp;
use crate::scenarios::flow::PATIENCE;

/// Messages per second for all endpoints together.
pub(super) const RATE: u64 = 1000;
pub(super) const VALUE_BYTES: usize = 256;
const PERIOD_NS: u64 = 1_000_000_000 / RATE;

pub(super) struct Load {
    /// The order is shuffled, so that the messages of any second go to old and new subscribers alike.
    turns: std::iter::Cycle<std::vec::IntoIter<u32>>,
    clock: Clock,
    planned: u64,
}

impl Load {
    pub(super) fn new(endpoints: u32, clock: Clock) -> Self {
        let mut turns: Vec<u32> = (0..endpoints).collect();
        fastrand::Rng::with_seed(0).shuffle(&mut turns);
        Self { turns: turns.into_iter().cycle(), clock, planned: 0 }
    }

    /// Schedules the next messages, from now on. The `producer` of a stamp is the number of its endpoint.
    pub(super) fn plan(&mut self, messages: u64) -> Vec<Stamp> {
        let start_ns = self.clock.now_ns();
        let first = self.planned;
        self.planned += messages;
        let stamp = |(index, endpoint)| Stamp {
            producer: endpoint,
            partition: 0,
            number: first + index,
            sent_ns: start_ns + index * PERIOD_NS,
        };
        (0..messages).zip(&mut self.turns).map(stamp).collect()
    }

    /// Puts each message at its time, and returns once all are acknowledged. It gives up [`PATIENCE`] after the end of the schedule.
    pub(super) async fn put(&self, broker: SocketAddr, stamps: &[Stamp]) -> Outcome<()> {
        let limit = length(stamps) + PATIENCE;
        let outcome = tokio::time::timeout(limit, self.put_on_schedule(broker, stamps)).await;
        outcome.map_err(|_| Failure::Invalid(format!("{} puts were not acknowledged within {limit:?}", stamps.len())))?
    }

    /// Each call has a new producer, so that no backoff from before a restart hides the first moments after it.
    async fn put_on_schedule(&self, broker: SocketAddr, stamps: &[Stamp]) -> Outcome<()> {
        let producer = producer(&[broker]).await?;
        self.enqueue_on_schedule(&producer, stamps, |_, _| true).await?;
        producer.flush_checked(PATIENCE).await.map_err(failed)
    }

    /// Enqueues each message at its time, for as long as `goes_on` returns true.
    pub(super) async fn enqueue_on_schedule(
        &self,
        producer: &Producer,
        stamps: &[Stamp],
        mut goes_on: impl FnMut(&Stamp, PendingPut) -> bool,
    ) -> Outcome<()> {
        let period = Duration::from_nanos(PERIOD_NS);
        let ticker = Ticker::every(period, period).doing(|| "creating a timer".to_owned())?;
        for stamp in stamps {
            while self.clock.now_ns() < stamp.sent_ns {
                ticker.tick().await.doing(|| "waiting for a timer".to_owned())?;
            }
            let mut value = stamp.to_bytes().to_vec();
            value.resize(VALUE_BYTES, b'x');
            let key = Target::Key(fleet::key(stamp.producer).into());
            if !goes_on(stamp, producer.enqueue(key, NewMessage::new("t", value)).await.map_err(failed)?) {
                break;
            }
        }
        Ok(())
    }
}

pub(super) async fn producer(brokers: &[SocketAddr]) -> Outcome<Producer> {
    let addresses: Vec<_> = brokers.iter().map(ToString::to_string).collect();
    let client = HQueue::connect(&format!("hqueue://{}", addresses.join(","))).await.map_err(failed)?;
    client.queue(&queue_name(0)).and_then(|queue| queue.producer(ProducerOptions::default())).map_err(failed)
}

/// How long the schedule of these messages lasts.
pub(super) const fn length(stamps: &[Stamp]) -> Duration {
    Duration::from_nanos(stamps.len() as u64 * PERIOD_NS)
}
