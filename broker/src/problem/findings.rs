//! What a broker knows about a subscriber beyond the fields of its status.

use std::collections::{BTreeMap, BTreeSet};

use super::trend::TaskTrend;

#[derive(Debug, Default)]
pub struct Findings {
    pub is_queue_disabled: bool,
    /// Its failed jobs may leave neither a retry nor a dead letter.
    pub acknowledges_failures: bool,
    pub excuse: Option<Excuse>,
    /// Its webhook waits for the broker's proxy, which is reported once for all subscribers.
    pub is_cut_off: bool,
    /// Why its events for `--notify` cannot be put.
    pub unsent_events: Option<String>,
    /// The names of the workers whose slots are taken only by jobs that were cancelled.
    pub hung_workers: BTreeSet<String>,
    /// It may leave out idle tasks, which have no problem.
    pub tasks: BTreeMap<Vec<u8>, TaskFindings>,
}

/// Why some of a subscriber's problems are only notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Excuse {
    /// It has `--notify`, so somebody else is told and has to repair it.
    Customer,
    /// It runs tasks, and no job has failed more than a few times.
    OrdinaryRetries,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct TaskFindings {
    /// Over the whole cluster.
    pub trend: TaskTrend,
    /// The slots that can run it.
    pub slots: u64,
    /// Its jobs wait for the end of an outage.
    pub is_held: bool,
    pub has_timeout: bool,
    pub has_expiry: bool,
}
