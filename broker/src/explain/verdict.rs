//! What follows from the facts: the decision alone, without what it is about.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::Unserved;
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::MissingReason;

use super::facts::{Facts, Held, Letter, Past};
use crate::catalog::letter_format::Removal;
use crate::peer::calls::FormerLetter;
use crate::subscription::StandingDoubt;
use crate::subscription::{Call, InFlightCall, MessageState, Mover, Obstacle, Standing, What};
use crate::time::Moment;

/// Where a message stands with a subscription.
#[derive(Clone, Debug)]
pub(super) enum Verdict {
    Delivered {
        at: Moment,
        call: Call,
    },
    /// A consumer that pulls has said so.
    Committed {
        at: Moment,
    },
    /// It was dead-lettered, and accepted later.
    Redriven {
        at: Moment,
        call: Call,
    },
    InFlight(InFlightCall),
    Waiting(Wait),
    /// Its topic is not wanted; or was not when its turn came, and is by now.
    Filtered {
        then: bool,
    },
    /// It went before it could be delivered.
    Gone(MissingReason),
    DeadLettered(Letter),
    /// It was dead-lettered, and `retry` has given it new attempts.
    Retried(Letter),
    /// The time is unknown until it has left its lane.
    Cancelled {
        at: Option<Moment>,
    },
    /// It was dead-lettered; whether the letter is still there cannot be told.
    LetterAway {
        at: Moment,
    },
    /// It was dead-lettered; the letter has been dropped, or has expired.
    LetterGone {
        at: Moment,
    },
    /// The dead-letter queue still has its removed letter, which tells how it ended.
    LetterRemoved(FormerLetter),
    PassedOver {
        at: Moment,
        by: Mover,
    },
    /// It is finished; how is not known any more.
    BelowCheckpoint,
    BeforeStart,
    NotRead,
}

/// Why a message waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wait {
    pub(super) reason: Reason,
    /// The message that it waits behind; `None`: itself is what comes next, or it does not depend on others.
    pub(super) behind: Option<MessageId>,
    /// Failed attempts of that one, or of its own batch.
    pub(super) attempts: Option<u32>,
    /// It is tried again after so long at the latest.
    pub(super) wait: Option<Duration>,
    pub(super) endpoint: Option<Arc<str>>,
    pub(super) since: Option<Moment>,
    /// The key that is blocked, under key ordering.
    pub(super) key: Option<Box<[u8]>>,
    /// That message may be what crashes its consumer.
    pub(super) is_kept_apart: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    Disabled,
    Paused,
    Held,
    Broken,
    Changing,
    /// A dead letter has to be kept first.
    DeadLetterQueue,
    Blocked,
    NoEndpoint,
    /// Its topic, or that of a message before it, is paused or has no worker.
    Topic(Unserved),
    EndpointAway,
    Failing,
    Retrying,
    Busy,
    /// The handler has asked for the message again at a later time.
    Postponed,
    Rate,
    /// Others may come, to be sent with it.
    Linger,
    /// As many calls as may be are under way.
    Call,
    Span,
    Window,
    Messages,
    Next,
}

impl Reason {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Paused | Self::Topic(Unserved::Paused) => "paused",
            Self::Topic(_) => "no_worker",
            Self::Held => "held",
            Self::Broken => "broken",
            Self::Changing => "changing",
            Self::DeadLetterQueue => "dead_letter_queue",
            Self::Blocked => "blocked",
            Self::NoEndpoint => "no_endpoint",
            Self::EndpointAway => "endpoint_away",
            Self::Failing => "failing",
            Self::Retrying => "retrying",
            Self::Busy | Self::Postponed => "busy",
            Self::Rate => "rate_limit",
            Self::Linger => "linger",
            Self::Call => "call",
            Self::Span => "span",
            Self::Window => "window",
            Self::Messages => "messages",
            Self::Next => "next",
        }
    }
}

pub(super) const fn of_gone(why: MissingReason) -> &'static str {
    match why {
        MissingReason::Expired => "expired",
        MissingReason::Truncated => "truncated",
        MissingReason::Dropped => "dropped",
        MissingReason::Damaged => "damaged",
    }
}

/// Where the message stands.
pub(super) fn explanation(facts: &Facts) -> Verdict {
    let Some(standing) = &facts.standing else { return unread(facts) };
    if let Some(call) = under_way(facts, standing) {
        return Verdict::InFlight(call.clone());
    }
    if standing.is_finished || (standing.doubt.is_some() && has_ended_since(facts, standing.replayed)) {
        return finished(facts, standing);
    }
    if standing.is_cancelled && standing.doubt != Some(StandingDoubt::Running) {
        return last_success(facts).unwrap_or(Verdict::Cancelled { at: None });
    }
    // A replayed message that can no longer be sent keeps its earlier ending.
    if (facts.wanted == Some(false) || facts.gone.is_some()) && facts.past.iter().any(|past| is_own_ending(facts, past)) {
        return finished(facts, standing);
    }
    if facts.wanted == Some(false) {
        return Verdict::Filtered { then: false };
    }
    match facts.gone {
        Some(why) => Verdict::Gone(why),
        None => Verdict::Waiting(waiting(facts, standing)),
    }
}

fn is_own_ending(facts: &Facts, past: &Past) -> bool {
    let is_certain = !matches!(&past.event.what, What::Call(call) if call.applies_to(facts.id) != Some(true));
    is_certain && ended(facts, past).is_some()
}

pub(super) fn has_ended_since(facts: &Facts, replayed: Option<Moment>) -> bool {
    let is_ending = |past: &Past| ended(facts, past).is_some() || matches!(past.event.what, What::Skipped { .. });
    facts.past.iter().any(|past| Some(past.event.at) > replayed && is_ending(past))
}

fn unread(facts: &Facts) -> Verdict {
    match (&facts.letter, facts.held) {
        (Some(letter), _) => of_letter(letter),
        // Nobody reads the partition because nobody can.
        (None, Some(Held::Broken)) => Verdict::Waiting(Wait::for_all(Reason::Broken)),
        // The subscriber may have read the partition earlier.
        (None, _) => {
            let ending = facts.past.iter().rev().find(|past| is_own_ending(facts, past));
            ending.and_then(|past| ended(facts, past)).unwrap_or(Verdict::NotRead)
        }
    }
}

fn under_way<'a>(facts: &Facts, standing: &'a Standing) -> Option<&'a InFlightCall> {
    let carries = |call: &&InFlightCall| call.carries(facts.id) && facts.wanted != Some(false);
    standing.calls.iter().filter(carries).find(|call| call.is_redelivery || !has_succeeded_meanwhile(facts, standing))
}

/// A call from before a seek can outlast the replay of its message, and cannot undo that success.
fn has_succeeded_meanwhile(facts: &Facts, standing: &Standing) -> bool {
    standing.is_finished && matches!(finished(facts, standing), Verdict::Delivered { at, .. } if Some(at) > standing.replayed)
}

/// Of a message that is done with: how that came.
fn finished(facts: &Facts, standing: &Standing) -> Verdict {
    let newest_first = || facts.past.iter().rev();
    // Once it was missed no call carried it, whatever was around it.
    let missed = facts.past.iter().position(|past| facts.gone.is_some() && matches!(past.event.what, What::Missed { .. }));
    let before_that = facts.past.get(..missed.unwrap_or(facts.past.len())).unwrap_or_default();
    let ending = before_that.iter().rev().find_map(|past| ended(facts, past));
    let ending = ending.map(|ending| match ending {
        Verdict::Cancelled { .. } => last_success(facts).unwrap_or(ending),
        other => other,
    });
    if let Some(letter) = facts.letter.as_ref().filter(|letter| !is_outdated(letter, ending.as_ref())) {
        return if standing.awaits_redrive { Verdict::Waiting(Wait::for_all(Reason::Call)) } else { of_letter(letter) };
    }
    // A seek does not undo a run, so an ending counts even if the message was replayed and then skipped.
    let interruptions = newest_first().filter(|past| matches!(past.event.what, What::Skipped { by: Mover::Interruption, .. }));
    let skips = interruptions.chain(newest_first().filter(|past| matches!(past.event.what, What::Skipped { .. })));
    if let Some(verdict) = ending.or_else(|| skips.chain(newest_first()).find_map(|past| passed(facts, past))) {
        return verdict;
    }
    if standing.began.is_some_and(|began| facts.id <= began) {
        return Verdict::BeforeStart;
    }
    if facts.wanted == Some(false) {
        return Verdict::Filtered { then: false };
    }
    if facts.was_excluded || facts.past.iter().any(|past| !past.carried && call_that_consumed(facts.id, past).is_some()) {
        return Verdict::Filtered { then: true };
    }
    of_former_letter(facts).unwrap_or(Verdict::BelowCheckpoint)
}

/// The message's latest ending other than a cancel, if that is a success. Cancelling a replay does not undo it.
pub(super) fn last_success(facts: &Facts) -> Option<Verdict> {
    let mut endings = facts.past.iter().rev().filter(|past| is_own_ending(facts, past)).filter_map(|past| ended(facts, past));
    let ending = endings.find(|ending| !matches!(ending, Verdict::Cancelled { .. }))?;
    matches!(ending, Verdict::Delivered { .. } | Verdict::Redriven { .. }).then_some(ending)
}

/// Whether a call that names the message has succeeded, and no seek has replayed it. It compares no times, because clocks can step.
pub(super) fn has_surely_succeeded(facts: &Facts) -> bool {
    facts.standing.as_ref().is_some_and(|standing| standing.replayed.is_none())
        && last_success(facts).is_some()
        && matches!(explanation(facts), Verdict::Delivered { .. })
}

/// Whether a cancel has kept the message from running again since its last run.
pub(super) fn is_repeat_cancelled(facts: &Facts) -> bool {
    let is_pending = facts.standing.as_ref().is_some_and(|standing| standing.is_cancelled && !standing.is_finished);
    is_pending || matches!(facts.past.iter().rev().find_map(|past| ended(facts, past)), Some(Verdict::Cancelled { .. }))
}

fn of_letter(letter: &Letter) -> Verdict {
    match letter.retry {
        Some(_) if letter.is_cancelled() => Verdict::Cancelled { at: None },
        Some(_) => Verdict::Retried(letter.clone()),
        None => Verdict::DeadLettered(letter.clone()),
    }
}

/// Whether the message has succeeded or was cancelled since, so that its letter is about to be removed.
fn is_outdated(letter: &Letter, ending: Option<&Verdict>) -> bool {
    match ending {
        // A cancel may have copied the letter just after the success.
        Some(Verdict::Redriven { .. }) if letter.is_cancelled() => true,
        Some(Verdict::Delivered { at, .. } | Verdict::Redriven { at, .. } | Verdict::Cancelled { at: Some(at) }) => {
            at.0 > letter.id.timestamp
        }
        _ => false,
    }
}

fn of_former_letter(facts: &Facts) -> Option<Verdict> {
    let letter = facts.former_letter.clone()?;
    let is_cancelled = letter.removal == Some(Removal::Cancelled);
    Some(if is_cancelled { Verdict::Cancelled { at: Some(Moment(letter.removed_ms)) } } else { Verdict::LetterRemoved(letter) })
}

fn call_that_consumed(id: MessageId, past: &Past) -> Option<&Call> {
    match &past.event.what {
        What::Call(call) if call.consumed_to.is_some_and(|to| id <= to) => Some(call),
        _ => None,
    }
}

/// The end of the message itself.
fn ended(facts: &Facts, past: &Past) -> Option<Verdict> {
    let at = past.event.at;
    if let What::Skipped { by: Mover::Cancel, .. } = past.event.what {
        return Some(Verdict::Cancelled { at: Some(at) });
    } else if let What::Buried { .. } = past.event.what {
        let is_away = facts.letters_away.is_some();
        return Some(if is_away {
            Verdict::LetterAway { at }
        } else {
            of_former_letter(facts).unwrap_or(Verdict::LetterGone { at })
        });
    }
    let call = call_that_consumed(facts.id, past).filter(|_| past.carried)?.clone();
    let is_redrive = call.is_redelivery && !was_resent(facts);
    Some(if is_redrive { Verdict::Redriven { at, call } } else { Verdict::Delivered { at, call } })
}

/// Whether the message had been delivered, and not dead-lettered, when it was sent again.
fn was_resent(facts: &Facts) -> bool {
    let is_delivery = |past: &Past| past.carried && call_that_consumed(facts.id, past).is_some_and(|call| !call.is_redelivery);
    !was_buried(facts) && facts.past.iter().any(is_delivery)
}

pub(super) fn was_buried(facts: &Facts) -> bool {
    facts.past.iter().any(|past| matches!(past.event.what, What::Buried { .. }))
}

/// The subscription went past it.
fn passed(facts: &Facts, past: &Past) -> Option<Verdict> {
    let at = past.event.at;
    match past.event.what {
        What::Moved { from, to, .. } if to < from => None,
        // Whether it was fetched before it went nobody knows.
        What::Moved { by: Mover::Commit, .. } if facts.gone.is_some() => Some(Verdict::BelowCheckpoint),
        What::Moved { by: Mover::Commit, .. } if facts.wanted == Some(false) => Some(Verdict::Filtered { then: false }),
        What::Moved { by: Mover::Commit, .. } if facts.was_excluded => Some(Verdict::Filtered { then: true }),
        What::Moved { by: Mover::Commit, .. } => Some(Verdict::Committed { at }),
        What::Skipped { by: Mover::Filter, .. } => Some(Verdict::Filtered { then: facts.wanted != Some(false) }),
        What::Moved { by, .. } | What::Skipped { by, .. } => Some(Verdict::PassedOver { at, by }),
        What::Missed { .. } => facts.gone.map(Verdict::Gone),
        What::Call(_) | What::Buried { .. } | What::Topics { .. } => None,
    }
}

impl Wait {
    /// What has nothing to do with single messages.
    const fn for_all(reason: Reason) -> Self {
        Self { reason, behind: None, attempts: None, wait: None, endpoint: None, since: None, key: None, is_kept_apart: false }
    }

    /// The message `id` is the obstacle, or is ordered after it.
    fn because_of(obstacle: &Obstacle, reason: Reason, id: MessageId) -> Self {
        let (behind, attempts) = (Some(obstacle.id).filter(|first| *first < id), Some(obstacle.attempts).filter(|n| *n > 0));
        Self {
            behind,
            attempts,
            wait: obstacle.wait,
            key: obstacle.key.clone(),
            is_kept_apart: obstacle.is_kept_apart,
            ..Self::for_all(reason)
        }
    }
}

/// Of a message that is there, wanted, and not done: what is in its way, the nearest first.
fn waiting(facts: &Facts, standing: &Standing) -> Wait {
    let behind = facts.first.filter(|first| *first < facts.id);
    by_order(facts)
        .or_else(|| by_poison(facts, standing.obstacle.as_ref()?))
        .or_else(|| by_topic(facts, standing))
        .or_else(|| by_endpoint(facts, standing))
        .or_else(|| by_failure(facts, standing, behind))
        .unwrap_or_else(|| by_others(facts, standing, behind))
}

/// The same for a dead letter that is being retried, which has no place in a lane.
pub(super) fn wait_of_retry(facts: &Facts, letter: &Letter) -> Wait {
    let Some(standing) = &facts.standing else { return Wait::for_all(Reason::NoEndpoint) };
    by_order(facts)
        .or_else(|| by_topic(facts, standing))
        .or_else(|| by_endpoint(facts, standing))
        .or_else(|| by_due_time(facts, letter))
        .or_else(|| standing.pace.map(|pace| Wait { wait: Some(pace), ..Wait::for_all(Reason::Rate) }))
        .unwrap_or_else(|| Wait::for_all(Reason::Messages))
}

fn by_due_time(facts: &Facts, letter: &Letter) -> Option<Wait> {
    let (due, has_failed) = letter.retry?;
    let left_ms = u64::try_from(due.0.saturating_sub(Moment::now().0)).ok().filter(|ms| *ms > 0)?;
    let reason = if facts.last_redelivery().map_or(!has_failed, Call::is_busy) { Reason::Postponed } else { Reason::Retrying };
    Some(Wait { attempts: Some(letter.attempts), wait: Some(Duration::from_millis(left_ms)), ..Wait::for_all(reason) })
}

fn by_order(facts: &Facts) -> Option<Wait> {
    Some(Wait::for_all(match facts.held? {
        Held::Disabled => Reason::Disabled,
        Held::Paused => Reason::Paused,
        Held::ByBroker => Reason::Held,
        Held::Broken => Reason::Broken,
        Held::Changing => Reason::Changing,
    }))
}

fn by_poison(facts: &Facts, obstacle: &Obstacle) -> Option<Wait> {
    match obstacle.state {
        MessageState::Blocked => Some(Wait::because_of(obstacle, Reason::Blocked, facts.id)),
        MessageState::DeadLettering => Some(Wait::because_of(obstacle, Reason::DeadLetterQueue, facts.id)),
        _ => None,
    }
}

fn by_topic(facts: &Facts, standing: &Standing) -> Option<Wait> {
    let (why, _) = standing.unserved.as_ref()?;
    let behind = standing.place_in_lane.map(|(first, _)| first).filter(|first| *first < facts.id);
    Some(Wait { behind, ..Wait::for_all(Reason::Topic(*why)) })
}

fn by_endpoint(facts: &Facts, standing: &Standing) -> Option<Wait> {
    let Some(endpoint) = facts.endpoint.clone() else { return Some(Wait::for_all(Reason::NoEndpoint)) };
    let wait = standing.obstacle.as_ref().and_then(|obstacle| obstacle.wait);
    facts.endpoint_is_away.then(|| Wait { endpoint: Some(endpoint), wait, ..Wait::for_all(Reason::EndpointAway) })
}

fn by_failure(facts: &Facts, standing: &Standing, behind: Option<MessageId>) -> Option<Wait> {
    match &standing.obstacle {
        Some(obstacle) if obstacle.is_postponed && obstacle.wait.is_some() => {
            Some(Wait::because_of(obstacle, Reason::Postponed, facts.id))
        }
        Some(obstacle) if facts.is_failing => Some(Wait::because_of(obstacle, Reason::Failing, facts.id)),
        Some(obstacle) if obstacle.is_deferred => obstacle.wait.map(|_| Wait::because_of(obstacle, Reason::Busy, facts.id)),
        Some(obstacle) => Some(Wait::because_of(obstacle, Reason::Retrying, facts.id)),
        None => facts.is_failing.then(|| Wait { behind, attempts: Some(0), ..Wait::for_all(Reason::Failing) }),
    }
}

fn by_others(facts: &Facts, standing: &Standing, behind: Option<MessageId>) -> Wait {
    if standing.awaits_former_calls {
        return Wait { behind, ..Wait::for_all(Reason::Call) };
    }
    if let Some(pace) = standing.pace {
        return Wait { behind, wait: Some(pace), ..Wait::for_all(Reason::Rate) };
    }
    if standing.is_lingering {
        return Wait { behind, ..Wait::for_all(Reason::Linger) };
    }
    if standing.span_is_full {
        return Wait { behind, ..Wait::for_all(Reason::Span) };
    }
    let oldest = standing.calls.iter().filter(|call| !call.is_redelivery).min_by_key(|call| call.began);
    if let Some(call) = oldest.filter(|_| standing.calls_are_full) {
        let (endpoint, since) = (Some(Arc::clone(&call.endpoint)), Some(call.began));
        return Wait { behind: behind.or(Some(call.first)), endpoint, since, ..Wait::for_all(Reason::Call) };
    }
    if facts.window_is_full {
        return Wait { behind, ..Wait::for_all(Reason::Window) };
    }
    Wait { behind, ..Wait::for_all(if facts.ahead > 0 { Reason::Messages } else { Reason::Next }) }
}
