//! Takes the messages that a pull consumer has committed out of their lanes.

use super::Lanes;
use crate::ids::Ordinal;

impl Lanes {
    /// Finishes the messages below this id. Those in a call, or not in memory, follow when the call ends or they are loaded.
    pub fn commit(&mut self, below: Ordinal) {
        self.rules.finished_below = self.rules.finished_below.max(below);
        self.review_below(below);
    }
}
