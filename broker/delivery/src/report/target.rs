//! What a command needs to know to interrupt or resume a job.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;

use super::details::Details;
use crate::call::CallId;
use crate::fail::single::{self, Reach};
use crate::ids::id_of;
use crate::ids::{Ordinal, ordinal};
use crate::lanes::{CallState, Group, Lane, LaneId, Lanes, OpenCall};
use crate::record::KeyPage;

/// The messages that a command applies to.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    Message(MessageId),
    Key(&'a [u8]),
}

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

/// A message of a [`Target`] that is in a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Running {
    pub call: CallId,
    /// How many unfinished messages precede it in the call.
    pub position: u64,
    pub is_condemned: bool,
    /// The record has its present state, or need not have it because the message is redriven.
    pub is_stored: bool,
}

impl Target<'_> {
    fn includes(self, lanes: &Lanes, lane: LaneId, message: Ordinal) -> bool {
        match self {
            Self::Message(id) => ordinal(id) == message,
            Self::Key(key) => {
                let main = lanes.rules().lane_of_key(key);
                lane == main || Group::of_parallel(main) == Some(Group::of(lane))
            }
        }
    }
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

    /// How many messages of a key are being redriven.
    pub fn redriven_of_key(&self, key: &[u8]) -> u64 {
        let Some(redrives) = self.redrives else { return 0 };
        let (ids, _) = KeyPage::first(key).lanes(redrives.lanes(), None, Ordinal::MAX);
        ids.into_iter().filter_map(|id| redrives.lanes().get(id)).map(|lane| lane.backlog.count()).sum()
    }

    pub(crate) fn running(&self, target: Target<'_>) -> Vec<Running> {
        let mut running = Vec::new();
        for call in self.calls.iter() {
            // The messages that a job has overtaken are in its call, but only wait there.
            if let (CallState::Ahead { ids, .. }, Target::Message(id)) = (&call.state, target) {
                let outside = Running { call: call.id, position: 0, is_condemned: true, is_stored: true };
                running.extend(ids.contains(&id).then_some(outside));
                continue;
            }
            let lanes = match self.redrives {
                Some(redrives) if call.is_redelivery => redrives.lanes(),
                _ => self.room.lanes,
            };
            for &(id, to) in &call.lanes {
                let Some(lane) = lanes.get(id) else { continue };
                let sent = lane.backlog.front().iter().flat_map(|run| run.first..run.end()).take_while(|message| *message < to);
                running.extend(sent.filter(|message| target.includes(lanes, id, *message)).map(|message| Running {
                    call: call.id,
                    position: position(call, message),
                    is_condemned: message < lane.dead_to(),
                    is_stored: call.is_redelivery || self.is_stored(lane, message),
                }));
            }
        }
        running
    }

    /// The calls that still have this message from before a seek. They belong to no lane, so nothing has to be condemned or stored.
    pub fn running_since_seek(&self, id: MessageId) -> Vec<Running> {
        let at = ordinal(id);
        let position_in = |call: &OpenCall| match &call.state {
            CallState::Ahead { ids, .. } => ids.contains(&id).then_some(0),
            _ => call.parts.iter().any(|(first, end)| (*first..*end).contains(&at)).then(|| position(call, at)),
        };
        let running = |call| Some(Running { position: position_in(call)?, call: call.id, is_condemned: true, is_stored: true });
        self.calls.obsolete().iter().filter_map(running).collect()
    }

    fn is_stored(&self, lane: &Lane, message: Ordinal) -> bool {
        let is_covered = self.room.record.is_some_and(|record| message <= record.end().after);
        is_covered && lane.stored.is_some() && !lane.is_changed && !lane.is_in_write
    }
}

fn position(call: &OpenCall, message: Ordinal) -> u64 {
    call.parts.iter().map(|(first, end)| message.min(*end).saturating_sub(*first)).sum()
}
