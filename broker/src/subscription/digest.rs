//! What the latest status of a subscription has found, so that a report on thousands need not compute each status again.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::problem::{Kind, Severity};
use crate::time::Moment;

/// Enough of a status to add it up, and to decide whether to show it. It covers this broker's partitions.
#[derive(Debug, Default)]
pub struct Digest {
    /// `None` if the subscription is active, or if only other brokers can tell.
    pub state: Option<String>,
    /// The partitions that have a lag, or may have one.
    pub behind: Vec<Behind>,
    /// Some of its partitions on this broker could not be counted.
    pub is_partial: bool,
    pub problems: usize,
    pub worst_problem: Option<(Severity, Kind)>,
    pub is_unhealthy: bool,
    /// It has the problem `behind`.
    pub is_very_late: bool,
    pub failed_calls: u64,
}

/// The lag in one partition.
#[derive(Clone, Copy, Debug)]
pub struct Behind {
    pub partition: i16,
    pub messages: u64,
    pub is_exact: bool,
    pub oldest: Option<Moment>,
}

impl Behind {
    pub fn age_ms(&self, now: Moment) -> u64 {
        self.oldest.map_or(0, |oldest| now.0.saturating_sub(oldest.0).max(0).unsigned_abs())
    }
}

impl Digest {
    pub fn lag(&self) -> u64 {
        self.behind.iter().map(|behind| behind.messages).sum()
    }

    pub fn age_ms(&self, now: Moment) -> u64 {
        self.behind.iter().map(|behind| behind.age_ms(now)).max().unwrap_or(0)
    }

    /// Whether it is active, has caught up and has no problem.
    pub const fn is_quiet(&self) -> bool {
        self.state.is_none() && self.behind.is_empty() && !self.is_partial && self.problems == 0
    }
}

/// Holds a digest until the subscription's settings, endpoints or partitions change.
#[derive(Debug, Default)]
pub struct DigestCell(Mutex<Slot>);

#[derive(Debug, Default)]
struct Slot {
    revision: u64,
    digest: Option<Arc<Digest>>,
}

impl DigestCell {
    pub fn get(&self) -> Option<Arc<Digest>> {
        self.0.lock().digest.clone()
    }

    /// Read this before computing a digest.
    pub fn revision(&self) -> u64 {
        self.0.lock().revision
    }

    /// Does nothing if the cell was cleared since `revision` was read.
    pub fn set(&self, revision: u64, digest: Arc<Digest>) {
        let mut slot = self.0.lock();
        if slot.revision == revision {
            slot.digest = Some(digest);
        }
    }

    pub fn clear(&self) {
        let mut slot = self.0.lock();
        slot.revision += 1;
        slot.digest = None;
    }
}
