//! Divides a partition's lag into ready, running and waiting messages. Delivery knows those that it has read, and the store the rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_delivery::{Phase, Query, Report, TopicId};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::store::StoreError;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::task_counts::TaskCounts;
use super::task_load::{self, Basis, TaskWorkload};
use crate::partition::MessageScanner;
use crate::subscription::worker::progress::keeper::Keeper;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;
use crate::time::Moment;

/// How far a report looks past the unread messages of paused topics. That is one read, of a few thousand small jobs.
const SEARCH_BYTES: usize = 256 << 10;

/// The rest of the lag is waiting.
#[derive(Clone, Debug, Default)]
pub struct Workload {
    pub ready: u64,
    pub running: u64,
    /// When the oldest ready message became due.
    pub due: Option<Moment>,
    /// Empty unless the subscriber is one for tasks.
    pub tasks: BTreeMap<Option<TopicId>, TaskWorkload>,
    /// The jobs of some partition have yet to be counted by task.
    pub lacks_tasks: bool,
}

impl Workload {
    pub fn include(&mut self, other: Self) {
        self.ready += other.ready;
        self.running += other.running;
        self.due = self.due.into_iter().chain(other.due).min();
        self.lacks_tasks |= other.lacks_tasks;
        self.add_tasks(other.tasks.into_values());
    }

    fn add_tasks(&mut self, tasks: impl IntoIterator<Item = TaskWorkload>) {
        for task in tasks {
            self.tasks.entry(task.topic.as_ref().map(|topic| topic.id)).or_default().include(task);
        }
    }

    /// `oldest` is the first stored message after the checkpoint.
    pub async fn of(worker: &SubscriptionWorker, lag: u64, oldest: Option<MessageId>, max_inspected: u64) -> Self {
        if lag == 0 {
            return Self::default();
        }
        let (report, mut known, totals) = {
            let state = worker.lock();
            let report = state.delivery.report();
            // The counts are dropped when the last job that they cover ends.
            let is_caught_up = report.phase.reads() && report.token.is_none() && !state.reading.is_behind();
            let totals = state.counting.task_counts.as_deref().map_or(is_caught_up.then(Vec::new), TaskCounts::totals);
            (report, state.delivery.details().workload(Instant::now(), Moment::now().0), totals)
        };
        let read_to_ms = report.read_position.id.timestamp;
        let mut workload = Self::without_tasks(worker, report, &mut known, lag, oldest, max_inspected).await;
        workload.lacks_tasks = totals.is_none();
        if let Some(totals) = totals.filter(|totals| !totals.is_empty()) {
            let paused = worker.context.options().paused_topics().map(TopicId::of).collect();
            let waiting = lag - workload.ready - workload.running;
            let other_due = Moment(known.other_due_ms.map_or(read_to_ms, |due_ms| due_ms.min(read_to_ms)));
            let mut basis = Basis { lag, waiting, due: workload.due, other_due, known: known.tasks, paused };
            Box::pin(basis.add_calls(worker, known.other_calls)).await;
            workload.add_tasks(basis.divide(totals));
        }
        workload
    }

    async fn without_tasks(
        worker: &SubscriptionWorker,
        report: Report,
        known: &mut hqueue_delivery::Workload,
        lag: u64,
        oldest: Option<MessageId>,
        max_inspected: u64,
    ) -> Self {
        let is_stopped = matches!(report.phase, Phase::Stopped { .. });
        let running = known.running.min(lag);
        let gate = &worker.context.gate;
        if is_stopped || gate.is_paused() || gate.is_disabled() || gate.is_held() {
            return Self { running, ..Self::default() };
        }
        let from = report.read_position.id.successor();
        let mut unread = if known.holds_unread { 0 } else { lag.saturating_sub(report.unfinished) };
        // The lag is known, so a read that fails here only makes the figures too high.
        let paused = if unread > 0 { count_paused(worker, from, max_inspected).await.unwrap_or(0) } else { 0 };
        unread = unread.saturating_sub(paused);
        if unread > 0 {
            let first = if known.due_ms.is_some_and(|due_ms| due_ms <= from.timestamp) {
                None
            } else if paused == 0 && oldest >= Some(from) {
                oldest
            } else {
                Box::pin(first_unpaused(worker, from, paused > 0)).await.unwrap_or(Some(from))
            };
            known.add_ready(unread, first.and_then(|id| known.unread_freed_ms.max(Some(id.timestamp))));
        }
        // The lanes may still have messages that have expired.
        let ready = known.ready.min(lag - running);
        let due_ms = known.due_ms.filter(|_| ready > 0).and_then(|due_ms| oldest.map(|id| id.timestamp).max(Some(due_ms)));
        Self { ready, running, due: due_ms.map(Moment), ..Self::default() }
    }
}

/// Counts what a [`Workload`] needs and memory does not have. At the deadline, that goes on in the background.
pub async fn prepare_workload(worker: &Arc<SubscriptionWorker>, deadline: Instant) {
    count_due(worker, deadline).await;
    if worker.context.reporter.tasks.is_enabled() && !worker.is_resting() {
        task_load::count(worker, deadline).await;
    }
}

/// Counts the messages in the record that have become due since the last report.
async fn count_due(worker: &Arc<SubscriptionWorker>, deadline: Instant) {
    let now = Instant::now();
    if worker.is_resting()
        || next_scan(worker, now).is_none()
        || std::mem::replace(&mut worker.lock().counting.is_counting_due, true)
    {
        return;
    }
    let (done, ended) = oneshot::channel::<()>();
    let counted = Arc::clone(worker);
    worker.context.scope.spawn_until_stop(async move {
        while count_page(&counted, now).await.is_some() {
            tokio::task::yield_now().await;
        }
        counted.lock().counting.is_counting_due = false;
        drop(done);
    });
    let _ = timeout_at(deadline, ended).await;
}

/// Delivery can use the record between two pages.
async fn count_page(worker: &Arc<SubscriptionWorker>, now: Instant) -> Option<()> {
    let mut keeper = Keeper::new(worker).await;
    keeper.count(next_scan(worker, now)?).await
}

fn next_scan(worker: &SubscriptionWorker, now: Instant) -> Option<Query> {
    let state = worker.lock();
    let can_scan = !state.is_closed() && state.delivery.report().phase.uses_record();
    if can_scan { state.delivery.details().workload_scan(now) } else { None }
}

/// The messages of paused topics from this id on, or 0 if the store cannot count them exactly.
async fn count_paused(worker: &SubscriptionWorker, from: MessageId, max_inspected: u64) -> Result<u64, StoreError> {
    let filter = worker.filter();
    let options = worker.context.options();
    let mut topics: Vec<Vec<u8>> = options.paused_topics().map(<[u8]>::to_vec).collect();
    topics.retain(|topic| filter.is_all() || filter.exact_topics().contains(topic));
    if topics.is_empty() || !filter.conditions().is_empty() {
        return Ok(0);
    }
    let store = &worker.context.store;
    let count = match store.backlog(worker.partition(), from, topics.clone().into()).await? {
        Some(backlog) => backlog.count,
        None => store.count_from(worker.partition(), from, topics.into(), max_inspected).await?,
    };
    Ok(if count.exact { count.messages } else { 0 })
}

/// The first message from this id on whose topic is not paused, or the one at which the search has ended.
async fn first_unpaused(worker: &SubscriptionWorker, from: MessageId, has_paused: bool) -> Result<Option<MessageId>, StoreError> {
    let store = Arc::clone(&worker.context.store);
    let mut scanner =
        MessageScanner::new(store, worker.partition(), worker.filter(), from, MessageId::MAX).guided_by(worker.guide());
    let (messages, bytes) = if has_paused { (u32::MAX, SEARCH_BYTES) } else { (1, 1) };
    scanner.fill_cold(messages, bytes).await?;
    let slices = scanner.take(messages, usize::MAX)?;
    let options = worker.context.options();
    let mut read = slices.iter().flat_map(StoredSlice::messages).flatten();
    let first = read.find(|message| options.paused_topics().all(|topic| topic != message.topic));
    Ok(first.map(|message| message.id).or(slices.last().map(|slice| slice.last)))
}
