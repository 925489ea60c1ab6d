//! HQueue through its own client library, as an application uses it.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue::{
    BatchError, BatchListener, HQueue, Listeners, Message, NewMessage, Position, Producer, ProducerOptions, Queue, Subscription,
    Target,
};
use tokio::task::JoinSet;

use crate::driver::{Admin, Flights, Intake, Link, Load, Place, queue_name};
use crate::failure::{Failure, Outcome};
use crate::messages::{BareValues, Keys, Stamp};
use crate::peers::Hearing;

/// A producer with a connection of its own: batches are put as they come, single messages through the library's gathering producer,
/// which keeps their order however many are under way.
#[derive(Debug)]
struct SdkLink {
    queues: Vec<(Queue, Producer)>,
    keys: Option<Keys>,
    values: BareValues,
    puts: Flights,
}

fn failed(doing: &'static str) -> impl Fn(hqueue::Error) -> Failure {
    move |error| Failure::Side(format!("{doing}: {error}"))
}

pub(super) async fn connect(broker: SocketAddr, load: &Load, keys: Option<Keys>) -> Outcome<Box<dyn Link>> {
    let hqueue = HQueue::connect(&format!("hqueue://{broker}")).await.map_err(failed("connecting"))?;
    let first = keys.as_ref().map_or(0, |keys| keys.queues.start);
    let queues = (first..first + load.queues).map(|number| {
        let queue = hqueue.queue(&queue_name(number)).map_err(failed("opening a queue"))?;
        let producer = queue.producer(ProducerOptions::default()).map_err(failed("making a producer"))?;
        Ok((queue, producer))
    });
    Ok(Box::new(SdkLink {
        queues: queues.collect::<Outcome<_>>()?,
        keys,
        values: BareValues::new(load.shape),
        puts: Flights::default(),
    }))
}

impl Link for SdkLink {
    fn values(&mut self) -> Option<&mut BareValues> {
        Some(&mut self.values)
    }

    fn send(&mut self, place: Place, first: Stamp) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async move {
            let queue = self.queues.get(usize::from(place.queue));
            let (queue, producer) = queue.ok_or_else(|| Failure::Side(format!("no queue {}", place.queue)))?;
            let key = self.keys.as_ref().and_then(|keys| keys.of(place.partition)).cloned();
            let target = key.map_or(Target::Partition(place.partition.cast_signed()), Target::Key);
            let topic = Bytes::from_static(b"t");
            let message = |value| NewMessage::new(topic.clone(), value);
            let mut messages: Vec<_> = self.values.stamped_shared(first).map(message).collect();
            let put: BoxFuture<'static, Outcome<()>> = match (messages.len(), messages.pop()) {
                (1, Some(message)) => {
                    let pending = producer.enqueue(target, message).await.map_err(failed("a put"))?;
                    Box::pin(async move { pending.placed().await.map(drop).map_err(failed("a put")) })
                }
                (_, last) => {
                    messages.extend(last);
                    let queue = queue.clone();
                    Box::pin(async move { queue.put_all(target, &messages).await.map(drop).map_err(failed("a put")) })
                }
            };
            self.puts.launch(put).await;
            Ok(())
        })
    }

    fn answered(&mut self) -> BoxFuture<'_, Outcome<usize>> {
        Box::pin(self.puts.landed())
    }
}

#[derive(Debug)]
struct Listener(Arc<Intake>);

impl BatchListener for Listener {
    async fn consume_batch(&self, messages: &[Message]) -> Result<(), BatchError> {
        let new = self.0.take(messages.iter().map(|message| &*message.value), self.0.now_ns());
        self.0.handle(new).await;
        self.0.acknowledged(new);
        Ok(())
    }
}

/// Waits until the broker reports no lag.
pub(super) async fn wait_acknowledged(broker: SocketAddr) -> Outcome<()> {
    let (mut admin, deadline) = (Admin::connect(broker).await?, Instant::now() + Duration::from_secs(60));
    while admin.lag().await? > 0 {
        if Instant::now() > deadline {
            return Err(Failure::Invalid("consumed messages were not acknowledged".to_owned()));
        }
    }
    Ok(())
}

/// Attaches to these queues, as the subscriber with this number.
pub(super) async fn consume(broker: SocketAddr, queues: Range<u16>, number: usize, intake: &Arc<Intake>) -> Outcome<Hearing> {
    let hqueue = HQueue::connect(&format!("hqueue://{broker}")).await.map_err(failed("connecting"))?;
    let mut tasks = JoinSet::new();
    for queue in queues {
        let queue = hqueue.queue(&queue_name(queue)).map_err(failed("opening a queue"))?;
        let listener = Listener(Arc::clone(intake));
        let wanted = Subscription::new(format!("receiver{number}")).from(Position::Earliest);
        let mut subscriber = queue.create_subscriber(wanted, Listeners::batch(listener)).attach();
        subscriber.start().await.map_err(failed("subscribing"))?;
        tasks.spawn(async move {
            // It serves as long as it is not dropped.
            let _held = subscriber;
            std::future::pending::<()>().await;
        });
    }
    Ok(Box::new(tasks))
}
