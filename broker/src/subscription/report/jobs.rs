//! Running and waiting messages as `hqueue jobs` lists them. Their JSON is sent between brokers.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::attempt::IdPair;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    pub partition: i16,
    pub id: IdPair,
    /// The attempt that is running or comes next.
    pub attempt: u32,
    /// The messages of its call, or those that wait with it.
    pub messages: u64,
    pub stage: Stage,
    pub topic: Option<Vec<u8>>,
    pub key: Option<Vec<u8>>,
    pub error: Option<String>,
    /// The start of its value.
    pub arguments: Option<Vec<u8>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    Running { worker: String, age_ms: i64 },
    Retrying { due_ms: i64 },
    Deferred { due_ms: i64 },
    Blocked,
}

/// The first jobs of each list.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Jobs {
    pub running: Vec<Job>,
    pub waiting: Vec<Job>,
    pub has_more_running: bool,
    pub has_more_waiting: bool,
}

impl Job {
    pub fn new(partition: i16, id: impl Into<IdPair>, attempt: u32, messages: u64, stage: Stage) -> Self {
        Self { partition, id: id.into(), attempt, messages, stage, topic: None, key: None, error: None, arguments: None }
    }

    /// The longest running job comes first, and the waiting one that is due next.
    fn rank(&self) -> (Reverse<i64>, IdPair, i16) {
        let urgency = match self.stage {
            Stage::Running { age_ms, .. } => age_ms,
            Stage::Retrying { due_ms } | Stage::Deferred { due_ms } => due_ms.saturating_neg(),
            Stage::Blocked => i64::MIN,
        };
        (Reverse(urgency), self.id, self.partition)
    }
}

impl Jobs {
    /// Adds the jobs of other partitions, and keeps the first `limit` of each list.
    pub fn merge(&mut self, other: Self, limit: usize) {
        self.has_more_running |= keep_first(&mut self.running, other.running, limit) || other.has_more_running;
        self.has_more_waiting |= keep_first(&mut self.waiting, other.waiting, limit) || other.has_more_waiting;
    }
}

/// Returns whether any job was left out.
fn keep_first(jobs: &mut Vec<Job>, others: Vec<Job>, limit: usize) -> bool {
    jobs.extend(others);
    jobs.sort_by_key(Job::rank);
    let has_more = jobs.len() > limit;
    jobs.truncate(limit);
    has_more
}
