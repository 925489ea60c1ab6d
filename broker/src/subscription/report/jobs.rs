//! Unfinished messages as `hqueue jobs` lists them. Their JSON is sent between brokers.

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
    pub job_id: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    Running { worker: String, age_ms: i64 },
    Retrying { due_ms: i64 },
    Deferred { due_ms: i64 },
    Blocked,
    Queued,
}

/// The first jobs of each list.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Jobs {
    pub running: Vec<Job>,
    pub waiting: Vec<Job>,
    pub has_more_running: bool,
    pub has_more_waiting: bool,
}

/// The jobs of several partitions, with their backlog if that was asked for.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FoundJobs {
    #[serde(flatten)]
    pub tried: Jobs,
    pub queued: Vec<Job>,
    pub has_more_queued: bool,
    /// All unfinished jobs that match.
    pub matching: u64,
    /// The number of partitions that were counted to their end.
    pub counted_partitions: usize,
}

impl Job {
    pub fn new(partition: i16, id: impl Into<IdPair>, attempt: u32, messages: u64, stage: Stage) -> Self {
        Self {
            partition,
            id: id.into(),
            attempt,
            messages,
            stage,
            topic: None,
            key: None,
            error: None,
            arguments: None,
            job_id: None,
        }
    }

    /// The longest running job comes first, and the waiting one that is due next.
    fn rank(&self) -> (Reverse<i64>, IdPair, i16) {
        let urgency = match self.stage {
            Stage::Running { age_ms, .. } => age_ms,
            Stage::Retrying { due_ms } | Stage::Deferred { due_ms } => due_ms.saturating_neg(),
            Stage::Blocked | Stage::Queued => i64::MIN,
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

impl FoundJobs {
    /// Adds the jobs of other partitions, and keeps the first `limit` of each list.
    pub fn merge(&mut self, other: Self, limit: usize) {
        self.tried.merge(other.tried, limit);
        self.has_more_queued |= keep_first(&mut self.queued, other.queued, limit) || other.has_more_queued;
        self.matching += other.matching;
        self.counted_partitions += other.counted_partitions;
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
