//! The pull consumer's `fetch` and `commit`.
//!
//! A fetch that finds nothing waits for the partition's next commit. Replies leave a connection in request order, so it stops waiting
//! as soon as a later reply is ready ([`Hurry`]).
//!
//! Only a seek moves a checkpoint back. A fetch therefore reports the committed position that it saw, and a later fetch or commit that
//! finds a lower one knows that it was overtaken by a seek. This needs no state, so it holds across restarts and handovers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use hqueue_metadata::paths;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::{TErrorCode, TFetch, TFetched};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::position::Position;
use hqueue_protocol::rpc::{self, FetchArgs, Method};
use hqueue_protocol::server::Hurry;
use hqueue_protocol::stored::{StoredSlice, fetch_result};
use hqueue_protocol::wire::{Protocol, WireError};
use tokio::time::{Instant, sleep_until, timeout};

use super::continuity::{Continuity, GapCheck, Mark};
use super::relay::Relay;
use crate::api::context::Context;
use crate::api::subscribers::filters;
use crate::api::subscribers::narrowing::check_pull;
use crate::api::{Messages, RequestContext};
use crate::catalog::Queue;
use crate::memory::ReplyBudget;
use crate::memory::limit;
use crate::partition::number_after;
use crate::partition::{Fill, MessageScanner, TopicFilter};
use crate::peer::Access;
use crate::refusal::Refusal;
use crate::subscription::{PullCursor, Subscription, SubscriptionState, SubscriptionWorker, is_for_workers};
use crate::wire::{read_id, to_i64, wire_id};

const MAX_MESSAGES: u32 = 100_000;
/// One read takes up to this many further messages, to make up for those that pushes have finished. That takes about a millisecond.
const MAX_FINISHED: u32 = 10_000;
const MAX_WAIT_MS: u64 = 30_000;
/// A filtered fetch searches at least this long before it returns only its progress.
const SEARCH_TIME: Duration = Duration::from_secs(5);
/// How long a subscriber that was just added may take to start on this broker.
const START_TIMEOUT: Duration = Duration::from_secs(3);
/// A read of the metadata store takes milliseconds if it works.
const RECORD_TIMEOUT: Duration = Duration::from_secs(1);
const COMMIT_ATTEMPTS: usize = 3;

#[derive(Debug)]
pub struct Fetched {
    pub slices: Vec<StoredSlice>,
    /// Where the next fetch starts.
    next: MessageId,
    /// The subscriber's committed position, unless the fetch chose its own.
    committed: Option<MessageId>,
    damaged: u64,
    continuity: Continuity,
}

impl Fetched {
    pub fn encode(&self, protocol: Protocol) -> Result<Vec<Bytes>, WireError> {
        let Continuity { mark, gaps, caught_up_ms, remaining } = self.continuity;
        let numbers = [(self.damaged > 0).then(|| to_i64(self.damaged)), mark, gaps, caught_up_ms, remaining];
        fetch_result(protocol, &self.slices, self.next, self.committed, &numbers)
    }

    fn ends_wait(&self) -> bool {
        !self.slices.is_empty() || self.damaged > 0 || self.continuity.gaps.is_some()
    }
}

/// What a fetch reads, and for which subscriber.
struct Selection {
    worker: Option<Arc<SubscriptionWorker>>,
    filter: TopicFilter,
    count: u32,
}

#[derive(Debug)]
pub struct Reader {
    broker: Arc<Context>,
    budget: Arc<ReplyBudget>,
}

impl Reader {
    pub const fn new(broker: Arc<Context>, budget: Arc<ReplyBudget>) -> Self {
        Self { budget, broker }
    }

    pub async fn fetch(
        &self,
        context: RequestContext,
        mut args: FetchArgs,
        interrupt: &Hurry,
    ) -> Result<Messages<Fetched>, Refusal> {
        let (count, wait) = limits(&args.what)?;
        let conditions = filters::of_read(args.what.filter.clone())?;
        // Generated code in some languages sends an empty value for an unset field.
        args.what.position = args.what.position.filter(|text| !text.is_empty());
        args.what.subscriber = args.what.subscriber.filter(|name| !name.is_empty());
        args.what.committed_i_d = args.what.committed_i_d.filter(|id| id.timestamp > Some(0) || id.sequence_i_d > Some(0));
        let (deadline, tenant, mut slot) = (Instant::now() + wait, context.tenant(&args.queue_name), None);
        loop {
            let queue = self.broker.registry.find(&args.queue_name).await?;
            if let Some(owner) = self.broker.router.owner(context.origin, &queue, args.partition, Access::Read).await? {
                drop(slot);
                let relay = Relay { owner: &owner.in_order(), budget: &self.budget, tenant, interrupt };
                return relay.fetch(args, deadline).await.map(Messages::Relayed);
            }
            let selection = self.select(&queue, &args, &conditions, count).await?;
            let watch = (!wait.is_zero()).then(|| queue.waiters.watch(vec![args.partition], &selection.filter));
            let found = self.read(context, &queue, &args, selection, deadline, interrupt).await?;
            if found.ends_wait() || Instant::now() >= deadline || interrupt.is_told() {
                for slice in &found.slices {
                    queue.ownership.add_traffic(args.partition, slice.count.into(), slice.bytes.len() as u64);
                }
                return Ok(Messages::Local(found));
            }
            (args.what.position, args.what.committed_i_d) = (Some(found.next.to_string()), found.committed.map(wire_id));
            args.what.mark = found.continuity.mark;
            if slot.is_none() {
                slot = Some(self.budget.poll(tenant)?);
            }
            // A waiting fetch must not keep a dropped queue alive.
            drop(queue);
            tokio::select! {
                _ = OptionFuture::from(watch.as_ref().map(|watch| watch.changed())) => {}
                () = sleep_until(deadline) => {}
                () = interrupt.told() => {}
            }
        }
    }

    /// Like [`fetch`](Self::fetch), for a caller that does not send the result as Thrift.
    pub async fn fetch_decoded(&self, context: RequestContext, args: FetchArgs) -> Result<TFetched, Refusal> {
        let encoded = match self.fetch(context, args, &Hurry::default()).await? {
            Messages::Local(found) => found.encode(Protocol::Binary).map_err(Refusal::failed)?.concat().into(),
            Messages::Relayed(encoded) => encoded,
        };
        rpc::Fetch::decode_result(Protocol::Binary, &encoded)
            .map_err(Refusal::failed)?
            .map_err(|error| Refusal::new(error.code.map_or(TErrorCode::FAILED, TErrorCode), error.message.unwrap_or_default()))
    }

    /// Marks everything before `next_id` as consumed. Returns once the checkpoint is stored.
    pub async fn commit(&self, context: RequestContext, args: rpc::CommitArgs) -> Result<(), Refusal> {
        let (queue, partition) = (self.broker.registry.find(&args.queue_name).await?, args.partition);
        let next = read_id(&args.next_id)?;
        if let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? {
            return Ok(owner.in_order().call::<rpc::Commit>(&args).await?);
        }
        self.commit_local(&queue, &args.subscriber, partition, next, MessageId::MIN).await.map(drop)
    }

    /// Like [`commit`](Self::commit), but changes nothing and returns false if the subscriber was moved back since the fetch.
    pub async fn commit_fetched(&self, context: RequestContext, args: rpc::CommitFetchedArgs) -> Result<bool, Refusal> {
        let (queue, partition) = (self.broker.registry.find(&args.queue_name).await?, args.partition);
        let (next, committed) = (read_id(&args.next_id)?, read_id(&args.committed_id)?);
        let Some(owner) = self.broker.router.owner(context.origin, &queue, partition, Access::Write).await? else {
            return self.commit_local(&queue, &args.subscriber, partition, next, committed).await;
        };
        Ok(owner.in_order().call::<rpc::CommitFetched>(&args).await?)
    }

    async fn commit_local(
        &self,
        queue: &Queue,
        subscriber: &[u8],
        partition: i16,
        next: MessageId,
        committed: MessageId,
    ) -> Result<bool, Refusal> {
        check_may_commit(queue, subscriber)?;
        let id = queue.checkpoint_at(partition, &Position::Id(next))?;
        for _ in 0..COMMIT_ATTEMPTS {
            let worker = self.worker(queue, subscriber, partition).await?;
            let commit = {
                let _exclusive = queue.checkpoint_moves.lock();
                if worker.checkpoint().id.successor() < committed {
                    return Ok(false);
                }
                PullCursor(&worker).commit(id)
            };
            if !PullCursor(&worker).is_stored(commit) {
                PullCursor(&worker).note_number(commit, number_after(&*queue.store, partition, commit.id).await?);
                self.broker.checkpoints.write_now(&worker).await;
            }
            if PullCursor(&worker).is_stored(commit) {
                return Ok(true);
            }
        }
        let what = format!("the commit in partition {partition} of queue {} could not be stored", queue.name);
        Err(self.broker.checkpoints.disk_full(&what).unwrap_or_else(|| Refusal::busy(format!("{what}: see the broker's log"))))
    }

    async fn select(&self, queue: &Queue, args: &FetchArgs, conditions: &Filter, count: u32) -> Result<Selection, Refusal> {
        let topics = args.what.topics.clone().unwrap_or_default();
        let Some(subscriber) = &args.what.subscriber else {
            let filter = self.broker.dead_letters.for_scan(queue, queue.filter(topics, conditions.clone())).await?;
            return Ok(Selection { worker: None, filter, count });
        };
        let worker = self.worker(queue, subscriber, args.partition).await?;
        let (own, name) = (worker.filter(), String::from_utf8_lossy(subscriber));
        filters::check_consumer(&name, (own.exact_topics(), own.conditions()), (&topics, conditions))?;
        check_pull(queue, &name, &own, &topics)?;
        let filter = if topics.is_empty() { own } else { queue.filter(topics, own.conditions().clone()) };
        Ok(Selection { worker: Some(worker), filter, count })
    }

    async fn read(
        &self,
        context: RequestContext,
        queue: &Queue,
        args: &FetchArgs,
        Selection { worker, filter, count }: Selection,
        deadline: Instant,
        interrupt: &Hurry,
    ) -> Result<Fetched, Refusal> {
        let (what, partition) = (&args.what, args.partition);
        let follows_checkpoint = what.position.is_none() || what.committed_i_d.is_some();
        let checkpoint = worker.as_ref().filter(|_| follows_checkpoint).map(|worker| worker.checkpoint());
        let committed = checkpoint.map(|checkpoint| checkpoint.id.successor());
        let from = start(queue, partition, what, committed)?;
        let checkpoint = checkpoint.filter(|_| committed == Some(from));
        let topics = filter.store_topics();
        let mut scanner = MessageScanner::new(Arc::clone(&queue.store), partition, filter, from, MessageId::MAX);
        if let Some(checkpoint) = checkpoint {
            scanner.reset(from, checkpoint.number);
        }
        let mark = Mark::decode(what.mark);
        // Later replies on this connection may hold the memory, and cannot be sent before this one. `unconstrained` keeps a
        // cooperative yield from looking like a lack of memory.
        let reservation = tokio::select! {
            biased;
            reservation = tokio::task::unconstrained(self.budget.reserve(context.origin, context.tenant(&args.queue_name))) => reservation?,
            () = interrupt.told() => {
                let continuity = Continuity { mark: mark.map(Mark::encode), ..Continuity::default() };
                return Ok(Fetched { slices: Vec::new(), next: from, committed, damaged: 0, continuity });
            }
        };
        let check = mark.map(|mark| GapCheck::begin(queue, partition, mark, &mut scanner)).transpose()?;
        let asked_bytes = what.max_bytes.and_then(|bytes| usize::try_from(bytes).ok()).filter(|bytes| *bytes > 0);
        let max_bytes = self.budget.reply_bytes().min(asked_bytes.unwrap_or(usize::MAX));
        let deadline = deadline.max(Instant::now() + SEARCH_TIME);
        let cursor = worker.as_ref().filter(|_| follows_checkpoint && mark.is_none()).map(PullCursor);
        let finished = match &cursor {
            Some(cursor) => cursor.finished_from(from).await,
            None => 0,
        };
        let read_count = count + u32::try_from(finished).unwrap_or(u32::MAX).min(MAX_FINISHED);
        let (mut slices, next, at_end) = loop {
            let at_end = loop {
                let fill = scanner.fill(read_count, max_bytes)?;
                // Most of another read would not fit into the reply.
                if fill != Fill::Cold || (asked_bytes.is_some() && scanner.buffered_bytes() > max_bytes / 2) {
                    break fill == Fill::End;
                }
                let (store, cursor) = scanner.where_to_read();
                let at_end = scanner.accept(store.read_topics(partition, cursor, max_bytes, Arc::clone(&topics)).await?)?;
                if at_end || interrupt.is_told() || Instant::now() >= deadline {
                    break at_end;
                }
            };
            let slices = scanner.take(read_count, max_bytes)?;
            let end = scanner.position_after(&slices);
            let Some(cursor) = cursor.as_ref().filter(|_| finished > 0 && !slices.is_empty()) else {
                break (slices, end, at_end);
            };
            let (slices, next) = cursor.unfinished(slices, count).await.map_err(Refusal::failed)?;
            if !slices.is_empty() || interrupt.is_told() || Instant::now() >= deadline {
                break (slices, next.unwrap_or(end), at_end);
            }
        };
        reservation.attach(&mut slices);
        let damaged = scanner.damage_before(next).map(|(_, messages)| messages).sum();
        if let (Some(worker), Some(checkpoint)) = (&worker, checkpoint) {
            PullCursor(worker).count_unread(checkpoint, scanner.take_missing());
        }
        worker.inspect(|worker| PullCursor(worker).note_fetch(&slices));
        let (next, continuity) = match check {
            Some(check) => check.finish(scanner, &slices, at_end).await?,
            None => (next, Continuity::default()),
        };
        Ok(Fetched { slices, next, committed, damaged, continuity })
    }

    /// The worker that holds a pull subscriber's position in a local partition.
    async fn worker(&self, queue: &Queue, subscriber: &[u8], partition: i16) -> Result<Arc<SubscriptionWorker>, Refusal> {
        let name = String::from_utf8_lossy(subscriber);
        let worker = match queue.worker(&name, partition) {
            Some(worker) => worker,
            None => self.starting_worker(queue, &name, partition).await?,
        };
        let subscription = queue.subscription(&name)?;
        if !subscription.is_record_stored() {
            self.wait_for_record(queue, &name, &subscription).await?;
        }
        if subscription.record().addresses.is_empty() && subscription.status().endpoint_addresses().is_empty() {
            return Ok(worker);
        }
        let who = format!("subscriber {name} of queue {}", queue.name);
        let advice = "use another name, or scan to read without consuming";
        Err(Refusal::new(TErrorCode::WRONG_STATE, format!("{who} pushes to an endpoint and cannot be pulled from: {advice}")))
    }

    /// A new subscriber's workers start before its record arrives, which may have a filter. One that was registered by hand has none.
    async fn wait_for_record(&self, queue: &Queue, name: &str, subscription: &Subscription) -> Result<(), Refusal> {
        if subscription.status().state() == SubscriptionState::Broken {
            return Err(Refusal::offline(format!("the settings of subscriber {name} cannot be read: see the status")));
        }
        if subscription.is_known_without_record() {
            return Ok(());
        }
        // An outage of the metadata store does not stop fetches.
        let path = paths::subscriber(queue.name.as_str(), name);
        let has_record = matches!(timeout(RECORD_TIMEOUT, self.broker.metadata.coordinator().get(&path)).await, Ok(Ok(Some(_))));
        if !has_record {
            subscription.note_missing_record();
        } else if !self.broker.registry.wait_until(START_TIMEOUT, || subscription.is_record_stored()).await {
            return Err(Refusal::busy(format!("subscriber {name} of queue {} is not served yet", queue.name)));
        }
        Ok(())
    }

    async fn starting_worker(&self, queue: &Queue, name: &str, partition: i16) -> Result<Arc<SubscriptionWorker>, Refusal> {
        let who = format!("subscriber {name} of queue {}", queue.name);
        let path = paths::checkpoint(queue.name.as_str(), partition, name);
        if !paths::is_subscriber(name) || self.broker.metadata.coordinator().get(&path).await?.is_none() {
            queue.subscription(name)?;
            let why = "it does not read the partition, or its checkpoint was deleted";
            return Err(Refusal::not_found(format!("{who} has no position in partition {partition}: {why}")));
        }
        let started = self.broker.registry.wait_for(START_TIMEOUT, || queue.worker(name, partition)).await;
        started.ok_or_else(|| {
            Refusal::offline(format!("the checkpoint of {who} in partition {partition} is unusable: see the status"))
        })
    }
}

/// A commit for the subscriber of workers would mark jobs as succeeded that have never run.
fn check_may_commit(queue: &Queue, subscriber: &[u8]) -> Result<(), Refusal> {
    let name = String::from_utf8_lossy(subscriber);
    if !is_for_workers(&name, &[]) {
        return Ok(());
    }
    let problem = format!("nothing is committed: only workers can finish the jobs of subscriber {name} of queue {}", queue.name);
    let advice = "use `hqueue jobs` to look at them, `hqueue cancel` to drop them, or another name to consume the queue";
    Err(Refusal::new(TErrorCode::WRONG_STATE, format!("{problem}; {advice}")))
}

/// The first id of a fetch. `committed` is the subscriber's committed position, if the fetch follows it.
fn start(queue: &Queue, partition: i16, what: &TFetch, committed: Option<MessageId>) -> Result<MessageId, Refusal> {
    let position = match what.position.as_deref().map(str::parse).transpose().map_err(Refusal::invalid)? {
        Some(Position::Earliest) => Some(MessageId::MIN),
        Some(position) => Some(queue.checkpoint_at(partition, &position)?.successor()),
        None => None,
    };
    let earlier = what.committed_i_d.as_ref().map(read_id).transpose()?;
    let from = if committed.is_some() && committed < earlier { committed } else { position.max(committed) };
    from.ok_or_else(|| Refusal::invalid("a fetch requires a position or a subscriber name"))
}

/// Validates the filter, the message count and the wait of a fetch.
pub fn limits(what: &TFetch) -> Result<(u32, Duration), Refusal> {
    limit::check_filter(what.topics.as_deref())?;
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
