//! What waits, and why. Of a large record, this sees the lanes in memory, which include the first ones of each class.

use std::time::Duration;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::obstacle::Obstacle;
use crate::fail::RetryState;
use crate::ids::{Ordinal, id_of};
use crate::lanes::{Class, Classes, Kind, Lane, Lanes};
use crate::record::Record;

/// `status` lists this many blocked keys.
const MAX_OBSTACLES: usize = 100;

/// The oldest blocked message of a partition.
#[derive(Debug)]
pub struct Blockage {
    pub id: MessageId,
    pub attempts: u32,
    pub cause: String,
    /// The number of blocked messages, including this one.
    pub messages: u64,
}

/// What holds up the messages of a partition.
#[derive(Debug, Default)]
pub struct Obstacles {
    /// The oldest obstacle, followed by the oldest of those that have failed.
    pub oldest: Vec<Obstacle>,
    /// The obstacle whose wait ends longest after its message has expired, if any does.
    pub outlasting: Option<Obstacle>,
    pub blockage: Option<Blockage>,
    /// A message has failed, or was deferred without holding back only its own key.
    pub has_failures: bool,
}

pub fn obstacles(
    lanes: &Lanes,
    record: Option<&Record>,
    retry: &RetryState,
    time_left: impl Fn(MessageId) -> Duration,
    now: Instant,
) -> Obstacles {
    let first = lanes.by_place(0).find(|(_, lane)| Obstacle::without_text(lane, retry, now).is_some());
    let has_failed = |lane: &Lane| lane.trouble().is_some_and(|trouble| trouble.attempts + trouble.uncounted > 0);
    let mut failed: Vec<_> =
        lanes.iter().filter(|(id, lane)| has_failed(lane) && first.is_none_or(|(first, _)| first != *id)).collect();
    failed.sort_unstable_by_key(|(_, lane)| lane.first());
    let oldest = first.into_iter().chain(failed).filter_map(|(_, lane)| Obstacle::of(lane, retry, now));
    Obstacles {
        oldest: oldest.take(MAX_OBSTACLES).collect(),
        outlasting: outlasting(lanes, retry, time_left, now),
        blockage: blockage(lanes, record),
        has_failures: has_failures(lanes, retry, now),
    }
}

fn has_failures(lanes: &Lanes, retry: &RetryState, now: Instant) -> bool {
    let is_excused = |lane: &Lane| {
        !matches!(lane.kind, Kind::Partition | Kind::Loose) && lane.setback.as_ref().is_some_and(|setback| setback.is_postponed())
    };
    lanes
        .iter()
        .any(|(_, lane)| lane.setback.is_some() && !is_excused(lane) && Obstacle::without_text(lane, retry, now).is_some())
}

fn outlasting(lanes: &Lanes, retry: &RetryState, time_left: impl Fn(MessageId) -> Duration, now: Instant) -> Option<Obstacle> {
    let timed = lanes.index().classes().and(Classes::TIMED);
    // The last lane of a class waits longest, and the oldest lane expires first.
    let ends =
        timed.iter().flat_map(|class| lanes.index().filed(class, 0).take(1).chain(lanes.index().filed(class, 0).next_back()));
    let candidates = ends.filter_map(|(_, id)| lanes.get(id)).chain(lanes.oldest());
    let excess = |obstacle: &Obstacle| obstacle.wait.and_then(|wait| wait.checked_sub(time_left(obstacle.id)));
    candidates.filter_map(|lane| Obstacle::of(lane, retry, now)).filter(|obstacle| excess(obstacle).is_some()).max_by_key(excess)
}

fn blockage(lanes: &Lanes, record: Option<&Record>) -> Option<Blockage> {
    let (_, lane) = lanes.filed(Class::BLOCKED, 0).next()?;
    let absent = record.map_or(0, |record| record.absent().count(Class::BLOCKED));
    Some(Blockage {
        id: id_of(lane.first()),
        attempts: lane.trouble()?.attempts,
        cause: lane.setback.as_ref()?.error.to_string(),
        messages: lanes.index().count(Class::BLOCKED) as u64 + absent,
    })
}

pub fn oldest_not_running(lanes: &Lanes, record: Option<&Record>) -> Option<Ordinal> {
    let mut oldest = record.and_then(|record| record.absent().oldest());
    for (_, lane) in lanes.by_place(0) {
        let sent_to = if lane.trouble().is_none_or(|trouble| trouble.attempts == 0) { lane.flight } else { None };
        let next = match sent_to {
            None => Some(lane.first()),
            Some(sent_to) => lane.backlog.first_from(sent_to),
        };
        oldest = oldest.into_iter().chain(next).min();
        if sent_to.is_none() {
            break;
        }
    }
    oldest
}
