//! Finds the candidates for a list in this broker's partitions.
//!
//! The workers know which jobs are running, retrying or blocked. For the other states the log is read, and sifted by what the workers have
//! in memory and by the history.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use hqueue_delivery::Selection;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use tokio::time::Instant;

use super::candidate;
use super::order::Order;
use crate::api::consume::browse::Browser;
use crate::catalog::Queue;
use crate::partition::{Found, look_up};
use crate::peer::calls::{Search, Span};
use crate::peer::job_calls::{Candidate, Candidates, FindCandidates, ListedState};
use crate::refusal::Refusal;
use crate::subscription::{Commands, Subscription, SubscriptionWorker, Trace, Traces};

/// A round of a search reads this many messages, or a megabyte.
const ROUND_MESSAGES: usize = 2000;

pub(super) async fn find(
    browser: &Browser,
    queue: &Queue,
    partitions: &[i16],
    question: &FindCandidates,
) -> Result<Candidates, Refusal> {
    let deadline = Instant::now() + question.time;
    let subscription = queue.subscription(&question.subscriber).ok();
    let mut workers = BTreeMap::new();
    for &partition in partitions.iter().filter(|_| subscription.is_some()) {
        let starting = || Refusal::offline(format!("subscriber {} is starting in partition {partition}", question.subscriber));
        workers.insert(partition, queue.worker(&question.subscriber, partition).ok_or_else(starting)?);
    }
    let finder = Finder { queue, subscription, workers, question, order: Order::of(question.state), deadline };
    match question.state {
        ListedState::Running | ListedState::Retrying | ListedState::Dead => finder.ask_workers().await,
        // Before the first worker has started, every job is queued.
        ListedState::Succeeded | ListedState::Skipped if finder.subscription.is_none() => Ok(Candidates::default()),
        _ => finder.read_log(browser, partitions).await,
    }
}

struct Finder<'a> {
    queue: &'a Queue,
    subscription: Option<Arc<Subscription>>,
    workers: BTreeMap<i16, Arc<SubscriptionWorker>>,
    question: &'a FindCandidates,
    order: Order,
    deadline: Instant,
}

impl<'a> Finder<'a> {
    async fn ask_workers(&self) -> Result<Candidates, Refusal> {
        let mut found = Candidates::default();
        let mut ids = Vec::new();
        for (&partition, worker) in &self.workers {
            let (own, end) = self.ids_of(worker).await?;
            found.end = found.end.into_iter().chain(end.map(|id| self.order.rank(partition, id))).min();
            ids.extend(own.into_iter().map(|id| (self.order.rank(partition, id), partition, id)));
        }
        ids.retain(|(rank, ..)| *rank >= self.question.start && found.end.is_none_or(|end| *rank < end));
        ids.sort_unstable();
        for (index, (rank, partition, id)) in ids.into_iter().enumerate() {
            if index > 0 && self.is_over(&found) {
                found.end = Some(rank);
                break;
            } else if let Found::Stored(slice) = look_up(&*self.queue.store, partition, id).await? {
                // The letters have the dead jobs that are being retried.
                let worker = self.workers.get(&partition).filter(|_| self.question.state == ListedState::Retrying);
                let has_ended =
                    |message: &StoredMessage<'_>| worker.is_some_and(|worker| Commands(worker).has_ended(message) == Some(true));
                let selected = slice
                    .messages()
                    .flatten()
                    .filter(|message| self.question.selector.matches_message(message) && !has_ended(message));
                found.jobs.extend(selected.map(|message| describe(&message)));
            }
        }
        Ok(found)
    }

    /// Also returns the id from which the partition may have further ones.
    async fn ids_of(&self, worker: &Arc<SubscriptionWorker>) -> Result<(Vec<MessageId>, Option<MessageId>), Refusal> {
        let FindCandidates { state, selector, start, limit, .. } = self.question;
        let commands = Commands(worker);
        let selection = Selection::new(selector.topic.as_deref(), selector.key.as_deref(), MessageId::MAX);
        let found = match state {
            ListedState::Running => return Ok((commands.in_calls(), None)),
            ListedState::Dead if worker.summary(false).blockage.is_none() => return Ok((Vec::new(), None)),
            // They are listed newest first, so all of them have to be found.
            ListedState::Dead => commands.set_back(selection, true, MessageId::MIN, usize::MAX, None).await,
            _ => {
                let from = self.order.ids_from(worker.partition(), *start).start;
                let mut found = commands.set_back(selection, false, from, *limit, Some(self.deadline)).await;
                if let Some((ids, _)) = &mut found {
                    ids.extend(commands.recently_failed(from));
                }
                found
            }
        };
        let unreadable = || Refusal::offline(format!("the waiting jobs of partition {} cannot be read yet", worker.partition()));
        found.map(|(ids, end)| (Vec::from_iter(ids), end)).ok_or_else(unreadable)
    }

    async fn read_log(&self, browser: &Browser, partitions: &[i16]) -> Result<Candidates, Refusal> {
        let mut found = Candidates::default();
        let mut search = self.search();
        let mut start = self.question.start;
        loop {
            search.spans = partitions.iter().map(|partition| self.span(*partition, start)).collect();
            let time = self.deadline.saturating_duration_since(Instant::now());
            let (slices, boundary) = browser.search_owned(self.queue, &search, time).await?;
            let mut traces = BTreeMap::new();
            let messages: Vec<_> = slices.iter().flat_map(StoredSlice::messages).flatten().collect();
            for (index, message) in messages.into_iter().enumerate() {
                if index > 0 && self.is_over(&found) {
                    return Ok(Candidates { end: Some(self.order.rank(message.partition, message.id)), ..found });
                } else if self.question.selector.matches_message(&message) && self.may_be_in_state(&message, &mut traces).await? {
                    found.jobs.push(describe(&message));
                }
            }
            let Some((id, partition)) = boundary else { return Ok(found) };
            start = self.order.rank(partition, id) + i128::from(self.order.is_newest_first);
            if self.is_over(&found) {
                return Ok(Candidates { end: Some(start), ..found });
            }
            search.limit = ROUND_MESSAGES;
        }
    }

    fn is_over(&self, found: &Candidates) -> bool {
        found.jobs.len() >= self.question.limit || Instant::now() >= self.deadline
    }

    /// The store narrows it by the task and the key. The first round is short, because most of its messages are usually wanted.
    fn search(&self) -> Search {
        let FindCandidates { queue, selector, limit, .. } = self.question;
        Search {
            queue: queue.clone(),
            spans: Vec::new(),
            topics: selector.topic.iter().cloned().collect(),
            topic_prefixes: Default::default(),
            headers: BTreeMap::new(),
            key: selector.key.clone().filter(|key| !key.is_empty()),
            contains: None,
            limit: *limit,
            newest_first: self.order.is_newest_first,
        }
    }

    fn span(&self, partition: i16, start: i128) -> Span {
        let mut ids = self.order.ids_from(partition, start);
        if let Some(worker) = self.workers.get(&partition) {
            match self.question.state {
                ListedState::Queued => ids.start = ids.start.max(worker.checkpoint().id.successor()),
                ListedState::Succeeded => ids.end = ids.end.min(Commands(worker).read_to().successor()),
                _ => {}
            }
        }
        Span { partition, from: ids.start, to: ids.end }
    }

    async fn may_be_in_state(
        &self,
        message: &StoredMessage<'_>,
        traces: &mut BTreeMap<i16, Traces<'a>>,
    ) -> Result<bool, Refusal> {
        let (Some(subscription), Some(worker)) = (&self.subscription, self.workers.get(&message.partition)) else {
            return Ok(true);
        };
        let state = self.question.state;
        let commands = Commands(worker);
        let has_ended = commands.has_ended(message);
        if has_ended == Some(state == ListedState::Queued) || (state != ListedState::Succeeded && !worker.filter().wants(message))
        {
            return Ok(false);
        }
        let calls = &subscription.reporter().calls;
        let journal = self.queue.history.as_deref().filter(|_| calls.keeps_history() && !commands.may_be_replayed(message.id));
        let Some(journal) = journal else { return Ok(true) };
        let traces = match traces.entry(message.partition) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(slot) => slot.insert(Traces::new(journal, message.partition, calls.id())),
        };
        let trace = traces.of(message.id).await?;
        Ok(match state {
            // A crash can make a job unfinished again after its history has ended.
            ListedState::Queued => trace.is_none() || (has_ended == Some(false) && trace != Some(Trace::Failed)),
            ListedState::Succeeded => trace == Some(Trace::Consumed),
            // A seek or a filter leaves nothing in the cell.
            _ => trace == Some(Trace::Skipped) || (has_ended == Some(true) && matches!(trace, None | Some(Trace::Failed))),
        })
    }
}

fn describe(message: &StoredMessage<'_>) -> Candidate {
    candidate(message.partition, message.id, message.topic, message.value, |name| message.header(name))
}
