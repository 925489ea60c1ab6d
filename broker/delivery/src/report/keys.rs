//! The keys that have large backlogs or are held back, as far as their lanes are in memory.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::obstacle::{MessageState, Obstacle, listed_key};
use crate::fail::RetryState;
use crate::ids::Ordinal;
use crate::lanes::{Group, Kind, Lane, Lanes, MIN_BACKLOG};
use crate::record::Record;

/// A key that has a large backlog or is held back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyStanding {
    pub key: Bytes,
    /// Its unfinished messages.
    pub backlog: u64,
    /// Otherwise `backlog` is a lower bound.
    pub is_exact: bool,
    pub held: Option<Held>,
    /// The time until its next message may be sent.
    pub wait: Option<Duration>,
}

/// Why a key's next message is not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Held {
    Failing,
    Deferred,
    Rate,
}

/// What one or more lanes say about their key. The largest backlog sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Summary<'a> {
    backlog: Reverse<u64>,
    first: Ordinal,
    key: &'a [u8],
    is_exact: bool,
    /// It includes a parallel lane, whose messages wait for no other.
    has_unsent: bool,
    held: Option<Held>,
    wait: Option<Duration>,
}

impl Summary<'_> {
    /// A parallel key is held back only as much as the lane that can go first.
    fn merge(self, other: Self) -> Self {
        let next = std::cmp::min_by_key(self, other, |lane| (!lane.has_unsent, lane.held.is_some(), lane.wait, lane.first));
        Self {
            backlog: Reverse(self.backlog.0 + other.backlog.0),
            first: self.first.min(other.first),
            is_exact: self.is_exact && other.is_exact,
            ..next
        }
    }
}

/// Up to `limit` keys for each reason to be held back, and as many that are not.
pub fn standings(
    lanes: &Lanes,
    record: Option<&Record>,
    retry: &RetryState,
    limit: usize,
    has_unread: bool,
    now: Instant,
) -> Vec<KeyStanding> {
    let has_absent = record.is_some_and(|record| !record.absent().is_empty());
    let mut largest: BTreeMap<Option<Held>, BinaryHeap<Summary<'_>>> = BTreeMap::new();
    let mut groups: BTreeMap<Group, Summary<'_>> = BTreeMap::new();
    for (id, lane) in lanes.iter().filter(|(_, lane)| !lane.backlog.is_empty()) {
        let Some(key) = listed_key(lane) else { continue };
        let (held, wait) = hold_of(lane, lanes.rules().interval, retry, now);
        let summary = Summary {
            backlog: Reverse(lane.backlog.count()),
            first: lane.first(),
            key,
            is_exact: !has_unread && lane.is_resolved && !(has_absent && lane.has_group()),
            has_unsent: lane.kind == Kind::Parallel,
            held,
            wait,
        };
        if lane.has_group() {
            groups.entry(Group::of(id)).and_modify(|other| *other = other.merge(summary)).or_insert(summary);
        } else {
            keep_largest(&mut largest, summary, limit);
        }
    }
    for summary in groups.into_values() {
        keep_largest(&mut largest, summary, limit);
    }
    let standing = |Summary { backlog: Reverse(backlog), key, is_exact, held, wait, .. }| KeyStanding {
        key: Bytes::copy_from_slice(key),
        backlog,
        is_exact,
        held,
        wait,
    };
    largest.into_values().flatten().map(standing).collect()
}

fn keep_largest<'a>(largest: &mut BTreeMap<Option<Held>, BinaryHeap<Summary<'a>>>, summary: Summary<'a>, limit: usize) {
    if summary.held.is_some() || summary.backlog.0 >= MIN_BACKLOG {
        let keys = largest.entry(summary.held).or_default();
        keys.push(summary);
        if keys.len() > limit {
            keys.pop();
        }
    }
}

/// Why a lane's first message is not sent, and for how long.
fn hold_of(lane: &Lane, interval: Option<Duration>, retry: &RetryState, now: Instant) -> (Option<Held>, Option<Duration>) {
    let paced = lane.sent.zip(interval).and_then(|(sent, interval)| (sent + interval).checked_duration_since(now));
    match Obstacle::without_text(lane, retry, now).filter(|obstacle| obstacle.state != MessageState::DeadLettering) {
        Some(Obstacle { state: MessageState::Blocked, .. }) => (Some(Held::Failing), None),
        // The deferral is over, so it only lacks a consumer.
        Some(Obstacle { is_postponed: true, wait: None, .. }) if lane.flight.is_none() => (paced.map(|_| Held::Rate), paced),
        Some(Obstacle { is_deferred: true, wait, .. }) => (Some(Held::Deferred), wait.max(paced)),
        Some(Obstacle { wait, .. }) => (Some(Held::Failing), wait.max(paced)),
        None => (paced.map(|_| Held::Rate), paced),
    }
}
