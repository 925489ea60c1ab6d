//! HQueue's SDK: put, scan, subscribe and fetch from Rust.
//!
//! HQueue is a persistent message queue that pushes: a put is durable when it returns, and within about a millisecond the broker calls
//! every subscriber whose filters match the message.
//!
//! # Putting and scanning
//!
//! ```
//! # async fn example(url: &str) -> Result<(), hqueue::Error> {
//! use hqueue::{HQueue, QueueSpec, Scan};
//!
//! let hqueue = HQueue::connect(url).await?; // hqueue://127.0.0.1:9190, or zk://127.0.0.1:2181
//! let spec = QueueSpec { name: "q1".to_owned(), partitions: 4, ttl_seconds: 86_400, ..QueueSpec::default() };
//! hqueue.admin().create_queue(&spec).await?;
//!
//! let queue = hqueue.queue("q1")?;
//! let placed = queue.put_keyed("customer-42", "orders", "one pair of boots").await?;
//! println!("in partition {} as {}", placed.partition, placed.id);
//!
//! let mut scanner = queue.queue_scanner(Scan::all().topic("orders")).await?;
//! while let Some(message) = scanner.next().await? {
//!     assert_eq!(message.value, "one pair of boots");
//! }
//! # Ok(()) }
//! # let runtime = tokio::runtime::Runtime::new().unwrap();
//! # runtime.block_on(async {
//! #     let folder = tempfile::tempdir().unwrap();
//! #     let options = hqueue_broker::Options {
//! #         data: folder.path().to_owned(), listen: ([127, 0, 0, 1], 0).into(), http: None, ..Default::default()
//! #     };
//! #     let broker = hqueue_broker::Broker::start(options).await.unwrap();
//! #     example(&format!("hqueue://{}", broker.address())).await.unwrap();
//! #     broker.stop().await;
//! # });
//! ```
//!
//! # Many puts at once
//!
//! A [`Producer`] batches the puts of many tasks, and keeps several batches in flight.
//!
//! ```
//! # async fn example(url: &str) -> Result<(), hqueue::Error> {
//! use hqueue::{HQueue, NewMessage, ProducerOptions, Target};
//!
//! let producer = HQueue::connect(url).await?.queue("q1")?.producer(ProducerOptions::default())?;
//! for n in 0..10_000 {
//!     let message = NewMessage::new("numbers", n.to_string()).header("made-by", "example");
//!     let _ = producer.enqueue(Target::Partition(0), message).await?;
//! }
//! producer.flush().await?; // fails unless all of them are stored
//! # Ok(()) }
//! # let runtime = tokio::runtime::Runtime::new().unwrap();
//! # runtime.block_on(async {
//! #     let folder = tempfile::tempdir().unwrap();
//! #     let options = hqueue_broker::Options {
//! #         data: folder.path().to_owned(), listen: ([127, 0, 0, 1], 0).into(), http: None, ..Default::default()
//! #     };
//! #     let broker = hqueue_broker::Broker::start(options).await.unwrap();
//! #     let url = format!("hqueue://{}", broker.address());
//! #     let spec = hqueue::QueueSpec { name: "q1".into(), partitions: 1, ttl_seconds: 60, ..Default::default() };
//! #     hqueue::HQueue::connect(&url).await.unwrap().admin().create_queue(&spec).await.unwrap();
//! #     example(&url).await.unwrap();
//! #     broker.stop().await;
//! # });
//! ```
//!
//! # Subscribing
//!
//! A subscriber either [attaches](HQueueSubscriber::attach) to the brokers, or listens on a free port for them to connect. With TLS it
//! attaches by default. The broker stores its checkpoints under the subscription's name.
//!
//! ```
//! # async fn example(url: &str) -> Result<(), hqueue::Error> {
//! use hqueue::{HQueue, Listeners, Message, Position, Subscription};
//!
//! let queue = HQueue::connect(url).await?.queue("q1")?;
//! let (sender, mut values) = tokio::sync::mpsc::unbounded_channel();
//! let listener = move |message: &Message| sender.send(message.value.clone());
//! let wanted = Subscription::new("mailer").topic("orders").from(Position::Earliest);
//! let mut subscriber = queue.create_subscriber(wanted, Listeners::one(listener)).attach();
//! subscriber.start().await?;
//!
//! queue.put("orders", "one pair of boots").await?;
//! assert_eq!(values.recv().await.unwrap(), "one pair of boots");
//! subscriber.stop("the example is over").await;
//! # Ok(()) }
//! # let runtime = tokio::runtime::Runtime::new().unwrap();
//! # runtime.block_on(async {
//! #     let folder = tempfile::tempdir().unwrap();
//! #     let options = hqueue_broker::Options {
//! #         data: folder.path().to_owned(), listen: ([127, 0, 0, 1], 0).into(), http: None, ..Default::default()
//! #     };
//! #     let broker = hqueue_broker::Broker::start(options).await.unwrap();
//! #     let url = format!("hqueue://{}", broker.address());
//! #     let spec = hqueue::QueueSpec { name: "q1".into(), partitions: 2, ttl_seconds: 60, ..Default::default() };
//! #     hqueue::HQueue::connect(&url).await.unwrap().admin().create_queue(&spec).await.unwrap();
//! #     example(&url).await.unwrap();
//! #     broker.stop().await;
//! # });
//! ```
//!
//! | To | Use |
//! |---|---|
//! | run background jobs with typed arguments | [`tasks`] |
//! | consume a whole batch at once | [`BatchListener`] with [`Listeners::batch`] |
//! | run a handler that blocks | [`Listeners::blocking`] |
//! | answer "busy", or reject a message permanently | [`ConsumeError`] |
//! | know which attempt this is | [`Delivery::current`] |
//! | consume different keys of one partition in parallel | [`Queue::put_keyed`] and [`HQueueSubscriber::ordering`] |
//! | limit the number of parallel calls | [`HQueueSubscriber::connections`] and [`HQueue::limit_listeners`] |
//! | stop all subscribers together | [`HQueue::run`] |
//! | answer a health check | [`HQueueSubscriber::health`] |
//!
//! # Fetching
//!
//! A [`PullConsumer`] sets its own pace: it fetches messages, processes them and commits. Its position is stored by the broker if it has
//! a name, and in memory otherwise. A fetch that finds nothing waits for the next message, without polling.
//!
//! ```
//! # async fn example(url: &str) -> Result<(), hqueue::Error> {
//! use hqueue::{HQueue, Position};
//! use std::time::Duration;
//!
//! let queue = HQueue::connect(url).await?.queue("q1")?;
//! let consumer = queue.pull_consumer("archive")?;
//! consumer.begin(Position::Earliest).await?; // the start position, if the name is new
//! queue.put_to(0, "orders", "one pair of boots").await?;
//!
//! // Fetch from one partition, starting at the committed position and waiting up to 10 s.
//! let fetched = consumer.fetch(0, None, 100, Duration::from_secs(10)).await?;
//! assert_eq!(fetched.messages[0].value, "one pair of boots");
//! consumer.commit(0, fetched.next).await?;
//!
//! // Poll all partitions. Each gets a share of the 100 messages.
//! queue.put_to(1, "orders", "laces").await?;
//! let polled = consumer.poll(&consumer.partitions().await?, 100, Duration::from_secs(10)).await?;
//! for fetched in &polled.fetched {
//!     println!("{} messages from partition {}", fetched.messages.len(), fetched.partition);
//!     consumer.commit(fetched.partition, fetched.next).await?;
//! }
//! assert_eq!(polled.messages().count(), 1);
//!
//! // A consumer without a name keeps its position in memory. This one rereads from the beginning.
//! let again = queue.pull_consumer(None)?;
//! again.seek(Position::Earliest, &[]).await?;
//! assert_eq!(again.fetch(0, None, 100, Duration::ZERO).await?.messages, fetched.messages);
//! # Ok(()) }
//! # let runtime = tokio::runtime::Runtime::new().unwrap();
//! # runtime.block_on(async {
//! #     let folder = tempfile::tempdir().unwrap();
//! #     let options = hqueue_broker::Options {
//! #         data: folder.path().to_owned(), listen: ([127, 0, 0, 1], 0).into(), http: None, ..Default::default()
//! #     };
//! #     let broker = hqueue_broker::Broker::start(options).await.unwrap();
//! #     let url = format!("hqueue://{}", broker.address());
//! #     let spec = hqueue::QueueSpec { name: "q1".into(), partitions: 2, ttl_seconds: 60, ..Default::default() };
//! #     hqueue::HQueue::connect(&url).await.unwrap().admin().create_queue(&spec).await.unwrap();
//! #     example(&url).await.unwrap();
//! #     broker.stop().await;
//! # });
//! ```

mod admin;
mod background;
mod cluster;
mod consume_error;
mod damage;
mod dead_letter;
mod delivery;
mod error;
mod hqueue;
mod identity;
mod lease;
mod listener;
mod message;
mod partial;
mod progress;
mod pull;
mod put;
mod queue;
mod scan;
mod subscriber;
pub mod tasks;
mod trace;
mod url;

pub use hqueue_metadata::Compression;
pub use hqueue_protocol::client::Credentials;
pub use hqueue_protocol::filter::Filter;
pub use hqueue_protocol::id::{BadMessageId, MessageId};
pub use hqueue_protocol::key::{KEY_HEADER, key_hash, partition_of_key};
pub use hqueue_protocol::position::{BadPosition, Position};
pub use hqueue_protocol::tls;

pub use self::admin::{
    Admin, BlockedPartition, BrokerStatus, CallDetails, ClusterStatus, DelayedExplanation, DelayedPut, EndedWaits, Explanation,
    InterruptTarget, Interrupted, JobState, JobStatus, KeyReport, MessageStanding, PartitionStatus, QueueChanges,
    QueueDescription, QueueSpec, QueueStatus, QueueSummary, RedriveReport, SkippedKey, SkippedMessages, SubscriberChanges,
    SubscriberSpec, SubscriptionStatus, TaskReport, TaskWorkload, WhenFull, WorkerReport, Workload,
};
pub use self::background::BackgroundError;
pub use self::consume_error::{BatchError, ConsumeError};
pub use self::dead_letter::{DeadLetter, DeadLetters};
pub use self::delivery::Delivery;
pub use self::error::{Error, ErrorCode};
pub use self::hqueue::{ConnectOptions, HQueue};
pub use self::listener::{BatchListener, Listeners, MessageListener};
pub use self::message::Message;
pub use self::pull::{Fetched, Polled, PullConsumer};
pub use self::put::{
    IfPending, NewMessage, PendingPut, Placed, PlacedBatch, Producer, ProducerOptions, PublishOptions, Published, Target,
};
pub use self::queue::Queue;
pub use self::scan::{CombinedPartitionScanner, PartitionScanner, QueueScanner, Scan};
pub use self::subscriber::{DeliveryOrder, HQueueSubscriber, SubscriberHealth, SubscriberState, Subscription};
pub use self::url::is_address;
