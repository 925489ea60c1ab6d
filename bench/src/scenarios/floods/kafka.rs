//! Kafka's clients: one consumer thread for each partition, and idempotent producers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use rdkafka::consumer::BaseConsumer;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientContext, Offset, TopicPartitionList};

use super::handler::Handler;
use super::traffic::{Key, Sender, Senders};
use crate::driver::queue_name;
use crate::failure::Outcome;
use crate::messages::Stamp;
use crate::peers::kafka::{assign, client, failed};

/// The default of `max.poll.records` in Kafka's Java client.
const BATCH: usize = 500;
const RETRY_AFTER: Duration = Duration::from_millis(1);

pub(super) struct KafkaSender {
    producer: ThreadedProducer<Reports>,
    topic: String,
}

pub(super) fn senders(broker: SocketAddr, handler: &Arc<Handler>) -> Outcome<Senders<KafkaSender>> {
    let sender = |linger_ms: &str| -> Outcome<KafkaSender> {
        let mut config = client(broker);
        config.set("acks", "all").set("enable.idempotence", "true").set("linger.ms", linger_ms);
        let producer = config.create_with_context(Reports(Arc::clone(handler))).map_err(failed("connecting"))?;
        Ok(KafkaSender { producer, topic: queue_name(0) })
    };
    Ok(Senders { quiet: sender("0")?, flood: sender("5")? })
}

impl Sender for KafkaSender {
    async fn send(&self, key: &Key, value: Bytes) -> Outcome<()> {
        let mut record = BaseRecord::to(&self.topic).partition(key.partition.into()).key(&*key.name).payload(&*value);
        while let Err((error, returned)) = self.producer.send(record) {
            if error.rdkafka_error_code() != Some(RDKafkaErrorCode::QueueFull) {
                return Err(failed("a put")(error));
            }
            record = returned;
            tokio::time::sleep(RETRY_AFTER).await;
        }
        Ok(())
    }

    /// The client's own `flush` would block the thread. Its `message.timeout.ms` bounds this wait.
    async fn flush(&self) -> Outcome<()> {
        while self.producer.in_flight_count() > 0 {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        Ok(())
    }
}

/// Voids the measurement if a put fails.
struct Reports(Arc<Handler>);

impl ClientContext for Reports {}

impl ProducerContext for Reports {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((error, _)) = result {
            self.0.ledger.fault(failed("a put")(error).to_string());
        }
    }
}

/// The consumers run until this is dropped.
pub(super) struct Consumers {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Consumers {
    pub(super) fn start(broker: SocketAddr, partitions: u16, handler: &Arc<Handler>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let spawn = |partition| {
            let (handler, stop) = (Arc::clone(handler), Arc::clone(&stop));
            std::thread::spawn(move || {
                if let Err(failure) = consume(broker, partition, &handler, &stop) {
                    handler.ledger.fault(failure.to_string());
                }
            })
        };
        Self { threads: (0..partitions).map(spawn).collect(), stop }
    }
}

impl Drop for Consumers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                eprintln!("a Kafka consumer panicked");
            }
        }
    }
}

/// Offsets are committed in the background, which is the client's default.
fn consume(broker: SocketAddr, partition: u16, handler: &Handler, stop: &AtomicBool) -> Outcome<()> {
    let mut config = client(broker);
    config.set("group.id", "floods").set("fetch.queue.backoff.ms", "5");
    let consumer: BaseConsumer = config.create().map_err(failed("connecting"))?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(&queue_name(0), partition.into(), Offset::Beginning).map_err(failed("assigning"))?;
    assign(&consumer, &assignment, stop)?;
    while !stop.load(Ordering::Acquire) {
        let mut batch = Vec::new();
        while batch.len() < BATCH {
            match consumer.poll(if batch.is_empty() { Duration::from_millis(50) } else { Duration::ZERO }) {
                Some(Ok(message)) => batch.push(message.payload().and_then(Stamp::read)),
                Some(Err(error)) if error.rdkafka_error_code() == Some(RDKafkaErrorCode::Fatal) => {
                    return Err(failed("receiving")(error));
                }
                // The client recovers from all other errors.
                Some(Err(_)) | None => break,
            }
        }
        handler.handle(&batch);
    }
    Ok(())
}
