//! An interrupted message fails its redrive, and so stays a dead letter.

use super::Redrives;
use crate::fail::single;
use crate::ids::Ordinal;
use crate::lanes::{Calls, Group, Lanes};

impl Redrives {
    pub const fn lanes(&self) -> &Lanes {
        &self.lanes
    }

    pub fn has(&self, message: Ordinal) -> bool {
        self.offers.contains_key(&message)
    }

    pub fn offered(&self) -> impl Iterator<Item = Ordinal> {
        self.offers.keys().copied()
    }

    pub fn has_letter(&self, message: Ordinal) -> bool {
        self.offers.get(&message).is_some_and(|offer| offer.is_letter)
    }

    pub fn interrupt(&mut self, calls: &mut Calls, message: Ordinal) {
        let Some(offer) = self.offers.get_mut(&message) else { return };
        let Some(lane) = single::condemn_alone(&mut self.lanes, calls, true, offer.lane, message) else { return };
        if Group::of(lane) != Group::of(offer.lane)
            && let Some(offers) = self.shared_groups.get_mut(&Group::of(offer.lane))
        {
            *offers -= 1;
        }
        offer.lane = lane;
    }
}
