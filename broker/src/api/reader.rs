//! The pull consumer's `fetch` and `commit`.
//!
//! A fetch that finds nothing waits for the partition's next commit. Replies leave a connection in request order, so it stops waiting
//! as soon as a later reply is ready ([`Hurry`]).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use hqueue_metadata::{MetadataStore, paths};
use hqueue_protocol::generated::TFetch;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::position::Position;
use hqueue_protocol::rpc::{self, FetchArgs, Method};
use hqueue_protocol::server::Hurry;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::wire::Protocol;
use tokio::time::{Instant, sleep_until};

use super::{Messages, RequestContext};
use crate::catalog::{Queue, QueueRegistry};
use crate::memory::ReplyBudget;
use crate::partition::{Fill, MessageScanner};
use crate::refusal::Refusal;
use crate::routing::{Access, Peer, Router};
use crate::subscription::{CheckpointUpdater, SubscriptionWorker};
use crate::wire::{read_id, to_i64};

const MAX_MESSAGES: u32 = 100_000;
const MAX_WAIT_MS: u64 = 30_000;
/// A filtered fetch searches at least this long before it returns only its progress.
const SEARCH_TIME: Duration = Duration::from_secs(5);
/// Added to the wait of a forwarded fetch to get its timeout.
const FORWARD_MARGIN: Duration = Duration::from_secs(15);
/// How long a subscriber that was just added may take to start on this broker.
const START_TIMEOUT: Duration = Duration::from_secs(3);
const COMMIT_ATTEMPTS: usize = 3;
/// An encoded result without messages is smaller than this.
const EMPTY_RESULT_BYTES: usize = 128;

#[derive(Debug)]
pub struct Fetched {
    pub slices: Vec<StoredSlice>,
    /// Where the next fetch starts.
    pub next: MessageId,
}

#[derive(Debug)]
pub struct Reader {
    metadata: MetadataStore,
    registry: Arc<QueueRegistry>,
    router: Arc<Router>,
    checkpoints: Arc<CheckpointUpdater>,
    budget: Arc<ReplyBudget>,
}

impl Reader {
    pub(super) const fn new(
        metadata: MetadataStore,
        registry: Arc<QueueRegistry>,
        router: Arc<Router>,
        checkpoints: Arc<CheckpointUpdater>,
        budget: Arc<ReplyBudget>,
    ) -> Self {
        Self { metadata, registry, router, checkpoints, budget }
    }

    pub async fn fetch(
        &self,
        context: RequestContext,
        mut args: FetchArgs,
        interrupt: &Hurry,
    ) -> Result<Messages<Fetched>, Refusal> {
        let (count, wait) = limits(&args.what)?;
        // Generated code in some languages sends an empty string for an unset field.
        args.what.position = args.what.position.filter(|text| !text.is_empty());
        args.what.subscriber = args.what.subscriber.filter(|name| !name.is_empty());
        let deadline = Instant::now() + wait;
        loop {
            let queue = self.registry.find(&args.queue_name).await?;
            if let Some(owner) = self.router.owner(context.origin, &queue, args.partition, Access::Read).await? {
                return forward(&owner, args, deadline, interrupt).await.map(Messages::Relayed);
            }
            let fetches = queue.waiters.fetches();
            // Registered before the read, so that no commit is missed.
            let commit = OptionFuture::from(fetches.of(args.partition).map(|commits| commits.notified()));
            let found = self.read(&queue, &args, count, deadline, interrupt).await?;
            if !found.slices.is_empty() || Instant::now() >= deadline || interrupt.is_told() {
                return Ok(Messages::Local(found));
            }
            args.what.position = Some(found.next.to_string());
            // A waiting fetch must not keep a dropped queue alive.
            drop(queue);
            tokio::select! {
                _ = commit => {}
                () = sleep_until(deadline) => {}
                () = interrupt.told() => {}
            }
        }
    }

    /// Marks everything before `next_id` as consumed. Returns once the checkpoint is stored.
    pub async fn commit(&self, context: RequestContext, args: rpc::CommitArgs) -> Result<(), Refusal> {
        let (queue, partition) = (self.registry.find(&args.queue_name).await?, args.partition);
        let next = read_id(&args.next_id)?;
        if let Some(owner) = self.router.owner(context.origin, &queue, partition, Access::Write).await? {
            return Ok(owner.call::<rpc::Commit>(&args).await?);
        }
        let id = queue.checkpoint_at(partition, &Position::Id(next))?;
        for _ in 0..COMMIT_ATTEMPTS {
            let worker = self.worker(&queue, &args.subscriber, partition).await?;
            let commit = worker.commit(id);
            if !worker.is_stored(commit) {
                worker.note_number(commit, queue.number_after(partition, commit.id).await?);
                self.checkpoints.write_now(&worker).await;
            }
            if worker.is_stored(commit) {
                return Ok(());
            }
        }
        let name = &queue.name;
        Err(Refusal::busy(format!(
            "the commit in partition {partition} of queue {name} could not be stored: see the broker's log"
        )))
    }

    async fn read(
        &self,
        queue: &Queue,
        args: &FetchArgs,
        count: u32,
        deadline: Instant,
        interrupt: &Hurry,
    ) -> Result<Fetched, Refusal> {
        let (what, partition) = (&args.what, args.partition);
        let worker = match &what.subscriber {
            Some(subscriber) => Some(self.worker(queue, subscriber, partition).await?),
            None => None,
        };
        let filter = match (what.topics.clone().unwrap_or_default(), &worker) {
            (topics, Some(worker)) if topics.is_empty() => worker.shared().filter(),
            (topics, _) => queue.filter(topics),
        };
        let checkpoint = worker.as_ref().filter(|_| what.position.is_none()).map(|worker| worker.checkpoint());
        let from = match (what.position.as_deref().map(str::parse).transpose().map_err(Refusal::invalid)?, checkpoint) {
            (Some(Position::Earliest), _) => MessageId::MIN,
            (Some(position), _) => queue.checkpoint_at(partition, &position)?.successor(),
            (None, Some(checkpoint)) => checkpoint.id.successor(),
            (None, None) => return Err(Refusal::invalid("a fetch requires a position or a subscriber name")),
        };
        let topics = Arc::clone(filter.topics());
        let mut scanner = MessageScanner::new(Arc::clone(&queue.store), partition, filter, from, MessageId::MAX);
        if let Some(checkpoint) = checkpoint {
            scanner.reset(from, checkpoint.number);
        }
        // Later replies on this connection may hold the memory, and cannot be sent before this one. `unconstrained` keeps a
        // cooperative yield from looking like a lack of memory.
        let reservation = tokio::select! {
            biased;
            reservation = tokio::task::unconstrained(self.budget.reserve()) => reservation?,
            () = interrupt.told() => return Ok(Fetched { slices: Vec::new(), next: from }),
        };
        let max_bytes = self.budget.reply_bytes();
        let deadline = deadline.max(Instant::now() + SEARCH_TIME);
        while scanner.fill(count, max_bytes)? == Fill::Cold {
            let (store, cursor) = scanner.where_to_read();
            let at_end = scanner.accept(store.read_topics(partition, cursor, max_bytes, Arc::clone(&topics)).await?)?;
            if at_end || interrupt.is_told() || Instant::now() >= deadline {
                break;
            }
        }
        if let (Some(worker), Some(checkpoint)) = (&worker, checkpoint) {
            worker.count_unread(checkpoint, scanner.take_missing());
        }
        let mut slices = scanner.take(count, max_bytes)?;
        reservation.attach(&mut slices);
        let next = match slices.last() {
            Some(last) if !scanner.is_hand_empty() => last.last.successor(),
            _ => scanner.scanned_to(),
        };
        Ok(Fetched { slices, next })
    }

    /// The worker that holds a subscriber's position in a local partition.
    async fn worker(&self, queue: &Queue, subscriber: &[u8], partition: i16) -> Result<Arc<SubscriptionWorker>, Refusal> {
        let name = String::from_utf8_lossy(subscriber);
        if let Some(worker) = queue.worker(&name, partition) {
            return Ok(worker);
        }
        let who = format!("subscriber {name} of queue {}", queue.name);
        let path = paths::checkpoint(queue.name.as_str(), partition, &name);
        if !paths::is_subscriber(&name) || self.metadata.coordinator().get(&path).await?.is_none() {
            queue.subscription(&name)?;
            let why = "it does not read the partition, or its checkpoint was deleted";
            return Err(Refusal::not_found(format!("{who} has no position in partition {partition}: {why}")));
        }
        let started = self.registry.wait_for(START_TIMEOUT, || queue.worker(&name, partition)).await;
        started.ok_or_else(|| {
            Refusal::offline(format!("the checkpoint of {who} in partition {partition} is unusable: see the status"))
        })
    }
}

/// Asks the owner for what is available over the shared connection, and long-polls over a dedicated one only if that is nothing.
async fn forward(owner: &Peer, mut args: FetchArgs, deadline: Instant, interrupt: &Hurry) -> Result<Bytes, Refusal> {
    args.what.wait_ms = Some(0);
    let available = owner.relay::<rpc::Fetch>(&args).await?;
    let wait = deadline.saturating_duration_since(Instant::now());
    let Some(next) = next_if_empty(&available).filter(|_| !wait.is_zero() && !interrupt.is_told()) else { return Ok(available) };
    (args.what.position, args.what.wait_ms) = (Some(next.to_string()), Some(to_i64(wait.as_millis())));
    let owner = owner.dedicated(wait + FORWARD_MARGIN);
    tokio::select! {
        result = owner.relay::<rpc::Fetch>(&args) => Ok(result?),
        () = interrupt.told() => Ok(available),
    }
}

fn next_if_empty(result: &[u8]) -> Option<MessageId> {
    let fetched = (result.len() < EMPTY_RESULT_BYTES).then(|| rpc::Fetch::decode_result(Protocol::Binary, result))?.ok()?.ok()?;
    read_id(&fetched.next_i_d?).ok().filter(|_| fetched.messages.is_none_or(|messages| messages.is_empty()))
}

/// Validates the message count and the wait of a fetch.
fn limits(what: &TFetch) -> Result<(u32, Duration), Refusal> {
    let messages = what.max_messages.unwrap_or_default();
    let wait = what.wait_ms.unwrap_or_default();
    let messages = u32::try_from(messages)
        .ok()
        .filter(|n| (1..=MAX_MESSAGES).contains(n))
        .ok_or_else(|| Refusal::invalid(format!("maxMessages is {messages}: expected 1 to {MAX_MESSAGES}")))?;
    let wait = u64::try_from(wait)
        .ok()
        .filter(|ms| *ms <= MAX_WAIT_MS)
        .ok_or_else(|| Refusal::invalid(format!("waitMs is {wait}: expected 0 to {MAX_WAIT_MS} ms")))?;
    Ok((messages, Duration::from_millis(wait)))
}
