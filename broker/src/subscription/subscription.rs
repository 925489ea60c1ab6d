//! The lifecycle of a running subscription: its workers, endpoints and options.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_delivery::{EndpointIds, Event, HoldEvent};
use hqueue_metadata::{Checkpoint, Progress, SubscriberRecord, SubscriptionConfig, is_webhook};
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;

use super::checkpoint::Checkpointed;
use super::digest::DigestCell;
use super::endpoint::{Endpoint, EndpointGroup, EndpointSet, Source};
use super::flow::{Amounts, Loan};
use super::gate::Gate;
use super::health::Evidence;
use super::letter::LetterCounts;
use super::letter::RetryLoad;
use super::parts::{BrokerParts, QueueParts, assemble};
use super::report::{Calls, Reporter};
use super::resumes::{ResumeVia, Resumes};
use super::status::{Conditions, Status};
use super::transport::{EndpointSpec, Link, NamedJob, Takes};
use super::worker::{SubscriptionWorker, WorkerContext, apply_filter};
use crate::memory::Budget;
use crate::partition::TopicFilter;
use crate::time::Moment;

/// A command writes a subscriber's record right after its checkpoints, which takes milliseconds.
const RECORD_DELAY: Duration = Duration::from_secs(3);
/// The subscriber that the task workers of every SDK and release use.
pub const TASK_SUBSCRIBER: &str = Reporter::TASK_SUBSCRIBER;

/// Whether task or Celery workers use this subscriber. They would create it at the earliest message.
#[must_use]
pub fn is_for_workers(name: &str, addresses: &[String]) -> bool {
    super::WORKER_SUBSCRIBERS.contains(&name) && addresses.is_empty()
}

#[derive(Debug)]
pub struct Subscription {
    queue: QueueParts,
    context: Arc<WorkerContext>,
    endpoints: EndpointSet,
    workers: RwLock<BTreeMap<i16, Arc<SubscriptionWorker>>>,
    record: Mutex<SubscriberRecord>,
    /// False for a subscriber that was registered by hand, whose `record` is only the defaults.
    is_record_stored: AtomicBool,
    /// Until when a record may still be on its way. `None` once it has been found missing after that.
    record_expected_until: Mutex<Option<Instant>>,
    conditions: Conditions,
    digest: DigestCell,
    task_rows: Budget,
    /// Locked while a worker starts, so that it misses none.
    resumes: Mutex<Resumes>,
    /// Locked until all workers have a new filter.
    filter_revision: Mutex<u64>,
}

impl Subscription {
    #[must_use]
    pub fn new(broker: &BrokerParts, queue: QueueParts, name: &str, record: SubscriberRecord, filter: TopicFilter) -> Self {
        let gate =
            Gate::new(Arc::clone(&queue.ownership), Arc::clone(&queue.disabled), broker.hold_delivery, broker.scope.stop.clone());
        let calls = Calls::new(&broker.calls, queue.history.clone(), name.into());
        let reporter = Reporter::new(queue.name.clone(), name.to_owned(), calls);
        if name == TASK_SUBSCRIBER && record.addresses.is_empty() {
            reporter.tasks.enable(&broker.task_rows);
        }
        choose_history(&reporter, &record);
        let context = assemble(broker, &queue, record.options.clone(), filter, Arc::new(gate), Arc::new(reporter));
        context.update_roster();
        Self {
            endpoints: EndpointSet::new(Arc::clone(&context.dispatcher)),
            queue,
            context,
            workers: RwLock::default(),
            record: Mutex::new(record),
            is_record_stored: false.into(),
            record_expected_until: Mutex::new(Some(Instant::now() + RECORD_DELAY)),
            conditions: Conditions::default(),
            digest: DigestCell::default(),
            task_rows: broker.task_rows.clone(),
            resumes: Mutex::default(),
            filter_revision: Mutex::default(),
        }
    }

    #[must_use]
    /// Whether its unfinished messages outlast the TTL.
    pub fn holds(&self) -> bool {
        self.context.holds()
    }

    pub fn reporter(&self) -> &Reporter {
        &self.context.reporter
    }

    #[must_use]
    pub fn gate(&self) -> &Gate {
        &self.context.gate
    }

    #[must_use]
    pub fn options(&self) -> Arc<SubscriptionConfig> {
        self.context.options()
    }

    #[must_use]
    pub fn filter(&self) -> TopicFilter {
        self.context.filter()
    }

    /// Everything that is read between two equal revisions belongs to the same filter.
    #[must_use]
    pub fn filter_revision(&self) -> u64 {
        *self.filter_revision.lock()
    }

    #[must_use]
    pub fn record(&self) -> SubscriberRecord {
        self.record.lock().clone()
    }

    /// New options apply to the calls that start from now on. Returns true if they have changed.
    pub fn set_options(&self, options: &SubscriptionConfig) -> bool {
        let former = self.options();
        let is_changed = *former != *options;
        if is_changed {
            let parallelism = self.context.parallelism();
            self.endpoints.reconfigure(options.clone());
            self.update_roster();
            for worker in &self.workers() {
                worker.reconfigure(former.ordering, parallelism);
            }
        }
        is_changed
    }

    /// Commands return once they see their record here, so its options and filter have to be applied first.
    pub fn set_record(&self, record: SubscriberRecord, is_stored: bool) {
        self.digest.clear();
        choose_history(self.reporter(), &record);
        *self.record.lock() = record;
        self.is_record_stored.store(is_stored, Ordering::Release);
    }

    pub fn is_record_stored(&self) -> bool {
        self.is_record_stored.load(Ordering::Acquire)
    }

    /// Records that the metadata store was asked for the record, and did not return one.
    pub fn note_missing_record(&self) {
        self.record_expected_until.lock().take_if(|until| Instant::now() >= *until);
    }

    /// Whether the subscriber was registered by hand, so that asking again is pointless.
    pub fn is_known_without_record(&self) -> bool {
        self.record_expected_until.lock().is_none()
    }

    /// Whether a command may still be adding this subscriber, so that its partitions are unknown.
    ///
    /// A subscriber that was registered by hand has no record either, but it has an address.
    pub fn awaits_record(&self) -> bool {
        !self.is_record_stored()
            && self.record_expected_until.lock().is_some_and(|until| Instant::now() < until)
            && self.status().endpoint_addresses().is_empty()
    }

    /// Whether the stored record asks for one of these partitions.
    pub fn reads_any(&self, partitions: &[i16]) -> bool {
        let record = self.record.lock();
        self.is_record_stored() && partitions.iter().any(|partition| record.reads(*partition))
    }

    // Workers.

    #[must_use]
    pub fn workers(&self) -> Vec<Arc<SubscriptionWorker>> {
        self.workers.read().values().cloned().collect()
    }

    #[must_use]
    pub fn worker(&self, partition: i16) -> Option<Arc<SubscriptionWorker>> {
        self.workers.read().get(&partition).cloned()
    }

    /// Starts delivering a partition from its stored checkpoint.
    pub fn start(&self, partition: i16, checkpoint: Checkpoint, progress: Progress) {
        self.context.starts(partition, checkpoint.id);
        let dead_in_a_row = progress.dead_in_a_row;
        let dead_by_task = progress.dead_by_task.clone();
        let resumes = self.resumes.lock();
        let worker = Arc::new(SubscriptionWorker::new(Arc::clone(&self.context), partition, checkpoint, progress, resumes.last));
        let source = Arc::clone(&worker) as _;
        self.group().add_partition(&source);
        if dead_in_a_row > 0 || !dead_by_task.is_empty() {
            self.group().restore(&source, dead_in_a_row, &dead_by_task);
            self.context.dispatcher.context.watch_owners();
        }
        self.add_worker(&worker);
        worker.await_former_calls();
    }

    fn add_worker(&self, worker: &Arc<SubscriptionWorker>) {
        worker.set_has_workers(self.has_workers());
        self.workers.write().insert(worker.partition(), Arc::clone(worker));
        worker.follow_roster();
        self.digest.clear();
        self.queue.waiters.add_worker(worker.partition(), worker, &self.filter(), &*self.queue.store);
        worker.wake();
    }

    /// Stops delivering a partition. A call in flight completes, but its progress is not stored.
    pub fn end(&self, partition: i16) {
        let Some(worker) = self.workers.write().remove(&partition) else { return };
        self.queue.waiters.remove(partition, &worker);
        worker.checkpoint_state().detach();
        worker.close();
        self.group().forget(partition);
        self.digest.clear();
    }

    /// The last errors name no message, so they stay while any message that has failed is held past the TTL.
    pub fn forget_last_errors_before(&self, cutoff: Moment) {
        if self.reporter().failed_partitions().is_empty() {
            self.reporter().forget_last_error_before(cutoff);
            self.group().endpoints().iter().for_each(|endpoint| endpoint.redact_last_error_before(cutoff));
        }
    }

    pub fn wake_all(&self) {
        for worker in self.workers() {
            worker.wake();
        }
    }

    pub fn wake(&self, partition: i16) {
        if let Some(worker) = self.worker(partition) {
            worker.wake();
        }
    }

    pub fn set_paused(&self, paused: bool) {
        self.catch_up();
        if self.gate().set_paused(paused) && !paused {
            self.wake_all();
        }
    }

    /// What other brokers need to judge their failures.
    #[must_use]
    pub fn evidence(&self) -> Evidence {
        // In this order, the counts have the dead letters of every settled partition.
        let settled_partitions = self.settled_partitions();
        let mut evidence = self.group().evidence();
        evidence.settled_partitions = settled_partitions;
        evidence
    }

    /// Lends tokens of the rate limit to another broker. Returns `None` if there is no such limit.
    #[must_use]
    pub fn lend_tokens(&self, missing: Amounts) -> Option<Loan> {
        Some(self.context.dispatcher.context.settings().limits.rates()?.lend(missing, 1))
    }

    /// How many partitions this broker serves, and has learned about from their former owners' workers.
    #[must_use]
    pub fn settled_partitions(&self) -> u32 {
        self.workers().iter().map(|worker| u32::from(!worker.awaits_results())).sum()
    }

    /// Ends all waits, and retries blocked and failing messages from their first attempt. `time` is the record's `last_resume`.
    pub fn resume(&self, via: ResumeVia, time: i64) {
        let mut resumes = self.resumes.lock();
        let has_workers = !self.workers.read().is_empty();
        if resumes.learn(via, time, has_workers) {
            self.group().resume();
            for worker in &self.workers() {
                worker.handle(Event::Resume(resumes.last));
            }
            self.digest.clear();
        }
    }

    pub fn set_filter(&self, next: TopicFilter) {
        let before = self.filter();
        if before != next {
            let mut revision = self.filter_revision.lock();
            *revision += 1;
            for worker in &self.workers() {
                self.queue.waiters.add(worker.partition(), worker, &next);
            }
            *self.context.filter.lock() = next.clone();
            apply_filter(&self.workers(), before, next);
        }
    }

    /// Moves the checkpoints past recent commits that did not wake the workers.
    pub fn catch_up(&self) {
        if self.filter().is_selective() {
            for worker in &self.workers() {
                worker.catch_up();
            }
        }
    }

    /// Drops what was read before the queue was truncated.
    pub fn truncated(&self) {
        self.group().end_streak();
        for worker in &self.workers() {
            worker.truncated();
        }
        self.digest.clear();
    }

    /// Starts no more calls, and waits for those in flight.
    pub async fn stop(&self, at_most: Duration) {
        let workers = self.workers();
        for worker in &workers {
            self.queue.waiters.remove(worker.partition(), worker);
        }
        self.set_endpoints(Vec::new());
        let _ = tokio::time::timeout(at_most, self.endpoints.drained()).await;
        for worker in &workers {
            worker.close();
        }
        self.store_records().await;
    }

    /// Writes those of its records of waiting messages that have changed.
    pub async fn store_records(&self) {
        join_all(self.workers().into_iter().map(Checkpointed::flush_record)).await;
    }

    /// Writes those of its checkpoints that have changed.
    pub async fn store_checkpoints(&self) {
        let workers = self.workers();
        let writes: Vec<_> = workers.iter().map(|worker| self.context.checkpoints.write_now(worker)).collect();
        join_all(writes).await;
    }

    /// Stores no more checkpoints, because the subscription is deleted and its name may be reused.
    pub fn forget(&self) {
        for worker in &self.workers() {
            worker.checkpoint_state().detach();
        }
    }

    // Endpoints.

    pub fn set_endpoints(&self, specs: Vec<(EndpointSpec, Takes)>) {
        // Before the first push, whose jobs would otherwise be counted with the rest.
        self.declare_tasks_of(specs.iter().map(|(spec, _)| spec));
        let current = EndpointIds::of(specs.iter().map(|(spec, _)| spec.address.as_str()));
        if let Some(removed) = self.endpoints.set(specs) {
            *self.context.endpoint_ids.lock() = current.clone();
            self.update_roster();
            let has_workers = self.has_workers();
            for worker in self.workers() {
                worker.set_has_workers(has_workers);
                // The endpoints that a shutdown removes are going to return, so that must end no wait.
                if !self.context.scope.stop.is_cancelled() {
                    worker.handle(Event::EndpointsChanged { current: current.clone(), has_removed: removed > 0 });
                }
            }
            self.digest.clear();
        }
    }

    /// The endpoints that are workers.
    pub fn attached_workers(&self) -> Vec<Arc<Endpoint>> {
        let mut endpoints = self.group().endpoints();
        endpoints.retain(|endpoint| endpoint.worker.is_some());
        endpoints
    }

    /// Gives the tasks of its workers their rows, as far as there is room.
    pub fn declare_tasks(&self) {
        self.declare_tasks_of(self.group().endpoints().iter().map(|endpoint| &endpoint.spec));
    }

    fn declare_tasks_of<'a>(&self, specs: impl Iterator<Item = &'a EndpointSpec>) {
        let Reporter { queue, name, tasks, .. } = self.reporter();
        let attached = &self.context.dispatcher.context.attached;
        let links: Vec<_> = specs.filter_map(|spec| attached.get(spec.registration, queue, name)).collect();
        let mut declared = BTreeMap::new();
        declared.extend(links.iter().flat_map(|link| link.task_names()).map(|topic| (topic.id, topic)));
        if !declared.is_empty() {
            self.enable_tasks();
        }
        tasks.declare(&declared);
    }

    fn enable_tasks(&self) {
        self.reporter().tasks.enable(&self.task_rows);
        choose_history(self.reporter(), &self.record.lock());
    }

    /// Its stored dead letters by task, if this broker owns them and the subscriber may be one for tasks.
    pub fn letters_by_task(&self) -> LetterCounts {
        let Reporter { queue, name, .. } = self.reporter();
        if self.may_have_tasks() { self.context.letters.count_by_topic(queue, name) } else { LetterCounts::new() }
    }

    pub fn may_have_tasks(&self) -> bool {
        // Workers do not attach to a broker without partitions, which therefore cannot tell.
        let has_partitions = !self.workers.read().is_empty();
        self.reporter().tasks.is_enabled() || (!has_partitions && self.record.lock().addresses.is_empty())
    }

    /// Its dead jobs that are being retried, if this broker owns their letters.
    pub fn retry_load(&self) -> Vec<RetryLoad> {
        let Reporter { queue, name, .. } = self.reporter();
        self.context.letters.retry_load(queue, name)
    }

    fn update_roster(&self) {
        if self.context.update_roster() {
            for worker in self.workers() {
                worker.follow_roster();
            }
        }
    }

    /// Whether a consumer may hold jobs, which the next owner of a partition would have to wait for.
    fn has_workers(&self) -> bool {
        self.group().endpoints().iter().any(|endpoint| endpoint.worker.is_some())
    }

    /// Takes over the jobs that a consumer has named on its stream, as far as their partitions are here.
    pub async fn adopt_jobs(&self, spec: EndpointSpec, link: &Arc<Link>) {
        if link.tasks().is_some() {
            self.enable_tasks();
        }
        let mut awaiting = BTreeSet::new();
        for (partition, at) in link.reported_partitions() {
            if let Some(worker) = self.staying_worker(partition).filter(|worker| worker.awaits_results()) {
                worker.handle(Event::Hold(HoldEvent::Reported(at)));
                awaiting.insert(partition);
            }
        }
        let mut jobs = link.named();
        // The result of an earlier job of its key may make a running one the next in its order.
        // Delivery does not wait for the runs that it has passed, so those go last.
        let is_passed = |job: &NamedJob| self.worker(job.partition).is_some_and(|worker| worker.has_passed(job));
        jobs.sort_by_cached_key(|job| (is_passed(job), job.ids.first().copied()));
        for job in jobs {
            if awaiting.contains(&job.partition) {
                link.postpone(job.id);
            } else if let Some(worker) = self.staying_worker(job.partition).filter(|_| link.is_named(job.id)) {
                self.endpoints.adopt(spec.clone(), link, worker, job).await;
            }
        }
    }

    /// Whether a partition here has yet to take over the jobs or the results that a consumer has named, which end with its stream.
    pub fn needs_reports_of(&self, link: &Link) -> bool {
        /// A push on a lost stream looks for its results twice in this time.
        const LOOKUP_TIME: Duration = Duration::from_millis(500);
        let is_needed = |(partition, reported): (i16, Instant)| {
            let Some(worker) = self.staying_worker(partition) else { return false };
            worker.awaits_results() || (worker.has_calls() && reported.elapsed() < LOOKUP_TIME)
        };
        // A seek or a new filter releases a job although its partition stays here, and the worker names it a round trip later.
        let may_name_job = link.released_at().is_some_and(|at| at.elapsed() < LOOKUP_TIME)
            && self.workers().iter().any(|worker| !self.gate().is_leaving(worker.partition()));
        may_name_job
            || link.reported_partitions().into_iter().any(is_needed)
            || link.named().iter().any(|job| self.staying_worker(job.partition).is_some())
    }

    /// Keeps the results of later pushes from counting for a copy of the present checkpoints.
    pub fn begin_new_epochs(&self) {
        for worker in self.workers().iter().filter(|worker| !worker.is_resting()) {
            worker.handle(Event::Hold(HoldEvent::Copied));
        }
    }

    fn staying_worker(&self, partition: i16) -> Option<Arc<SubscriptionWorker>> {
        self.worker(partition).filter(|_| !self.gate().is_leaving(partition))
    }

    /// Reacts to a change in how many pushes a consumer takes.
    pub fn use_slots(&self, registration: i64) {
        if let Some(endpoint) = self.endpoint_of(registration) {
            self.endpoints.review(&endpoint);
        }
    }

    fn group(&self) -> &EndpointGroup {
        &self.context.dispatcher.context.group
    }

    /// The endpoint that serves a partition now.
    #[must_use]
    pub fn route(&self, partition: i16) -> Option<Arc<Endpoint>> {
        self.group().route(partition)
    }

    #[must_use]
    pub fn endpoint_of(&self, registration: i64) -> Option<Arc<Endpoint>> {
        self.group().endpoint_of(registration)
    }

    /// The endpoint of a removed registration, if it still has a call in flight.
    #[must_use]
    pub fn leaving_of(&self, registration: i64) -> Option<Arc<Endpoint>> {
        self.endpoints.draining().into_iter().find(|endpoint| endpoint.spec.registration == registration)
    }

    #[must_use]
    pub fn status(&self) -> Status<'_> {
        Status {
            context: &self.context,
            workers: &self.workers,
            conditions: &self.conditions,
            lists_keys: false,
            snapshot: OnceLock::new(),
        }
    }

    #[must_use]
    pub const fn digest(&self) -> &DigestCell {
        &self.digest
    }

    /// Whether its latest status was quiet, no call has failed since, and no message waits for it now.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let failed_calls = self.reporter().counters.failed.load(Ordering::Relaxed);
        self.digest.get().is_some_and(|digest| digest.is_quiet() && digest.failed_calls == failed_calls)
            && self.workers().iter().all(|worker| worker.is_resting())
    }

    /// The memory of one connection to each endpoint, which is always allowed.
    #[must_use]
    pub fn connection_bytes(&self) -> usize {
        self.group().endpoints().iter().map(|endpoint| endpoint.connection_bytes()).sum()
    }
}

/// Applies `--history`, which is on by default for jobs and webhooks.
fn choose_history(reporter: &Reporter, record: &SubscriberRecord) {
    let has_jobs = reporter.tasks.is_enabled() || reporter.is_celery();
    let has_webhook = record.addresses.iter().any(|address| is_webhook(address));
    reporter.calls.set_keeps_history(record.options.keeps_history().unwrap_or(has_jobs || has_webhook));
}
