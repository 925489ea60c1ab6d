//! Lists a subscriber's jobs in one state.
//!
//! There is no index by state, which would cost every job a write. Each broker instead finds *candidates* in its `partitions` and among
//! its `letters`. The broker that was called merges them in one `order`, and looks up each as `job` does, so that the two agree. It repeats
//! that until the page is full or its time is up. `scheduled` jobs have no ids in a partition yet, and come from the delayed puts.

mod letters;
mod order;
mod partitions;
mod scheduled;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use hqueue_json::JobSelector;
use hqueue_protocol::generated::{TJobPage, TJobStatus, TListedJob};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::key::is_invented;
use hqueue_protocol::{JobId, rpc};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use self::order::{MAX_RANK, Order};
use super::subscriber_name;
use crate::api::RequestContext;
use crate::api::admin::delayed::DelayedAdmin;
use crate::api::admin::delayed_jobs::DelayedJobs;
use crate::api::admin::job_status::JobStatuses;
use crate::api::admin::jobs::{MAX_LIMIT, cut};
use crate::api::consume::browse::Browser;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::dead_letters::Location;
use crate::explain::{JobOutcome, JobState};
use crate::peer::job_calls::{Candidate, Candidates, FindCandidates, ListedState, Rank};
use crate::peer::{Access, Origin, Peer, Route, ask};
use crate::refusal::Refusal;
use crate::subscription::TASK_SUBSCRIBER;
use crate::time::Moment;

/// Someone is waiting for the page, and the next one continues the search.
const PAGE_TIME: Duration = Duration::from_millis(800);
/// A search ends after this time, which leaves the rest of the page's to the lookups.
const SEARCH_TIME: Duration = Duration::from_millis(400);
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// A few lookups at once hide the round trips, and leave a database connections for puts.
const CONCURRENT_LOOKUPS: usize = 4;
/// Each search holds a few megabytes of messages.
const CONCURRENT_SEARCHES: usize = 2;

const SCHEDULED: &str = "scheduled";
const STATES: [(&str, ListedState); 6] = [
    ("queued", ListedState::Queued),
    ("running", ListedState::Running),
    ("retrying", ListedState::Retrying),
    ("succeeded", ListedState::Succeeded),
    ("dead", ListedState::Dead),
    ("skipped", ListedState::Skipped),
];

#[derive(Debug)]
pub struct JobList {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    statuses: Arc<JobStatuses>,
    browser: Arc<Browser>,
    delayed: Arc<DelayedAdmin>,
    delayed_jobs: Arc<DelayedJobs>,
    searches: Semaphore,
}

/// A page that is being filled.
struct Page<'a> {
    context: RequestContext,
    queue: &'a Queue,
    subscriber: &'a str,
    state: &'a str,
    selector: JobSelector,
    limit: usize,
    began: Moment,
    deadline: Instant,
    jobs: Vec<TListedJob>,
    warnings: BTreeSet<String>,
}

impl JobList {
    pub const fn new(
        broker: Arc<Context>,
        records: Arc<SubscriberRecords>,
        statuses: Arc<JobStatuses>,
        browser: Arc<Browser>,
        delayed: Arc<DelayedAdmin>,
        delayed_jobs: Arc<DelayedJobs>,
    ) -> Self {
        Self { broker, records, statuses, browser, delayed, delayed_jobs, searches: Semaphore::const_new(CONCURRENT_SEARCHES) }
    }

    pub async fn page(&self, context: RequestContext, args: rpc::ListJobsByStateArgs) -> Result<TJobPage, Refusal> {
        let Ok(limit @ 1..=MAX_LIMIT) = usize::try_from(args.limit) else {
            return Err(Refusal::invalid(format!("the limit must be 1 to {MAX_LIMIT}")));
        };
        let state = STATES.iter().find(|(name, _)| *name == args.state).map(|(_, state)| *state);
        if state.is_none() && args.state != SCHEDULED {
            return Err(Refusal::invalid(
                "invalid state: expected scheduled, queued, running, retrying, succeeded, dead or skipped",
            ));
        }
        let read_position = || args.cursor.strip_prefix(&args.state)?.strip_prefix('.');
        let position = (!args.cursor.is_empty()).then(|| read_position().ok_or_else(invalid_cursor)).transpose()?;
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let subscriber = &subscriber_name(&args.subscriber);
        let partitions = match self.records.find(&queue, subscriber).await? {
            Some(record) => queue.partitions_or_all(&record.partitions),
            // The first worker creates this subscriber, and gets the earlier jobs.
            None if subscriber == TASK_SUBSCRIBER => queue.partitions_or_all(&[]),
            None => return Err(Refusal::no_subscriber(queue.name.as_str(), subscriber)),
        };
        let mut page = Page {
            context,
            queue: &queue,
            subscriber,
            state: &args.state,
            selector: args.selector.into(),
            limit,
            began: Moment::now(),
            deadline: Instant::now() + PAGE_TIME,
            jobs: Vec::new(),
            warnings: BTreeSet::new(),
        };
        let next = match state {
            Some(state) => {
                let start = position.map_or(Ok(-MAX_RANK), read_rank)?;
                self.fill(&mut page, state, &partitions, start).await.map(|rank| rank.to_string())
            }
            None => self.fill_with_scheduled(&mut page, &partitions, position).await?,
        };
        let cursor = next.map(|position| format!("{}.{position}", args.state));
        Ok(TJobPage::new(page.jobs, cursor, Vec::from_iter(page.warnings)))
    }

    pub async fn find_local(&self, context: RequestContext, question: FindCandidates) -> Result<Candidates, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let _permit = self.searches.acquire().await;
        match &question.partitions {
            Some(partitions) => Box::pin(partitions::find(&self.browser, &queue, partitions, &question)).await,
            None => match self.broker.dead_letters.locate(context.origin, &queue).await? {
                Location::Local(letters) => {
                    self.broker.dead_letters.own_letters(&letters, question.subscriber.as_bytes()).await?;
                    letters::find(&letters, queue.partitions(), &question).await
                }
                Location::Absent => Ok(Candidates::default()),
                Location::Remote(_) => Err(Refusal::offline("the dead letters have just moved to another broker")),
            },
        }
    }

    /// Returns where the next page starts.
    async fn fill(&self, page: &mut Page<'_>, state: ListedState, partitions: &[i16], mut start: Rank) -> Option<Rank> {
        let order = Order::of(state);
        let sources = self.sources(page, state, partitions).await;
        loop {
            let ask = |(peer, partitions): &(Option<Peer>, Option<Vec<i16>>)| {
                let question = FindCandidates {
                    queue: page.queue.name.to_string(),
                    subscriber: page.subscriber.to_owned(),
                    state,
                    selector: page.selector.clone(),
                    start,
                    limit: page.limit,
                    time: SEARCH_TIME.min(page.deadline.saturating_duration_since(Instant::now())),
                    partitions: partitions.clone(),
                };
                self.find_at(page.context, peer.clone(), question)
            };
            let answers = join_all(sources.iter().map(ask)).await;
            let parts = answers.into_iter().filter_map(|answer| answer.map_err(|refusal| page.warn(&refusal.message)).ok());
            let found = order.merge(parts.collect::<Vec<_>>(), page.limit);
            start = self.confirm(page, order, found.jobs).await.or(found.end)?;
            if page.is_over() {
                return Some(start);
            }
        }
    }

    /// The brokers to ask, each with its partitions or else for the letters. This broker is `None`.
    async fn sources(
        &self,
        page: &mut Page<'_>,
        state: ListedState,
        partitions: &[i16],
    ) -> Vec<(Option<Peer>, Option<Vec<i16>>)> {
        let router = &self.broker.router;
        let mut by_owner = BTreeMap::<Option<String>, Vec<i16>>::new();
        for &partition in partitions {
            match router.route(page.queue, partition, Access::Write) {
                Route::Local => by_owner.entry(None).or_default().push(partition),
                Route::Remote(address) => by_owner.entry(Some(address)).or_default().push(partition),
                Route::Pending(reason) | Route::Offline(reason) => page.warn(&reason),
            }
        }
        let mut sources = Vec::new();
        for (address, partitions) in by_owner {
            match address.map(|address| router.peer_for(page.queue, &address)).transpose() {
                Ok(peer) => sources.push((peer.map(|peer| peer.within(PEER_TIMEOUT)), Some(partitions))),
                Err(refusal) => page.warn(&refusal.message),
            }
        }
        if matches!(state, ListedState::Queued | ListedState::Running | ListedState::Retrying | ListedState::Dead) {
            match self.broker.dead_letters.locate(Origin::Client, page.queue).await {
                Ok(Location::Absent) => {}
                Ok(Location::Local(_)) => sources.push((None, None)),
                Ok(Location::Remote(peer)) => sources.push((Some(peer.within(PEER_TIMEOUT)), None)),
                Err(refusal) => page.warn(&refusal.message),
            }
        }
        sources
    }

    async fn find_at(
        &self,
        context: RequestContext,
        peer: Option<Peer>,
        question: FindCandidates,
    ) -> Result<Candidates, Refusal> {
        match peer {
            Some(peer) => ask(&peer, question).await,
            None => self.find_local(context, question).await,
        }
    }

    /// Adds the candidates that are in the page's state. Returns the rank of the first one for which there was no room or time.
    async fn confirm(&self, page: &mut Page<'_>, order: Order, candidates: Vec<Candidate>) -> Option<Rank> {
        let (context, queue, subscriber) = (page.context, page.queue, page.subscriber);
        let mut later = candidates.iter().skip(1).map(|job| order.rank_of(job)).collect::<Vec<_>>().into_iter();
        let status_of = |job_id: String| {
            let args = rpc::GetJobStatusArgs { queue_name: queue.wire_name(), job_id, subscriber: subscriber.into() };
            self.statuses.get(context, args)
        };
        let look_up = |mut job: Candidate| async move {
            let stored_id = JobId::Stored { partition: job.partition, id: job.id }.to_string();
            // A letter outlasts its message, without which the handle of a delayed put no longer finds the job.
            if job.job_id != stored_id
                && job.id.timestamp < queue.delayed.retained_from_ms()
                && status_of(job.job_id.clone()).await.is_ok_and(|status| status.state.as_deref() == Some("unknown"))
            {
                job.job_id.clone_from(&stored_id);
            }
            (status_of(stored_id).await, job)
        };
        let mut answers = stream::iter(candidates).map(look_up).buffered(CONCURRENT_LOOKUPS).boxed();
        while let Some((status, job)) = answers.next().await {
            match status {
                Ok(status) if status.state.as_deref() == Some(page.state) => page.add(job, status),
                // Fast workers take the first queued jobs before they can be looked up, which would leave every page empty.
                Ok(status)
                    if page.state == JobState::Queued.name()
                        && status.attempts == Some(1)
                        && status.started_at_ms >= Some(page.began.0) =>
                {
                    let queued = JobOutcome::in_backlog().into_wire(String::new());
                    page.add(job, TJobStatus { subscriber: status.subscriber, ..queued });
                }
                Ok(_) => {}
                Err(refusal) => page.warn(&refusal.message),
            }
            let next = later.next();
            if page.is_over() {
                return next;
            }
        }
        None
    }
}

impl Page<'_> {
    fn is_over(&self) -> bool {
        self.jobs.len() >= self.limit || Instant::now() >= self.deadline
    }

    fn add(&mut self, job: Candidate, status: TJobStatus) {
        let status = TJobStatus { job_i_d: Some(job.job_id), ..status };
        let queued_at_ms = (self.state != SCHEDULED).then_some(job.id.timestamp);
        self.jobs.push(TListedJob::new(status, job.task, job.key, job.arguments, queued_at_ms));
    }

    fn warn(&mut self, reason: &str) {
        // One outage can give each job a reason of its own.
        const MAX_WARNINGS: usize = 5;
        if self.warnings.len() < MAX_WARNINGS {
            self.warnings.insert(format!("jobs may be missing: {reason}"));
        }
    }
}

/// `header` finds the headers of the job's message.
fn candidate<'a>(
    partition: i16,
    id: MessageId,
    task: &[u8],
    value: &[u8],
    header: impl Fn(&str) -> Option<&'a [u8]>,
) -> Candidate {
    Candidate {
        partition,
        id,
        job_id: JobId::of_message(partition, id, header(hqueue_storage::delayed::HEADER)).to_string(),
        task: cut(task),
        key: header(KEY_HEADER).filter(|key| !is_invented(key)).map(cut),
        arguments: Some(value).filter(|value| !value.is_empty()).map(cut),
    }
}

fn read_rank(text: &str) -> Result<Rank, Refusal> {
    text.parse().ok().filter(|rank| (-MAX_RANK..=MAX_RANK).contains(rank)).ok_or_else(invalid_cursor)
}

fn invalid_cursor() -> Refusal {
    Refusal::invalid("invalid cursor: pass the one that the previous page of this list has returned")
}
