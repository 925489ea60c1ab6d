//! What waits, and why, for `status` and `explain`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::ids::{id_of, ordinal};
use super::lanes::{Class, Classes, History, Kind, Lane, RANK_GAP};
use super::machine::Delivery;

/// The delivery state of an unfinished message.
///
/// ```text
///            +------------------ Backoff <--+ failed, busy
///            v                              |
/// read --> Ready --> InFlight --------------+--> consumed
///            ^                              |
///            +--- resume ------- Blocked <--+--> DeadLettering --> stored
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageState {
    Ready,
    InFlight,
    Backoff,
    DeadLettering,
    Blocked,
}

/// A message that has failed or was deferred, and delays those that are ordered after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub id: MessageId,
    pub state: MessageState,
    pub attempts: u32,
    /// Failures since the last attempt that did not count as one.
    pub uncounted: u32,
    /// It has not failed; the consumer was busy.
    pub is_deferred: bool,
    /// The handler chose the time of its next call.
    pub is_postponed: bool,
    /// It may be what crashes its consumer.
    pub is_kept_apart: bool,
    /// The remaining backoff.
    pub wait: Option<Duration>,
    /// Its key, under key ordering.
    pub key: Option<Box<[u8]>>,
    /// The error after which it was blocked.
    pub cause: Option<Box<str>>,
}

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

/// The oldest blocked message of a partition.
#[derive(Debug)]
pub struct Blockage {
    pub id: MessageId,
    pub attempts: u32,
    pub cause: String,
    /// The number of blocked messages, including this one.
    pub messages: u64,
}

/// Of a large record, it sees the lanes that are in memory, which include the first ones of each class.
#[derive(Clone, Copy, Debug)]
pub struct Waiting<'a>(pub(super) &'a Delivery);

impl<'a> Waiting<'a> {
    /// The oldest obstacle, followed by those that have failed, oldest first.
    pub fn obstacles(self, now: Instant) -> impl Iterator<Item = Obstacle> + 'a {
        let lanes = &self.0.lanes;
        let oldest = lanes.by_place(0).find_map(|(id, lane)| Some((id, self.as_obstacle(lane, now)?)));
        let has_failed = |lane: &Lane| lane.trouble().is_some_and(|trouble| trouble.attempts + trouble.uncounted > 0);
        let others = lanes.iter().filter(|(id, lane)| has_failed(lane) && oldest.as_ref().is_none_or(|(oldest, _)| oldest != id));
        let mut failed: Vec<&Lane> = others.map(|(_, lane)| lane).collect();
        failed.sort_unstable_by_key(|lane| lane.first());
        oldest
            .map(|(_, obstacle)| obstacle)
            .into_iter()
            .chain(failed.into_iter().filter_map(move |lane| self.as_obstacle(lane, now)))
    }

    /// The first `count` obstacles of each class that are not in a call, each with the number of messages that it holds back or is.
    pub fn due_next(self, count: usize, now: Instant) -> impl Iterator<Item = (Obstacle, u64)> + 'a {
        let lanes = &self.0.lanes;
        lanes.index().classes().and(Classes::SET_BACK).iter().flat_map(move |class| {
            lanes
                .filed(class, 0)
                .filter_map(move |(_, lane)| Some((self.as_obstacle(lane, now)?, lane.backlog.count())))
                .take(count)
        })
    }

    /// Whether some messages that wait for another attempt are only in the record.
    pub fn has_absent_obstacles(self) -> bool {
        self.0.record.as_ref().is_some_and(|record| !record.absent.classes().and(Classes::SET_BACK).is_empty())
    }

    /// The oldest message that has been read and is neither finished nor in its first attempt, or an id just before it.
    pub fn oldest_not_running(self) -> Option<MessageId> {
        let mut oldest = self.0.record.as_ref().and_then(|record| record.absent.oldest).map(|(place, _)| place);
        for (_, lane) in self.0.lanes.by_place(0) {
            let sent_to = lane.flight.filter(|_| lane.trouble().is_none_or(|trouble| trouble.attempts == 0));
            let next = match sent_to {
                None => Some(lane.first()),
                Some(sent_to) => {
                    let loaded = lane.backlog.front().iter().find(|run| run.end() > sent_to).map(|run| run.first.max(sent_to));
                    loaded.or_else(|| lane.backlog.gap().map(|gap| gap.gap_start.first))
                }
            };
            oldest = oldest.into_iter().chain(next).min();
            if sent_to.is_none() {
                break;
            }
        }
        oldest.map(|oldest| id_of(oldest).max(self.0.view().checkpoint().id))
    }

    /// The obstacle that delays a message, which may be the message itself.
    pub fn obstacle_for(self, id: MessageId, key: Option<&[u8]>, now: Instant) -> Option<Obstacle> {
        self.as_obstacle(self.0.view().lane_of(id, key)?, now)
    }

    /// For a message whose lane is held back: the first message of that lane, and how many precede it there, at most.
    pub fn place_in_lane(self, id: MessageId, key: Option<&[u8]>) -> Option<(MessageId, u64)> {
        let at = ordinal(id);
        let lane = self.0.view().lane_of(id, key).filter(|lane| !lane.class.is_ready() && lane.backlog.may_hold(at))?;
        if lane.kind == Kind::Loose {
            return Some((id, 0));
        }
        let backlog = &lane.backlog;
        let ahead = match backlog.gap() {
            Some(gap) if at >= gap.gap_start.first => {
                backlog.count_below(at.max(gap.gap_end)).saturating_sub((at < gap.gap_end).into())
            }
            _ => backlog.front().iter().map(|run| u64::from(run.count_below(at))).sum(),
        };
        let first = id_of(lane.first());
        Some((first, if first == id { 0 } else { ahead }))
    }

    /// Whether a message has failed, or was deferred without holding back only its own key.
    pub fn has_failures(self, now: Instant) -> bool {
        let is_excused =
            |lane: &Lane| lane.key().is_some() && lane.setback.as_ref().is_some_and(|setback| setback.is_postponed());
        self.0
            .lanes
            .iter()
            .any(|(_, lane)| lane.setback.is_some() && !is_excused(lane) && self.keyless_obstacle(lane, now).is_some())
    }

    /// The obstacle whose wait ends longest after its message has expired, if any does.
    pub fn outlasting(self, time_left: impl Fn(MessageId) -> Duration, now: Instant) -> Option<Obstacle> {
        let lanes = &self.0.lanes;
        let timed = lanes.index().classes().and(Classes::TIMED);
        // The last lane of a class waits longest, and the oldest lane expires first.
        let ends =
            timed.iter().flat_map(|class| lanes.index().filed(class, 0).take(1).chain(lanes.index().filed(class, 0).next_back()));
        let candidates = ends.filter_map(|(_, id)| lanes.get(id)).chain(lanes.oldest());
        let excess = |obstacle: &Obstacle| obstacle.wait.and_then(|wait| wait.checked_sub(time_left(obstacle.id)));
        candidates.filter_map(|lane| self.as_obstacle(lane, now)).filter(|obstacle| excess(obstacle).is_some()).max_by_key(excess)
    }

    pub fn blockage(self) -> Option<Blockage> {
        let (_, lane) = self.0.lanes.filed(Class::BLOCKED, 0).next()?;
        let absent = self.0.record.as_ref().map_or(0, |record| record.absent.count(Class::BLOCKED));
        Some(Blockage {
            id: id_of(lane.first()),
            attempts: lane.trouble()?.attempts,
            cause: lane.setback.as_ref()?.error.to_string(),
            messages: self.0.lanes.index().count(Class::BLOCKED) as u64 + absent,
        })
    }

    /// The message that `skip` applies to: the oldest one that has led an unsuccessful call. The `expected` message takes precedence
    /// if it is blocked.
    pub fn skippable(self, expected: Option<MessageId>) -> Option<MessageId> {
        let lanes = &self.0.lanes;
        let blocked = expected.and_then(|id| lanes.at(ordinal(id))).filter(|(_, lane)| lane.class == Class::BLOCKED);
        let is_aside = |lane: &Lane| lane.class == Class::DEAD && lane.kind == Kind::Loose;
        let oldest = || lanes.by_place(0).find(|(_, lane)| lane.trouble().is_some() && !is_aside(lane));
        blocked.or_else(oldest).map(|(_, lane)| id_of(lane.first()))
    }

    /// Until when the rate limit holds a key back.
    pub fn paced_until(self, key: &[u8], now: Instant) -> Option<Instant> {
        let id = self.0.view().lane_id(Some(key))?;
        let pacer = self.0.selector.pacer.as_ref()?;
        let sent = self.0.lanes.get(id).and_then(|lane| lane.sent).or_else(|| pacer.sent(id))?;
        Some(sent + pacer.interval).filter(|until| *until > now)
    }

    /// The keys with the largest backlogs: up to `limit` for each reason to be held back, and as many that are not. `has_unread`
    /// makes the backlogs lower bounds.
    pub fn keys(self, limit: usize, has_unread: bool, now: Instant) -> Vec<KeyStanding> {
        let mut largest: BTreeMap<Option<Held>, BinaryHeap<_>> = BTreeMap::new();
        for (id, lane) in self.0.lanes.iter().filter(|(_, lane)| lane.key().is_some() && !lane.backlog.is_empty()) {
            let paced = lane
                .sent
                .zip(self.0.lanes.rules.interval)
                .and_then(|(sent, interval)| (sent + interval).checked_duration_since(now));
            let (held, wait) =
                match self.keyless_obstacle(lane, now).filter(|obstacle| obstacle.state != MessageState::DeadLettering) {
                    Some(Obstacle { state: MessageState::Blocked, .. }) => (Some(Held::Failing), None),
                    Some(Obstacle { is_deferred: true, wait, .. }) => (Some(Held::Deferred), wait.max(paced)),
                    Some(Obstacle { wait, .. }) => (Some(Held::Failing), wait.max(paced)),
                    None if paced.is_none() && lane.backlog.count() < 1 << RANK_GAP => continue,
                    None => (paced.map(|_| Held::Rate), paced),
                };
            let keys = largest.entry(held).or_default();
            keys.push((Reverse(lane.backlog.count()), lane.first(), id, wait));
            if keys.len() > limit {
                keys.pop();
            }
        }
        let standing = |held, (Reverse(backlog), _, id, wait)| {
            let lane = self.0.lanes.get(id)?;
            Some(KeyStanding {
                key: Bytes::copy_from_slice(lane.key()?),
                backlog,
                is_exact: !has_unread && lane.is_resolved,
                held,
                wait,
            })
        };
        largest.into_iter().flat_map(|(held, keys)| keys.into_iter().filter_map(move |key| standing(held, key))).collect()
    }

    fn as_obstacle(self, lane: &Lane, now: Instant) -> Option<Obstacle> {
        let obstacle = self.keyless_obstacle(lane, now)?;
        let cause = lane.setback.as_ref().filter(|setback| setback.is_blocked).map(|setback| setback.error.clone());
        Some(Obstacle { key: lane.key().map(Box::from), cause, ..obstacle })
    }

    /// Leaves out the key and the cause, which would take an allocation for each of thousands of lanes.
    fn keyless_obstacle(self, lane: &Lane, now: Instant) -> Option<Obstacle> {
        let setback = lane.setback.as_ref()?;
        let own = setback.wait.map(|wait| wait.until);
        let until = own.max(self.0.selector.retry.throttled_until(lane.class)).filter(|until| *until > now);
        let trouble = setback.trouble.unwrap_or_default();
        let is_busy = trouble.deferrals > 0 && trouble.suspicion.failures == 0;
        let is_deferred = lane.history() == History::Deferred || trouble.is_postponed || is_busy;
        let state = match lane.class {
            _ if lane.flight.is_some() => MessageState::InFlight,
            Class::DEAD => MessageState::DeadLettering,
            _ if setback.is_blocked => MessageState::Blocked,
            _ if own.is_some() => MessageState::Backoff,
            _ => MessageState::Ready,
        };
        (setback.trouble.is_some() || is_deferred || until.is_some() || state == MessageState::DeadLettering).then(|| Obstacle {
            id: id_of(lane.first()),
            state,
            attempts: trouble.attempts,
            uncounted: trouble.uncounted,
            is_deferred,
            is_postponed: trouble.is_postponed,
            is_kept_apart: trouble.suspicion.is_kept_apart(),
            wait: until.map(|until| until - now),
            key: None,
            cause: None,
        })
    }
}
