//! The state of a lane's first message.

use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::is_invented;
use tokio::time::Instant;

use crate::fail::RetryState;
use crate::ids::id_of;
use crate::lanes::{Class, History, Lane};
use crate::tasks::Unserved;

/// The delivery state of an unfinished message.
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
    /// The error after which it was blocked, or why its topic is not sent.
    pub cause: Option<Box<str>>,
}

/// The key to show for a lane. A stored record may also have a lane for each invented key.
pub(super) fn listed_key(lane: &Lane) -> Option<&[u8]> {
    lane.key().filter(|key| !is_invented(key))
}

impl MessageState {
    pub(super) fn of(lane: &Lane) -> Self {
        match &lane.setback {
            _ if lane.is_first_in_call() => Self::InFlight,
            _ if lane.class == Class::DEAD => Self::DeadLettering,
            Some(setback) if setback.is_blocked => Self::Blocked,
            Some(setback) if setback.wait.is_some() => Self::Backoff,
            _ => Self::Ready,
        }
    }
}

impl Obstacle {
    pub(super) fn of(lane: &Lane, retry: &RetryState, now: Instant) -> Option<Self> {
        let obstacle = Self::without_text(lane, retry, now)?;
        let cause = lane.setback.as_ref().filter(|setback| setback.is_blocked).map(|setback| setback.error.clone());
        Some(Self { key: listed_key(lane).map(Box::from), cause, ..obstacle })
    }

    /// The first message of a ready lane whose topic is not being sent.
    pub(super) fn of_topic(lane: &Lane, why: Unserved, topic: &[u8]) -> Self {
        let trouble = lane.trouble().unwrap_or_default();
        Self {
            id: id_of(lane.first()),
            state: MessageState::Ready,
            attempts: trouble.attempts,
            uncounted: trouble.uncounted,
            is_deferred: true,
            is_postponed: false,
            is_kept_apart: trouble.suspicion.is_kept_apart(),
            wait: None,
            key: listed_key(lane).map(Box::from),
            cause: Some(why.describe(topic).into()),
        }
    }

    /// Leaves out the key and the cause, which would take an allocation for each of thousands of lanes.
    pub(super) fn without_text(lane: &Lane, retry: &RetryState, now: Instant) -> Option<Self> {
        let setback = lane.setback.as_ref()?;
        let own = setback.wait.map(|wait| wait.until);
        let until = own.max(retry.outages().throttled_until(lane.topic_id(), lane.class)).filter(|until| *until > now);
        let trouble = setback.trouble.unwrap_or_default();
        let is_busy = trouble.deferrals > 0 && trouble.suspicion.failures == 0;
        let is_deferred = lane.history() == History::Deferred || trouble.is_postponed || is_busy;
        let state = MessageState::of(lane);
        (setback.trouble.is_some() || is_deferred || until.is_some() || state == MessageState::DeadLettering).then(|| Self {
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
