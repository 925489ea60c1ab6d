//! What all workers of a subscription have said about one partition, at the end of its grace period.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{End, Event, Finished, HoldEvent, Jobs};
use hqueue_protocol::id::MessageId;
use tokio::time::{Instant, sleep};

use super::adoption::adopt;
use super::context::SenderContext;
use super::dispatcher::Dispatcher;
use super::source::Source;
use super::supervisor::CHECK_INTERVAL;
use crate::subscription::transport::{EndpointSpec, Link, NamedJob};

/// Delivery waits for the adoptions, most of which take less than this.
const ADOPTION_CHECK: Duration = Duration::from_millis(20);
/// A stream that has not dealt with one of its jobs for this long is stuck, and no longer holds the partition.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(10);

pub struct WorkerReports<'a> {
    pub dispatcher: &'a Arc<Dispatcher>,
    pub source: &'a Arc<dyn Source>,
    /// The jobs that were running when the partition was last served.
    pub listed: &'a Jobs,
    /// When their workers could first have reported.
    pub since: Instant,
}

impl WorkerReports<'_> {
    /// The results and the named jobs of this partition from workers that are leaving, or have left.
    pub fn of_leaving_workers(dispatcher: &Dispatcher, partition: i16) -> (Vec<Arc<Finished>>, Vec<NamedJob>) {
        let mut links = links_of(dispatcher);
        links.retain(|link| link.is_leaving());
        let results = links.iter().flat_map(|link| link.finished(partition)).collect();
        let jobs = links.iter().flat_map(|link| link.named()).filter(|job| job.partition == partition).collect();
        (results, jobs)
    }

    /// Forgets each ended run whose message is running again. This broker has kept such names while another owned the
    /// partition. They would answer for the later run, or hold the partition while they wait for it.
    pub fn drop_superseded(&self) {
        // The ended runs are listed first, so that one that ends meanwhile does not supersede itself.
        let mut ended = Vec::new();
        for link in links_of(self.dispatcher) {
            let jobs = link.named().into_iter().filter(|job| job.partition == self.source.partition() && job.has_ended());
            ended.extend(jobs.map(|job| (Arc::clone(&link), job)));
        }
        let running = BTreeSet::from_iter(self.running());
        for (link, job) in ended {
            if job.ids.iter().any(|id| running.contains(id)) {
                drop(link.take_named(job.id));
            }
        }
    }

    /// Waits for the workers that may be running any message, until they have reported or `--worker-timeout` has passed.
    pub async fn await_unlisted(&self) {
        while self.listed.iter().any(|(worker, ids)| ids.is_empty() && self.is_absent(*worker))
            && self.since.elapsed() < self.dispatcher.context.options().worker_timeout()
            && !self.is_leaving()
        {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Leaves out a failure whose attempt is running again. The former owner has not counted it, and counting it now would cancel that job.
    pub fn results(&self) -> Vec<Arc<Finished>> {
        let named = self.named();
        let running = named.iter().filter(|job| !job.has_ended()).filter_map(|job| Some((job.attempt, *job.ids.first()?)));
        let running: Vec<_> = running.collect();
        let is_repeated = |result: &Finished| {
            matches!(result.end, End::Failed(_))
                && running.iter().any(|(attempt, id)| result.attempt == *attempt && result.contains(*id))
        };
        let all = links_of(self.dispatcher).into_iter().flat_map(|link| link.finished(self.source.partition()));
        all.filter(|result| !is_repeated(result)).collect()
    }

    /// The messages of the named jobs that have not ended.
    pub fn running(&self) -> Vec<MessageId> {
        self.named().iter().filter(|job| !job.has_ended()).flat_map(|job| job.ids.iter().copied()).collect()
    }

    /// Returns once every named job that delivery depends on is adopted or cancelled, and the listed jobs of absent workers are kept.
    pub async fn adopt_jobs(&self) {
        // Each stream adopts its own jobs.
        for link in links_of(self.dispatcher) {
            link.review_named();
        }
        let mut fewest = usize::MAX;
        let mut progressed = Instant::now();
        while let left @ 1.. = self.named().iter().filter(|job| !self.source.has_passed(job)).count() {
            if left < fewest {
                fewest = left;
                progressed = Instant::now();
            }
            if progressed.elapsed() >= ADOPTION_TIMEOUT || self.is_leaving() || self.source.awaits_results() {
                break;
            }
            sleep(ADOPTION_CHECK).await;
        }
        self.adopt_absent().await;
    }

    /// Each job becomes a call on a stream that has ended, so it is found again or lost like any other.
    async fn adopt_absent(&self) {
        for (worker, ids) in self.listed.iter().filter(|(worker, _)| self.is_absent(**worker)) {
            let mut has_calls = false;
            for id in ids.iter().filter(|id| self.source.awaits(*worker, **id)) {
                let job = NamedJob { id: -1, partition: self.source.partition(), ids: [*id].into(), ..NamedJob::empty() };
                let link = Arc::new(Link::absent(*worker, job.clone(), self.since));
                let endpoint = self.dispatcher.context.endpoint(EndpointSpec::attached(&format!("absent-worker-{worker:x}"), 0));
                adopt(self.dispatcher, &endpoint, &link, Arc::clone(self.source), job).await;
                has_calls |= endpoint.is_busy();
            }
            if has_calls {
                Arc::clone(self.source).notify(Event::Hold(HoldEvent::Absent(*worker)));
            }
        }
    }

    fn named(&self) -> Vec<NamedJob> {
        links_of(self.dispatcher)
            .iter()
            .flat_map(|link| link.named())
            .filter(|job| job.partition == self.source.partition())
            .collect()
    }

    fn is_absent(&self, worker: u64) -> bool {
        let SenderContext { attached, reporter, .. } = &self.dispatcher.context;
        // A worker reports results only after it has lost their stream, and then it has named that stream's jobs too.
        let has_reported = |link: &Arc<Link>| {
            link.worker().is_some_and(|its| its.id == worker) && link.reported_partitions().contains_key(&self.source.partition())
        };
        !attached.of_worker(worker, &reporter.queue, &reporter.name).iter().any(|link| link.is_responsive())
            && !attached.departed(&reporter.queue, &reporter.name).iter().any(has_reported)
    }

    fn is_leaving(&self) -> bool {
        self.dispatcher.context.gate.is_leaving(self.source.partition())
    }
}

fn links_of(dispatcher: &Dispatcher) -> Vec<Arc<Link>> {
    let SenderContext { attached, reporter, .. } = &dispatcher.context;
    [attached.of_subscriber(&reporter.queue, &reporter.name), attached.departed(&reporter.queue, &reporter.name)].concat()
}
