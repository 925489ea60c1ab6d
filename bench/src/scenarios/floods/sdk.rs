//! HQueue's clients: an attached subscriber with key ordering, and producers. All other options have their defaults.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use hqueue::{
    BatchError, BatchListener, ConsumeError, DeliveryOrder, HQueue, HQueueSubscriber, Listeners, Message, NewMessage, Producer,
    ProducerOptions, Queue, Subscription, Target,
};

use super::case::HANDLERS;
use super::handler::Handler;
use super::traffic::{Key, Sender, Senders};
use crate::driver::queue_name;
use crate::failure::{Failure, Outcome};
use crate::messages::Stamp;
use crate::scenarios::flow::PATIENCE;

fn failed(error: hqueue::Error) -> Failure {
    Failure::Side(error.to_string())
}

async fn connect(broker: SocketAddr) -> Outcome<Queue> {
    let client = HQueue::connect(&format!("hqueue://{broker}")).await.map_err(failed)?;
    client.limit_listeners(HANDLERS).queue(&queue_name(0)).map_err(failed)
}

pub(super) async fn senders(broker: SocketAddr) -> Outcome<Senders<Producer>> {
    let producer = |queue: Queue| queue.producer(ProducerOptions::default()).map_err(failed);
    Ok(Senders { quiet: producer(connect(broker).await?)?, flood: producer(connect(broker).await?)? })
}

impl Sender for Producer {
    async fn send(&self, key: &Key, value: Bytes) -> Outcome<()> {
        self.enqueue(Target::Key(key.name.clone()), NewMessage::new("t", value)).await.map(drop).map_err(failed)
    }

    async fn flush(&self) -> Outcome<()> {
        self.flush_checked(PATIENCE).await.map_err(failed)
    }
}

pub(super) async fn subscribe(broker: SocketAddr, handler: &Arc<Handler>) -> Outcome<HQueueSubscriber> {
    let (queue, listeners) = (connect(broker).await?, Listeners::batch(Listener(Arc::clone(handler))));
    let mut subscriber = queue.create_subscriber(Subscription::new("floods"), listeners).attach().ordering(DeliveryOrder::Key);
    subscriber.start().await.map_err(failed)?;
    Ok(subscriber)
}

struct Listener(Arc<Handler>);

impl BatchListener for Listener {
    async fn consume_batch(&self, messages: &[Message]) -> Result<(), BatchError> {
        let batch: Vec<_> = messages.iter().map(|message| Stamp::read(&message.value)).collect();
        let handler = Arc::clone(&self.0);
        tokio::task::spawn_blocking(move || handler.handle(&batch)).await.map_err(|error| ConsumeError::failed(error).at(0))
    }
}
