//! Collects what decides a subscriber's problems, apart from the fields of its status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hqueue_delivery::{MessageState, Obstacle, TopicId};

use super::endpoint::Endpoint;
use super::status::Status;
use crate::problem::findings::{Excuse, Findings, TaskFindings};

/// Even if a tenth of all attempts fail, only one job in 100,000 fails more often than this by chance.
const ORDINARY_FAILURES: u32 = 4;

impl Status<'_> {
    pub fn findings(&self) -> Findings {
        let endpoints = self.group().endpoints();
        Findings {
            is_queue_disabled: self.context.gate.is_disabled(),
            acknowledges_failures: self.context.reporter.is_celery(),
            excuse: self.excuse(&endpoints),
            is_cut_off: endpoints.iter().any(|endpoint| endpoint.is_cut_off()),
            unsent_events: self.context.reporter.trouble.warning(),
            hung_workers: self.hung_workers(&endpoints),
            tasks: self.task_findings(&endpoints),
        }
    }

    fn obstacles(&self) -> impl Iterator<Item = &Obstacle> {
        self.summaries().iter().flat_map(|(_, summary)| &summary.obstacles)
    }

    fn excuse(&self, endpoints: &[Arc<Endpoint>]) -> Option<Excuse> {
        let reporter = &self.context.reporter;
        if self.summaries().iter().any(|(_, summary)| summary.is_suspended) {
            return None;
        }
        if reporter.is_customer() {
            return Some(Excuse::Customer);
        }
        let is_ordinary =
            |job: &Obstacle| job.attempts + job.uncounted <= ORDINARY_FAILURES && job.state != MessageState::DeadLettering;
        let are_reachable = || !endpoints.iter().any(|endpoint| endpoint.is_unreachable());
        (reporter.tasks.is_enabled() && self.obstacles().all(is_ordinary) && are_reachable()).then_some(Excuse::OrdinaryRetries)
    }

    fn hung_workers(&self, endpoints: &[Arc<Endpoint>]) -> BTreeSet<String> {
        let is_suspect =
            |endpoint: &&Arc<Endpoint>| endpoint.worker.as_ref().is_some_and(|link| link.has_cancelled_job() && !link.has_jobs());
        let names = endpoints.iter().filter(is_suspect).map(|endpoint| endpoint.spec.address.clone());
        names.filter(|name| !self.conditions.busy_elsewhere.lock().contains(name)).collect()
    }

    /// The tasks whose jobs wait for the end of an outage.
    pub(super) fn held_tasks(&self) -> BTreeSet<TopicId> {
        if self.obstacles().any(|job| job.uncounted > 0) { self.group().tasks_at_limit() } else { BTreeSet::new() }
    }

    fn task_findings(&self, endpoints: &[Arc<Endpoint>]) -> BTreeMap<Vec<u8>, TaskFindings> {
        let held = self.held_tasks();
        let workers: Vec<_> =
            endpoints.iter().filter_map(|endpoint| Some((endpoint.worker.as_ref()?.tasks(), endpoint.slots()?))).collect();
        let has_obstacles = self.obstacles().next().is_some();
        let mut all = BTreeMap::new();
        for (row, mut trend) in self.task_trends() {
            let Some(topic) = row.topic else { continue };
            trend.include(&row.elsewhere);
            if trend.is_idle() && !has_obstacles {
                continue;
            }
            let mut found = TaskFindings { trend, is_held: held.contains(&topic.id), ..TaskFindings::default() };
            for (tasks, slots) in &workers {
                if let Some(tasks) = tasks {
                    let Some(policy) = tasks.get(&topic.id) else { continue };
                    found.has_timeout |= policy.timeout.is_some();
                    found.has_expiry |= policy.expires.is_some();
                }
                found.slots += u64::from(*slots);
            }
            all.insert(topic.name.to_vec(), found);
        }
        all
    }
}
