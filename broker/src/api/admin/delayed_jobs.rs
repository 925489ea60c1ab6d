//! Lists, counts and cancels delayed jobs by topic and key.
//!
//! There is no index, so a search reads all pending puts in handle order. It does so in rounds of a bounded size, in which every broker
//! takes part. A request runs rounds for a few seconds and returns a cursor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use hqueue_json::JobSelector;
use hqueue_json::definition::is_schedule;
use hqueue_protocol::generated::{TCancelledJobs, TDelayedPage, TDelayedPut};
use hqueue_protocol::rpc;
use hqueue_storage::delayed::Handle;
use tokio::time::{Instant, timeout_at};

use super::delayed::{PEER_TIMEOUT, local_partitions, page_size, read_cursor, wire_put};
use super::selector::read_selector;
use crate::api::context::Context;
use crate::api::{CONCURRENT_REQUESTS, RequestContext};
use crate::catalog::Queue;
use crate::delayed::Listed;
use crate::peer::calls::{CancelOwnedPuts, DelayedSearch, ReadNextSequences, SearchDelayed, Sequences};
use crate::peer::{Access, JsonArgs, ask, ask_each, not_owner};
use crate::refusal::Refusal;
use crate::wire::{to_i32, to_i64};

/// A request starts no round after this time, which leaves the last one most of a client's timeout of 30 s.
const SEARCH_TIME: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct DelayedJobs {
    broker: Arc<Context>,
}

/// The progress of one request.
struct Search {
    context: RequestContext,
    question: DelayedSearch,
    deadline: Instant,
    is_complete: bool,
}

impl Search {
    fn new(context: RequestContext, queue: &Queue, selector: JobSelector, after: String) -> Self {
        let question = DelayedSearch { queue: queue.name.to_string(), selector, only_schedules: false, after };
        Self { context, question, deadline: Instant::now() + SEARCH_TIME, is_complete: false }
    }

    fn continues(&self) -> bool {
        !self.is_complete && Instant::now() < self.deadline
    }

    fn into_cursor(self) -> Option<String> {
        (!self.is_complete).then_some(self.question.after)
    }
}

impl DelayedJobs {
    pub const fn new(broker: Arc<Context>) -> Self {
        Self { broker }
    }

    pub async fn list(&self, context: RequestContext, args: rpc::SelectDelayedArgs) -> Result<TDelayedPage, Refusal> {
        let limit = page_size(args.limit)?;
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let mut search = Search::new(context, &queue, read_selector(args.selector)?, args.cursor);
        search.question.only_schedules = args.only_schedules;
        self.fill_page(&queue, search, limit).await
    }

    /// Like [`list`](Self::list), for any selector and until a deadline.
    pub async fn list_until(
        &self,
        context: RequestContext,
        queue: &Queue,
        selector: JobSelector,
        after: String,
        limit: usize,
        deadline: Instant,
    ) -> Result<TDelayedPage, Refusal> {
        self.fill_page(queue, Search { deadline, ..Search::new(context, queue, selector, after) }, limit).await
    }

    async fn fill_page(&self, queue: &Queue, mut search: Search, limit: usize) -> Result<TDelayedPage, Refusal> {
        let mut puts = self.next_round(queue, &mut search).await?;
        while puts.len() < limit && search.continues() {
            puts.extend(self.next_round(queue, &mut search).await?);
        }
        let is_cut = puts.len() > limit;
        puts.truncate(limit);
        let cursor = if is_cut { puts.last().and_then(|last| last.handle.clone()) } else { search.into_cursor() };
        Ok(TDelayedPage::new(puts, cursor))
    }

    /// Counts the selected messages, other than schedules, and returns whether that is all of them. An error only ends the search.
    pub async fn count(&self, context: RequestContext, queue: &Queue, selector: JobSelector) -> (i64, bool) {
        let mut search = Search::new(context, queue, selector, String::new());
        let mut count = 0;
        while search.continues() {
            let Ok(Ok(puts)) = timeout_at(search.deadline + SEARCH_TIME, self.next_round(queue, &mut search)).await else {
                break;
            };
            count += puts.iter().filter(|put| !is_schedule(put)).map(matching).sum::<i64>();
        }
        (count, search.is_complete)
    }

    pub async fn cancel(&self, context: RequestContext, args: rpc::CancelDelayedJobsArgs) -> Result<TCancelledJobs, Refusal> {
        self.cancel_before(context, args, &Sequences::new()).await
    }

    /// Like [`cancel`](Self::cancel), and leaves out the puts from these [`next_sequences`](Self::next_sequences) on.
    pub async fn cancel_before(
        &self,
        context: RequestContext,
        args: rpc::CancelDelayedJobsArgs,
        later_puts: &Sequences,
    ) -> Result<TCancelledJobs, Refusal> {
        let selector = read_selector(args.selector)?;
        // A script with an unset variable would otherwise delete most delayed jobs, and they cannot be brought back.
        if selector.only_key().is_some_and(<[u8]>::is_empty) {
            return Err(Refusal::invalid("an empty key would cancel every delayed job that has no key: give a topic too"));
        }
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let mut search = Search::new(context, &queue, selector, args.cursor);
        let mut messages: i64 = 0;
        let mut schedules: i64 = 0;
        let mut mixed: i64 = 0;
        while search.continues() {
            let mut selected = Vec::new();
            for put in self.next_round(&queue, &mut search).await?.into_iter().filter(|put| !is_among(put, later_puts)) {
                if is_schedule(&put) {
                    schedules += 1;
                } else if put.matching == put.messages {
                    selected.push(put);
                } else {
                    mixed += matching(&put);
                }
            }
            if args.dry_run {
                messages += selected.iter().map(matching).sum::<i64>();
            } else {
                messages += to_i64(self.cancel_puts(context, &queue, selected).await?);
            }
        }
        if !args.dry_run && messages > 0 {
            tracing::info!(queue = %queue.name, messages, "delayed messages cancelled by command");
        }
        Ok(TCancelledJobs::new(messages, schedules, mixed, search.into_cursor()))
    }

    /// Where the puts begin that are made from now on. The partitions of a broker that is too old to know the question are missing.
    pub async fn next_sequences(&self, context: RequestContext, queue: &Queue) -> Result<Sequences, Refusal> {
        let question = ReadNextSequences { queue: queue.name.to_string() };
        let (local, remote) =
            tokio::join!(self.next_sequences_local(context, question.clone()), ask_each(&self.broker.router, question));
        self.broker.router.check_online(queue, &queue.partitions_or_all(&[]), "not all delayed messages can be searched")?;
        Ok(remote?.into_iter().flatten().chain(local?).collect())
    }

    pub async fn next_sequences_local(&self, _: RequestContext, question: ReadNextSequences) -> Result<Sequences, Refusal> {
        let queue = &*self.broker.registry.find(question.queue.as_bytes()).await?;
        let owned: Vec<i16> = (0..queue.partitions()).filter(|partition| queue.owns(*partition)).collect();
        let read = |partition| async move { Ok((partition, queue.delayed.next_sequence(partition).await?)) };
        let sequences: Vec<Result<_, Refusal>> =
            stream::iter(owned).map(read).buffer_unordered(CONCURRENT_REQUESTS).collect().await;
        sequences.into_iter().collect()
    }

    /// Returns the next matches in handle order. A round ends where the first broker has stopped, so no put is returned twice.
    async fn next_round(&self, queue: &Queue, search: &mut Search) -> Result<Vec<TDelayedPut>, Refusal> {
        let router = &self.broker.router;
        let question = JsonArgs(search.question.clone());
        let (local, remote) = tokio::join!(
            self.search_local(search.context, JsonArgs(search.question.clone())),
            router.broadcast::<SearchDelayed>(&question, PEER_TIMEOUT)
        );
        router.check_online(queue, &queue.partitions_or_all(&[]), "not all delayed messages can be searched")?;
        let mut pages = vec![local?];
        for (_, page) in remote {
            pages.push(page?);
        }
        let end = pages.iter().filter_map(|page| page.cursor.clone()).min();
        let mut puts: Vec<_> = pages.into_iter().filter_map(|page| page.puts).flatten().collect();
        puts.retain(|put| end.is_none() || put.handle <= end);
        puts.sort_by(|a, b| a.handle.cmp(&b.handle));
        // A partition may have moved between two answers.
        puts.dedup_by(|a, b| a.handle == b.handle);
        search.is_complete = end.is_none();
        search.question.after = end.unwrap_or_default();
        Ok(puts)
    }

    pub async fn search_local(
        &self,
        _: RequestContext,
        JsonArgs(question): JsonArgs<DelayedSearch>,
    ) -> Result<TDelayedPage, Refusal> {
        let after = read_cursor(&question.after)?;
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let listed = if question.only_schedules { Listed::Schedules } else { Listed::All };
        let partitions = local_partitions(&self.broker, &queue).await?;
        let (matched, cursor) = queue.delayed.search(listed, partitions, after, &question.selector).await?;
        let puts = matched.into_iter().map(|found| TDelayedPut { matching: Some(to_i32(found.matching)), ..wire_put(found.put) });
        Ok(TDelayedPage::new(puts.collect::<Vec<_>>(), cursor.map(|handle| handle.to_string())))
    }

    async fn cancel_puts(&self, context: RequestContext, queue: &Queue, puts: Vec<TDelayedPut>) -> Result<u64, Refusal> {
        let mut by_partition = BTreeMap::<i16, Vec<String>>::new();
        for put in puts {
            by_partition.entry(put.partition_i_d.unwrap_or_default()).or_default().extend(put.handle);
        }
        let cancel = |(partition, handles)| async move {
            let part = CancelOwnedPuts { queue: queue.name.to_string(), partition, handles };
            match self.broker.router.owner(context.origin, queue, partition, Access::Write).await? {
                Some(owner) => ask(&owner, part).await,
                None => self.cancel_local(context, part).await,
            }
        };
        let counts: Vec<_> = stream::iter(by_partition).map(cancel).buffer_unordered(CONCURRENT_REQUESTS).collect().await;
        counts.into_iter().sum()
    }

    pub async fn cancel_local(&self, _: RequestContext, part: CancelOwnedPuts) -> Result<u64, Refusal> {
        let handles =
            part.handles.iter().map(|handle| handle.parse()).collect::<Result<Vec<Handle>, _>>().map_err(Refusal::invalid)?;
        let queue = self.broker.registry.find(part.queue.as_bytes()).await?;
        let _owner = queue.ownership.enter(part.partition).ok_or_else(|| not_owner(&queue, part.partition))?;
        queue.delayed.cancel_many(handles).await
    }
}

fn is_among(put: &TDelayedPut, later_puts: &Sequences) -> bool {
    let handle = put.handle.as_deref().and_then(|handle| handle.parse::<Handle>().ok());
    handle.is_some_and(|handle| later_puts.get(&handle.partition()).is_some_and(|first| handle.sequence() >= *first))
}

fn matching(put: &TDelayedPut) -> i64 {
    put.matching.unwrap_or_default().into()
}
