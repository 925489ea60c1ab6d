//! Applies a pull consumer's commit to a subscriber that has finished messages out of order.

use hqueue_metadata::Checkpoint;
use hqueue_protocol::id::MessageId;

use super::Delivery;
use crate::phase::Phase;
use crate::read::Floor;

impl Delivery {
    /// Finishes the messages up to this id, which is after the checkpoint, and keeps what is known about the later ones.
    ///
    /// Returns false, and changes nothing, if there is nothing to keep. The commit is then a seek.
    pub fn commit(&mut self, id: MessageId) -> bool {
        let phase = self.phase;
        if matches!(phase, Phase::Opening { .. }) {
            // Opening a record finishes whatever its checkpoint has passed.
            self.restart(Checkpoint::at(id));
            self.phase = phase;
            return true;
        }
        let known_to = self.details().passed().min(self.details().replays_after().unwrap_or(MessageId::MAX));
        if !phase.uses_record() || id >= known_to {
            return false;
        }
        // The offset is corrected once the oldest remaining lane is in memory.
        let offset = self.floor.mark().offset;
        self.floor = Floor::new(Checkpoint::at(id));
        self.floor.open(offset);
        self.lanes.commit(self.floor.mark().next());
        self.bodies.forget_below(self.floor.mark().next());
        self.settle();
        true
    }
}
