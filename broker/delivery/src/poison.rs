//! What becomes of a message that has failed for good: it blocks, or waits for its dead letter to be stored.

use hqueue_metadata::{OnPoison, Ordering, SubscriptionOptions};
use hqueue_protocol::id::MessageId;

use super::ids::{Ordinal, id_of, ordinal};
use super::lanes::{Class, Kind, Lane, LaneId, Lanes};

/// A dead letter that has to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Letter {
    pub id: MessageId,
    pub attempts: u32,
    pub error: String,
}

#[derive(Clone, Copy, Debug)]
pub struct Poison {
    pub max_attempts: u32,
    on_poison: OnPoison,
    /// False for subscribers of a dead-letter queue.
    pub can_dead_letter: bool,
}

impl Poison {
    pub const fn new(options: &SubscriptionOptions, can_dead_letter: bool) -> Self {
        Self { max_attempts: options.max_attempts, on_poison: options.on_poison, can_dead_letter }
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

/// Up to `limit` letters that can be stored in any order, oldest first.
pub fn letters(lanes: &Lanes, limit: usize) -> Vec<Letter> {
    let mut letters = Vec::new();
    for (_, lane) in lanes.filed(Class::DEAD, 0).take(limit) {
        // A letter that was set aside may have to precede any later one.
        let is_aside = lane.kind == Kind::Loose && lanes.rules.ordering != Ordering::None;
        if letters.is_empty() || !is_aside {
            let attempts = lane.trouble().map_or(0, |trouble| trouble.attempts);
            let error = lane.setback.as_ref().map(|setback| setback.error.to_string()).unwrap_or_default();
            letters.push(Letter { id: id_of(lane.first()), attempts, error });
        }
        if is_aside {
            break;
        }
    }
    letters
}

/// The lane that waits for this dead letter to be stored.
pub fn lane_of_letter(lanes: &Lanes, id: MessageId) -> Option<LaneId> {
    lanes.filed(Class::DEAD, ordinal(id)).next().filter(|(_, lane)| lane.first() == ordinal(id)).map(|(id, _)| id)
}

/// Moves the next dead letters of each lane into a loose lane, so that later messages can overtake them.
pub fn set_aside(lanes: &mut Lanes) {
    let ordered = lanes.filed(Class::DEAD, 0).filter(|(_, lane)| lane.kind != Kind::Loose);
    for id in ordered.map(|(id, _)| id).collect::<Vec<_>>() {
        let aside = lanes.update(id, |lane| {
            let dead_to = lane.setback().dead_to;
            let run = lane.backlog.head().below(dead_to);
            let mut aside = Lane::new(Kind::Loose, lane.generation);
            aside.backlog.push(run);
            aside.setback = lane.setback.clone();
            aside.is_changed = true;
            aside.is_linked = true;
            lane.is_linked = true;
            lane.finish_below(run.end());
            aside
        });
        if let Some(aside) = aside {
            // Later messages may now be finished first, so the record has to cover it.
            let head = aside.backlog.head();
            lanes.touched = lanes.touched.max(head.from(head.end()).start);
            let id = lanes.rules.naming.next_serial();
            lanes.insert(id, aside);
        }
    }
}
