//! The `calls` command, which makes single SDK calls on behalf of named tasks.

use std::collections::{HashMap, VecDeque};
use std::num::NonZeroU16;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hqueue::{
    DeliveryOrder, Error, HQueue, HQueueSubscriber, Listeners, Message, MessageId, NewMessage, Position, Producer,
    ProducerOptions, PullConsumer, QueueScanner, QueueSpec, Scan, Subscription, Target,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, Notify, mpsc};

use super::{Script, code, input, invalid, print_outcome, status_words, text};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn run(mut hqueue: HQueue, threads: Option<&str>) -> Result<(), Error> {
    if let Some(threads) = threads {
        hqueue = hqueue.limit_listeners(threads.parse().map_err(invalid)?);
    }
    let hqueue = hqueue.on_error(|failure| {
        println!("callback {}", code(&failure.error));
        std::panic::resume_unwind(Box::new("the callback fails"));
    });
    let (producer, subscribers, reader, drained) = Default::default();
    let application = Arc::new(Application { hqueue, is_limited: threads.is_some(), producer, subscribers, reader, drained });
    let (mut lines, mut callers) = (input(), HashMap::new());
    loop {
        let line = tokio::select! {
            line = lines.recv() => line,
            () = application.drained.notified() => None,
        };
        let Some(line) = line else { return Ok(()) };
        let (caller, call) = line.split_once(' ').ok_or_else(|| invalid("expected CALLER CALL"))?;
        let calls = callers.entry(caller.to_owned()).or_insert_with_key(|caller| Arc::clone(&application).spawn(caller.clone()));
        calls.send(call.to_owned()).await.map_err(invalid)?;
    }
}

struct Application {
    hqueue: HQueue,
    is_limited: bool,
    producer: OnceLock<Producer>,
    subscribers: Mutex<HashMap<String, HQueueSubscriber>>,
    reader: Mutex<Option<Reader>>,
    drained: Notify,
}

enum Reader {
    Scan(Box<QueueScanner>),
    Pull { consumer: Box<PullConsumer>, unread: VecDeque<Message>, next: HashMap<i16, MessageId> },
}

impl Application {
    fn spawn(self: Arc<Self>, caller: String) -> mpsc::Sender<String> {
        let (sender, mut calls) = mpsc::channel::<String>(1024);
        tokio::spawn(async move {
            while let Some(call) = calls.recv().await {
                match self.call(&call.split(' ').collect::<Vec<_>>()).await {
                    Ok(None) => println!("return {caller}"),
                    Ok(Some(result)) => println!("return {caller} {result}"),
                    Err(error) => println!("raise {caller} {}", code(&error)),
                }
            }
        });
        sender
    }

    async fn call(&self, words: &[&str]) -> Result<Option<String>, Error> {
        let (hqueue, producer) = (&self.hqueue, self.producer.get().ok_or_else(|| invalid("there is no producer")));
        match *words {
            ["create", name, partitions] => {
                let (name, partitions) = (name.to_owned(), partitions.parse().map_err(invalid)?);
                hqueue.admin().ensure_queue(&QueueSpec { name, partitions, ttl_seconds: 86_400, ..QueueSpec::default() }).await?;
            }
            ["lag", queue, name] => return Ok(Some(hqueue.queue(queue)?.lag(name).await?.to_string())),
            ["put", queue, value] => return Ok(Some(hqueue.queue(queue)?.put("t", value.to_owned()).await?.job_id())),
            ["status", queue, job_id, ref subscriber @ ..] => {
                return Ok(Some(status_words(hqueue.queue(queue)?.status(job_id, subscriber.first().copied()).await?)));
            }
            ["producer", queue, ref bytes @ ..] => {
                let mut options = ProducerOptions::default();
                options.pending_bytes =
                    bytes.first().map_or(Ok(options.pending_bytes), |bytes| bytes.parse()).map_err(invalid)?;
                options.batch_bytes = options.batch_bytes.min(options.pending_bytes as usize);
                self.producer.set(hqueue.queue(queue)?.producer(options)?).map_err(|_| invalid("there is a producer"))?;
            }
            ["send", value, ref millis @ ..] => {
                let pending =
                    producer?.enqueue_timeout(Target::Any, NewMessage::new("t", value.to_owned()), timeout(millis)?).await?;
                tokio::spawn(print_outcome(value.to_owned(), Ok(pending)));
            }
            ["flush", ref millis @ ..] => producer?.flush_checked(timeout(millis)?).await?,
            ["close", ref millis @ ..] => producer?.close_checked(timeout(millis)?).await?,
            ["subscribe", queue, name, ref options @ ..] => self.subscribe(queue, name, options).await?,
            ["state", name] => {
                let health = self.subscribers.lock().await.get(name).ok_or_else(|| invalid("unknown subscriber"))?.health();
                let (state, error) = (health.state(), health.last_error().as_ref().map_or_else(|| "-".to_owned(), code));
                return Ok(Some(format!("{state:?} {error}").to_uppercase()));
            }
            ["run"] => {
                hqueue.run(signal(SignalKind::terminate()).map_err(invalid)?.recv()).await?;
                self.drained.notify_one();
            }
            _ => return self.read(words).await,
        }
        Ok(None)
    }

    async fn subscribe(&self, queue: &str, name: &str, options: &[&str]) -> Result<(), Error> {
        let start = option(options, "start").map(|start| start.parse()).transpose().map_err(invalid)?;
        let wanted =
            option(options, "topic").into_iter().fold(Subscription { start, ..Subscription::new(name) }, Subscription::topic);
        let concurrency: Option<NonZeroU16> = option(options, "concurrency").map(|n| n.parse()).transpose().map_err(invalid)?;
        // `connections` applies to each broker, and the limit to all of them.
        let hqueue = concurrency.filter(|_| !self.is_limited).into_iter().fold(self.hqueue.clone(), HQueue::limit_listeners);
        let mut subscriber = hqueue.queue(queue)?.create_subscriber(wanted, Listeners::one(Script::default())).attach();
        if let Some(count) = concurrency {
            subscriber = subscriber.connections(count.get());
        }
        if let Some(ordering) = option(options, "ordering") {
            subscriber = subscriber.ordering(match ordering.as_str() {
                "key" => DeliveryOrder::Key,
                "none" => DeliveryOrder::None,
                _ => DeliveryOrder::Partition,
            });
        }
        subscriber.start().await?;
        self.subscribers.lock().await.insert(name.to_owned(), subscriber);
        Ok(())
    }

    async fn read(&self, words: &[&str]) -> Result<Option<String>, Error> {
        let shown =
            |message: Option<Message>| message.map_or_else(|| "-".to_owned(), |m| text(m.value.get(..32).unwrap_or(&m.value)));
        match (words, &mut *self.reader.lock().await) {
            (["scanner", queue], reader) => {
                *reader = Some(Reader::Scan(self.hqueue.queue(queue)?.queue_scanner(Scan::all()).await?.into()));
            }
            (["pull", queue, name, options @ ..], reader) => {
                let consumer = self.hqueue.queue(queue)?.pull_consumer(*name)?;
                let consumer = option(options, "topic").into_iter().fold(consumer, PullConsumer::topic);
                consumer.begin(Position::Earliest).await?;
                *reader = Some(Reader::Pull { consumer: consumer.into(), unread: VecDeque::new(), next: HashMap::new() });
            }
            (["next"], Some(Reader::Scan(scanner))) => return Ok(Some(shown(scanner.next().await?))),
            (["next"], Some(Reader::Pull { consumer, unread, next })) => {
                while unread.is_empty() {
                    // A poll starts at the committed position, so it repeats what has been returned but not committed.
                    for fetched in consumer.poll_all(1000, DEFAULT_TIMEOUT).await?.fetched {
                        let start = next.insert(fetched.partition, fetched.next);
                        unread.extend(fetched.messages.into_iter().filter(|message| Some(message.id) >= start));
                    }
                }
                return Ok(Some(shown(unread.pop_front())));
            }
            (["commit"], Some(Reader::Pull { consumer, next, .. })) => {
                for (partition, id) in next.drain() {
                    consumer.commit(partition, id).await?;
                }
            }
            _ => return Err(invalid("unknown call")),
        }
        Ok(None)
    }
}

fn option(options: &[&str], name: &str) -> Option<String> {
    options.iter().find_map(|option| option.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
}

fn timeout(millis: &[&str]) -> Result<Duration, Error> {
    millis.first().map_or(Ok(DEFAULT_TIMEOUT), |millis| millis.parse().map(Duration::from_millis).map_err(invalid))
}
