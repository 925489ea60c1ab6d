//! What a command needs to know to interrupt or resume a job.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;

use super::details::Details;
use crate::call::CallId;
use crate::fail::single::{self, Reach};
use crate::ids::id_of;
use crate::ids::{Ordinal, ordinal};
use crate::lanes::{CallState, OpenCall};
use crate::redrive::Redrives;

/// What [`Event::Interrupt`](crate::Event::Interrupt) would find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whereabouts {
    Finished,
    /// The event condemns it.
    InLane,
    /// The event asks for a scan of [`Rows::Needed`](crate::Rows::Needed), after which it has to be repeated.
    InRecord,
    /// It has yet to be read, or sorted into its lane.
    Unsorted,
    /// The record has to be written before the event can reach it.
    AwaitsWrite,
}

/// A message's place in a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Running {
    pub call: CallId,
    /// How many unfinished messages precede it in the call.
    pub position: u64,
    pub is_condemned: bool,
}

impl Details<'_> {
    /// The lanes of the message have to be [loaded](crate::Rows::Of).
    pub fn whereabouts(&self, message: &StoredMessage<'_>) -> Whereabouts {
        let lanes = self.room.lanes;
        let id = ordinal(message.id);
        if self.redrives.is_some_and(|redrives| redrives.has(id)) {
            return Whereabouts::InLane;
        }
        match single::holder(lanes, message).map(|(_, lane)| single::reach(lane, id)) {
            Some(Reach::Ready) => Whereabouts::InLane,
            Some(Reach::Front | Reach::Piece) => Whereabouts::InRecord,
            Some(Reach::Write) => Whereabouts::AwaitsWrite,
            None if self.message(message.id, Some(message), true, lanes.rules().now).is_finished => Whereabouts::Finished,
            None => Whereabouts::Unsorted,
        }
    }

    /// Whether [`Event::ResumeMessage`](crate::Event::ResumeMessage) would end a wait.
    pub fn is_waiting(&self, id: MessageId) -> bool {
        self.room.lanes.at(ordinal(id)).is_some_and(|(_, lane)| lane.is_waiting() && lane.flight.is_none())
    }

    /// Whether the message waits for its dead letter, and is in no call. Its lanes have to be [loaded](crate::Rows::Of).
    pub fn is_condemned(&self, message: &StoredMessage<'_>) -> bool {
        let id = ordinal(message.id);
        let holder = single::holder(self.room.lanes, message);
        holder.is_some_and(|(_, lane)| id < lane.dead_to() && lane.flight.is_none_or(|to| to <= id))
    }

    /// The unfinished messages of all calls, in no order.
    pub fn in_calls(&self) -> impl Iterator<Item = MessageId> {
        self.calls.iter().flat_map(|call| &call.parts).flat_map(|(first, end)| *first..*end).map(id_of)
    }

    /// The messages that a command wants sent again, and that have no result yet.
    pub fn offered(&self) -> impl Iterator<Item = MessageId> {
        self.redrives.into_iter().flat_map(Redrives::offered).map(id_of)
    }

    pub(crate) fn running(&self, id: MessageId) -> Vec<Running> {
        let at = ordinal(id);
        let mut running = Vec::new();
        for call in self.calls.iter() {
            // The messages that a job has overtaken are in its call, but only wait there.
            if let CallState::Ahead { ids, .. } = &call.state {
                let outside = Running { call: call.id, position: 0, is_condemned: true };
                running.extend(ids.contains(&id).then_some(outside));
                continue;
            }
            let lanes = match self.redrives {
                Some(redrives) if call.is_redelivery => redrives.lanes(),
                _ => self.room.lanes,
            };
            for lane in call.lanes.iter().filter(|(_, to)| at < *to).filter_map(|(lane, _)| lanes.get(*lane)) {
                if lane.backlog.front().iter().any(|run| (run.first..run.end()).contains(&at)) {
                    running.push(Running { call: call.id, position: position(call, at), is_condemned: at < lane.dead_to() });
                }
            }
        }
        running
    }

    /// The calls that still have this message from before a seek. They belong to no lane, so nothing has to be condemned.
    pub fn running_since_seek(&self, id: MessageId) -> Vec<Running> {
        let at = ordinal(id);
        let position_in = |call: &OpenCall| match &call.state {
            CallState::Ahead { ids, .. } => ids.contains(&id).then_some(0),
            _ => call.parts.iter().any(|(first, end)| (*first..*end).contains(&at)).then(|| position(call, at)),
        };
        let running = |call| Some(Running { position: position_in(call)?, call: call.id, is_condemned: true });
        self.calls.obsolete().iter().filter_map(running).collect()
    }
}

fn position(call: &OpenCall, message: Ordinal) -> u64 {
    call.parts.iter().map(|(first, end)| message.min(*end).saturating_sub(*first)).sum()
}
