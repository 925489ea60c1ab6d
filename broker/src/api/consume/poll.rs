//! One long poll over all partitions of a pull subscriber.
//!
//! Each owner is asked which of its partitions have something to read, and only those are fetched from. A waiting poll therefore takes
//! one connection per broker, however many partitions there are.
//!
//! A reply covers one partition, so the consumer cannot commit what the subscriber's filter skipped in the others. The poll does that.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hqueue_protocol::generated::{TErrorCode, TFetched};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{CommitFetchedArgs, FetchArgs};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::reader::{Reader, limits};
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::catalog::Queue;
use crate::peer::ask;
use crate::peer::calls::AwaitMessages;
use crate::peer::{Access, Route};
use crate::refusal::Refusal;
use crate::subscription::PullCursor;
use crate::wire::read_id;

/// How long one round waits. The next one sees partitions that were added or have moved.
const ROUND: Duration = Duration::from_secs(5);
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a round in which no partition made progress, as with an owner that cannot say which are ready.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How often a waiting poll commits the messages that it has skipped.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
const CONCURRENT_COMMITS: usize = 64;
/// The most warnings in a reply, and the most partitions that one names.
const MAX_LISTED: usize = 10;

#[derive(Debug)]
pub struct Polled {
    pub partition: i16,
    pub fetched: TFetched,
    /// Why other partitions could not be read.
    pub warnings: Vec<String>,
}

/// What a poll has found out so far.
#[derive(Default)]
struct Progress {
    /// Fetches that returned nothing, such as those that passed only messages of other topics.
    empty: BTreeMap<i16, TFetched>,
    /// The partitions in `empty` that were fetched from since the last commit.
    uncommitted: BTreeSet<i16>,
    /// These partitions are left out for the rest of the poll.
    failed: BTreeMap<i16, Refusal>,
}

impl Progress {
    fn next(&self, partition: i16) -> Option<MessageId> {
        read_id(self.empty.get(&partition)?.next_i_d.as_ref()?).ok()
    }

    /// Moves the checkpoints past the skipped messages, which would otherwise be read again and finally count as expired.
    async fn commit_skipped(&mut self, context: RequestContext, args: &FetchArgs, reader: &Reader) {
        let partitions = std::mem::take(&mut self.uncommitted);
        let to_commit = |partition: i16| {
            let found = self.empty.get(&partition).filter(|found| found.next_i_d != found.committed_i_d)?;
            Some(CommitFetchedArgs {
                queue_name: args.queue_name.clone(),
                subscriber: args.what.subscriber.clone()?,
                partition,
                next_id: found.next_i_d.clone()?,
                committed_id: found.committed_i_d.clone()?,
            })
        };
        let commits: Vec<CommitFetchedArgs> = partitions.into_iter().filter_map(to_commit).collect();
        // After a failure, the next poll skips the same messages and tries again.
        let commit = |commit: CommitFetchedArgs| async move { drop(reader.commit_fetched(context, commit).await) };
        futures_util::stream::iter(commits).for_each_concurrent(CONCURRENT_COMMITS, commit).await;
    }

    fn finish(self, partition: i16, fetched: TFetched) -> Polled {
        let mut by_cause = BTreeMap::<String, Vec<String>>::new();
        for (failed, refusal) in self.failed {
            let cause = Route::Offline(refusal.message).offline_cause().unwrap_or_default();
            by_cause.entry(cause).or_default().push(failed.to_string());
        }
        let warning = |(cause, mut partitions): (String, Vec<String>)| {
            let noun = if partitions.len() == 1 { "partition" } else { "partitions" };
            let more = if partitions.len() > MAX_LISTED { " and others" } else { "" };
            partitions.truncate(MAX_LISTED);
            format!("cannot read {noun} {}{more}: {cause}", partitions.join(", "))
        };
        Polled { partition, fetched, warnings: by_cause.into_iter().take(MAX_LISTED).map(warning).collect() }
    }

    /// Prefers the oldest checkpoint that a commit would move.
    fn finish_empty(mut self) -> Result<Polled, Refusal> {
        let best = std::mem::take(&mut self.empty).into_iter().max_by_key(|(_, found)| {
            let committed = found.committed_i_d.as_ref().and_then(|id| read_id(id).ok());
            (found.next_i_d != found.committed_i_d, Reverse(committed))
        });
        match best {
            Some((partition, fetched)) => Ok(self.finish(partition, fetched)),
            None => Err(self.failed.into_values().next().unwrap_or_else(|| Refusal::failed("no partition was read"))),
        }
    }
}

#[derive(Debug)]
pub struct Poller {
    broker: Arc<Context>,
}

impl Poller {
    pub const fn new(broker: Arc<Context>) -> Self {
        Self { broker }
    }

    /// Fetches from one partition that has messages, chosen at random so that none starves. `args.partition` is ignored.
    pub async fn poll(&self, context: RequestContext, args: FetchArgs, reader: &Reader) -> Result<Polled, Refusal> {
        let deadline = Instant::now() + limits(&args.what)?.1;
        let subscriber = String::from_utf8_lossy(args.what.subscriber.as_deref().unwrap_or_default()).into_owned();
        let (mut progress, mut wait) = (Progress::default(), Duration::ZERO);
        let mut commit_at = Instant::now() + COMMIT_INTERVAL;
        loop {
            let queue = self.broker.registry.find(&args.queue_name).await?;
            let selected = queue.subscription(&subscriber).ok().map(|found| found.record().partitions);
            let mut partitions = queue.partitions_or_all(selected.as_deref().unwrap_or_default());
            partitions.retain(|partition| !progress.failed.contains_key(partition));
            let questions = self.questions(&queue, &subscriber, &partitions, &mut progress, wait);
            // A waiting poll must not keep a dropped queue alive.
            drop(queue);
            let mut ready = self.ready(context, questions, wait).await;
            fastrand::shuffle(&mut ready);
            let (mut is_stuck, certain) = (!ready.is_empty(), ready.len());
            fastrand::shuffle(&mut partitions);
            // Even an empty result needs one successful fetch, which also checks that the subscriber can be pulled from.
            for (index, partition) in ready.into_iter().chain(partitions).enumerate() {
                if index >= certain && !progress.empty.is_empty() {
                    break;
                }
                if index >= certain && progress.failed.contains_key(&partition) {
                    continue;
                }
                let (mut fetch, before) = (FetchArgs { partition, ..args.clone() }, progress.next(partition));
                (fetch.what.wait_ms, fetch.what.position) = (Some(0), before.map(|id| id.to_string()));
                fetch.what.committed_i_d = progress.empty.get(&partition).and_then(|found| found.committed_i_d.clone());
                match reader.fetch_decoded(context, fetch).await {
                    Ok(found) if found.messages.as_ref().is_some_and(|all| !all.is_empty()) || found.damaged > Some(0) => {
                        progress.uncommitted.remove(&partition);
                        progress.commit_skipped(context, &args, reader).await;
                        return Ok(progress.finish(partition, found));
                    }
                    Ok(found) => {
                        progress.empty.insert(partition, found);
                        progress.uncommitted.insert(partition);
                    }
                    // The other partitions would say the same.
                    Err(refusal) if refusal.code == TErrorCode::WRONG_STATE || (refusal.is_not_found() && selected.is_none()) => {
                        return Err(refusal);
                    }
                    Err(refusal) => {
                        progress.empty.remove(&partition);
                        progress.failed.insert(partition, refusal);
                    }
                }
                is_stuck &= progress.next(partition) == before;
            }
            if is_stuck {
                sleep_until(deadline.min(Instant::now() + RETRY_INTERVAL)).await;
            }
            if Instant::now() >= commit_at {
                progress.commit_skipped(context, &args, reader).await;
                commit_at = Instant::now() + COMMIT_INTERVAL;
            }
            let round = if progress.uncommitted.is_empty() { ROUND } else { COMMIT_INTERVAL };
            wait = deadline.saturating_duration_since(Instant::now()).min(round);
            if wait.is_zero() || progress.empty.is_empty() {
                progress.commit_skipped(context, &args, reader).await;
                return progress.finish_empty();
            }
        }
    }

    pub async fn await_local(&self, _: RequestContext, question: AwaitMessages) -> Result<Vec<i16>, Refusal> {
        let deadline = Instant::now() + Duration::from_millis(question.wait_ms).min(ROUND);
        loop {
            let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
            let filter = queue.subscription(&question.subscriber).map(|found| found.filter()).unwrap_or_default();
            let watch = queue.waiters.watch(question.from.iter().map(|(partition, _)| *partition).collect(), &filter);
            let is_pulled =
                queue.subscription(&question.subscriber).is_ok_and(|found| found.status().endpoint_addresses().is_empty());
            let is_ready = |&&(partition, (timestamp, sequence)): &&(i16, _)| {
                // A fetch reports why the partition cannot be read.
                let (Some(worker), Ok(committed)) =
                    (queue.worker(&question.subscriber, partition), queue.store.committed(partition))
                else {
                    return true;
                };
                if is_pulled {
                    // The partition has a consumer, although it is not fetched from while it is empty.
                    PullCursor(&worker).note_fetch(&[]);
                }
                committed.last >= Some(worker.checkpoint().id.successor().max(MessageId::new(timestamp, sequence)))
            };
            let ready: Vec<i16> = question.from.iter().filter(is_ready).map(|(partition, _)| *partition).collect();
            drop(queue);
            if !ready.is_empty() || Instant::now() >= deadline || timeout_at(deadline, watch.changed()).await.is_err() {
                return Ok(ready);
            }
        }
    }

    /// One question for each owner's address, where `None` is this broker. Offline partitions are recorded as failed.
    fn questions(
        &self,
        queue: &Queue,
        subscriber: &str,
        partitions: &[i16],
        progress: &mut Progress,
        wait: Duration,
    ) -> BTreeMap<Option<String>, AwaitMessages> {
        let (mut questions, wait_ms) =
            (BTreeMap::new(), u64::try_from(wait.as_millis()).unwrap_or_default() + u64::from(!wait.is_zero()));
        for &partition in partitions {
            let owner = match self.broker.router.route(queue, partition, Access::Read) {
                Route::Remote(address) => Some(address),
                Route::Local | Route::Pending(_) => None,
                Route::Offline(reason) => {
                    progress.empty.remove(&partition);
                    progress.failed.insert(partition, self.broker.router.offline(reason));
                    continue;
                }
            };
            let new =
                || AwaitMessages { queue: queue.name.to_string(), subscriber: subscriber.to_owned(), from: Vec::new(), wait_ms };
            let from = progress.next(partition).unwrap_or(MessageId::MIN);
            questions.entry(owner).or_insert_with(new).from.push((partition, (from.timestamp, from.sequence)));
        }
        questions
    }

    /// Without a wait, the ready partitions of all owners. With one, those of the first owner that has any.
    async fn ready(
        &self,
        context: RequestContext,
        questions: BTreeMap<Option<String>, AwaitMessages>,
        wait: Duration,
    ) -> Vec<i16> {
        let answer = |(owner, question): (Option<String>, AwaitMessages)| async move {
            let all: Vec<i16> = question.from.iter().map(|(partition, _)| *partition).collect();
            let answer = match owner.map(|address| self.broker.router.peer(&address)) {
                None => self.await_local(context, question).await,
                Some(Ok(peer)) if wait.is_zero() => ask(&peer, question).await,
                Some(Ok(peer)) => ask(&peer.dedicated(PEER_TIMEOUT), question).await,
                Some(Err(refusal)) => Err(refusal),
            };
            // Without an answer, the fetches find out.
            answer.unwrap_or(all)
        };
        let (mut answers, mut ready) = (questions.into_iter().map(answer).collect::<FuturesUnordered<_>>(), Vec::new());
        while (wait.is_zero() || ready.is_empty())
            && let Some(partitions) = answers.next().await
        {
            ready.extend(partitions);
        }
        ready
    }
}
