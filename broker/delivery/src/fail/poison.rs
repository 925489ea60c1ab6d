//! What becomes of a message that has failed for good: it blocks, or waits for its dead letter to be stored.

use std::sync::Arc;

use hqueue_metadata::{OnPoison, SubscriptionConfig};
use hqueue_protocol::id::MessageId;

use super::judge::AttemptLimit;
use crate::ids::{Ordinal, Run, id_of, ordinal};
use crate::lanes::{Calls, Class, GIVEN_UP, Kind, Lane, LaneId, Lanes};
use crate::tasks::TaskPolicy;

/// The error of a message that an operator has set aside.
pub const SKIPPED: &str = "skipped by an operator";

/// A dead letter that has to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Letter {
    pub id: MessageId,
    pub attempts: u32,
    pub error: Arc<str>,
}

#[derive(Clone, Copy, Debug)]
pub struct Poison {
    pub limit: AttemptLimit,
    on_poison: OnPoison,
    /// False for subscribers of a dead-letter queue.
    can_dead_letter: bool,
}

impl Poison {
    /// For redriven messages, which are given up after their first attempt.
    pub const ONE_ATTEMPT: Self =
        Self { limit: AttemptLimit::of_subscriber(1), on_poison: OnPoison::DeadLetter, can_dead_letter: true };

    pub const fn new(options: &SubscriptionConfig, can_dead_letter: bool) -> Self {
        Self { limit: AttemptLimit::of_subscriber(options.max_attempts), on_poison: options.on_poison, can_dead_letter }
    }

    pub const fn reconfigure(&mut self, options: &SubscriptionConfig) {
        *self = Self::new(options, self.can_dead_letter);
    }

    /// A task's own attempts end in a dead letter, as they do where the SDK has to count them and reject the job.
    pub fn for_task(self, task: &TaskPolicy) -> Self {
        let on_poison = if task.attempts.is_some() { OnPoison::DeadLetter } else { self.on_poison };
        Self { limit: self.limit.for_task(task.attempts), on_poison, ..self }
    }

    pub fn blocks(self) -> bool {
        !self.can_dead_letter || self.on_poison == OnPoison::Block
    }

    /// The lane's first message was rejected, or has used up its attempts.
    pub fn give_up(self, lane: &mut Lane, was_rejected: bool, error: &str) {
        if !self.can_dead_letter || (self.blocks() && !was_rejected) {
            let setback = lane.setback();
            setback.wait = None;
            setback.is_blocked = true;
            setback.set_error(error);
        } else {
            condemn(lane, lane.first() + 1, error);
        }
    }
}

/// Makes dead letters of a lane's messages below `to`, except for those that a call in flight consumes.
pub fn condemn(lane: &mut Lane, to: Ordinal, error: &str) {
    let setback = lane.setback();
    // An operator's reason for a whole backlog is not replaced by the error of its first message.
    if to >= setback.dead_to {
        setback.dead_to = to;
        setback.set_error(error);
    }
}

/// Condemns the first message of a lane at an operator's request.
pub fn skip(lanes: &mut Lanes, message: MessageId) {
    if let Some((id, lane)) = lanes.at(ordinal(message))
        && lane.class != Class::DEAD
    {
        lanes.update(id, |lane| condemn(lane, ordinal(message) + 1, SKIPPED));
    }
}

/// Up to `limit` letters, oldest first. Storing any number of them in this order keeps the order of each key.
pub fn letters(lanes: &Lanes, limit: usize) -> Vec<Letter> {
    let mut letters = Vec::new();
    for (_, lane) in lanes.filed(Class::DEAD, 0) {
        let Some(setback) = &lane.setback else { continue };
        let error: Arc<str> = Arc::from(&*setback.error);
        let ids = lane.backlog.front().iter().flat_map(|run| run.first..run.end());
        for id in ids.take_while(|id| *id < setback.dead_to).take(limit - letters.len()) {
            let attempts = if id == lane.first() { setback.trouble.unwrap_or_default().attempts } else { 0 };
            letters.push(Letter { id: id_of(id), attempts, error: Arc::clone(&error) });
        }
        if letters.len() == limit {
            break;
        }
    }
    letters.sort_unstable_by_key(|letter| letter.id);
    letters
}

/// Finishes and returns a message that has waited for its dead letter, unless a seek has taken it out of its lane.
pub fn finish_letter(lanes: &mut Lanes, message: MessageId) -> Option<Run> {
    let message = ordinal(message);
    let (id, lane) = lanes.filed(Class::DEAD, message).next().filter(|(_, lane)| lane.first() == message)?;
    let run = lane.backlog.head().below(message + 1);
    lanes.finish(id, message + 1, |_, _| ());
    Some(run)
}

/// Moves the next dead letters of each lane into a loose lane, so that later messages can overtake them.
pub fn set_aside(lanes: &mut Lanes) {
    let ordered = lanes.filed(Class::DEAD, 0).filter(|(_, lane)| !lane.kind.is_loose());
    for id in ordered.map(|(id, _)| id).collect::<Vec<_>>() {
        let dead_to = lanes.get(id).and_then(|lane| lane.setback.as_ref()).map_or(0, |setback| setback.dead_to);
        move_aside(lanes, id, dead_to, |_| ());
    }
}

/// The same for this one message, if it waits for its dead letter.
pub fn set_one_aside(lanes: &mut Lanes, message: Ordinal) {
    if let Some((id, _)) = lanes.at(message).filter(|(_, lane)| lane.class == Class::DEAD && !lane.kind.is_loose()) {
        move_aside(lanes, id, message + 1, |_| ());
    }
}

/// Sets a running job aside if later messages of its lane are below this id, so that those can be given up. It may still finish first.
pub fn set_running_aside(lanes: &mut Lanes, calls: &mut Calls, below: Ordinal) {
    // A job that runs for long is alone in its call.
    for call in calls.iter_mut().filter(|call| !call.is_redelivery && call.messages() == 1) {
        let [(id, to)] = *call.lanes.as_slice() else { continue };
        let next = lanes.get(id).and_then(|lane| lane.backlog.front().iter().find(|run| run.end() > to));
        if next.is_some_and(|run| run.first.max(to) < below) {
            let aside = move_aside(lanes, id, to, |aside| {
                aside.flight = Some(to);
                condemn(aside, to, GIVEN_UP);
            });
            call.lanes.extend(aside.map(|aside| (aside, to)));
        }
    }
}

/// Sets the messages of calls aside if later ones of their lanes are below this id, so that those can expire while the calls go on.
pub fn set_calls_aside(lanes: &mut Lanes, calls: &mut Calls, below: Ordinal) {
    for call in calls.iter_mut().filter(|call| !call.is_redelivery) {
        for (id, to) in call.lanes.clone() {
            let is_ordered = |lane: &&Lane| !lane.kind.is_loose() && lane.class != Class::FORMER;
            let next = lanes.get(id).filter(is_ordered).and_then(|lane| lane.backlog.first_from(to));
            if next.is_none_or(|next| next >= below) {
                continue;
            }
            while let Some(run) = lanes.get(id).and_then(|lane| lane.backlog.front_below(to).next()) {
                let Some(aside) = move_aside(lanes, id, to, |aside| aside.flight = Some(run.end())) else { break };
                call.lanes.push((aside, run.end()));
            }
        }
    }
}

/// Moves the part of a lane's first run that is below `to` into a new loose lane, and returns that.
fn move_aside(lanes: &mut Lanes, id: LaneId, to: Ordinal, prepare: impl FnOnce(&mut Lane)) -> Option<LaneId> {
    let mut aside = lanes.update(id, |lane| {
        let run = lane.backlog.head().below(to);
        let mut aside = Lane::new(Kind::Loose, lane.generation);
        aside.backlog.push(run);
        aside.setback = lane.setback.clone();
        aside.is_changed = true;
        aside.is_linked = true;
        lane.is_linked = true;
        lane.finish_below(run.end());
        aside
    })?;
    prepare(&mut aside);
    // Later messages may now be finished first, so the record has to cover it.
    let head = aside.backlog.head();
    lanes.touch(head.from(head.end()).start);
    Some(lanes.insert_unnamed(aside))
}
