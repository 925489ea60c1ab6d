//! Figures for the console that `status` does not have: recent history, lag per partition, and each broker's disk and memory.
//!
//! Each broker answers for its own partitions, and the one that was asked adds the answers up.

mod history;
mod sampler;
mod task_history;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

pub use self::history::INTERVAL_MS;
use self::history::{History, Series, merge};
use super::digests;
use super::probe::StoreProbe;
use super::subscription_status::MAX_INSPECTED;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::catalog::Queue;
use crate::memory::{MemoryPlan, Use};
use crate::peer::ask_all;
use crate::peer::calls::{PartitionLag, ReadHistory, ReadLag, ReadUsage, Sample, Usage};
use crate::refusal::Refusal;
use crate::subscription::LagDetail;
use crate::time::Moment;

/// A result for the cluster, and a warning for each broker that is missing from it.
pub type Gathered<T> = Result<(T, Vec<String>), Refusal>;

#[derive(Debug)]
pub struct Figures {
    broker: Arc<Context>,
    memory_limit: usize,
    history: Mutex<History>,
    /// It takes up to half of the memory of `history`.
    task_history: Mutex<History>,
}

impl Figures {
    pub fn new(broker: Arc<Context>, plan: &MemoryPlan) -> Self {
        let memory_limit = plan.limit;
        let history = Mutex::new(History::new(plan.max(Use::History)));
        let task_history = Mutex::new(History::new(plan.max(Use::History) / 2));
        Self { memory_limit, history, task_history, broker }
    }

    pub async fn history(&self, context: RequestContext, question: ReadHistory) -> Gathered<Vec<Sample>> {
        if let (Some(queue), Some(subscriber)) = (&question.queue, &question.subscriber) {
            self.broker.registry.find(queue.as_bytes()).await?.subscription(subscriber)?;
        }
        let local = self.history_local(context, question.clone()).await?;
        let (mut all, warnings) = ask_all(&self.broker.router, question).await;
        all.push(local);
        Ok((merge(&all), warnings))
    }

    pub async fn history_local(&self, _: RequestContext, question: ReadHistory) -> Result<Vec<Sample>, Refusal> {
        let series = match &question.queue {
            Some(name) => Some(Series::of(self.broker.registry.find(name.as_bytes()).await?.uid, question.subscriber.as_deref())),
            None => None,
        };
        Ok(self.history.lock().read(series, Moment::now()))
    }

    pub async fn lag(&self, context: RequestContext, question: ReadLag) -> Gathered<BTreeMap<i16, PartitionLag>> {
        let (local, (others, warnings)) =
            tokio::join!(self.lag_local(context, question.clone()), ask_all(&self.broker.router, question));
        let mut partitions = local?;
        partitions.extend(others.into_iter().flatten());
        Ok((partitions, warnings))
    }

    pub async fn lag_local(&self, _: RequestContext, question: ReadLag) -> Result<BTreeMap<i16, PartitionLag>, Refusal> {
        let queue = self.broker.registry.find(question.queue.as_bytes()).await?;
        let subscriptions = match &question.subscriber {
            Some(name) => vec![queue.subscription(name)?],
            None if digests::is_large(&queue) => return Ok(self.recent_lag(&queue).await),
            None => queue.subscriptions(),
        };
        let mut partitions = BTreeMap::<_, PartitionLag>::new();
        let probe = StoreProbe::new(&*self.broker.store);
        for subscription in subscriptions {
            for partition in queue.missing_workers(&subscription) {
                partitions.entry(partition).or_default().is_estimate = true;
            }
            let workers = subscription.workers();
            let max_inspected = MAX_INSPECTED / workers.len().max(1) as u64;
            for worker in workers {
                let lag = partitions.entry(worker.partition()).or_default();
                let Some(measured) = probe.read(async { Ok(worker.measure_lag(LagDetail::Age, max_inspected).await?) }).await
                else {
                    lag.is_estimate = true;
                    continue;
                };
                lag.messages += measured.messages;
                lag.is_estimate |= !measured.is_exact;
                let age_ms = measured.oldest.map_or(0, |at| Moment::now().0.saturating_sub(at.0).max(0));
                lag.age_ms = lag.age_ms.max(age_ms.unsigned_abs());
            }
        }
        Ok(partitions)
    }

    /// The lag of all subscribers, from their digests.
    async fn recent_lag(&self, queue: &Queue) -> BTreeMap<i16, PartitionLag> {
        let probe = StoreProbe::new(&*self.broker.store);
        let all = digests::of_all(queue, &probe).await;
        let mut partitions = BTreeMap::new();
        for partition in (0..queue.partitions()).filter(|partition| queue.owns(*partition)) {
            if all.iter().any(|(subscription, _)| subscription.worker(partition).is_some()) {
                partitions.insert(partition, PartitionLag { is_estimate: probe.has_failed(), ..PartitionLag::default() });
            }
        }
        let now = Moment::now();
        for behind in all.iter().flat_map(|(_, digest)| &digest.behind) {
            if let Some(lag) = partitions.get_mut(&behind.partition) {
                lag.messages += behind.messages;
                lag.is_estimate |= !behind.is_exact;
                lag.age_ms = lag.age_ms.max(behind.age_ms(now));
            }
        }
        partitions
    }

    pub async fn usage(&self, context: RequestContext) -> Gathered<Vec<Usage>> {
        let (local, (mut all, warnings)) =
            tokio::join!(self.usage_local(context, ReadUsage {}), ask_all(&self.broker.router, ReadUsage {}));
        all.push(local?);
        all.sort_by(|a, b| a.broker.cmp(&b.broker));
        Ok((all, warnings))
    }

    pub async fn usage_local(&self, _: RequestContext, _: ReadUsage) -> Result<Usage, Refusal> {
        let broker = self.broker.identity.name.clone();
        let data = self.broker.identity.data.clone();
        let memory_limit = self.memory_limit;
        let measure = move || {
            let disk = rustix::fs::statvfs(&data).ok();
            let disk =
                disk.map(|disk| (disk.f_blocks.saturating_mul(disk.f_frsize), disk.f_bavail.saturating_mul(disk.f_frsize)));
            Usage { broker, disk, resident_bytes: resident_bytes(), memory_limit }
        };
        tokio::task::spawn_blocking(measure).await.map_err(Refusal::failed)
    }
}

/// `None` on systems other than Linux.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?;
    kib.parse::<u64>().ok()?.checked_mul(1024)
}
