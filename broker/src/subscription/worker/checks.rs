//! Checks the invariants of the state machine while the simulations drive it through a real worker.

use std::cell::Cell;

use hqueue_delivery::{Delivery, LANE_BYTES};

/// A check visits every lane in memory. Large states are checked less often, so that it visits about this many per event.
const LANES_PER_EVENT: usize = 8;

thread_local! {
    /// How often a worker has built its state, at its start or after a rest.
    pub static STATES_BUILT: Cell<u64> = const { Cell::new(0) };
    /// The events that pass before the next check. It is not random, because that would change what a seed does.
    static UNCHECKED: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn sample(delivery: &Delivery) {
    if let Some(left) = UNCHECKED.get().checked_sub(1) {
        return UNCHECKED.set(left);
    }
    UNCHECKED.set(delivery.report().memory / (LANES_PER_EVENT * LANE_BYTES));
    assert_eq!(delivery.check(), Ok(()));
}
