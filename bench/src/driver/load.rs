//! The description of a load.

use super::intake::Ages;
use crate::messages::PutShape;
use crate::setting::Durability;

/// How much is put at once, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Load {
    /// Puts go round all queues, and round all partitions of each.
    pub queues: u16,
    /// Of each queue.
    pub partitions: u16,
    pub producers: u32,
    /// Puts of one producer that are not answered yet.
    pub in_flight: usize,
    pub shape: PutShape,
}

impl Load {
    /// Of all queues together.
    #[must_use]
    pub fn all_partitions(&self) -> u16 {
        self.queues.saturating_mul(self.partitions)
    }

    /// Every partition of every queue.
    pub fn places(&self) -> impl Iterator<Item = (u16, u16)> + use<> {
        let partitions = self.partitions;
        (0..self.queues).flat_map(move |queue| (0..partitions).map(move |partition| (queue, partition)))
    }
}

/// What a side is started for.
#[derive(Clone, Debug)]
pub struct Plan {
    pub durability: Durability,
    pub load: Load,
    /// Subscribers of everything.
    pub subscribers: usize,
    /// Ports of each subscriber, where a side pushes to ports.
    pub endpoints: usize,
    pub ages: Ages,
}

/// The queues of every measurement, by their number.
#[must_use]
pub fn queue_name(number: u16) -> String {
    format!("bench{number}")
}
