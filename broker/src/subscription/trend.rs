//! What a broker tells the others about a subscriber, so that each can judge it over the whole cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::report::TaskRow;
use super::status::Status;
use super::subscription::Subscription;
use crate::problem::trend::TaskTrend;
use crate::time::Moment;

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Trend {
    /// By the hash of the name.
    tasks: BTreeMap<u64, TaskTrend>,
    /// The workers that are running a job.
    busy_workers: BTreeSet<String>,
    /// The workers that have finished no job since one was cancelled.
    suspect_workers: BTreeSet<String>,
    is_failing_customer: bool,
}

impl Trend {
    /// Adds the report of another broker.
    pub fn include(&mut self, other: Self) {
        for (task, trend) in other.tasks {
            self.tasks.entry(task).or_default().include(&trend);
        }
        self.busy_workers.extend(other.busy_workers);
        self.suspect_workers.extend(other.suspect_workers);
        self.is_failing_customer |= other.is_failing_customer;
    }
}

impl Subscription {
    /// Whether any of its problems depends on the other brokers.
    pub fn has_trend(&self) -> bool {
        self.reporter().trouble.is_enabled() || self.reporter().tasks.is_enabled() || !self.attached_workers().is_empty()
    }

    /// This broker's part.
    pub fn trend(&self) -> Trend {
        let mut trend = Trend { is_failing_customer: self.is_failing_customer_here(), ..Trend::default() };
        for (row, task) in self.status().task_trends() {
            if let Some(topic) = row.topic.filter(|_| task != TaskTrend::default()) {
                trend.tasks.insert(topic.id.0, task);
            }
        }
        for endpoint in self.attached_workers() {
            let Some(link) = &endpoint.worker else { continue };
            if link.has_jobs() {
                trend.busy_workers.insert(endpoint.spec.address.clone());
            } else if link.has_cancelled_job() {
                trend.suspect_workers.insert(endpoint.spec.address.clone());
            }
        }
        trend
    }

    /// Replaces what is known of the other brokers.
    pub fn learn_trend(&self, elsewhere: Trend) {
        self.reporter().tasks.learn(&elsewhere.tasks);
        for endpoint in self.attached_workers() {
            if let Some(link) = endpoint.worker.as_ref().filter(|_| elsewhere.suspect_workers.contains(&endpoint.spec.address)) {
                link.note_cancelled_elsewhere();
            }
        }
        let conditions = self.status().conditions;
        conditions.is_failing_elsewhere.store(elsewhere.is_failing_customer, Relaxed);
        *conditions.busy_elsewhere.lock() = elsewhere.busy_workers;
    }

    /// Whether it is a customer's endpoint that fails, or is far behind, on any broker.
    pub fn is_failing_customer(&self) -> bool {
        self.is_failing_customer_here() || self.status().conditions.is_failing_elsewhere.load(Relaxed)
    }

    /// Whether its webhook waits for this broker's proxy.
    pub fn is_cut_off(&self) -> bool {
        self.status().group().endpoints().iter().any(|endpoint| endpoint.is_cut_off())
    }

    fn is_failing_customer_here(&self) -> bool {
        let digest = self.digest().get();
        let is_very_late = digest.as_ref().is_some_and(|digest| digest.is_very_late);
        let has_backlog = digest.is_some_and(|digest| digest.lag() > 0);
        self.reporter().is_customer() && (is_very_late || self.reporter().trouble.is_failing(has_backlog)) && !self.is_cut_off()
    }
}

impl Status<'_> {
    /// Each task's row, with this broker's part of its trend.
    pub(super) fn task_trends(&self) -> Vec<(TaskRow, TaskTrend)> {
        let mut tasks = BTreeMap::new();
        for row in self.context.reporter.tasks.rows() {
            let Some(id) = row.topic.as_ref().map(|topic| topic.id) else { continue };
            let trend = row.trend();
            tasks.insert(id, (row, trend));
        }
        if tasks.is_empty() {
            return Vec::new();
        }
        let now = Moment::now();
        for (task, began) in self.workers().iter().flat_map(|worker| worker.running_jobs()) {
            let Some((_, trend)) = tasks.get_mut(&task) else { continue };
            let age = Duration::from_millis(now.0.saturating_sub(began.0).try_into().unwrap_or(0));
            trend.overdue += u64::from(trend.run_times.overdue_after().is_some_and(|limit| age > limit));
        }
        tasks.into_values().collect()
    }
}
