//! The memory of puts that a store has taken.
//!
//! A put counts as part of its request. If a client gives up on a slow store, the put is charged to its queue instead, in the reservation
//! that the store keeps with the messages. Otherwise each retry would add a copy that nothing bounds.

use hqueue_protocol::server::FREE_BYTES;
use hqueue_protocol::stored::{PutBatch, PutReservation};
use uuid::Uuid;

use super::{Budget, Tenant};

/// A put's entry in the store.
const OVERHEAD_BYTES: usize = 1 << 10;

#[derive(Clone, Debug)]
pub struct PutBudget(pub Budget);

impl PutBudget {
    /// A queue may hold a third of what is free, which leaves room for the next ones. A queue that holds nothing may be healthy, so it is
    /// closed only to large puts, and only once nothing is free.
    pub fn has_room(&self, queue: Uuid, bytes: usize) -> bool {
        let used = self.0.used();
        if used == 0 {
            return true;
        }
        let free = self.0.max().saturating_sub(used);
        match self.0.held_by(Tenant::of(queue)) {
            0 => free > 0 || bytes <= FREE_BYTES,
            held => held < free / 3,
        }
    }

    /// Gives one reservation to batches that go to the store together.
    pub fn reserve<'a>(&self, queue: Uuid, batches: impl IntoIterator<Item = &'a mut PutBatch>) -> Awaited {
        let reservation = PutReservation::default();
        let mut bytes = OVERHEAD_BYTES;
        for batch in batches {
            bytes += batch.byte_len();
            batch.reservation = Some(reservation.clone());
        }
        Awaited { reservation: Some(reservation), budget: self.0.clone(), queue, bytes }
    }
}

/// A request's hold on its put's reservation. Dropping it before the store has answered charges the queue.
#[derive(Debug)]
pub struct Awaited {
    reservation: Option<PutReservation>,
    budget: Budget,
    queue: Uuid,
    bytes: usize,
}

impl Awaited {
    pub fn answered(&mut self) {
        self.reservation = None;
    }
}

impl Drop for Awaited {
    fn drop(&mut self) {
        if let Some(reservation) = self.reservation.take() {
            reservation.leave(self.budget.count(Tenant::of(self.queue), self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use hqueue_storage::conformance::batch;

    use super::*;
    use crate::memory::Share;

    #[test]
    fn abandoned_puts_close_their_queue_until_the_store_drops_them() {
        let puts = PutBudget(Budget::new(40_000, Share::Quarter));
        let [slow, other] = [1, 2].map(Uuid::from_u128);
        let mut stored = batch("t", &[&"x".repeat(10_000)]);
        puts.reserve(slow, [&mut stored]).answered();
        let awaited = puts.reserve(slow, [&mut stored]);
        assert!(puts.has_room(slow, 1));
        drop(awaited);
        assert!(!puts.has_room(slow, 1) && puts.has_room(other, 100_000));
        let of_further_queues = puts.0.count(Tenant::BROKER, 30_000);
        assert!(puts.has_room(other, 1) && !puts.has_room(other, 100_000));
        drop(of_further_queues);
        drop(stored);
        assert_eq!(puts.0.used(), 0);
    }

    #[test]
    fn an_abandoned_round_is_charged_until_its_last_batch_is_dropped() {
        let puts = PutBudget(Budget::new(40_000, Share::Quarter));
        let mut round = vec![batch("t", &["a"]); 2];
        drop(puts.reserve(Uuid::nil(), &mut round));
        round.pop();
        assert_eq!(puts.0.used(), 2 * round[0].byte_len() + OVERHEAD_BYTES);
        round.pop();
        assert_eq!(puts.0.used(), 0);
    }
}
