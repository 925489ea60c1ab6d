//! Who gets the messages of a subscription.

use std::fmt::{self, Display};
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hqueue_protocol::generated::TTask;

use crate::consume_error::{BatchError, ConsumeError};
use crate::delivery::Delivery;
use crate::message::Message;
use crate::trace;

/// Consumes messages. Written with an `async fn`, or as a closure `|message: &Message| -> Result<(), E>`.
///
/// ```
/// use hqueue::{Message, MessageListener};
///
/// struct Counter(std::sync::atomic::AtomicU64);
///
/// impl MessageListener for Counter {
///     type Error = std::convert::Infallible;
///
///     async fn consume(&self, _: &Message) -> Result<(), Self::Error> {
///         self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
///         Ok(())
///     }
/// }
/// ```
///
/// A message is consumed when every listener has returned `Ok`. After an error or a panic, the broker redelivers that message and
/// the rest of the batch to all listeners. Delivery is at least once, so listeners must be idempotent.
///
/// To answer "busy" or to reject a message permanently, use [`ConsumeError`] as the error type.
///
/// An attached subscriber sends the causes of an error to the broker as its trace. They are the sources of a
/// `Box<dyn Error + Send + Sync>`, or what any other type prints with `{:#}`, as `anyhow::Error` does. It sends no backtrace.
///
/// Calls for different partitions run in parallel. Calls for one partition never do, unless
/// the [ordering](crate::HQueueSubscriber::ordering) allows it. For code that blocks, use [`Listeners::blocking`].
///
/// The listener of an [attached](crate::HQueueSubscriber::attach) subscriber may run for the subscription's `max-run-time`, and any other
/// for its call timeout. After that the job is [abandoned](Delivery::is_abandoned). After `max-run-time`, the listener's future is also
/// dropped. While an abandoned listener is still running, retries that reach this process are answered busy, and what it has consumed when it
/// returns is acknowledged without running it again. An attached listener that is still running 1 s later is hung: the retries of its message
/// then fail, and it holds up no other message.
pub trait MessageListener: Send + Sync + 'static {
    type Error: Display;

    fn consume(&self, message: &Message) -> impl Future<Output = Result<(), Self::Error>> + Send;
}

impl<F, E> MessageListener for F
where
    F: Fn(&Message) -> Result<(), E> + Send + Sync + 'static,
    E: Display + Send,
{
    type Error = E;

    fn consume(&self, message: &Message) -> impl Future<Output = Result<(), E>> + Send {
        std::future::ready(self(message))
    }
}

/// Consumes all the messages of a call at once, for example in one database transaction. They belong to one partition, in order, and
/// there is at least one. Written with an `async fn`, or as a closure `|messages: &[Message]| -> Result<(), BatchError>`.
///
/// A panic fails the whole batch.
///
/// An error with [`at`](ConsumeError::at) consumes the messages before that index. If your transaction was rolled back, use `.at(0)`,
/// which consumes none. Subscribe this example with `Listeners::batch(Indexer)`:
///
#[cfg_attr(doc, doc = concat!("```no_run\n", include_str!("../tests/sdk/manual/batch.rs"), "```"))]
pub trait BatchListener: Send + Sync + 'static {
    fn consume_batch(&self, messages: &[Message]) -> impl Future<Output = Result<(), BatchError>> + Send;
}

impl<F> BatchListener for F
where
    F: Fn(&[Message]) -> Result<(), BatchError> + Send + Sync + 'static,
{
    fn consume_batch(&self, messages: &[Message]) -> impl Future<Output = Result<(), BatchError>> + Send {
        std::future::ready(self(messages))
    }
}

/// Passes a batch to a [`MessageListener`], without an allocation per message.
struct EachMessage<L>(L);

impl<L: MessageListener> BatchListener for EachMessage<L> {
    async fn consume_batch(&self, messages: &[Message]) -> Result<(), BatchError> {
        for (index, message) in messages.iter().enumerate() {
            Delivery::check(index)?;
            let call = async { self.0.consume(message).await.map_err(|error| declined(&error)) };
            catch_panic(call).await.map_err(|error| error.at(index))?;
        }
        Ok(())
    }
}

/// Runs a listener on Tokio's blocking threads.
struct Blocking<F>(Arc<F>);

impl<F, E> BatchListener for Blocking<F>
where
    F: Fn(&Message) -> Result<(), E> + Send + Sync + 'static,
    E: Display + 'static,
{
    async fn consume_batch(&self, messages: &[Message]) -> Result<(), BatchError> {
        let (listener, messages) = (Arc::clone(&self.0), messages.to_vec());
        let consume = move |(index, message): (usize, Message)| {
            Delivery::check(index)?;
            let call = AssertUnwindSafe(|| listener(&message).map_err(|error| declined(&error)));
            std::panic::catch_unwind(call).unwrap_or_else(|panic| Err(panicked(&*panic))).map_err(|error| error.at(index))
        };
        tokio::task::spawn_blocking(Delivery::carry(|| messages.into_iter().enumerate().try_for_each(consume)))
            .await
            .map_err(ConsumeError::failed)?
    }
}

/// The object-safe form of a listener.
trait AnyListener: Send + Sync {
    fn consume_any<'a>(&'a self, messages: &'a [Message]) -> BoxFuture<'a, Result<(), BatchError>>;
}

impl<L: BatchListener> AnyListener for L {
    fn consume_any<'a>(&'a self, messages: &'a [Message]) -> BoxFuture<'a, Result<(), BatchError>> {
        Box::pin(catch_panic(async {
            self.consume_batch(messages).await.map_err(|error| match messages.len() {
                count if error.consumed < count => error,
                count => ConsumeError::Failed(format!("{error}, but the batch has only {count} messages")).at(0),
            })
        }))
    }
}

/// The listeners of a subscription. Each message goes to all of them, in the order in which they were added.
#[derive(Clone, Default)]
pub struct Listeners {
    all: Vec<Arc<dyn AnyListener>>,
    /// Whether the messages of a push all start together.
    pub(crate) takes_batches: bool,
    /// Whether a listener runs on a thread of its own, which dropping its future would not stop.
    pub(crate) has_threads: bool,
    /// The tasks whose jobs they run. `None` outside the task layer.
    pub(crate) tasks: Option<Vec<TTask>>,
}

impl fmt::Debug for Listeners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Listeners({})", self.all.len())
    }
}

impl Listeners {
    /// One listener.
    pub fn one(listener: impl MessageListener) -> Self {
        Self::default().and(listener)
    }

    /// The same listeners, which get only the jobs of these tasks. A new subscriber gets the broker's defaults for tasks.
    pub(crate) fn for_tasks(&self, tasks: Vec<TTask>) -> Self {
        Self { tasks: Some(tasks), ..self.clone() }
    }

    /// One listener that takes whole batches.
    pub fn batch(listener: impl BatchListener) -> Self {
        Self { all: vec![Arc::new(listener)], takes_batches: true, ..Self::default() }
    }

    /// One listener that may block. Each call gets a thread, so slow calls run in parallel and do not stall the runtime.
    ///
    /// Code that blocks cannot be cancelled, and neither can a set of listeners that includes this one. A long job should therefore
    /// check its [`Delivery`] between its steps. Only an [attached](crate::HQueueSubscriber::attach) subscriber can run long jobs.
    ///
    /// This worker takes two jobs at a time from each broker, in any order:
    ///
    #[cfg_attr(doc, doc = concat!("```no_run\n", include_str!("../tests/sdk/manual/jobs.rs"), "```"))]
    pub fn blocking<E: Display + 'static>(listener: impl Fn(&Message) -> Result<(), E> + Send + Sync + 'static) -> Self {
        Self { takes_batches: false, has_threads: true, ..Self::batch(Blocking(Arc::new(listener))) }
    }

    /// Adds a listener, called after the others. With several listeners, even a batch listener gets one message at a time.
    #[must_use]
    pub fn and(mut self, listener: impl MessageListener) -> Self {
        self.takes_batches = false;
        self.all.push(Arc::new(EachMessage(listener)));
        self
    }

    /// Hands messages over, one after the other, until one fails.
    pub(crate) async fn consume(&self, messages: &[Message]) -> Result<(), BatchError> {
        if let [only] = &self.all[..] {
            return only.consume_any(messages).await;
        }
        for (index, message) in messages.chunks(1).enumerate() {
            Delivery::check(index)?;
            for listener in &self.all {
                listener.consume_any(message).await.map_err(|failure| failure.error.at(index))?;
            }
        }
        Ok(())
    }
}

fn declined<E: Display + 'static>(error: &E) -> ConsumeError {
    let declined = ConsumeError::from_listener(error);
    if !declined.is_busy() {
        trace::record(error);
    }
    declined
}

pub(crate) async fn catch_panic<E: From<ConsumeError>>(call: impl Future<Output = Result<(), E>>) -> Result<(), E> {
    AssertUnwindSafe(call).catch_unwind().await.unwrap_or_else(|panic| Err(panicked(&*panic).into()))
}

fn panicked(panic: &(dyn std::any::Any + Send)) -> ConsumeError {
    let text = panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    ConsumeError::Failed(format!("the listener panicked: {}", text.unwrap_or("no panic message")))
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use bytes::Bytes;
    use hqueue_protocol::id::MessageId;

    use super::*;

    fn messages(values: &[&'static str]) -> Vec<Message> {
        let message = |value: &&'static str| Message {
            partition: 0,
            id: MessageId::MIN,
            topic: Bytes::from_static(b"t"),
            value: Bytes::from_static(value.as_bytes()),
            headers: Vec::new(),
        };
        values.iter().map(message).collect()
    }

    fn failure(consumed: usize, reason: &str) -> Result<(), BatchError> {
        Err(ConsumeError::failed(reason).at(consumed))
    }

    /// Notes what it is given under a name.
    struct Noting(&'static str, Arc<Mutex<Vec<String>>>);

    impl MessageListener for Noting {
        type Error = String;

        async fn consume(&self, message: &Message) -> Result<(), String> {
            tokio::task::yield_now().await;
            self.1.lock().unwrap().push(format!("{}{}", self.0, String::from_utf8_lossy(&message.value)));
            if message.value == "bad" { Err("no".to_owned()) } else { Ok(()) }
        }
    }

    #[tokio::test]
    async fn listeners_run_in_order_message_by_message_until_one_fails() {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let listeners = Listeners::one(Noting("a:", Arc::clone(&seen))).and(Noting("b:", Arc::clone(&seen)));
        assert_eq!(listeners.consume(&messages(&["1", "2", "bad", "4"])).await, failure(2, "no"));
        assert_eq!(*seen.lock().unwrap(), ["a:1", "b:1", "a:2", "b:2", "a:bad"]);
        assert_eq!(listeners.consume(&[]).await, Ok(()));
    }

    #[tokio::test]
    async fn busy_is_recognized_from_every_kind_of_listener() {
        let busy = |m: &Message| if m.value == "2" { Err(ConsumeError::Busy) } else { Ok(()) };
        let boxed = move |m: &Message| busy(m).map_err(Box::<dyn std::error::Error + Send + Sync>::from);
        let batch = |_: &[Message]| Err(ConsumeError::Busy.at(1));
        for listeners in [Listeners::one(busy), Listeners::one(boxed), Listeners::blocking(busy), Listeners::batch(batch)] {
            assert_eq!(listeners.consume(&messages(&["1", "2"])).await, Err(ConsumeError::Busy.at(1)));
        }
    }

    #[tokio::test]
    async fn an_index_outside_the_batch_acknowledges_nothing() {
        let listeners = Listeners::batch(|all: &[Message]| Err(ConsumeError::rejected("no").at(all.len())));
        let reason = "message 2 of the batch: rejected: no, but the batch has only 2 messages";
        assert_eq!(listeners.consume(&messages(&["1", "2"])).await, failure(0, reason));
    }

    #[tokio::test]
    async fn a_panic_is_a_failure_from_this_message_on() {
        let listeners = Listeners::one(|m: &Message| -> Result<(), String> {
            assert!(m.value != "bad", "a bad one");
            Ok(())
        });
        assert_eq!(listeners.consume(&messages(&["1", "bad"])).await, failure(1, "the listener panicked: a bad one"));
    }
}
